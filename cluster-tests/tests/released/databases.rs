//! The source and the destination that the fixture's node knows.

use std::fs::File;

use oms_testbed::{Client, Server, ServerKind, ServerOptions};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Where the data sources `src` and `dst` point, and their account. The ports are below those that the testbed leases.
pub(super) const PORTS: [u16; 2] = [20_981, 20_982];
pub(super) const ACCOUNT: &str = "released";

/// The projects, by the step that they are in. Each moves one database, `at_` and its name.
pub(super) const PROJECTS: [&str; 9] = [
    "precheck", "schema", "pull", "full", "index", "incr", "verify", "switch", "differs",
];
pub(super) const TABLES: [&str; 3] = ["items", "keyless", "last"];

/// A source whose identity and log are the same in every run, and an empty destination.
pub(super) struct Databases {
    pub(super) source: Server,
    pub(super) destination: Server,
    forwarding: JoinSet<()>,
    /// Held by the one test that uses the ports.
    _lock: File,
}

impl Databases {
    pub(super) async fn start() -> Self {
        let lock = File::create(std::env::temp_dir().join("omsnode-testbed-released.lock")).unwrap();
        lock.lock().unwrap();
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
        let mut forwarding = JoinSet::new();
        for (server, port) in [&source, &destination].into_iter().zip(PORTS) {
            let statements = [
                "SET sql_log_bin = 0".to_owned(),
                format!("CREATE USER {ACCOUNT} IDENTIFIED BY '{ACCOUNT}'"),
                format!("GRANT ALL ON *.* TO {ACCOUNT}"),
            ];
            server.client().await.unwrap().run_all(&statements).await.unwrap();
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            forwarding.spawn(forward(listener, server.port()));
        }
        let mut client = source.client().await.unwrap();
        client.query_drop("RESET MASTER").await.unwrap();
        for project in PROJECTS {
            fill(&mut client, project).await;
        }
        Self {
            source,
            destination,
            forwarding,
            _lock: lock,
        }
    }

    /// Gives the ports back.
    pub(super) async fn stop(mut self) {
        self.forwarding.shutdown().await;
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
