//! Tests that one migration serves any terminal, and outlives the one that has started it.

use std::fs;

use oms_proto::v1::{LoginRequest, access_service_client::AccessServiceClient};
use oms_testbed::{Server, ServerKind};
use rustix::process::Signal;

use super::migration::{Servers, assert_writable};
use crate::{
    ddl::table_states::value,
    operations::{sql, until},
    wording::{ARE_EQUAL, NUMBER_OUT_OF_RANGE},
};

const SHOP: [&str; 4] = [
    "CREATE TABLE t (id INT PRIMARY KEY)",
    "INSERT INTO t VALUES (1), (2)",
    "CREATE TABLE keyless (n INT)",
    "INSERT INTO keyless VALUES (1)",
];
const IDS: &str = "SELECT GROUP_CONCAT(id ORDER BY id) FROM shop.t";

async fn arrives(server: &Server, ids: &str) {
    until(ids, async || (value(server, IDS).await == ids).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_terminal_switches_over_and_a_closed_one_ends_nothing() {
    let servers = Servers::start(ServerKind::MariaDb, &SHOP).await;
    let migration = servers.migration();
    let mut first = migration.start_migrate(&["--keep-running"]);
    first.prints(ARE_EQUAL).await;

    migration.run("project wait migration", 0).await;
    migration.run("cluster show --data-dir omsnode-migrate", 0).await;
    let status = migration.run("migrate --status --output json", 0).await;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let address = status["node"].as_str().unwrap();
    assert_eq!(status["writes"]["writable"], "source");

    // Another account's browser logs in with the directory's token.
    let is_refused = crate::operations::access::refuses_other_account(address, "/metrics", &[]);
    assert!(is_refused);
    let mut access = AccessServiceClient::connect(format!("http://{address}"))
        .await
        .unwrap();
    let token = fs::read_to_string(migration.path("omsnode-migrate/local.token")).unwrap();
    for (password, is_admitted) in [(token, true), ("omsnode-api.local.guessed".to_owned(), false)] {
        let name = "local".to_owned();
        assert_eq!(
            access.login(LoginRequest { name, password }).await.is_ok(),
            is_admitted
        );
    }

    assert_writable(
        &migration.migrate(&["--switch-over", "--yes"], 0).await,
        "destination",
    );
    sql(&servers.destination, &["INSERT INTO shop.t VALUES (3)"]).await;
    arrives(&servers.source, "1,2,3").await;

    first.signal(Signal::HUP);
    first.ends_with(130).await;
    migration.migrate(&[], 0).await;
    sql(&servers.destination, &["INSERT INTO shop.t VALUES (4)"]).await;
    arrives(&servers.source, "1,2,3,4").await;

    assert_writable(&migration.run("migrate --stop", 0).await, "destination");
    assert_eq!(migration.node(), None);
    assert_writable(&migration.migrate(&["--switch-back", "--yes"], 0).await, "source");
    assert_eq!(migration.node(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn later_options_apply_and_a_waiting_switchover_blocks_no_verdict() {
    let servers = Servers::start(ServerKind::MariaDb, &SHOP).await;
    let migration = servers.migration();
    migration.migrate(&[], 0).await;

    // Nobody can answer its question.
    assert_writable(&migration.migrate(&["--switch-over"], 2).await, "source");
    migration.migrate(&["--follow-ddl", "--park-tables"], 0).await;

    let changes = [
        "ALTER TABLE shop.t ADD n INT",
        "INSERT INTO shop.t VALUES (3, 3)",
        "DROP TABLE shop.keyless",
    ];
    sql(&servers.source, &changes).await;
    let said = migration
        .migrate(&["--switch-over", "--yes", "--detach"], 0)
        .await;
    assert_eq!(servers.values("SELECT SUM(n) FROM shop.t").await, ["3", "3"]);
    assert!(
        migration
            .run("project export migration", 0)
            .await
            .contains("on_table_error: park")
    );

    // The output says each thing once, and names no table that was dropped.
    let (_, switchover) = said.split_once("SUB-STEP").unwrap();
    let mut lines: Vec<&str> = switchover
        .lines()
        .map(|line| line.split_once("Z ").map_or(line, |(_, text)| text))
        .collect();
    let count = lines.len();
    lines.sort_unstable();
    lines.dedup();
    assert_eq!(lines.len(), count, "{said}");
    assert!(!switchover.contains("keyless"), "{said}");

    migration.migrate(&["--release", "--yes"], 0).await;
    assert_eq!(migration.node(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switch_back_reconciles_lost_changes_when_it_is_told_to() {
    let servers = Servers::start(ServerKind::MariaDb, &SHOP).await;
    let migration = servers.migration();
    migration.migrate(&["--switch-over", "--yes"], 0).await;

    let lost = [
        "INSERT INTO shop.t VALUES (3)",
        "DELETE FROM shop.t WHERE id = 1",
        "INSERT INTO shop.keyless VALUES (1)",
        "FLUSH BINARY LOGS",
    ];
    sql(&servers.destination, &lost).await;
    let mut client = servers.destination.client().await.unwrap();
    until("the purge", async || {
        let logs = client.query_strings("SHOW BINARY LOGS").await.unwrap();
        let purge = format!("PURGE BINARY LOGS TO '{}'", logs.last().unwrap()[0]);
        client.query_drop(&purge).await.unwrap();
        (logs.len() == 1).then_some(())
    })
    .await;

    let said = migration.migrate(&["--switch-back", "--yes"], 1).await;
    assert!(said.contains("--reconcile") && !said.contains("recopy"), "{said}");
    assert_eq!(servers.values(IDS).await, ["1,2", "2,3"]);

    assert_writable(
        &migration
            .migrate(&["--switch-back", "--yes", "--reconcile"], 0)
            .await,
        "source",
    );
    assert_eq!(servers.values(IDS).await, ["2,3", "2,3"]);
    assert_eq!(
        servers.values("SELECT COUNT(*) FROM shop.keyless").await,
        ["2", "2"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_in_another_database_does_not_fail_a_switch_back_from_oceanbase() {
    let servers = Servers::start(ServerKind::SeekDb, &SHOP).await;
    let migration = servers.migration();
    sql(&servers.destination, &["CREATE DATABASE other"]).await;
    migration
        .migrate(&["--switch-over", "--yes", "--detach"], 0)
        .await;

    let mut running = migration.start_migrate(&["--switch-back", "--yes"]);
    running.prints("Z writes-stopped:").await;
    let unrelated = [
        "CREATE TABLE other.t (id INT PRIMARY KEY)",
        "CREATE DATABASE third",
    ];
    sql(&servers.destination, &unrelated).await;

    assert_writable(&running.ends_with(0).await, "source");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_repeats_the_blockers_of_the_assessment() {
    let servers = Servers::start(ServerKind::SeekDb, &SHOP).await;
    let migration = servers.migration();
    migration.migrate(&[], 0).await;

    let log = "# User@Host: app[app] @ localhost []\n# Query_time: 0.1\nuse shop;\nSET timestamp=1;\n\
        SELECT n FROM keyless ORDER BY n DESC LIMIT 9223372036854775807 OFFSET 10;\n";
    fs::write(migration.path("slow.log"), log).unwrap();
    let [source, destination] = &migration.urls;
    let assess = format!("assess {source} {destination} --log slow.log");
    let assessed = migration.run(&assess, 1).await;
    assert!(!assessed.contains("GRANT "), "{assessed}");

    let switched = migration.migrate(&["--switch-over", "--yes"], 0).await;
    for said in [assessed, switched] {
        assert!(
            said.contains("1690") && said.contains(NUMBER_OUT_OF_RANGE),
            "{said}"
        );
    }
}
