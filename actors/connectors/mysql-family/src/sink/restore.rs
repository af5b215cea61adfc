//! Writes the losing row of a recorded conflict as an application would.

use oms_core::{Disposition, Failure, RowConflict, codes};
use oms_sql::quote_identifier;

use super::{
    meta::conflict_log::NO_SINGLE_ROW,
    session::{Session, SqlError},
};

/// Makes a sink's session behave as an application's. Links replicate the transaction, because it changes no fence row.
pub(super) const AS_APPLICATION: &[u8] = b"SET foreign_key_checks = 1, @omsnode_writes = NULL";

/// The start of a binary value in the records of feature levels 6 and 7, which hold the digits of its literal instead of its own.
const ENCODED_TWICE: &str = "X'5F62696E61727927";

/// The statements that restore a row.
#[derive(Debug, PartialEq, Eq)]
struct Restoration {
    /// The UPDATE or DELETE; for a row without a key, the INSERT.
    change: String,
    /// For a row that is not found.
    insert: Option<String>,
    /// Only some columns have lost, so there must be a row.
    needs_row: bool,
}

/// Implements [`oms_core::Sink::restore`]. After an error the session must be dropped.
pub(super) async fn write(
    session: &mut Session,
    conflict: &RowConflict,
    counters: &[String],
) -> Result<(), Failure> {
    let table = &conflict.table;
    let refused = |why: &str| Failure::new(codes::apply::NOT_RESTORABLE, format!("{table}: {why}"));
    let explained = |error: SqlError| match error.failure.disposition() {
        Disposition::Retry => error.failure,
        _ => refused(error.failure.detail()),
    };
    let statements = restoration(conflict, counters).map_err(|why| refused(&why))?;

    session.run(AS_APPLICATION).await?;
    session.run(b"BEGIN").await?;
    let mut outcome = session
        .run(statements.change.as_bytes())
        .await
        .map_err(explained)?;
    if let (0, Some(insert)) = (outcome.affected, &statements.insert) {
        outcome = session.run(insert.as_bytes()).await.map_err(explained)?;
    }
    session.check_warnings(&outcome).await.map_err(explained)?;

    if outcome.affected > 1 {
        session.run(b"ROLLBACK").await?;
        return Err(refused("the recorded key finds several rows"));
    }
    if outcome.affected == 0 && statements.needs_row {
        session.run(b"ROLLBACK").await?;
        return Err(refused(
            "the row is gone, and the record has only some of its columns",
        ));
    }
    session.run(b"COMMIT").await?;
    Ok(())
}

/// Checks that a record has all of its values, each as a single literal.
fn check_values(conflict: &RowConflict) -> Result<(), String> {
    for (column, value) in conflict.key.iter().chain(conflict.lost.iter().flatten()) {
        if column == NO_SINGLE_ROW && RowConflict::is_omitted(value) {
            return Err(format!("the record identifies no single row {value}"));
        }
        if RowConflict::is_omitted(value) {
            return Err(format!("the value of column {column} was not recorded"));
        }
        // The record comes from a table of the destination, so anything but a literal could inject SQL.
        if !is_literal(value) || conflict.kept.is_none() && value.starts_with(ENCODED_TWICE) {
            return Err(format!("the recorded value of column {column} cannot be written"));
        }
    }
    Ok(())
}

fn restoration(conflict: &RowConflict, counters: &[String]) -> Result<Restoration, String> {
    check_values(conflict)?;

    let equals = |(column, value): &(String, String)| format!("{}={value}", quote_identifier(column));
    let key: Vec<String> = conflict.key.iter().map(equals).collect();
    if key.is_empty() && conflict.lost.is_none() {
        return Err("the record has no key".to_owned());
    }

    let table = &conflict.table;
    let key = key.join(" AND ");
    let Some(lost) = &conflict.lost else {
        return Ok(Restoration {
            change: format!("DELETE FROM {table} WHERE {key}"),
            insert: None,
            needs_row: false,
        });
    };

    let is_counter = |column: &str| {
        counters
            .iter()
            .any(|counter| counter.eq_ignore_ascii_case(column))
    };
    let assigned: Vec<String> = lost
        .iter()
        .filter(|(column, _)| !is_counter(column))
        .map(equals)
        .collect();
    let columns: Vec<String> = lost.iter().map(|(column, _)| quote_identifier(column)).collect();
    let values: Vec<&str> = lost.iter().map(|(_, value)| value.as_str()).collect();
    let insert = format!(
        "INSERT INTO {table}({})VALUES({})",
        columns.join(","),
        values.join(",")
    );

    // A conflict or repair removed a copy of a row without a key.
    if key.is_empty() {
        return Ok(Restoration {
            change: insert,
            insert: None,
            needs_row: false,
        });
    }

    let has_key = conflict
        .key
        .iter()
        .all(|(key, _)| lost.iter().any(|(column, _)| column == key));
    Ok(Restoration {
        change: format!("UPDATE {table} SET {} WHERE {key}", assigned.join(",")),
        insert: has_key.then_some(insert),
        needs_row: !has_key,
    })
}

/// Whether a text is exactly one literal: NULL, a number, or a string with an optional introducer.
pub(super) fn is_literal(text: &str) -> bool {
    let Some((prefix, rest)) = text.split_once('\'') else {
        let is_plain = text.bytes().all(|b| b.is_ascii_digit() || b"+-.eE".contains(&b));
        return text == "NULL" || is_plain && text.parse::<f64>().is_ok();
    };
    let is_introducer =
        |word: &str| word.starts_with('_') && word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    if prefix == "X" || prefix.strip_suffix(" X").is_some_and(is_introducer) {
        let digits = rest.strip_suffix('\'');
        return digits.is_some_and(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
    }

    let mut bytes = rest.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                bytes.next();
            }
            b'\'' => return bytes.next().is_none() && matches!(prefix, "" | "_binary"),
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_single_literals_are_restored() {
        for text in [
            "NULL",
            "-1.50",
            "1e-7",
            "''",
            r"'it\'s \\'",
            r"_binary'a\0'",
            "X'00FF'",
            "_gbk X'B0A1'",
        ] {
            assert!(is_literal(text), "{text}");
        }
        for text in [
            "",
            "e",
            "1--1",
            "inf",
            "(9 bytes)",
            "'a','b'",
            r"'a\'",
            r"X'\' OR 1 -- '",
            "USER()",
            "a'b'",
        ] {
            assert!(!is_literal(text), "{text}");
        }
    }
}
