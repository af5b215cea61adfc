//! Encodes rows as a LOAD DATA LOCAL INFILE payload, which MySQL-family servers read faster than statements.
//!
//! The server treats bad data in a payload as with IGNORE: it adjusts values, skips rows and reports a warning count.
//! So a load is accepted only if the server stored every row without a warning ([`clean`]); otherwise it is rolled back
//! and the same rows are sent as statements, which fail with errors. In addition, only columns whose text form is
//! unambiguous are loaded ([`statement`]). Together these rules make a load as exact as statements.

use bytes::Bytes;
use oms_core::{Column, ColumnType, Failure, Row, TablePair};

use super::{
    form::LoadDataFormat,
    plan::{ColumnPlan, TablePlan, TextPath},
    value,
};
use crate::sink::session::StatementOutcome;

/// Sets the savepoint that precedes a LOAD DATA or a bulk INSERT.
pub(crate) const SAVEPOINT: &[u8] = b"SAVEPOINT omsnode_load";
/// Rolls back to [`SAVEPOINT`].
pub(crate) const UNDO: &[u8] = b"ROLLBACK TO SAVEPOINT omsnode_load";
/// The size in bytes above which a row goes as a statement, since only statements handle large values.
pub(crate) const LARGEST_ROW: usize = 1 << 20;

/// The statement that loads rows of a table, unless one of its columns is better written by statements.
pub(crate) fn statement(pair: &TablePair, target: &[u8], columns: &[ColumnPlan]) -> Option<Vec<u8>> {
    for (mapping, plan) in pair.columns.iter().zip(columns) {
        let from = pair.source.columns.get(mapping.source)?;
        let to = pair.destination.columns.get(mapping.destination)?;
        if !has_unambiguous_text(from, to, &plan.text) {
            return None;
        }
    }

    let mut sql = b"LOAD DATA LOCAL INFILE 'omsnode' INTO TABLE ".to_vec();
    sql.extend_from_slice(target);
    // With the binary character set, the server neither converts the bytes nor parses multi-byte characters.
    sql.extend_from_slice(
        b" CHARACTER SET binary FIELDS TERMINATED BY '\\t' ENCLOSED BY '' ESCAPED BY '\\\\' LINES STARTING BY '' TERMINATED BY '\\n' (",
    );

    for (i, column) in columns.iter().enumerate() {
        if i > 0 {
            sql.push(b',');
        }
        sql.extend_from_slice(&column.name);
    }
    sql.push(b')');
    (!columns.is_empty()).then_some(sql)
}

/// Whether every value of the source column has a text form that the destination column reads as the same value.
fn has_unambiguous_text(from: &Column, to: &Column, text: &TextPath) -> bool {
    if from.nullable && !to.nullable {
        // For NULL, some types would store a default value.
        return false;
    }

    match &to.ty {
        // Text and binary forms of these types can be confused; a JSON column does not take bytes.
        ColumnType::Uuid | ColumnType::Inet4 | ColumnType::Inet6 => false,
        ColumnType::Json | ColumnType::Geometry { .. } => false,
        // Numbers are looked up as labels first.
        ColumnType::Enum { members, .. } | ColumnType::Set { members, .. } => {
            let is_word = |label: &String| label.bytes().any(|b| b.is_ascii_alphabetic());
            members.iter().all(is_word)
        }
        ColumnType::Char { charset, .. }
        | ColumnType::VarChar { charset, .. }
        | ColumnType::Text { charset, .. } => match text {
            TextPath::Utf8 | TextPath::Decode(_) => {
                ["utf8", "utf8mb3", "utf8mb4"].contains(&charset.to_ascii_lowercase().as_str())
            }
            TextPath::Introducer(own, _) => own.eq_ignore_ascii_case(charset),
        },
        _ => true,
    }
}

/// Encodes rows as a payload. `None`: one of them must go as a statement, which also reports why a value is refused.
///
/// # Errors
/// A row does not match the table's columns.
pub(crate) fn text(plan: &TablePlan, rows: &[Row]) -> Result<Option<Bytes>, Failure> {
    let size: usize = rows.iter().map(Row::size).sum();
    let mut out = Vec::with_capacity(size + size / 8 + rows.len());

    for row in rows {
        plan.rules.check_shape(row)?;
        if row.size() > LARGEST_ROW {
            return Ok(None);
        }

        for (i, column) in plan.columns.iter().enumerate() {
            if i > 0 {
                out.push(b'\t');
            }
            // `Ok(true)` means that the value needs the relaxed SQL mode.
            let written = value::write_as::<LoadDataFormat>(&mut out, column, row.get(column.source));
            if !matches!(written, Ok(false)) {
                return Ok(None);
            }
        }
        out.push(b'\n');
    }
    Ok(Some(out.into()))
}

/// Whether the server has stored exactly this many rows, without skipping, replacing or altering any.
pub(crate) fn clean(outcome: &StatementOutcome, rows: usize) -> bool {
    let count = |name: &str| -> Option<u64> {
        let (_, rest) = outcome.info.split_once(name)?;
        rest.split_whitespace().next()?.parse().ok()
    };

    outcome.affected == rows as u64
        && outcome.warnings == 0
        && count("Records:") == Some(rows as u64)
        && ["Deleted:", "Skipped:", "Warnings:"].map(count) == [Some(0); 3]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anything_but_success_is_seen() {
        let outcome = |affected, warnings, info: &str| StatementOutcome {
            affected,
            warnings,
            info: info.into(),
        };
        let whole = "Records: 2  Deleted: 0  Skipped: 0  Warnings: 0";
        assert!(clean(&outcome(2, 0, whole), 2));
        assert!(clean(&outcome(2, 0, &format!("&{whole}")), 2));
        for (affected, warnings, info) in [
            (1, 0, whole),
            (2, 1, whole),
            (2, 0, "Records: 2  Deleted: 0  Skipped: 1  Warnings: 0"),
            (2, 0, "Records: 2  Deleted: 1  Skipped: 0  Warnings: 0"),
            (2, 0, "Records: 2  Deleted: 0  Skipped: 0  Warnings: 3"),
            (2, 0, "Records: 3  Deleted: 0  Skipped: 0  Warnings: 0"),
            (2, 0, ""),
        ] {
            assert!(!clean(&outcome(affected, warnings, info), 2), "{info}");
        }
    }
}
