//! Tests that single tables are rebuilt, parked and copied again while the others keep replicating.

use std::time::{Duration, Instant};

use oms_testbed::{LOAD_TABLES, Load, LoadOptions, Scenario, Server, ServerKind};

use crate::{
    usage::{
        stop_advice::{ends, launch, sql, stop},
        stops::{create, scenario},
    },
    wording::OWN_COLUMNS,
};

const NOT_STREAMING: &str = "OMS-APPLY-0019";
const LEFTOVERS: &str =
    r"SELECT COUNT(*) FROM information_schema.tables WHERE table_name LIKE '\_omsnode\_%'";

pub(crate) async fn value(server: &Server, query: &str) -> String {
    let found = server.client().await.unwrap().query_one(query).await;
    found.unwrap().unwrap_or_default()
}

pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(120);
    while !holds().await {
        assert!(Instant::now() < end, "never: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until `project show` lists the table in this state.
pub(crate) async fn shown(scenario: &Scenario, state: &str, table: &str) {
    let is_listed = |line: &str| line.starts_with(state) && line.contains(&format!(" {table} "));
    until(&format!("{state} {table}"), async || {
        ends(0, scenario, "project show p").lines().any(is_listed)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_rebuilt_beside_the_old_one_while_others_flow() {
    let mut s = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let options = LoadOptions {
        rate: 30,
        ..LoadOptions::default()
    };
    Load::prepare(&s.source, &options, 300).await.unwrap();
    let tables = [
        "USE `load`",
        "CREATE TABLE big (id INT PRIMARY KEY, n INT, CONSTRAINT positive CHECK (n > 0)) PARTITION BY KEY (id) PARTITIONS 3",
        "INSERT INTO big SELECT seq, seq FROM seq_1_to_3000",
        "CREATE TABLE parent (id INT PRIMARY KEY)",
        "CREATE TABLE child (id INT PRIMARY KEY, p INT, CONSTRAINT acts FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "CREATE TABLE other (id INT PRIMARY KEY, p INT, CONSTRAINT restricts FOREIGN KEY (p) REFERENCES parent (id))",
        "INSERT INTO parent VALUES (1), (2), (3)",
        "INSERT INTO child VALUES (1, 1), (2, 2), (3, 3)",
    ];
    sql(&s.source, &tables).await;
    launch(
        &s,
        "databases: [load]\nfull: {chunk_rows: 100}\nincremental: {ddl: follow}",
    );
    ends(0, &s, "project set p full.max_rows_per_second=20");
    let load = Load::start(&s.source, &options).await.unwrap();

    // The servers hash keys differently, so only the source knows which rows this removes.
    sql(&s.source, &["ALTER TABLE `load`.big TRUNCATE PARTITION p1"]).await;
    shown(&s, "Copying", "load.big").await;
    let changes = [
        "UPDATE `load`.big SET n = n + 1 WHERE id % 5 = 0",
        "DELETE FROM `load`.big WHERE id % 7 = 0",
        "INSERT INTO `load`.other VALUES (1, 3)",
    ];
    sql(&s.source, &changes).await;
    until("another table flows", async || {
        value(&s.destination, "SELECT COUNT(*) FROM `load`.other").await == "1"
    })
    .await;
    assert_eq!(
        value(&s.destination, "SELECT COUNT(*) FROM `load`.big").await,
        "3000"
    );
    assert!(ends(1, &s, "project switchover start p --yes").contains("`load`.`big`"));
    ends(4, &s, "project wait p --timeout 1s");
    s.node.kill().unwrap();
    s.node.restart().await.unwrap();
    sql(
        &s.source,
        &["ALTER TABLE `load`.big ADD note VARCHAR(9) DEFAULT 'new'"],
    )
    .await;
    ends(0, &s, "project set p full.max_rows_per_second=0");
    ends(0, &s, "project wait p --timeout 2m");

    // A table without a key gets each change once, and a cascade takes its child along.
    ends(
        0,
        &s,
        "project rebuild p --table load.load_nokey --table load.parent --yes",
    );
    sql(&s.source, &["DELETE FROM `load`.parent WHERE id = 1"]).await;
    shown(&s, "Copying", "load.child").await;
    sql(&s.source, &["DELETE FROM `load`.parent WHERE id = 2"]).await;
    s.node.kill().unwrap();
    s.node.restart().await.unwrap();
    ends(0, &s, "project wait p --timeout 2m");
    load.stop().await.unwrap();
    ends(0, &s, "project watch p --until verified --timeout 2m");
    ends(0, &s, "project wait p");
    s.assert_equal("load", &LOAD_TABLES).await.unwrap();
    s.assert_equal("load", &["big", "parent", "child", "other"])
        .await
        .unwrap();
    assert_eq!(value(&s.destination, LEFTOVERS).await, "0");
    let constraints = "SELECT GROUP_CONCAT(constraint_name ORDER BY constraint_name) FROM information_schema.table_constraints \
        WHERE table_schema = 'load' AND constraint_type IN ('FOREIGN KEY', 'CHECK')";
    assert_eq!(
        value(&s.destination, constraints).await,
        "acts,positive,restricts"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_table_is_never_equal_and_comes_back_by_a_copy_smoke() {
    let s = scenario().await;
    let tables = [
        "CREATE TABLE d.items (id INT PRIMARY KEY, o INT, FOREIGN KEY (o) REFERENCES d.orders (id) ON DELETE CASCADE)",
        "CREATE TABLE d.other (id INT PRIMARY KEY, v VARCHAR(9))",
        "CREATE TABLE d.staging (id INT PRIMARY KEY)",
        "INSERT INTO d.items VALUES (1, 1), (2, 2)",
        "INSERT INTO d.staging VALUES (7)",
    ];
    sql(&s.source, &tables).await;
    launch(
        &s,
        "databases: [{name: d, exclude: [staging]}]\nincremental: {ddl: follow, on_table_error: park}",
    );

    sql(&s.destination, &["ALTER TABLE d.orders MODIFY state VARCHAR(6)"]).await;
    let changes = [
        "BEGIN",
        "INSERT INTO d.other VALUES (1, 'with it')",
        "UPDATE d.orders SET state = 'cancelled' WHERE id = 1",
        "COMMIT",
        "DELETE FROM d.orders WHERE id = 2",
    ];
    sql(&s.source, &changes).await;
    shown(&s, "Parked", "d.items").await;
    let said = ends(1, &s, "project wait p");
    assert!(
        said.contains(NOT_STREAMING) && !said.contains("cancelled"),
        "{said}"
    );
    assert_eq!(value(&s.destination, "SELECT v FROM d.other").await, "with it");
    until("the alert", async || {
        ends(0, &s, "alert list").contains("oms_table_parked")
    })
    .await;
    ends(3, &s, "project watch p --until verified --timeout 2m");
    assert!(ends(1, &s, "project switchover start p --yes").contains("`d`.`orders`"));

    // The cause is still there, so this copy parks it again.
    ends(
        3,
        &s,
        "project recopy p --table d.orders --yes --until verified --timeout 2m",
    );
    ends(
        0,
        &s,
        "project rebuild p --table d.orders --yes --until verified --timeout 2m",
    );

    // A table is renamed into the selection, and a view reads the new one.
    let deployment = [
        "RENAME TABLE d.staging TO d.fresh",
        "CREATE VIEW d.v AS SELECT id FROM d.fresh",
        "INSERT INTO d.fresh VALUES (8)",
        // Only the catalog's form of this definition can be parsed.
        "CREATE TABLE d.odd (id INT PRIMARY KEY, orders INT DEFAULT {d '2020-01-01'})",
        "INSERT INTO d.odd (id) VALUES (1)",
        "UPDATE d.orders SET state = 'late'",
    ];
    sql(&s.source, &deployment).await;
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!(value(&s.destination, "SELECT SUM(id) FROM d.v").await, "15");
    let names = "SELECT GROUP_CONCAT(table_name ORDER BY table_name) FROM information_schema.tables WHERE table_schema = 'd'";

    // One that leaves the selection is dropped only on request.
    sql(&s.source, &["RENAME TABLE d.other TO d.staging"]).await;
    shown(&s, "Parked", "d.other").await;
    assert_eq!(
        value(&s.destination, names).await,
        "fresh,items,odd,orders,other,v"
    );
    ends(0, &s, "project rebuild p --table d.other --yes");
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!(value(&s.destination, names).await, "fresh,items,odd,orders,v");
    ends(0, &s, "project watch p --until verified --timeout 2m");
    assert_eq!(
        s.assert_equal("d", &["orders", "items", "fresh", "odd"])
            .await
            .unwrap(),
        6
    );
    until("no alert", async || {
        !ends(0, &s, "alert list").contains("oms_table_parked")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_is_the_way_out_of_a_stop_and_asks_where_it_would_lose_something() {
    let s = scenario().await;
    launch(&s, "databases: [d]");
    let changes = [
        "ALTER TABLE d.orders CHANGE state status TEXT",
        "UPDATE d.orders SET status = 'a long status'",
    ];
    sql(&s.source, &changes).await;
    stop(&s, "OMS-APPLY-0003");
    ends(
        0,
        &s,
        "project rebuild p --table d.orders --yes --until verified --timeout 2m",
    );

    sql(
        &s.source,
        &[
            "CREATE TABLE d.later (id INT PRIMARY KEY)",
            "CREATE TABLE d._orders_gho (id INT)",
        ],
    )
    .await;
    until("the alert", async || {
        ends(0, &s, "alert list").contains("oms_table_not_replicated")
    })
    .await;
    until("both tables", async || {
        let listed = ends(0, &s, "project show p");
        listed.contains("d.later") && listed.contains("d._orders_gho")
    })
    .await;
    sql(&s.source, &["DROP TABLE d.later, d._orders_gho"]).await;

    sql(&s.destination, &["ALTER TABLE d.orders ADD own INT"]).await;
    for command in ["pause p", "set p incremental.ddl=follow", "resume p", "wait p"] {
        ends(0, &s, &format!("project {command}"));
    }
    sql(
        &s.destination,
        &["INSERT INTO d.orders VALUES (77, 'a long status 1', 0)"],
    )
    .await;
    let changes = [
        "UPDATE d.orders SET status = id",
        "ALTER TABLE d.orders MODIFY status INT",
    ];
    sql(&s.source, &changes).await;
    assert!(stop(&s, "OMS-APPLY-0011").contains(OWN_COLUMNS));
    ends(
        0,
        &s,
        "project rebuild p --table d.orders --yes --until verified --timeout 2m",
    );
    assert_eq!(s.assert_equal("d", &["orders"]).await.unwrap(), 3);
    assert_eq!(value(&s.destination, LEFTOVERS).await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_during_the_import_costs_only_its_tables() {
    let s = scenario().await;
    let tables = [
        "CREATE TABLE d.slow (id INT PRIMARY KEY, kind CHAR(1))",
        "INSERT INTO d.slow SELECT seq, 'a' FROM d.seq_1_to_500",
        "CREATE TABLE d.obsolete (id INT PRIMARY KEY)",
    ];
    sql(&s.source, &tables).await;
    let spec = "databases: [d]\nfull: {chunk_rows: 10, max_rows_per_second: 10}\nincremental: {ddl: follow}";
    assert_eq!(create(&s, spec, " --start").0, 0);
    let copied = "SELECT (SELECT COUNT(*) FROM d.slow) > 0 AND (SELECT COUNT(*) FROM omsnode_meta.receipt_v1 WHERE source_table <> 'slow') > 1";
    until("the small tables", async || {
        let mut destination = s.destination.client().await.unwrap();
        destination
            .query_one(copied)
            .await
            .is_ok_and(|found| found.as_deref() == Some("1"))
    })
    .await;
    let deployment = [
        "ALTER TABLE d.slow ADD n INT DEFAULT 7",
        "CREATE TABLE d.next (id INT PRIMARY KEY, total INT)",
        "INSERT INTO d.next VALUES (1, 10)",
        "RENAME TABLE d.orders TO d.archive, d.next TO d.orders",
        "DROP TABLE d.obsolete",
        "CREATE VIEW d.v AS SELECT total FROM d.orders",
    ];
    sql(&s.source, &deployment).await;
    ends(0, &s, "project set p full.max_rows_per_second=0");
    ends(0, &s, "project watch p --until verified --timeout 2m");
    sql(
        &s.source,
        &[
            "INSERT INTO d.archive VALUES (4, 'late')",
            "ALTER TABLE d.orders ADD note TEXT",
        ],
    )
    .await;
    ends(0, &s, "project wait p");
    assert_eq!(
        s.assert_equal("d", &["slow", "orders", "archive"]).await.unwrap(),
        505
    );
    let names = "SELECT GROUP_CONCAT(table_name ORDER BY table_name) FROM information_schema.tables WHERE table_schema = 'd'";
    assert_eq!(value(&s.destination, names).await, "archive,orders,slow,v");
}
