//! `incremental.ddl: follow` with a DML filter that leaves out deletes: no statement removes the destination's rows.

use oms_testbed::{Scenario, ServerKind};

use super::table_states::value;
use crate::usage::{
    stop_advice::{ends, sql, stop},
    stops::create,
};

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_keeps_its_rows() {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let tables = [
        "CREATE DATABASE d",
        "CREATE TABLE d.log (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN (20))",
        "INSERT INTO d.log VALUES (1), (11)",
    ];
    sql(&s.source, &tables).await;
    let spec = "databases: [d]\nsteps: {schema: true, full: true, incremental: true}\nincremental: {ddl: follow, dml: {insert: true, update: true}}";
    let (code, said) = create(&s, spec, " --start --until monitoring");
    assert_eq!(code, 0, "{said}");
    let statements = [
        "USE d",
        "ALTER TABLE log ADD note INT",
        "ALTER TABLE log DROP PARTITION p0",
        "ALTER TABLE log ADD PARTITION (PARTITION p2 VALUES LESS THAN (30))",
        "TRUNCATE log",
        "INSERT INTO log VALUES (21, 1)",
        // The filter holds for a new table, too.
        "CREATE TABLE late (id INT PRIMARY KEY)",
        "INSERT INTO late VALUES (1), (2)",
        "DELETE FROM late",
        "INSERT INTO late VALUES (2), (3)",
        "TRUNCATE late",
        "CREATE TABLE member (handle INT NOT NULL, mail INT, UNIQUE (handle))",
        "ALTER TABLE member ADD UNIQUE (mail)",
        "INSERT INTO member VALUES (1, 7)",
        "DELETE FROM member",
        "INSERT INTO member VALUES (2, 7)",
    ];
    sql(&s.source, &statements).await;
    ends(0, &s, "project wait p --timeout 2m");
    let ids = async |table: &str| {
        value(
            &s.destination,
            &format!("SELECT GROUP_CONCAT(id ORDER BY id) FROM d.{table}"),
        )
        .await
    };
    assert_eq!([ids("log").await, ids("late").await], ["1,11,21", "1,2,3"]);
    assert_eq!(value(&s.destination, "SELECT COUNT(*) FROM d.member").await, "2");

    sql(
        &s.source,
        &["DROP TABLE d.late", "INSERT INTO d.log VALUES (22, 2)"],
    )
    .await;
    let said = ends(1, &s, "project wait p --timeout 2m");
    let mut tokens = said.split("statement ").filter_map(|rest| rest.split(' ').next());
    let number: u32 = tokens.find_map(|word| word.parse().ok()).unwrap();
    ends(0, &s, &format!("project ddl skip p {number} --yes"));
    ends(0, &s, "project resume p");
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!([ids("log").await, ids("late").await], ["1,11,21,22", "1,2,3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_unique_key_stops_the_archive_and_costs_no_row() {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let schema = [
        "CREATE DATABASE d",
        "CREATE TABLE d.member (id INT PRIMARY KEY, handle INT, UNIQUE KEY one_handle (handle))",
    ];
    sql(&s.source, &schema).await;
    sql(&s.destination, &schema).await;
    sql(&s.source, &["INSERT INTO d.member VALUES (1, 7)"]).await;

    let spec = "databases: [d]\nsteps: {full: true, incremental: true}\nincremental: {dml: {insert: true, update: true}}";
    let (code, said) = create(&s, spec, " --start --until monitoring");
    assert_eq!(code, 0, "{said}");
    assert!(ends(0, &s, "project prechecks p").contains("`one_handle`"));

    sql(
        &s.source,
        &["DELETE FROM d.member", "INSERT INTO d.member VALUES (2, 7)"],
    )
    .await;
    stop(&s, "OMS-APPLY-0002");

    sql(
        &s.destination,
        &["ALTER TABLE d.member DROP KEY one_handle, ADD KEY (handle)"],
    )
    .await;
    ends(0, &s, "project resume p");
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!(value(&s.destination, "SELECT COUNT(*) FROM d.member").await, "2");
}
