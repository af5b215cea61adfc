//! Starts Prometheus, Alertmanager, InfluxDB and an SMTP server on loopback.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use oms_testbed::PortLease;
use tempfile::TempDir;

use super::{get, until};

/// A server with a port and a directory. Dropping it kills it.
pub(crate) struct ExternalServer {
    pub(crate) address: String,
    child: Child,
    dir: TempDir,
    _port: PortLease,
}

impl ExternalServer {
    /// `command` gets the address, and runs in a directory with the file `config`.
    pub(crate) async fn start(config: &str, command: impl FnOnce(&str) -> Command) -> Self {
        let (port, dir) = (PortLease::take().unwrap(), tempfile::tempdir().unwrap());
        let address = format!("127.0.0.1:{}", port.port());
        fs::write(dir.path().join("config"), config.replace("ADDRESS", &address)).unwrap();
        let log = File::create(dir.path().join("log")).unwrap();
        let mut command = command(&address);
        command
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        let child = command
            .spawn()
            .unwrap_or_else(|e| panic!("{command:?}: {e}: run `deploy/servers monitoring`"));
        let mut program = Self {
            address,
            child,
            dir,
            _port: port,
        };
        until("a port", async || {
            assert!(
                program.child.try_wait().unwrap().is_none(),
                "{command:?}: {}",
                program.log()
            );
            tokio::net::TcpStream::connect(&program.address).await.ok()
        })
        .await;
        program
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The server's output so far.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    async fn ready(self, path: &str) -> Self {
        until(path, async || {
            (get(&self.address, path, None).await.0 / 100 == 2).then_some(())
        })
        .await;
        self
    }

    pub(crate) async fn prometheus(config: &str) -> Self {
        let started = Self::start(config, |address| {
            command(
                "prometheus",
                &[
                    "--config.file=config",
                    "--storage.tsdb.path=data",
                    "--web.listen-address",
                    address,
                ],
            )
        });
        started.await.ready("/-/ready").await
    }

    pub(crate) async fn alertmanager() -> Self {
        let started = Self::start(
            "{route: {receiver: nobody}, receivers: [{name: nobody}]}",
            |address| {
                command(
                    "prometheus-alertmanager",
                    &[
                        "--config.file=config",
                        "--storage.path=data",
                        "--cluster.listen-address=",
                        "--web.listen-address",
                        address,
                    ],
                )
            },
        );
        started.await.ready("/-/ready").await
    }

    pub(crate) async fn influxdb() -> Self {
        let config = "reporting-enabled = false\nbind-address = '127.0.0.1:0'\n[meta]\ndir = 'meta'\n[data]\ndir = 'data'\nwal-dir = 'wal'\n\
                      [monitor]\nstore-enabled = false\n[http]\nbind-address = 'ADDRESS'\n";
        Self::start(config, |_| command("influxd", &["-config", "config"]))
            .await
            .ready("/ping")
            .await
    }

    /// An SMTP server that keeps mail in `mail/new`.
    pub(crate) async fn smtp() -> Self {
        Self::start("", |address| {
            command(
                "/usr/bin/python3",
                &[
                    "-m",
                    "aiosmtpd",
                    "-n",
                    "-l",
                    address,
                    "-c",
                    "aiosmtpd.handlers.Mailbox",
                    "mail",
                ],
            )
        })
        .await
    }
}

pub(crate) fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments);
    command
}

impl Drop for ExternalServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
