//! Runs `omsnode migrate` between two servers, in a working directory of its own.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use oms_proto::v1::{Project, Switchover};
use oms_testbed::{OmsNode, Server, ServerKind, ServerOptions};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::{NamedTempFile, TempDir};

use crate::{
    ddl::table_states::value,
    operations::{sql, until},
    wording::WRITABLE,
};

/// The account of the application, and its password.
pub(super) const APPLICATION: &str = "app";

/// Two servers. The source has the database `shop`.
pub(super) struct Servers {
    pub(super) source: Server,
    pub(super) destination: Server,
}

impl Servers {
    pub(super) async fn start(destination: ServerKind, setup: &[&str]) -> Self {
        let options = match destination {
            ServerKind::SeekDb => ServerOptions::destination(),
            _ => ServerOptions::source(),
        };
        let (source, destination) = tokio::join!(
            Box::pin(Server::start(ServerKind::MariaDb, ServerOptions::source())),
            Box::pin(Server::start(destination, options))
        );
        let servers = Self {
            source: source.unwrap(),
            destination: destination.unwrap(),
        };

        for server in [&servers.source, &servers.destination] {
            let statements = [
                "CREATE USER migrator IDENTIFIED BY 'secret'",
                "GRANT ALL ON *.* TO migrator WITH GRANT OPTION",
                &format!("CREATE USER {APPLICATION} IDENTIFIED BY '{APPLICATION}'"),
                &format!("GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO {APPLICATION}"),
            ];
            sql(server, &statements).await;
        }
        sql(
            &servers.source,
            &[&["CREATE DATABASE shop", "USE shop"], setup].concat(),
        )
        .await;
        servers
    }

    /// The migration of `shop`, in a new directory.
    pub(super) fn migration(&self) -> Migration {
        self.migration_of("shop")
    }

    /// The migration of a database into `shop`.
    pub(super) fn migration_of(&self, database: &str) -> Migration {
        let kind = match self.destination.kind() {
            ServerKind::SeekDb => "oceanbase",
            ServerKind::Mysql84 => "mysql",
            _ => "mariadb",
        };

        Migration {
            urls: [
                format!(
                    "mariadb://migrator:secret@127.0.0.1:{}/{database}",
                    self.source.port()
                ),
                format!(
                    "{kind}://migrator:secret@127.0.0.1:{}/shop",
                    self.destination.port()
                ),
            ],
            directory: tempfile::tempdir().unwrap(),
        }
    }

    /// The value of a query at the source and at the destination.
    pub(super) async fn values(&self, query: &str) -> [String; 2] {
        [
            value(&self.source, query).await,
            value(&self.destination, query).await,
        ]
    }

    pub(super) async fn is_source_read_only(&self) -> bool {
        value(&self.source, "SELECT @@read_only").await == "1"
    }
}

/// A working directory. Its node stops when it is removed.
pub(super) struct Migration {
    pub(super) urls: [String; 2],
    directory: TempDir,
}

impl Migration {
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes an executable shell script, and returns its path.
    pub(super) fn script(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).unwrap();
        self.path(name).display().to_string()
    }

    /// Starts any command.
    pub(super) fn start(&self, arguments: &[&str]) -> Running {
        let output = NamedTempFile::new().unwrap();
        let file = || File::options().append(true).open(output.path()).unwrap();
        let child = Command::new(OmsNode::binary().unwrap())
            .args(arguments)
            .current_dir(self.directory.path())
            .env_remove("OMSNODE_SERVER")
            .stdin(Stdio::null())
            .stdout(file())
            .stderr(file())
            .spawn()
            .unwrap();

        Running { child, output }
    }

    /// Starts `migrate` with the URLs.
    pub(super) fn start_migrate(&self, options: &[&str]) -> Running {
        self.start(&[&["migrate", &self.urls[0], &self.urls[1]], options].concat())
    }

    /// Runs `migrate` with the URLs to this exit code, and returns its output.
    pub(super) async fn migrate(&self, options: &[&str], code: i32) -> String {
        self.start_migrate(options).ends_with(code).await
    }

    /// Runs any command to this exit code, and returns its output.
    pub(super) async fn run(&self, line: &str, code: i32) -> String {
        self.start(&line.split(' ').collect::<Vec<_>>())
            .ends_with(code)
            .await
    }

    /// The first project's last switchover.
    pub(super) async fn switchover(&self) -> Switchover {
        let shown = self.run("project show migration --output json", 0).await;
        let mut project: Project = serde_json::from_str(&shown).unwrap();

        project.switchovers.pop().unwrap()
    }

    /// The process of the directory's node, if one runs.
    pub(super) fn node(&self) -> Option<Pid> {
        let data_dir = fs::canonicalize(self.path("omsnode-migrate")).ok()?;
        let is_node = |process: &Path| fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd == data_dir);
        let mut processes = fs::read_dir("/proc").unwrap().flatten();

        let process = processes.find(|process| is_node(&process.path()))?;
        Pid::from_raw(process.file_name().to_str()?.parse().ok()?)
    }
}

/// A command that has been started.
pub(super) struct Running {
    child: Child,
    output: NamedTempFile,
}

impl Running {
    fn output(&self) -> String {
        fs::read_to_string(self.output.path()).unwrap()
    }

    /// Returns as soon as the command has printed this.
    pub(super) async fn prints(&mut self, text: &str) {
        let began = Instant::now();

        loop {
            let has_ended = self.child.try_wait().unwrap().is_some();
            if self.output().contains(text) {
                return;
            }
            assert!(
                !has_ended && began.elapsed().as_secs() < 240,
                "no {text:?} in {}",
                self.output()
            );
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// The exit code, unless a signal has killed it, and the output.
    pub(super) async fn ends(mut self) -> (Option<i32>, String) {
        let status = until("the end of a command", async || self.child.try_wait().unwrap()).await;

        (status.code(), self.output())
    }

    pub(super) async fn ends_with(self, expected: i32) -> String {
        let (code, output) = self.ends().await;

        assert_eq!(code, Some(expected), "{output}");
        output
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.output());
        }
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Asserts that the output names this end as the writable one, and no other.
#[track_caller]
pub(super) fn assert_writable(output: &str, end: &str) {
    assert_eq!(output.matches(WRITABLE).count(), 1, "{output}");
    assert!(output.contains(&format!("{WRITABLE} the {end}")), "{output}");
}
