//! Starts the source and the destination that a release's stored data sources point to.

use std::fs::File;
use std::path::Path;

use oms_testbed::{Client, Server, ServerKind, ServerOptions};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::Release;
use super::stored::{client_program, run};

/// The account of the data sources, and its password.
pub(super) const ACCOUNT: &str = "released";

/// The projects, by the step that they are in. Each moves one database, `at_` and its name.
pub(super) const PROJECTS: [&str; 9] = [
    "precheck", "schema", "pull", "full", "index", "incr", "verify", "switch", "differs",
];
pub(super) const TABLES: [&str; 3] = ["items", "keyless", "last"];

/// A source whose identity and log are the same in every run, and an empty destination.
pub(super) struct FixtureDatabases {
    pub(super) source: Server,
    pub(super) destination: Server,
    ports: FixedPorts,
}

/// Consecutive ports that stored data sources point to.
pub(super) struct FixedPorts {
    pub(super) first: u16,
    forwarding: JoinSet<()>,
    _lock: File,
}

impl FixedPorts {
    /// Waits until no other test uses them.
    pub(super) fn lock(first: u16) -> Self {
        let lock = File::create(std::env::temp_dir().join(format!("omsnode-testbed-released-{first}.lock")))
            .unwrap();
        lock.lock().unwrap();
        Self {
            first,
            forwarding: JoinSet::new(),
            _lock: lock,
        }
    }

    /// Forwards them, in order, to the ports of servers.
    pub(super) async fn forward(&mut self, targets: &[u16]) {
        for (target, port) in targets.iter().zip(self.first..) {
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            self.forwarding.spawn(forward(listener, *target));
        }
    }

    pub(super) async fn release(mut self) {
        self.forwarding.shutdown().await;
    }
}

impl FixtureDatabases {
    pub(super) async fn start(release: Release) -> Self {
        let mut ports = FixedPorts::lock(release.first_port);
        // A release that `deploy/servers` pins: the same statements give the same GTIDs and offsets.
        let mut source = Server::start(ServerKind::Mysql57, ServerOptions::source())
            .await
            .unwrap();
        source.stop().await.unwrap();
        let identity = "[auto]\nserver-uuid=5e7202d0-0000-4000-8000-000000000001\n";
        std::fs::write(source.data_folder().join("auto.cnf"), identity).unwrap();
        source.restart().await.unwrap();
        let destination = Server::start(ServerKind::MariaDb, ServerOptions::destination())
            .await
            .unwrap();
        ports.forward(&[source.port(), destination.port()]).await;
        for server in [&source, &destination] {
            let statements = [
                "SET sql_log_bin = 0".to_owned(),
                format!("CREATE USER {ACCOUNT} IDENTIFIED BY '{ACCOUNT}'"),
                format!("GRANT ALL ON *.* TO {ACCOUNT}"),
            ];
            server.client().await.unwrap().run_all(&statements).await.unwrap();
        }
        let mut client = source.client().await.unwrap();
        client.query_drop("RESET MASTER").await.unwrap();
        for project in PROJECTS {
            fill(&mut client, project).await;
        }
        Self {
            source,
            destination,
            ports,
        }
    }

    /// Gives the ports back.
    pub(super) async fn stop(self) {
        self.ports.release().await;
    }

    /// Changes rows of every database, writing `word`, which has four letters.
    pub(super) async fn write(&self, word: &str, first_id: u32, projects: &[&str]) {
        let mut client = self.source.client().await.unwrap();
        for project in projects {
            let statements = [
                format!("USE at_{project}"),
                "BEGIN".to_owned(),
                format!(
                    "INSERT INTO items VALUES ({first_id}, '{word}', 1.5, '2024-02-29 12:00:00.123', x'00ff')"
                ),
                "UPDATE items SET amount = amount + 1 WHERE id IN (1, 50, 99)".to_owned(),
                format!("DELETE FROM items WHERE id = {}", first_id / 100),
                "INSERT INTO keyless VALUES (7), (7)".to_owned(),
                "COMMIT".to_owned(),
            ];
            client.run_all(&statements).await.unwrap();
        }
    }
}

/// Dumps all databases but those of the system.
pub(super) async fn dump(server: &Server, file: &Path) {
    let mut there = server.client().await.unwrap();
    let moved = "SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN ('mysql', 'sys') AND schema_name NOT LIKE '%n\\_schema' AND schema_name <> 'performance_schema'";
    let moved = there.query_strings(moved).await.unwrap().concat();
    let mut dump = client_program("mariadb-dump", server);
    dump.args([
        "--hex-blob",
        "--skip-comments",
        "--skip-add-locks",
        "--skip-disable-keys",
        "--skip-add-drop-table",
        "--databases",
    ]);
    run(dump.args(moved).stdout(File::create(file).unwrap()));
}

async fn fill(client: &mut Client, project: &str) {
    let rows: Vec<_> = (1..=100)
        .map(|id| format!("({id}, 'é{id}', {id}.25, NULL, NULL)"))
        .collect();
    let statements = [
        format!("CREATE DATABASE at_{project}"),
        format!("USE at_{project}"),
        "CREATE TABLE items (id INT PRIMARY KEY, name VARCHAR(20), amount DECIMAL(9,2), at DATETIME(3), raw BLOB, KEY (name))".to_owned(),
        "CREATE TABLE keyless (n INT)".to_owned(),
        "CREATE TABLE last (id INT AUTO_INCREMENT PRIMARY KEY)".to_owned(),
        format!("INSERT INTO items VALUES {}", rows.join(", ")),
        "INSERT INTO keyless VALUES (1), (1), (NULL)".to_owned(),
        "INSERT INTO last VALUES (1), (2)".to_owned(),
    ];
    client.run_all(&statements).await.unwrap();
}

async fn forward(listener: TcpListener, port: u16) {
    let mut connections = JoinSet::new();
    while let Ok((mut from, _)) = listener.accept().await {
        connections.spawn(async move {
            let mut to = TcpStream::connect(("127.0.0.1", port)).await?;
            from.set_nodelay(true)?;
            to.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut from, &mut to).await
        });
    }
}
