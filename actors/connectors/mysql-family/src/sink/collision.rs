//! Detects key collisions: keys that differ at the source but are equal under the destination's collation.
//!
//! An INSERT of such a key fails, but a REPLACE or DELETE would silently affect the other row. So where a unique key has a
//! text column whose collations are not known to be equivalent, a guard statement looks for such rows before a write that
//! checks no row count. After a REPLACE of several rows it runs again, since they may have replaced each other. A guard runs
//! in the same transaction and fails it if it finds a row. A key on an expression, or on a column that the source lacks,
//! has no guard ([`is_unguarded`]).

use oms_batch::{BatchStep, Presence};
use oms_core::{Column, ColumnType, Failure, Key, Row, TablePair, codes};

use super::encoding::{
    comparison,
    plan::{ColumnPlan, TablePlan},
    statement::{self, Statement},
    value::UnfitValue,
};
use crate::connection::{Flavor, ServerInfo};

/// Rows of one guard.
const ROWS_PER_GUARD: usize = 64;
/// Collations that were measured to tell the same characters apart at OceanBase as at MySQL.
const ALIKE_AT_OCEANBASE: [&str; 2] = ["utf8mb4_general_ci", "utf8mb4_bin"];

/// A unique key of the destination under which values may be equal that differ at the source.
#[derive(Debug)]
pub(crate) struct CoarseKey {
    name: String,
    /// Key, columns and collations, for messages.
    pub(crate) description: String,
    is_row_key: bool,
    /// `None`: a part is an expression, or a column that the source does not have.
    parts: Option<Vec<CoarseKeyPart>>,
}

#[derive(Debug)]
struct CoarseKeyPart {
    column: ColumnPlan,
    prefix: Option<u32>,
    /// The source's collation, where the destination's may be coarser.
    finer: Option<String>,
}

/// Whether values that differ under the first collation may be equal under the second.
fn may_collide(from: &str, to: &str, flavor: Flavor) -> bool {
    // The collations of utf8mb3 and utf8mb4 of one name order the characters of utf8mb3 alike.
    let wide = |name: &str| name.replace("utf8mb3_", "utf8mb4_").replace("utf8_", "utf8mb4_");
    let from = wide(from);
    let to = wide(to);

    if from == to && (flavor != Flavor::OceanBase || ALIKE_AT_OCEANBASE.contains(&to.as_str())) {
        return false;
    }
    !to.ends_with("_bin") || is_no_pad(&from) && !is_no_pad(&to)
}

/// The source's collation of a text column, if other strings are equal under it than under the destination's.
pub(super) fn differing_collation(column: &ColumnPlan, flavor: Flavor) -> Option<&str> {
    let from = &*column.from;
    let to = &*column.to;
    collations(from, to, flavor)
        .or_else(|| collations(to, from, flavor))
        .and(from.collation())
}

/// Whether a string equals what LOWER makes of it.
pub(super) fn ignores_case(collation: &str) -> bool {
    collation.ends_with("_ci") && !collation.contains("turkish") && !collation.contains("_tr_")
}

/// SQL for a string as bytes, without the case and the trailing spaces that a collation ignores.
pub(super) fn folded(string: &[u8], collation: &str) -> Vec<u8> {
    let lower = if ignores_case(collation) { "LOWER" } else { "" };
    let trim = if is_no_pad(collation) { "" } else { "RTRIM" };
    [
        format!("CAST({lower}({trim}(CONVERT(").as_bytes(),
        string,
        b" USING utf8mb4))) AS BINARY)",
    ]
    .concat()
}

/// Whether trailing spaces count.
pub(crate) fn is_no_pad(collation: &str) -> bool {
    collation.contains("nopad") || collation.contains("_0900_")
}

/// The collations of a pair of columns, if values may collide. Members of ENUM and SET are kept as numbers.
fn collations<'c>(from: &'c ColumnType, to: &'c ColumnType, flavor: Flavor) -> Option<(&'c str, &'c str)> {
    let is_text = matches!(
        to,
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
    );
    let both = from.collation().zip(to.collation());
    both.filter(|(from, to)| is_text && may_collide(from, to, flavor))
}

/// The keys of a pair under which values may collide. `row_key`: whether a key is the one that identifies rows.
///
/// # Errors
/// As [`ColumnPlan::new`].
pub(crate) fn coarse_keys(
    pair: &TablePair,
    server: &ServerInfo,
    row_key: impl Fn(&Key) -> bool,
) -> Result<Vec<CoarseKey>, Failure> {
    let destination = &pair.destination;
    let mut keys = Vec::new();
    for key in &destination.keys {
        // Which columns an expression reads is not known here.
        let read: Option<Vec<usize>> = key.parts.iter().map(|part| part.column).collect();
        let read = read.unwrap_or_else(|| (0..destination.columns.len()).collect());
        let columns: Vec<String> = read
            .into_iter()
            .filter_map(|index| describe_collations(pair, index, server.flavor))
            .collect();
        if columns.is_empty() {
            continue;
        }

        let mut parts = Vec::new();
        for part in &key.parts {
            let Some((index, from, to)) = part.column.and_then(|index| paired_column(pair, index)) else {
                break;
            };
            parts.push(CoarseKeyPart {
                column: ColumnPlan::new(&destination.name, index, from, to, server, true)?,
                prefix: part.prefix,
                finer: collations(&from.ty, &to.ty, server.flavor).map(|(finer, _)| finer.to_owned()),
            });
        }

        keys.push(CoarseKey {
            name: key.name.clone(),
            description: format!("key `{}`: {}", key.name, columns.join(", ")),
            is_row_key: row_key(key),
            parts: (parts.len() == key.parts.len()).then_some(parts),
        });
    }
    Ok(keys)
}

/// The source column of a destination column, by the pair's mapping or else by name: its index, and both definitions.
fn paired_column(pair: &TablePair, destination_index: usize) -> Option<(usize, &Column, &Column)> {
    let to = pair.destination.columns.get(destination_index)?;
    let written = pair
        .columns
        .iter()
        .find(|column| column.destination == destination_index)
        .map(|column| column.source);
    let index = written.or_else(|| pair.source.column_index(&to.name))?;
    Some((index, pair.source.columns.get(index)?, to))
}

/// Describes a destination column's collations for messages. `None` if its values cannot collide.
fn describe_collations(pair: &TablePair, destination_index: usize, flavor: Flavor) -> Option<String> {
    let (_, from, to) = paired_column(pair, destination_index)?;
    let (at_source, at_destination) = collations(&from.ty, &to.ty, flavor)?;
    Some(if at_source == at_destination {
        format!(
            "column `{}` has collation {at_destination}, which OceanBase may apply otherwise than the source",
            to.name
        )
    } else {
        format!(
            "column `{}` has collation {at_destination} at the destination and {at_source} at the source",
            to.name
        )
    })
}

impl CoarseKey {
    /// Whether the server's refusal of a duplicate is about this key.
    fn is_named_in(&self, failure: &Failure) -> bool {
        let named = |before: char| failure.detail().contains(&format!("{before}{}'", self.name));
        named('\'') || named('.')
    }
}

impl CoarseKeyPart {
    /// Appends the indexed part of the column (`None`) or of a row's value.
    fn indexed(&self, sql: &mut Vec<u8>, row: Option<&Row>) -> Result<(), UnfitValue> {
        if self.prefix.is_some() {
            sql.extend_from_slice(b"LEFT(");
        }
        match row {
            Some(row) => comparison::key_literal(sql, &self.column, row.get(self.column.source))?,
            None => sql.extend_from_slice(&self.column.name),
        }
        if let Some(length) = self.prefix {
            sql.extend_from_slice(format!(",{length})").as_bytes());
        }
        Ok(())
    }

    /// Writes the key part as bytes, without the case and the trailing spaces that the source's collation ignores: a value may change in these
    /// while rows are copied, and stay the same key.
    fn folded(&self, sql: &mut Vec<u8>, collation: &str, row: Option<&Row>) -> Result<(), UnfitValue> {
        let mut string = Vec::new();
        self.indexed(&mut string, row)?;
        sql.extend(folded(&string, collation));
        Ok(())
    }

    /// Appends the condition that the column equals the row's value under the destination's collation.
    fn equal(&self, sql: &mut Vec<u8>, row: &Row) -> Result<(), UnfitValue> {
        if let (Some(length), Some(_)) = (self.prefix, self.column.to.collation()) {
            // LIKE can use the index for a prefix, whereas LEFT() cannot.
            sql.extend_from_slice(&self.column.name);
            sql.extend_from_slice(b" LIKE CONCAT(REPLACE(REPLACE(REPLACE(RTRIM(LEFT(");
            comparison::key_literal(sql, &self.column, row.get(self.column.source))?;
            let rest = format!(",{length})),'|','||'),'%','|%'),'_','|_'),'%') ESCAPE '|' AND ");
            sql.extend_from_slice(rest.as_bytes());
        }
        self.indexed(sql, None)?;
        sql.push(b'=');
        self.indexed(sql, Some(row))
    }
}

/// The condition for the rows that share this one's value of a unique key of the destination. `None` for a key on an expression.
///
/// # Errors
/// `OMS-DST-0008`.
pub(super) fn same_value(
    pair: &TablePair,
    plan: &TablePlan,
    key: &Key,
    server: &ServerInfo,
    row: &Row,
) -> Result<Option<Vec<u8>>, Failure> {
    let mut sql = Vec::new();
    for part in &key.parts {
        let to = part.column.and_then(|index| pair.destination.columns.get(index));
        let paired = to.and_then(|to| {
            let index = pair.source.column_index(&to.name)?;
            Some((index, pair.source.columns.get(index)?, to))
        });
        let Some((index, from, to)) = paired else {
            return Ok(None);
        };
        if row.get(index).is_null() {
            return Ok(Some(b"FALSE".to_vec()));
        }

        if !sql.is_empty() {
            sql.extend_from_slice(b" AND ");
        }
        let part = CoarseKeyPart {
            column: ColumnPlan::new(&plan.name, index, from, to, server, true)?,
            prefix: part.prefix,
            finer: None,
        };
        part.equal(&mut sql, row)
            .map_err(|reason| statement::unfit(plan, &part.column, reason))?;
    }
    Ok(Some(sql))
}

/// Appends the condition for rows whose key equals this row's at the destination, but not at the source.
fn colliding(sql: &mut Vec<u8>, parts: &[CoarseKeyPart], row: &Row) -> Result<(), UnfitValue> {
    for part in parts {
        part.equal(sql, row)?;
        sql.extend_from_slice(b" AND ");
    }

    let finer = parts
        .iter()
        .filter_map(|part| Some((part, part.finer.as_deref()?)));
    for (n, (part, collation)) in finer.enumerate() {
        sql.extend_from_slice(if n == 0 { b"(" } else { b" OR " });
        part.folded(sql, collation, None)?;
        sql.extend_from_slice(b"<>");
        part.folded(sql, collation, Some(row))?;
    }
    sql.push(b')');
    Ok(())
}

/// Guards, each with its key.
pub(crate) type CollisionGuards<'p> = Vec<(Statement, &'p CoarseKey)>;

/// The keys by which a statement finds rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LookupKeys {
    /// UPDATE and DELETE.
    RowKey,
    /// REPLACE.
    AnyKey,
}

/// Statements that change nothing and find the rows with which these collide, each with its key. Before a REPLACE they find the rows
/// that it would remove; after it, those of its own rows that have removed another one.
///
/// # Errors
/// `OMS-DST-0008`.
pub(crate) fn guards<'p, 'r>(
    plan: &'p TablePlan,
    rows: impl Iterator<Item = &'r Row> + Clone,
    by: LookupKeys,
) -> Result<CollisionGuards<'p>, Failure> {
    let mut all = Vec::new();
    for key in plan
        .coarse_keys
        .iter()
        .filter(|key| by == LookupKeys::AnyKey || key.is_row_key)
    {
        let (Some(parts), Some(any_column)) = (&key.parts, plan.columns.first()) else {
            continue;
        };

        let has_key = |row: &&Row| {
            let mut values = parts.iter().map(|part| row.get(part.column.source));
            values.all(|value| !value.is_null() && !value.is_absent())
        };
        let rows: Vec<&Row> = rows.clone().filter(has_key).collect();
        for rows in rows.chunks(ROWS_PER_GUARD) {
            all.push((guard(plan, key, parts, any_column, rows)?, key));
        }
    }
    Ok(all)
}

/// An UPDATE that assigns a column to itself in the rows that collide with these under one key, and so counts them.
fn guard(
    plan: &TablePlan,
    key: &CoarseKey,
    parts: &[CoarseKeyPart],
    any_column: &ColumnPlan,
    rows: &[&Row],
) -> Result<Statement, Failure> {
    let name = &any_column.name;
    let mut sql = [b"UPDATE ".as_slice(), &plan.target, b" SET ", name, b"=", name].concat();

    for (index, row) in rows.iter().enumerate() {
        sql.extend_from_slice(if index == 0 { b" WHERE (" } else { b" OR (" });
        colliding(&mut sql, parts, row).map_err(|why| {
            let message = format!("{}: key `{}`: {}", plan.name, key.name, why.0);
            Failure::new(codes::dst::VALUE_NOT_REPRESENTABLE, message)
        })?;
        if !key.is_row_key && plan.key.is_some() {
            // An earlier or later value of the row itself is no collision.
            sql.extend_from_slice(b" AND NOT(");
            statement::condition(&mut sql, plan, row)?;
            sql.push(b')');
        }
        sql.push(b')');
    }
    Ok(Statement::plain(sql))
}

/// The guards before and after a step. Strict steps need none: there a collision is a duplicate that the server refuses.
///
/// # Errors
/// `OMS-DST-0008`.
pub(crate) fn around<'p>(
    plan: &'p TablePlan,
    step: &BatchStep,
) -> Result<(CollisionGuards<'p>, CollisionGuards<'p>), Failure> {
    let before = match step {
        BatchStep::Replace(rows) => {
            let all = || guards(plan, rows.iter().map(|image| &image.row), LookupKeys::AnyKey);
            return Ok((all()?, if rows.len() > 1 { all()? } else { Vec::new() }));
        }
        BatchStep::Delete {
            rows,
            presence: Presence::Unknown,
        } => guards(plan, rows.iter().map(|image| &image.row), LookupKeys::RowKey)?,
        BatchStep::Update {
            rows,
            presence: Presence::Unknown,
            ..
        } => guards(plan, rows.iter().map(|image| &image.before), LookupKeys::RowKey)?,
        _ => Vec::new(),
    };
    Ok((before, Vec::new()))
}

/// The failure for a guard that found a colliding row.
pub(crate) fn collided(table: impl std::fmt::Display, key: &str) -> Failure {
    Failure::new(codes::import::KEYS_COLLIDE, format!("{table}: {key}"))
}

/// Whether a duplicate is one of a key that has no guard, so that no row may be replaced for it.
pub(crate) fn is_unguarded(plan: &TablePlan, failure: &Failure) -> bool {
    let mut unguarded = plan.coarse_keys.iter().filter(|key| key.parts.is_none());
    unguarded.any(|key| key.is_named_in(failure))
}

/// Adds the collations to the server's refusal of a duplicate in this table, where they may be its cause.
pub(crate) fn explained(plan: &TablePlan, failure: Failure) -> Failure {
    let is_ours = |key: &&CoarseKey| {
        failure.code() == codes::apply::ROW_EXISTS
            && key.is_named_in(&failure)
            && failure.detail().contains(&format!("{}:", plan.name))
    };
    let Some(key) = plan.coarse_keys.iter().find(is_ours) else {
        return failure;
    };

    let message = format!(
        "{}; {}, so values that differ at the source may be equal here: give the column a collation that keeps them apart, such as \
         utf8mb4_bin (which still ignores trailing spaces), or change one of the values at the source",
        failure.detail(),
        key.description
    );
    Failure::new(failure.code(), message).with_fields_of(&failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equivalent_and_binary_collations_need_no_guard() {
        for (from, to, flavor, collides) in [
            ("utf8mb4_0900_ai_ci", "utf8mb4_0900_ai_ci", Flavor::Mysql, false),
            (
                "utf8mb4_0900_ai_ci",
                "utf8mb4_0900_ai_ci",
                Flavor::OceanBase,
                true,
            ),
            ("utf8_general_ci", "utf8mb4_general_ci", Flavor::OceanBase, false),
            (
                "utf8mb4_unicode_520_ci",
                "utf8mb4_general_ci",
                Flavor::OceanBase,
                true,
            ),
            (
                "utf8mb4_0900_ai_ci",
                "utf8mb4_uca1400_nopad_ai_ci",
                Flavor::MariaDb,
                true,
            ),
            ("latin1_swedish_ci", "utf8mb4_bin", Flavor::OceanBase, false),
            ("utf8mb4_0900_bin", "utf8mb4_bin", Flavor::OceanBase, true),
            ("utf8mb4_0900_bin", "utf8mb4_nopad_bin", Flavor::MariaDb, false),
        ] {
            assert_eq!(may_collide(from, to, flavor), collides, "{from} {to}");
        }
    }
}
