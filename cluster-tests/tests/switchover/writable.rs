//! Tests the node's answer about the writable database, and what a repeated command finds.

use std::{fs, process::Command};

use oms_testbed::ServerKind;

use super::migration::{Migration, Servers, assert_writable};
use crate::{
    operations::{sql, until},
    wording::ADDRESSES_CHANGED,
};

const TABLE: [&str; 2] = [
    "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
    "INSERT INTO t VALUES (1, 0)",
];

async fn status(migration: &Migration) -> serde_json::Value {
    serde_json::from_str(&migration.run("migrate --status --output json", 0).await).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn another_folder_and_an_old_copy_follow_the_marks_at_the_databases() {
    let servers = Servers::start(ServerKind::MariaDb, &TABLE).await;
    let migration = servers.migration();
    migration.migrate(&[], 0).await;
    let copy = servers.migration();
    let mut copying = Command::new("cp");
    copying
        .arg("-a")
        .arg(migration.path("omsnode-migrate"))
        .arg(copy.path(""));
    assert!(copying.status().unwrap().success());
    let elsewhere = servers.migration();

    for (direction, end) in [("--switch-over", "destination"), ("--switch-back", "source")] {
        assert_writable(&migration.migrate(&[direction, "--yes"], 0).await, end);

        for outdated in [&copy, &elsewhere] {
            assert_writable(&outdated.migrate(&["--switch-over", "--yes"], 1).await, end);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_at_the_old_database_is_unhealthy_and_keeps_held_traffic_from_moving() {
    let servers = Servers::start(ServerKind::MariaDb, &TABLE).await;
    let migration = servers.migration();
    let script = migration.script("traffic", r#"echo "$1" >>calls; [ "$1" = hold ] || [ -e fixed ]"#);
    let switch = ["--switch-over", "--detach", "--traffic-command", &script];
    migration.migrate(&switch, 1).await;
    migration
        .run("project switchover show migration --until done", 0)
        .await;

    sql(&servers.source, &["UPDATE shop.t SET n = 1"]).await;
    until("an unhealthy status", async || {
        (status(&migration).await["project"]["health"]["state"] == "needs_you").then_some(())
    })
    .await;

    fs::write(migration.path("fixed"), "").unwrap();
    fs::write(migration.path("calls"), "").unwrap();
    let said = migration.migrate(&switch, 1).await;
    assert!(said.contains("OMS-SWITCH-0002"), "{said}");
    assert_eq!(fs::read_to_string(migration.path("calls")).unwrap(), "");

    sql(
        &servers.source,
        &["SET sql_log_bin = 0", "UPDATE shop.t SET n = 0"],
    )
    .await;
    migration.run("project switchover clear migration", 0).await;
    assert_writable(&migration.migrate(&switch, 0).await, "destination");
    assert_eq!(
        fs::read_to_string(migration.path("calls")).unwrap(),
        "destination\n"
    );

    // The commands have stored the same data sources again.
    let log = fs::read_to_string(migration.path("omsnode-migrate/omsnode.log")).unwrap();
    assert!(!log.contains(ADDRESSES_CHANGED), "{log}");
}
