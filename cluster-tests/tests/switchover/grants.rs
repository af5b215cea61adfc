//! Accounts with nothing but what `omsnode grants --steps switchover` prints migrate, switch over and switch back.

use oms_proto::v1::{DdlSynchronization, PrecheckStatus, ProjectState, StepKind, StepState};
use oms_testbed::{OmsNode, ProjectClient, Scenario, Server, ServerKind, ServerOptions};

use crate::{
    ddl::table_states::value,
    operations::{shell::Shell, sql},
};

const SHOP: [&str; 8] = [
    "CREATE DATABASE shop COLLATE utf8mb4_general_ci",
    "CREATE TABLE shop.customers (id INT PRIMARY KEY, name VARCHAR(20), KEY (name))",
    "CREATE TABLE shop.orders (id INT PRIMARY KEY, customer INT, FOREIGN KEY (customer) REFERENCES shop.customers (id))",
    "CREATE TABLE shop.notes (id INT AUTO_INCREMENT PRIMARY KEY, n INT)",
    "CREATE VIEW shop.names AS SELECT name FROM shop.customers",
    "CREATE TRIGGER shop.more BEFORE INSERT ON shop.notes FOR EACH ROW SET NEW.n = NEW.n + 1",
    "CREATE PROCEDURE shop.tidy() DELETE FROM shop.notes WHERE n = 0",
    "INSERT INTO shop.notes (n) VALUES (1)",
];

/// Gives the account `migrator` the printed privileges on `shop`.
pub(crate) async fn grant_switchover(node: &OmsNode, server: &Server, role: &str, kind: &str) {
    let printed = Shell::at(node).ok(&format!(
        "grants {role} --kind {kind} --user migrator@% --database shop --steps switchover"
    ));
    let statements: Vec<&str> = printed.lines().filter(|line| !line.starts_with("--")).collect();
    sql(server, &statements).await;
}

/// Creates the account, and a data source that is named after its role.
async fn register(node: &OmsNode, server: &Server, role: &str, kind: &str) {
    sql(server, &["CREATE USER 'migrator'@'%' IDENTIFIED BY 'secret'"]).await;
    grant_switchover(node, server, role, kind).await;
    Shell::at(node).with("OMSNODE_PASSWORD", "secret").ok(&format!(
        "datasource create {role} {kind}://migrator@127.0.0.1:{}",
        server.port()
    ));
}

async fn switch_over(node: &OmsNode, name: &str) {
    let mut said = String::new();
    for (command, option) in [
        ("start", "--dry-run"),
        ("start", "--watch"),
        ("confirm", "writes-stopped"),
        ("show", "--watch"),
    ] {
        said += &node
            .client(&["project", "switchover", command, name, option])
            .unwrap();
    }
    let project = ProjectClient {
        name: name.to_owned(),
    };
    assert_eq!(
        project.get(node).await.unwrap().state(),
        ProjectState::Finished,
        "{said}"
    );
}

async fn migrate(scenario: &Scenario, source_kind: &str, destination_kind: &str) {
    let node = &scenario.node;
    sql(&scenario.source, &SHOP).await;
    register(node, &scenario.source, "source", source_kind).await;
    register(node, &scenario.destination, "destination", destination_kind).await;
    let mut spec = scenario.spec(&["shop"]);
    (spec.source, spec.destination) = ("source".to_owned(), "destination".to_owned());
    scenario.launch(spec).await.unwrap();
    let verified = scenario
        .project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();
}

async fn there_and_back(source: ServerKind, source_kind: &str, destination: ServerKind) {
    let scenario = Scenario::start(source, destination).await.unwrap();
    let node = &scenario.node;
    migrate(&scenario, source_kind, "oceanbase").await;

    for (name, next, written, values) in [
        ("test", "test (reverse)", &scenario.destination, "2,11"),
        ("test (reverse)", "test (forward)", &scenario.source, "2,11,11"),
    ] {
        switch_over(node, name).await;
        sql(written, &["INSERT INTO shop.notes (n) VALUES (10)"]).await;
        let next = ProjectClient {
            name: next.to_owned(),
        };
        next.wait_caught_up(node).await.unwrap();
        // The trigger has fired once.
        for server in [&scenario.source, &scenario.destination] {
            let found = value(server, "SELECT GROUP_CONCAT(n ORDER BY id) FROM shop.notes").await;
            assert_eq!(found, values, "after {name}, at {:?}", server.kind());
        }
    }
}

/// OceanBase lists the grants on `WebShop` as those on `webshop`. DDL replication has every construct rehearsed.
#[tokio::test(flavor = "multi_thread")]
async fn the_printed_grants_suffice_for_names_with_capitals_and_the_rehearsal() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let shell = Shell::at(&scenario.node).with("OMSNODE_PASSWORD", "secret");
    let destination = &scenario.destination;
    sql(
        &scenario.source,
        &[
            "CREATE DATABASE WebShop COLLATE utf8mb4_general_ci",
            "CREATE TABLE WebShop.Orders (id INT PRIMARY KEY)",
            "INSERT INTO WebShop.Orders VALUES (7)",
        ],
    )
    .await;

    sql(
        destination,
        &["CREATE USER 'migrator'@'%' IDENTIFIED BY 'secret'"],
    )
    .await;
    let printed = shell.ok("grants destination --kind oceanbase --user migrator@% --database WebShop");
    let statements: Vec<&str> = printed.lines().filter(|line| !line.starts_with("--")).collect();
    sql(destination, &statements).await;
    shell.ok(&format!(
        "datasource create destination oceanbase://migrator@127.0.0.1:{}",
        destination.port()
    ));

    let mut spec = scenario.spec(&["WebShop"]);
    spec.destination = "destination".to_owned();
    spec.incremental
        .get_or_insert_default()
        .set_ddl(DdlSynchronization::Follow);
    scenario.launch(spec).await.unwrap();
    let verified = scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();

    assert_eq!(value(destination, "SELECT id FROM WebShop.Orders").await, "7");
    let items = scenario.project.precheck_items(&scenario.node).await.unwrap();
    let rehearsal = items.iter().find(|item| item.key == "DB_REHEARSAL").unwrap();
    assert_eq!(rehearsal.status(), PrecheckStatus::Passed, "{rehearsal:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql80_to_seekdb_14_and_back_long() {
    Box::pin(there_and_back(ServerKind::Mysql80, "mysql", ServerKind::SeekDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_seekdb_12_and_back_long() {
    Box::pin(there_and_back(
        ServerKind::MariaDb,
        "mariadb",
        ServerKind::SeekDb12,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_grants_set_the_source_read_only_long() {
    for (server, kind) in [(ServerKind::MariaDb, "mariadb"), (ServerKind::Mysql80, "mysql")] {
        let scenario = Scenario::start_with(server, ServerOptions::source(), server, ServerOptions::source())
            .await
            .unwrap();
        migrate(&scenario, kind, kind).await;
        grant_switchover(&scenario.node, &scenario.source, "source --set-read-only", kind).await;
        Shell::at(&scenario.node)
            .ok("project switchover start test --set-read-only --watch --yes --timeout 2m");
        assert_eq!(value(&scenario.source, "SELECT @@read_only + 0").await, "1");

        // Reverse replication writes to the read-only server.
        sql(&scenario.destination, &["INSERT INTO shop.notes (n) VALUES (10)"]).await;
        let reverse = ProjectClient {
            name: "test (reverse)".to_owned(),
        };
        reverse.wait_caught_up(&scenario.node).await.unwrap();
        assert_eq!(
            value(&scenario.source, "SELECT MAX(n) FROM shop.notes").await,
            "11"
        );
    }
}
