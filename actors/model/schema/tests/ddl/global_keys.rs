//! Tests partitioned tables of OceanBase with a unique key that lacks a partition column, which MySQL and MariaDB refuse.

use oms_schema::{ConvertedDdl, DdlOutcome, Flavor};

use crate::cells::{self, Cell};

const BY_RANGE: &str = "CREATE TABLE n (id int, deal int, code int, PRIMARY KEY (id, deal)) PARTITION BY RANGE (deal) \
    (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN (20))";
const ADD_KEY: &str = "CREATE UNIQUE INDEX own ON n (code) GLOBAL";

fn convert(statements: &[&'static str], destination: Flavor) -> ConvertedDdl {
    let cell = Cell {
        section: "",
        source: Flavor::OceanBase,
        statements: statements.to_vec(),
    };
    cells::convert_cell(&cell, &cells::destination(destination)).0
}

fn reports_loss(converted: &ConvertedDdl) -> bool {
    let mut notes = converted.notes.iter();
    notes.any(|note| note.lossy && note.from == "PARTITION BY" && note.what.contains("`own`"))
}

#[track_caller]
fn assert_steps(converted: &ConvertedDdl, parts: &[&str]) {
    let steps: Vec<&str> = converted.steps.iter().map(|step| step.sql.as_str()).collect();
    let are_equal =
        steps.len() == parts.len() && steps.iter().zip(parts).all(|(sql, part)| sql.contains(part));
    assert!(are_equal, "{steps:#?}");
}

#[test]
fn the_key_is_kept_and_the_partitions_are_left_out() {
    for (create, is_global) in [
        (
            "CREATE TABLE n (a int, b int, UNIQUE KEY own (a)) PARTITION BY HASH (b) PARTITIONS 2",
            true,
        ),
        (
            "CREATE TABLE n (a int, b date, UNIQUE KEY own (a)) PARTITION BY HASH (year(`B`)) PARTITIONS 2",
            true,
        ),
        (
            "CREATE TABLE n (a int PRIMARY KEY, b int, UNIQUE KEY own (b)) PARTITION BY KEY () PARTITIONS 2",
            true,
        ),
        (
            "CREATE TABLE n (a varchar(9), UNIQUE KEY own (a(3))) PARTITION BY KEY (a) PARTITIONS 2",
            true,
        ),
        (
            "CREATE TABLE n (a int, b int, UNIQUE KEY own (a)) PARTITION BY RANGE COLUMNS (a) SUBPARTITION BY HASH (b) \
             SUBPARTITIONS 2 (PARTITION p0 VALUES LESS THAN (5))",
            true,
        ),
        (
            "CREATE TABLE n (a int, b int, UNIQUE KEY own (a, b), KEY (a)) PARTITION BY HASH (b) PARTITIONS 2",
            false,
        ),
        (
            "CREATE TABLE n (year int, b date, UNIQUE KEY own (b)) PARTITION BY HASH (year(b)) PARTITIONS 2",
            false,
        ),
    ] {
        for destination in [Flavor::MySql, Flavor::MariaDb, Flavor::OceanBase] {
            let converted = convert(&[create], destination);
            let is_left_out = is_global && destination != Flavor::OceanBase;

            assert_steps(&converted, &["UNIQUE KEY `own`"]);
            assert_eq!(
                converted.steps[0].sql.contains("PARTITION BY"),
                !is_left_out,
                "{create}"
            );
            assert_eq!(reports_loss(&converted), is_left_out, "{create}");
        }
    }
}

#[test]
fn partitions_go_before_such_a_key_comes_and_return_after_it() {
    let added = convert(&[BY_RANGE, ADD_KEY], Flavor::MariaDb);
    assert_steps(&added, &["REMOVE PARTITIONING", "ADD UNIQUE KEY `own`"]);
    assert!(reports_loss(&added));
    assert_steps(&convert(&[BY_RANGE, ADD_KEY], Flavor::OceanBase), &["`own`"]);

    let add_partition = "ALTER TABLE n ADD PARTITION (PARTITION p2 VALUES LESS THAN (30))";
    let dropped = convert(
        &[BY_RANGE, ADD_KEY, add_partition, "DROP INDEX own ON n"],
        Flavor::MariaDb,
    );
    assert_steps(&dropped, &["DROP", "PARTITION `p2`"]);
}

#[test]
fn maintenance_that_removes_rows_is_refused_without_the_partitions() {
    let after_key = |statement| convert(&[BY_RANGE, ADD_KEY, statement], Flavor::MySql);

    for statement in [
        "ALTER TABLE n DROP PARTITION p0",
        "ALTER TABLE n TRUNCATE PARTITION p0",
    ] {
        assert!(
            matches!(after_key(statement).outcome, DdlOutcome::Unsupported(_)),
            "{statement}"
        );
    }
    for statement in [
        "ALTER TABLE n ADD PARTITION (PARTITION p2 VALUES LESS THAN (30))",
        "ALTER TABLE n PARTITION BY HASH (id) PARTITIONS 2",
    ] {
        assert!(
            matches!(after_key(statement).outcome, DdlOutcome::Ignored(_)),
            "{statement}"
        );
    }
    assert_steps(
        &after_key("ALTER TABLE n TRUNCATE PARTITION ALL"),
        &["TRUNCATE TABLE"],
    );
}
