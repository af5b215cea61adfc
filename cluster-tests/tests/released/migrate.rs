//! Three directories of `omsnode migrate`, and client credentials. Each directory moves the database of its own name: `importing` was
//! killed in its import, `verified` has ended with its verdict, and `switched` has switched over.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use oms_testbed::{OmsNode, Server, ServerKind, ServerOptions};

use super::{
    LEVEL_9, LEVEL_10, LEVEL_11, Release, command_line,
    databases::{ACCOUNT, FixedPorts},
    routes::{change, create, rows},
    servers::{create_account, load_mysql, save_mysql},
    stored::{pack, run, unpack},
};
use crate::operations::{shell::Shell, sql, until};

const CREDENTIALS: &str = "client.pem";

/// The two servers, on the ports of a release.
struct Ends {
    source: Server,
    destination: Server,
    ports: FixedPorts,
}

impl Ends {
    async fn start(release: Release) -> Self {
        let mut ports = FixedPorts::lock(release.first_port + 16);
        let start = async || {
            let starting = Server::start(ServerKind::Mysql57, ServerOptions::source());
            let server = Box::pin(starting).await.unwrap();
            create_account(&server).await;
            server
        };
        let (source, destination) = tokio::join!(start(), start());
        ports.forward(&[source.port(), destination.port()]).await;

        Self {
            source,
            destination,
            ports,
        }
    }

    fn migrate(&self, folder: &Path, name: &str, options: &[&str]) -> Command {
        let url = |port| format!("mysql://{ACCOUNT}:{ACCOUNT}@127.0.0.1:{port}");
        let mut command = Command::new(OmsNode::binary().unwrap());
        command
            .arg("migrate")
            .arg(format!("{}/{name}", url(self.ports.first)))
            .arg(url(self.ports.first + 1))
            .args(["--data-dir", name, "--output", "json", "--timeout", "4m"])
            .args(options)
            .current_dir(folder)
            .stdin(Stdio::null());
        command
    }

    /// Runs `migrate` to its exit code 0, and returns its output.
    fn migrated(&self, folder: &Path, name: &str, options: &[&str]) -> Vec<u8> {
        let output = self.migrate(folder, name, options).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name} {options:?}: {errors}");
        output.stdout
    }
}

/// Kills `migrate` when it has copied one table, and a row lock keeps it from copying the other.
async fn kill_in_import(ends: &Ends, folder: &Path) {
    create(&ends.source, "importing", "t").await;
    create(&ends.source, "importing", "u").await;
    let empty = [
        "CREATE DATABASE importing",
        "CREATE TABLE importing.t (id INT PRIMARY KEY, n INT NOT NULL)",
        "CREATE TABLE importing.u (id INT PRIMARY KEY, n INT NOT NULL)",
    ];
    sql(&ends.destination, &empty).await;
    let mut holder = ends.destination.client().await.unwrap();
    let lock = ["BEGIN", "INSERT INTO importing.u VALUES (100, 0)"];
    holder.run_all(&lock).await.unwrap();

    let mut command = ends.migrate(folder, "importing", &[]);
    let mut running = command.stdout(Stdio::null()).spawn().unwrap();
    until("the first table", async || {
        (rows(&ends.destination, "importing.t").await.len() == 200).then_some(())
    })
    .await;

    // The node is a child process, which would outlive the command.
    run(Command::new("pkill").args(["-KILL", "-P", &running.id().to_string()]));
    running.kill().unwrap();
    running.wait().unwrap();
    let marker = fs::File::open(folder.join("importing/migrate.node")).unwrap();
    marker.lock().unwrap();
}

/// Writes `migrate.tar.xz`.
pub(super) async fn record(release: Release) {
    let folder = tempfile::tempdir().unwrap();
    let mut ends = Ends::start(release).await;
    for (name, options) in [("verified", &[][..]), ("switched", &["--switch-over", "--yes"])] {
        create(&ends.source, name, "t").await;
        ends.migrated(folder.path(), name, options);
    }
    kill_in_import(&ends, folder.path()).await;

    let issued = Command::new(OmsNode::binary().unwrap())
        .args(["admin", "credentials", "ann", "--days", "3650", "--data-dir"])
        .arg(folder.path().join("verified"))
        .output()
        .unwrap();
    assert!(issued.status.success());
    fs::write(folder.path().join(CREDENTIALS), issued.stdout).unwrap();

    for name in ["importing", "verified", "switched"] {
        fs::remove_file(folder.path().join(name).join("omsnode.log")).unwrap();
    }
    save_mysql(&mut ends.source, &folder.path().join("source")).await;
    save_mysql(&mut ends.destination, &folder.path().join("destination")).await;
    pack(folder.path(), &release.fixture("migrate.tar.xz"));
    ends.ports.release().await;
}

/// Opens `migrate.tar.xz`, takes every directory to its release, and lists the keys of the JSON output.
pub(super) async fn open_directories(release: Release) -> BTreeSet<String> {
    let folder = tempfile::tempdir().unwrap();
    unpack(&release.fixture("migrate.tar.xz"), folder.path());
    let mut ends = Ends::start(release).await;
    load_mysql(&mut ends.source, &folder.path().join("source")).await;
    load_mysql(&mut ends.destination, &folder.path().join("destination")).await;
    assert!(rows(&ends.destination, "importing.u").await.is_empty());

    for table in ["importing.t", "importing.u", "verified.t"] {
        change(&ends.source, table, 1).await;
    }
    change(&ends.destination, "switched.t", 1).await;
    ends.migrated(folder.path(), "importing", &[]);
    ends.migrated(folder.path(), "switched", &["--switch-back", "--yes"]);
    let output = ends.migrated(folder.path(), "verified", &[]);
    for table in ["importing.t", "importing.u", "verified.t", "switched.t"] {
        let at_source = rows(&ends.source, table).await;
        assert_eq!(at_source[0], ["1", "1"], "{table}");
        assert_eq!(rows(&ends.destination, table).await, at_source, "{table}");
    }

    // Earlier snapshots depend on timing.
    let snapshots = serde_json::Deserializer::from_slice(&output).into_iter::<serde_json::Value>();
    let last = snapshots.last().unwrap().unwrap();
    let mut lines = BTreeSet::new();
    command_line::shape("migrate: ", &last["project"], &mut lines);
    lines.retain(|line| !line.contains(".health"));

    let mut node = OmsNode::start(&folder.path().join("verified")).await.unwrap();
    let credentials = folder.path().join(CREDENTIALS);
    let shell = Shell::at(&node).with("OMSNODE_CREDENTIALS", credentials.to_str().unwrap());
    assert_eq!(shell.list("project list", "projects").len(), 1);
    crate::usage::other_clients::assert_other_clients_connect(&node);
    node.kill().unwrap();

    for name in ["importing", "verified", "switched"] {
        ends.migrated(folder.path(), name, &["--release", "--yes"]);
    }
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_of_migrate_of_level_9_carry_on_long() {
    Box::pin(open_directories(LEVEL_9)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_of_migrate_of_level_10_carry_on_long() {
    Box::pin(open_directories(LEVEL_10)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_of_migrate_of_level_11_carry_on() {
    let lines = Box::pin(open_directories(LEVEL_11)).await;
    LEVEL_11.assert_kept("migrate.txt", &lines);
}
