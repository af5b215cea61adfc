//! Tests TiDB as a source. Kafka and the destinations are real; TiDB and TiCDC are stand-ins.

mod bank;
pub(crate) mod changefeed;
pub(crate) mod cluster;
pub(crate) mod encoder;
mod failover;
mod follow;
mod migration;
mod profile;
mod releases;
mod stand_in;
mod stops;

use std::{
    net::Ipv4Addr,
    sync::Arc,
    time::{Duration, Instant},
};

use changefeed::{Changefeed, Topic};
use cluster::{Cluster, ZONE};
use encoder::Format;
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, ProjectSpec, StepKind, StepState, TlsMode,
};
use oms_testbed::{
    Client, KafkaCluster, Listener, OmsNode, ProjectClient, Server, ServerKind, ServerOptions, compare_tables,
};
use tempfile::TempDir;

/// TiDB as `src`, the brokers of its changefeed as `brokers`, a destination as `dst`, and a node.
struct TidbFixture {
    tidb: Arc<Cluster>,
    kafka: KafkaCluster,
    topic: Topic,
    destination: Server,
    node: OmsNode,
    project: ProjectClient,
    _folder: TempDir,
}

/// A spec that moves `shop`, with these further keys.
fn spec(more: &str) -> ProjectSpec {
    let mut spec: ProjectSpec = yaml_serde::from_str(&format!("{{source: src, {more}}}")).unwrap();
    for (field, usual) in [(&mut spec.name, "test"), (&mut spec.destination, "dst")] {
        if field.is_empty() {
            usual.clone_into(field);
        }
    }
    if spec.databases.is_empty() {
        spec.databases = yaml_serde::from_str("[{name: shop}]").unwrap();
    }
    spec
}

/// Asks until there is an answer.
async fn until<T>(what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let end = Instant::now() + Duration::from_secs(120);
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(Instant::now() < end, "never: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Registers `brokers`, and `src` with the topic `changes` and an account that has only what `omsnode grants` prints.
async fn register(node: &OmsNode, kafka: &KafkaCluster, tidb: &Cluster, host: Ipv4Addr) {
    let password = tidb.server.password();
    tidb.run(&format!("CREATE USER mover IDENTIFIED BY '{password}'"))
        .await;
    for side in ["source", "destination"] {
        let argv = format!("grants {side} --kind tidb --user mover --database shop");
        let grants = node.client(&argv.split(' ').collect::<Vec<_>>()).unwrap();
        tidb.run(&grants).await;
    }
    let brokers = Connection {
        kind: DataSourceKind::Kafka as i32,
        host: kafka.bootstrap(Listener::Plain),
        port: 9092,
        ..Connection::default()
    };
    let source = Connection {
        kind: DataSourceKind::Tidb as i32,
        host: host.to_string(),
        port: tidb.port.into(),
        user: "mover".to_owned(),
        changefeed_kafka: "brokers".to_owned(),
        changefeed_topic: "changes".to_owned(),
        changefeed_time_zone: ZONE.to_owned(),
        tls: TlsMode::Disable as i32,
        ..Connection::default()
    };
    for (name, connection, password) in [("brokers", brokers, ""), ("src", source, password)] {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(connection),
            password: password.to_owned(),
            ..Default::default()
        };
        let mut data_sources = node.data_sources().await.unwrap();
        data_sources.create_data_source(request).await.unwrap();
    }
}

/// Both servers have the same rows in these tables of `shop`, and some, by the testbed's own judge.
async fn assert_equal(tidb: &Cluster, destination: &Server, tables: &[&str]) {
    let (mut left, mut right) = (
        tidb.server.client().await.unwrap(),
        destination.client().await.unwrap(),
    );
    for table in tables {
        let compared = compare_tables((&mut left, "shop", table), (&mut right, "shop", table));
        let compared = compared.await.unwrap();
        assert!(
            compared.is_equal() && compared.left.rows > 0,
            "{table}: {:#?}",
            compared.differences
        );
    }
}

impl TidbFixture {
    async fn start(release: (u32, u32), destination: ServerKind, options: ServerOptions) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("node");
        let (tidb, kafka, destination, node) = tokio::join!(
            Box::pin(Cluster::start(release, Ipv4Addr::LOCALHOST)),
            Box::pin(KafkaCluster::shared()),
            Box::pin(Server::start(destination, options)),
            Box::pin(OmsNode::start(&data)),
        );
        let (kafka, destination, node) = (kafka.unwrap(), destination.unwrap(), node.unwrap());
        let topic = Topic::create(&kafka, "changes", 3).await;
        register(&node, &kafka, &tidb, Ipv4Addr::LOCALHOST).await;
        node.register("dst", &destination).await.unwrap();
        Self {
            tidb,
            kafka,
            topic,
            destination,
            node,
            project: ProjectClient {
                name: "test".to_owned(),
            },
            _folder: folder,
        }
    }

    /// A changefeed from now on.
    async fn changefeed(&self, format: Format) -> Changefeed {
        Changefeed::start(&self.tidb, &self.topic, format, self.tidb.now().await).await
    }

    /// Runs a command and returns its output.
    fn omsnode(&self, argv: &str) -> Result<String, String> {
        let argv: Vec<&str> = ["--yes"].into_iter().chain(argv.split(' ')).collect();
        self.node.client(&argv).map_err(|error| format!("{error:#}"))
    }

    async fn there(&self) -> Client {
        self.destination.client().await.unwrap()
    }

    /// Waits for the project's first verdict, which must be "equal".
    async fn verified(&self) {
        let done = self
            .project
            .wait_step(&self.node, StepKind::FullVerifier, &[StepState::Finished]);
        let is_consistent = done.await.unwrap().verification.unwrap().consistent;
        assert!(
            is_consistent,
            "{:#?}",
            self.project.verified_tables(&self.node).await
        );
    }

    async fn assert_caught_up(&self, tables: &[&str]) {
        self.project.wait_caught_up(&self.node).await.unwrap();
        assert_equal(&self.tidb, &self.destination, tables).await;
    }

    /// The project stops with this code and these words.
    async fn assert_stops(&self, code: &str, words: &str) {
        let (found, message) = self.project.wait_failed(&self.node).await.unwrap();
        assert!(found == code && message.contains(words), "{found} {message}");
    }

    /// The value of the first metric whose line has all these words.
    async fn metric(&self, words: &[&str]) -> Option<f64> {
        let (_, text) = crate::operations::get(&self.node.address(), "/metrics", None).await;
        let line = text
            .lines()
            .find(|line| !line.starts_with('#') && words.iter().all(|w| line.contains(w)))?;
        line.rsplit(' ').next()?.parse().ok()
    }
}
