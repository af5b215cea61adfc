//! A primary with replicas, a destination and a node.

use std::time::Duration;

use oms_proto::v1::{Connection, GetDataSourceRequest, StepKind, StepState, UpdateDataSourceRequest};
use oms_testbed::{
    LOAD_TABLES, Load, LoadOptions, Scenario, Server, ServerKind, ServerOptions, compare_tables,
};
use tokio::time::{sleep, timeout};

/// An account that is replicated, so that all servers have it.
const ACCOUNT: &str = "migrator";
const PASSWORD: &str = "the same everywhere";
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn address(server: &Server) -> String {
    format!("{}:{}", server.host(), server.port())
}

pub(crate) async fn run(server: &Server, statements: &[&str]) {
    let is_new = matches!(server.kind(), ServerKind::Mysql84 | ServerKind::Mysql97);
    let spelled = |statement: &&str| match is_new {
        true => statement
            .replace("SLAVE", "REPLICA")
            .replace("RESET MASTER", "RESET BINARY LOGS AND GTIDS")
            .replace("CHANGE MASTER", "CHANGE REPLICATION SOURCE")
            .replace("MASTER_", "SOURCE_"),
        false => (*statement).to_owned(),
    };
    let statements: Vec<String> = statements.iter().map(spelled).collect();
    server.client().await.unwrap().run_all(&statements).await.unwrap();
}

async fn value(server: &Server, query: &str) -> String {
    let found = server.client().await.unwrap().query_one(query).await;
    found.unwrap().unwrap_or_default()
}

fn is_mariadb(server: &Server) -> bool {
    oms_testbed::data_source_kind(server.kind()) == oms_proto::v1::DataSourceKind::Mariadb
}

/// Makes a server a read-only replica, by GTID.
pub(crate) async fn replicate(replica: &Server, primary: &Server) {
    let how = match replica.kind() {
        _ if is_mariadb(replica) => "MASTER_USE_GTID = current_pos",
        ServerKind::Mysql57 => "MASTER_AUTO_POSITION = 1",
        _ => "MASTER_AUTO_POSITION = 1, GET_MASTER_PUBLIC_KEY = 1",
    };
    let (host, port, user, password) = (primary.host(), primary.port(), primary.user(), primary.password());
    let follow = format!(
        "CHANGE MASTER TO MASTER_HOST = '{host}', MASTER_PORT = {port}, MASTER_USER = '{user}', \
         MASTER_PASSWORD = '{password}', {how}"
    );
    run(replica, &["SET GLOBAL read_only = ON", &follow, "START SLAVE"]).await;
    catch_up(replica, primary).await;
}

/// Waits until the replica has what the primary has now.
pub(super) async fn catch_up(replica: &Server, primary: &Server) {
    let (now, wait) = match is_mariadb(primary) {
        true => ("SELECT @@gtid_binlog_pos", "MASTER_GTID_WAIT"),
        false => ("SELECT @@global.gtid_executed", "WAIT_FOR_EXECUTED_GTID_SET"),
    };
    let now = value(primary, now).await;
    // A former primary has its own transactions without having replicated them.
    if is_mariadb(primary) && value(replica, "SELECT @@gtid_current_pos").await == now {
        return;
    }
    assert_eq!(value(replica, &format!("SELECT {wait}('{now}', 120)")).await, "0");
}

pub(super) async fn promote(replica: &Server) {
    run(
        replica,
        &["STOP SLAVE", "RESET SLAVE ALL", "SET GLOBAL read_only = OFF"],
    )
    .await;
}

pub(super) async fn load(server: &Server, seed: u64) -> Load {
    let options = LoadOptions {
        seed,
        connections: 2,
        rate: 40,
        ..LoadOptions::default()
    };
    Load::start(server, &options).await.unwrap()
}

/// Waits until the load has committed so many more transactions.
pub(super) async fn more(load: &Load, commits: u64) {
    let goal = load.counters().commits + commits;
    until("commits", async || load.counters().commits >= goal).await;
}

pub(super) async fn until(what: &str, so: impl AsyncFn() -> bool) {
    let waited = timeout(TIMEOUT, async {
        while !so().await {
            sleep(Duration::from_millis(50)).await;
        }
    });
    assert!(waited.await.is_ok(), "waited in vain for {what}");
}

/// The data source `src` is the first primary, which has the tables of a [`Load`].
pub(super) struct ReplicaSet {
    pub(super) scenario: Scenario,
    pub(super) replica: Server,
}

impl ReplicaSet {
    pub(super) async fn start(kind: ServerKind) -> Self {
        let (scenario, replica) = tokio::join!(
            Box::pin(Scenario::start(kind, ServerKind::MariaDb)),
            Box::pin(Server::start(kind, ServerOptions::source())),
        );
        let (scenario, replica) = (scenario.unwrap(), replica.unwrap());
        use_shared_account(&scenario).await;
        let options = LoadOptions::default();
        Load::prepare(&scenario.source, &options, 2_000).await.unwrap();
        replicate(&replica, &scenario.source).await;
        Self { scenario, replica }
    }

    /// `omsnode datasource update src`; the error is what it prints.
    pub(super) fn update(&self, options: &[&str]) -> Result<String, String> {
        let arguments = [&["datasource", "update", "src"], options].concat();
        self.scenario.node.client(&arguments).map_err(|e| e.to_string())
    }

    pub(super) async fn connection(&self) -> Connection {
        let request = GetDataSourceRequest { name: "src".into() };
        let mut sources = self.scenario.node.data_sources().await.unwrap();
        let stored = sources.get_data_source(request).await.unwrap();
        stored.into_inner().connection.unwrap()
    }

    pub(super) async fn wait_step(&self, step: StepKind, state: StepState) {
        let Scenario { project, node, .. } = &self.scenario;
        project.wait_step(node, step, &[state]).await.unwrap();
    }

    /// Waits until a component's log has these words.
    pub(super) async fn wait_logged(&self, component: &str, words: &str) {
        let arguments = ["component", "logs", &format!("test.{component}")];
        let has = async || {
            self.scenario
                .node
                .client(&arguments)
                .is_ok_and(|log| log.contains(words))
        };
        until(words, has).await;
    }

    /// Waits until the project has caught up, and compares the destination with this server.
    pub(super) async fn assert_equal_to(&self, primary: &Server) {
        let Scenario {
            project,
            node,
            destination,
            ..
        } = &self.scenario;
        project.wait_caught_up(node).await.unwrap();
        let (mut left, mut right) = (
            primary.client().await.unwrap(),
            destination.client().await.unwrap(),
        );
        for table in LOAD_TABLES {
            let found = compare_tables((&mut left, "load", table), (&mut right, "load", table));
            let found = found.await.unwrap();
            assert!(
                found.is_equal() && found.left.rows > 0,
                "{table}: {:?}",
                found.differences
            );
        }
    }
}

/// Creates the account at the source, and gives it to the data source `src`.
pub(super) async fn use_shared_account(scenario: &Scenario) {
    let create = format!("CREATE USER {ACCOUNT} IDENTIFIED BY '{PASSWORD}'");
    run(
        &scenario.source,
        &[&create, &format!("GRANT ALL ON *.* TO {ACCOUNT}")],
    )
    .await;
    let request = UpdateDataSourceRequest {
        name: "src".into(),
        user: Some(ACCOUNT.into()),
        password: Some(PASSWORD.into()),
        ..Default::default()
    };
    let mut sources = scenario.node.data_sources().await.unwrap();
    sources.update_data_source(request).await.unwrap();
}
