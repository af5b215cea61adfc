//! Starts HAProxy with the configuration and the script of `deploy/examples/haproxy`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use oms_testbed::{PortLease, Server};
use tempfile::TempDir;

use crate::operations::until;

pub(crate) struct HaProxy {
    process: Child,
    directory: TempDir,
    front: PortLease,
    _closed: PortLease,
}

fn example(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../deploy/examples/haproxy")
        .join(name)
}

async fn spawn(directory: &Path) -> Child {
    let socket = directory.join("admin.sock");
    fs::remove_file(&socket).ok();

    let process = Command::new("haproxy")
        .args(["-db", "-f"])
        .arg(directory.join("haproxy.cfg"))
        .stdin(Stdio::null())
        .spawn()
        .expect("deploy/servers haproxy installs it");
    until("HAProxy", async || socket.exists().then_some(())).await;
    process
}

impl HaProxy {
    pub(crate) async fn start(source: &Server, destination: &Server) -> Self {
        let address = |server: &Server| format!("{}:{}", server.host(), server.port());
        Self::between(&address(source), &address(destination)).await
    }

    /// As [`Self::start`], for servers at these `HOST:PORT`.
    pub(crate) async fn between(source: &str, destination: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let front = PortLease::take().unwrap();
        let closed = PortLease::take().unwrap();

        let local = |port: u16| format!("127.0.0.1:{port} ");
        let place = directory.path().to_str().unwrap();
        let configuration = fs::read_to_string(example("haproxy.cfg"))
            .unwrap()
            .replace("127.0.0.1:1 ", &local(closed.port()))
            .replace("127.0.0.1:3307", &local(front.port()))
            .replace("10.0.0.5:3306", source)
            .replace("10.0.0.9:2881", destination)
            .replace("/run/haproxy", place)
            .replace("/var/lib/haproxy", place);
        fs::write(directory.path().join("haproxy.cfg"), configuration).unwrap();

        Self {
            process: spawn(directory.path()).await,
            directory,
            front,
            _closed: closed,
        }
    }

    pub(crate) fn port(&self) -> u16 {
        self.front.port()
    }

    /// The value for `--traffic-command`. A busy test machine may stall a transaction for seconds.
    pub(crate) fn traffic_command(&self) -> String {
        self.traffic_command_with("--drain 10")
    }

    pub(crate) fn traffic_command_with(&self, options: &str) -> String {
        let place = self.directory.path().display();

        format!(
            "{} {options} --socket {place}/admin.sock --state-file {place}/omsnode.state",
            example("traffic").display()
        )
    }

    pub(crate) async fn restart(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        self.process = spawn(self.directory.path()).await;
    }
}

impl Drop for HaProxy {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
