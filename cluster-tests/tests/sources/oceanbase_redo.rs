//! Tests that projects from OceanBase's redo log get past their stops as those from a binary log do.

use oms_testbed::{Scenario, ServerKind};

use crate::{
    usage::stop_advice::{ends, launch, sql, stop},
    wording::{CANNOT_FOLLOW, NEEDS_REBUILD},
};

#[tokio::test(flavor = "multi_thread")]
async fn ddl_is_confirmed_and_a_transaction_is_skipped() {
    let s = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let setup = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO d.t VALUES (1, 1)",
    ];
    sql(&s.source, &setup).await;
    launch(&s, "databases: [{name: d, tables: [{name: t}]}]");

    // Neither another table nor an index stops the project.
    let harmless = [
        "CREATE TABLE d.other (id INT PRIMARY KEY)",
        "CREATE INDEX by_v ON d.t (v)",
        "INSERT INTO d.t VALUES (2, 2)",
    ];
    sql(&s.source, &harmless).await;
    ends(0, &s, "project wait p --timeout 2m");

    let alter = "ALTER TABLE d.t ADD n INT";
    let around = [
        "INSERT INTO d.t VALUES (3, 3)",
        alter,
        "INSERT INTO d.t VALUES (4, 4, 4)",
    ];
    sql(&s.source, &around).await;
    let said = stop(&s, "OMS-APPLY-0003");
    assert!(said.contains(CANNOT_FOLLOW), "{said}");
    sql(&s.destination, &[alter]).await;
    ends(0, &s, "project resume p --ddl-applied --yes");
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 4);

    // Only the refused transaction is left out.
    sql(&s.destination, &["INSERT INTO d.t VALUES (5, 5, 5)"]).await;
    let inserts = [
        "INSERT INTO d.t VALUES (5, 5, 5)",
        "INSERT INTO d.t VALUES (6, 6, 6)",
    ];
    sql(&s.source, &inserts).await;
    let said = stop(&s, "OMS-APPLY-0002");
    let (_, offered) = said.rsplit_once("--skip-transaction ").unwrap();
    let number = offered.split_whitespace().next().unwrap();
    ends(
        0,
        &s,
        &format!("project resume p --skip-transaction {number} --yes"),
    );
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 6);

    // No log has these values, so only a copy gets past their statement.
    let alter = "ALTER TABLE d.t ADD at DATETIME(6) DEFAULT CURRENT_TIMESTAMP(6)";
    sql(&s.source, &[alter]).await;
    stop(&s, "OMS-APPLY-0003");
    sql(&s.destination, &[alter]).await;
    ends(0, &s, "project resume p --ddl-applied --yes");
    assert!(stop(&s, "OMS-APPLY-0003").contains(NEEDS_REBUILD));
    ends(
        0,
        &s,
        "project rebuild p --table d.t --yes --until verified --timeout 2m",
    );
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_move_between_merged_tables_in_transactions_and_in_cycles() {
    let mut s = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let setup = [
        "CREATE DATABASE d",
        "CREATE TABLE d.a (id INT PRIMARY KEY)",
        "CREATE TABLE d.b (id INT PRIMARY KEY)",
        "INSERT INTO d.a VALUES (1)",
        "INSERT INTO d.b VALUES (2)",
    ];
    sql(&s.source, &setup).await;
    let tables = "[{name: a, rename_to: t}, {name: b, rename_to: t}]";
    launch(
        &s,
        &format!("merge_tables: true\ndatabases: [{{name: d, tables: {tables}}}]"),
    );

    assert_eq!(exchange_rows(&s, 2, 1, 3).await, ["1", "2", "3"]);

    s.node.use_polling("src").await.unwrap();
    s.node.kill().unwrap();
    s.node.restart().await.unwrap();
    assert_eq!(exchange_rows(&s, 1, 2, 4).await, ["1", "2", "3", "4"]);
}

/// Moves the rows 1 and 2 to these tables and adds a new one, in one transaction. Returns the ids of the merged table.
async fn exchange_rows(s: &Scenario, in_a: u32, in_b: u32, new: u32) -> Vec<String> {
    let statements = [
        "BEGIN",
        "DELETE FROM d.a WHERE id < 3",
        "DELETE FROM d.b",
        &format!("INSERT INTO d.a VALUES ({in_a}), ({new})"),
        &format!("INSERT INTO d.b VALUES ({in_b})"),
        "COMMIT",
    ];
    sql(&s.source, &statements).await;
    ends(0, s, "project wait p --timeout 2m");

    let mut client = s.destination.client().await.unwrap();
    let rows = client.query_strings("SELECT id FROM d.t ORDER BY id").await;
    rows.unwrap().concat()
}
