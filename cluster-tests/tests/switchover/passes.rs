//! Counts how often verifications and switchovers read each table.

use oms_proto::v1::{Project, SwitchStepKind, Verdict};
use oms_testbed::ServerKind;

use super::migration::{Migration, Servers, assert_writable};
use crate::{
    ddl::table_states::value,
    operations::{sql, until},
    wording::{IN_WRITE_STOP, READ_COMPLETELY, VERIFIED_AGAIN, VERIFIED_UNDER_LOAD},
};

const ROWS: u64 = 3_000;

async fn shop(destination: ServerKind) -> Servers {
    let setup = [
        "SET GLOBAL userstat = 1",
        "CREATE TABLE orders (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE customer LIKE orders",
        "CREATE TABLE obsolete LIKE orders",
        &format!("INSERT INTO orders SELECT seq, seq FROM seq_1_to_{ROWS}"),
        &format!("INSERT INTO customer SELECT seq, seq FROM seq_1_to_{ROWS}"),
    ];

    Servers::start(destination, &setup).await
}

/// How often the source has read `orders` and `customer` since the last call, rounded.
async fn passes(servers: &Servers) -> Vec<u64> {
    let mut passes = Vec::new();
    for table in ["orders", "customer"] {
        let query = format!(
            "SELECT COALESCE(SUM(rows_read), 0) FROM information_schema.table_statistics WHERE table_name = '{table}'"
        );
        let read: u64 = value(&servers.source, &query).await.parse().unwrap();
        passes.push((read + ROWS / 2) / ROWS);
    }

    sql(&servers.source, &["FLUSH LOCAL TABLE_STATISTICS"]).await;
    passes
}

async fn project(migration: &Migration, name: &str) -> Project {
    let shown = migration
        .start(&["project", "show", name, "--output", "json"])
        .ends_with(0)
        .await;

    serde_json::from_str(&shown).unwrap()
}

async fn until_verified_again(migration: &Migration, name: &str, table: &str) {
    until("the table's second verification", async || {
        let log = migration.start(&["project", "logs", name]).ends_with(0).await;
        log.lines()
            .any(|line| line.contains(VERIFIED_AGAIN) && line.contains(table))
            .then_some(())
    })
    .await;
}

async fn assert_write_stop_read_no_table(migration: &Migration, name: &str) {
    let switchover = project(migration, name).await.switchovers.pop().unwrap();
    let verified = switchover
        .steps
        .iter()
        .find(|step| step.kind() == SwitchStepKind::Verified)
        .unwrap();

    assert!(
        verified.summary.contains(IN_WRITE_STOP) && !verified.summary.contains(READ_COMPLETELY),
        "{switchover:?}"
    );
}

/// The forward project reads a binary log and polls its destination, and the reverse project does the opposite.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_switchover_or_switch_back_reads_only_the_altered_table_again_long() {
    let servers = shop(ServerKind::SeekDb).await;
    let migration = servers.migration();

    let said = migration
        .migrate(&["--follow-ddl", "--switch-over", "--prepare"], 0)
        .await;
    assert_writable(&said, "source");
    assert_eq!(passes(&servers).await, [2, 2], "one import and one verification");

    let deployment = [
        "ALTER TABLE shop.orders ADD customer INT",
        "DROP TABLE shop.obsolete",
        "CREATE TABLE shop.invoice (id INT PRIMARY KEY)",
        "INSERT INTO shop.invoice VALUES (1)",
        "UPDATE shop.customer SET v = 0 WHERE id = 1",
    ];
    sql(&servers.source, &deployment).await;
    until_verified_again(&migration, "migration", "orders").await;
    assert_eq!(passes(&servers).await, [1, 0]);

    migration.migrate(&["--switch-over", "--yes"], 0).await;
    assert_eq!(passes(&servers).await, [0, 0]);
    assert_write_stop_read_no_table(&migration, "migration").await;

    let said = migration.migrate(&["--switch-back", "--prepare"], 0).await;
    assert_writable(&said, "destination");
    assert_eq!(passes(&servers).await, [1, 1]);

    sql(&servers.destination, &["ALTER TABLE shop.customer ADD note INT"]).await;
    until_verified_again(&migration, "migration (reverse)", "customer").await;
    assert_eq!(passes(&servers).await, [0, 1]);

    assert_writable(&migration.migrate(&["--switch-back", "--yes"], 0).await, "source");
    assert_eq!(passes(&servers).await, [0, 0]);
    assert_write_stop_read_no_table(&migration, "migration (reverse)").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn items_differences_and_ddl_between_commands_cost_no_second_pass() {
    let servers = shop(ServerKind::MariaDb).await;
    let migration = servers.migration();
    sql(
        &servers.source,
        &["CREATE DATABASE other", "CREATE TABLE other.t (id INT)"],
    )
    .await;
    migration.migrate(&["--follow-ddl"], 0).await;
    assert_eq!(passes(&servers).await, [2, 2]);

    // The other database would become read-only too.
    let said = migration
        .migrate(&["--switch-over", "--set-read-only", "--prepare"], 5)
        .await;
    let item = migration
        .switchover()
        .await
        .items
        .into_iter()
        .find(|item| item.needs_user())
        .unwrap()
        .name;
    assert!(
        said.find(&item).unwrap() < said.find(VERIFIED_UNDER_LOAD).unwrap(),
        "{said}"
    );
    assert_eq!(passes(&servers).await, [1, 1]);

    // Only a second verification of the table can find this row.
    migration.run("migrate --stop", 0).await;
    sql(
        &servers.destination,
        &["SET sql_log_bin = 0", "UPDATE shop.orders SET v = 0 WHERE id = 7"],
    )
    .await;
    sql(&servers.source, &["ALTER TABLE shop.orders ADD note INT"]).await;
    let switch_over = ["--switch-over", "--set-read-only", "--accept", &item, "--detach"];
    assert_writable(&migration.migrate(&switch_over, 3).await, "source");
    assert_eq!(passes(&servers).await[1], 0);
    assert!(
        migration
            .run("project diff migration", 0)
            .await
            .contains("id = 7")
    );

    sql(
        &servers.destination,
        &["UPDATE shop.orders SET v = 7 WHERE id = 7"],
    )
    .await;
    migration.migrate(&switch_over, 0).await;
    assert_eq!(passes(&servers).await, [0, 0]);
    assert_write_stop_read_no_table(&migration, "migration").await;

    migration.migrate(&["--switch-back", "--prepare"], 0).await;
    migration.migrate(&["--release", "--yes"], 0).await;
}

async fn verdict(migration: &Migration) -> Verdict {
    project(migration, "migration").await.health.unwrap().verdict()
}

async fn verify_table(migration: &Migration, table: &str, code: i32) -> String {
    migration
        .run(
            &format!("project verify migration --wait --table shop.{table}"),
            code,
        )
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_verification_reads_its_tables_and_never_improves_the_verdict() {
    let servers = shop(ServerKind::MariaDb).await;
    let migration = servers.migration();
    migration.migrate(&["--switch-over", "--prepare"], 0).await;
    migration.run("migrate --cancel-switchover", 0).await;
    passes(&servers).await;

    assert!(
        verify_table(&migration, "unknown", 1)
            .await
            .contains(oms_types::codes::api::NOT_FOUND.as_str())
    );
    assert!(
        verify_table(&migration, "orders", 0)
            .await
            .contains("shop.orders")
    );
    assert_eq!(passes(&servers).await, [1, 0]);
    assert_eq!(verdict(&migration).await, Verdict::Unspecified);

    migration.migrate(&[], 0).await;
    assert_eq!(passes(&servers).await, [1, 1]);
    assert_eq!(verdict(&migration).await, Verdict::Equal);

    // A difference counts for the project, and outlasts the next partial run.
    sql(
        &servers.destination,
        &["UPDATE shop.customer SET v = 0 WHERE id = 7"],
    )
    .await;
    verify_table(&migration, "customer", 3).await;
    verify_table(&migration, "orders", 0).await;
    assert_eq!(verdict(&migration).await, Verdict::Different);
    assert!(
        migration
            .run("project diff migration", 0)
            .await
            .contains("id = 7")
    );
    migration
        .run("project verify migration --scope differences --wait", 3)
        .await;

    sql(
        &servers.destination,
        &["UPDATE shop.customer SET v = 7 WHERE id = 7"],
    )
    .await;
    let before = project(&migration, "migration").await;
    verify_table(&migration, "customer", 0).await;
    let after = project(&migration, "migration").await;
    assert_eq!(after.verification, before.verification);
    assert_eq!(after.steps, before.steps);
    migration.run("project watch migration --until verified", 3).await;

    passes(&servers).await;
    migration
        .run("project verify migration --scope differences --wait", 0)
        .await;
    assert_eq!(passes(&servers).await, [0, 0]);
}
