//! Generates random row changes, transactions and session settings.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::{
    catalog::{Column, Table},
    types::{pick, value},
};

/// Few, so that statements meet each other's rows.
const IDS: u32 = 12;

fn cell(random: &mut StdRng, column: &Column) -> String {
    match column.name.as_str() {
        _ if column.nullable && column.name != "id" && random.random_bool(0.25) => "NULL".to_owned(),
        "id" | "up" => random.random_range(0..IDS).to_string(),
        _ => value(random, &column.ty).to_owned(),
    }
}

/// An INSERT of some rows.
pub(super) fn insert(random: &mut StdRng, table: &Table) -> String {
    let written = |c: &&Column| !c.generated && (c.name == "id" || random.random_bool(0.85));
    let columns: Vec<&Column> = table.columns.iter().filter(written).collect();
    let mut rows = Vec::new();
    for _ in 0..random.random_range(1..4) {
        let cells: Vec<String> = columns.iter().map(|c| cell(random, c)).collect();
        rows.push(format!("({})", cells.join(", ")));
    }
    let names: Vec<&str> = columns.iter().map(|c| c.name.as_str()).collect();
    let (verb, tail) = match random.random_range(0..6) {
        0 => ("REPLACE", ""),
        1 => ("INSERT", " ON DUPLICATE KEY UPDATE up = VALUES(up)"),
        2 => ("INSERT", ""),
        _ => ("INSERT IGNORE", ""),
    };
    format!(
        "{verb} INTO {} ({}) VALUES {}{tail}",
        table.name,
        names.join(", "),
        rows.join(", ")
    )
}

/// An INSERT, UPDATE or DELETE.
pub(super) fn change(random: &mut StdRng, tables: &[Table]) -> String {
    let Some(table) = tables.choose(random) else {
        return "DO 0".to_owned();
    };
    let id = random.random_range(0..IDS);
    let found = format!("id {} {id}", pick(random, &["=", "=", "=", ">"]));
    let column = table.columns.choose(random).filter(|c| !c.generated);
    match (random.random_range(0..10), column) {
        (0..2, _) => format!("DELETE FROM {} WHERE {found}", table.name),
        (2, _) => format!(
            "UPDATE {} SET id = {} WHERE id = {id}",
            table.name,
            random.random_range(0..IDS)
        ),
        (3..6, Some(column)) => {
            format!(
                "UPDATE {} SET {} = {} WHERE {found}",
                table.name,
                column.name,
                cell(random, column)
            )
        }
        _ => insert(random, table),
    }
}

/// Several changes in one transaction, which may have savepoints, be rolled back, or be one of XA.
pub(super) fn transaction(random: &mut StdRng, tables: &[Table], name: &str) -> Vec<String> {
    let mut body = Vec::new();
    for _ in 0..random.random_range(2..7) {
        body.push(match random.random_range(0..12) {
            0 | 1 => format!("SAVEPOINT s{}", random.random_range(0..2)),
            2 | 3 => format!("ROLLBACK TO SAVEPOINT s{}", random.random_range(0..2)),
            _ => change(random, tables),
        });
    }
    let end = pick(random, &["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"]);
    let (begin, end) = match random.random_range(0..8) {
        0 | 1 => (
            format!("XA START '{name}'"),
            vec![
                format!("XA END '{name}'"),
                format!("XA PREPARE '{name}'"),
                format!("XA {end} '{name}'"),
            ],
        ),
        2 => (
            format!("XA START '{name}'"),
            vec![
                format!("XA END '{name}'"),
                format!("XA COMMIT '{name}' ONE PHASE"),
            ],
        ),
        _ => ("BEGIN".to_owned(), vec![end.to_owned()]),
    };
    [vec![begin], body, end].concat()
}

/// A setting of the session. A server that lacks it refuses the statement.
pub(super) fn setting(random: &mut StdRng) -> String {
    let (name, values): (&str, &[&str]) = match random.random_range(0..14) {
        0..5 => (
            "sql_mode =",
            &[
                "''",
                "''",
                "DEFAULT",
                "DEFAULT",
                "'ANSI'",
                "'TRADITIONAL'",
                "'NO_BACKSLASH_ESCAPES'",
                "'NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES'",
                "'PAD_CHAR_TO_FULL_LENGTH,PIPES_AS_CONCAT'",
                "'ORACLE'",
            ],
        ),
        5..8 => ("time_zone =", &["'+08:00'", "'-05:30'", "'+00:00'", "SYSTEM"]),
        8 | 9 => ("NAMES", &["latin1", "gbk", "utf8", "utf8mb4", "utf8mb4"]),
        10 => ("explicit_defaults_for_timestamp =", &["ON", "OFF"]),
        11 => ("foreign_key_checks =", &["0", "1", "1"]),
        12 => ("timestamp =", &["1700000000.25", "DEFAULT"]),
        _ => ("auto_increment_increment =", &["1", "3"]),
    };
    format!("SET {name} {}", pick(random, values))
}
