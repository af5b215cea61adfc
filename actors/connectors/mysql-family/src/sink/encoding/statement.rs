//! Builds the statements that write rows. Pure.

use bytes::Bytes;
use oms_core::{ColumnType, Failure, Row, Value, codes};

use super::{
    comparison, literal,
    plan::{ColumnPlan, TablePlan},
    value::{self, UnfitValue},
};

/// The way an INSERT treats existing rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InsertKind {
    /// They fail the statement.
    Insert,
    /// They are replaced.
    Replace,
    /// They are left as they are. Only for tables with a key.
    Keep,
}

/// A statement under construction, with its long values and follow-up statements.
#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) sql: Vec<u8>,
    /// Holds a value that strict mode refuses although it is exact.
    pub(crate) relaxed: bool,
    /// If it is `relaxed`: the columns that are no ENUM. Their values must not be truncated either.
    pub(crate) strict_columns: Vec<String>,
    /// Statements to execute after it, each on the same one row: the rest of long values.
    pub(crate) tail: Vec<Vec<u8>>,
    /// Long values, one for each question mark of `sql`.
    pub(crate) values: Vec<Bytes>,
}

/// How the statement for one row of a table without a key ends.
const ONE_ROW: &[u8] = b" LIMIT 1";

impl Statement {
    /// A statement that can be sent together with others.
    pub(crate) fn plain(sql: Vec<u8>) -> Self {
        Self {
            sql,
            relaxed: false,
            strict_columns: Vec::new(),
            tail: Vec::new(),
            values: Vec::new(),
        }
    }

    /// Raises the `LIMIT 1` of a statement for a table without a key to this many equal rows.
    pub(crate) fn for_rows(mut self, count: u64) -> Self {
        if count > 1 && self.sql.ends_with(ONE_ROW) {
            self.sql.pop();
            literal::unsigned(&mut self.sql, count);
        }
        self
    }

    /// Whether the statement cannot be sent together with others.
    pub(crate) fn is_alone(&self) -> bool {
        self.relaxed || !self.tail.is_empty() || !self.values.is_empty()
    }
}

/// The failure for a value that cannot be written to its column.
pub(crate) fn unfit(plan: &TablePlan, column: &ColumnPlan, reason: UnfitValue) -> Failure {
    let code = if reason.0.starts_with("absent") {
        codes::apply::PARTIAL_IMAGE
    } else {
        codes::dst::VALUE_NOT_REPRESENTABLE
    };
    Failure::new(
        code,
        format!("{}: column {}: {}", plan.name, column.label, reason.0),
    )
    .about_column(&column.label)
}

/// A row's key for messages, as far as it consists of integers and UUIDs: errors are logged, and other keys may be personal.
pub(crate) fn key_parts(plan: &TablePlan, row: &Row) -> Vec<String> {
    let is_uuid = |text: &[u8]| text.len() == 36 && text.iter().all(|b| b.is_ascii_hexdigit() || *b == b'-');
    plan.key_plans()
        .map(|part| match row.get(part.source) {
            Value::Int(number) => format!("{} = {number}", part.label),
            Value::UInt(number) => format!("{} = {number}", part.label),
            Value::Text(text) if is_uuid(text) => format!("{} = {}", part.label, text.escape_ascii()),
            _ => format!("{} = …", part.label),
        })
        .collect()
}

/// [`unfit`], with the row's [`key_parts`].
pub(crate) fn unfit_in(plan: &TablePlan, row: &Row, column: &ColumnPlan, reason: UnfitValue) -> Failure {
    let failure = unfit(plan, column, reason);
    let key = key_parts(plan, row);
    if key.is_empty() {
        return failure;
    }

    let detail = format!("{} (key {})", failure.detail(), key.join(", "));
    Failure::new(failure.code(), detail).with_fields_of(&failure)
}

/// The [`Statement::strict_columns`] of a table.
fn strict_columns(plan: &TablePlan, relaxed: bool) -> Vec<String> {
    if !relaxed {
        return Vec::new();
    }
    let columns = plan
        .columns
        .iter()
        .filter(|column| !matches!(*column.to, ColumnType::Enum { .. }));
    columns.map(|column| column.label.clone()).collect()
}

/// Rows of an INSERT or REPLACE, collected until the statement is large enough.
#[derive(Debug)]
struct RowsStatement {
    kind: InsertKind,
    sql: Vec<u8>,
    rows: usize,
    /// Set when the only row must stay alone.
    relaxed: bool,
    tail: Vec<Vec<u8>>,
    values: Vec<Bytes>,
}

impl RowsStatement {
    fn new(plan: &TablePlan, kind: InsertKind) -> Self {
        let mut sql: Vec<u8> = if kind == InsertKind::Replace {
            b"REPLACE INTO ".to_vec()
        } else {
            b"INSERT INTO ".to_vec()
        };
        sql.extend_from_slice(&plan.target);
        sql.push(b'(');
        for (i, column) in plan.columns.iter().enumerate() {
            if i > 0 {
                sql.push(b',');
            }
            sql.extend_from_slice(&column.name);
        }
        sql.extend_from_slice(b")VALUES");
        Self {
            kind,
            sql,
            rows: 0,
            relaxed: false,
            tail: Vec::new(),
            values: Vec::new(),
        }
    }

    /// Adds a row. `false`: it was not added, because it needs a statement of its own.
    ///
    /// # Errors
    /// `OMS-DST-0008`, `OMS-APPLY-0007`.
    fn push(&mut self, plan: &TablePlan, row: &Row) -> Result<bool, Failure> {
        let start = self.sql.len();
        self.sql
            .extend_from_slice(if self.rows == 0 { b"(" } else { b",(" });

        let mut relaxed = false;
        let mut appends = Vec::new();
        let mut values = Vec::new();
        for (i, column) in plan.columns.iter().enumerate() {
            if i > 0 {
                self.sql.push(b',');
            }
            let value = row.get(column.source);
            if let (Value::Absent, Some(default)) = (value, &column.default) {
                self.sql.extend_from_slice(default.as_bytes());
                continue;
            }
            if plan.max_literal_bytes.is_none()
                && let Some(long) =
                    value::long_parameter(column, value).map_err(|e| unfit_in(plan, row, column, e))?
            {
                self.sql.push(b'?');
                values.push(row.as_bytes().slice_ref(long));
                continue;
            }

            let (needs_relaxed, pieces) =
                value::write_first_piece(&mut self.sql, column, value, plan.max_literal_bytes)
                    .map_err(|e| unfit_in(plan, row, column, e))?;
            relaxed |= needs_relaxed;
            appends.extend(pieces.into_iter().map(|piece| (column, piece)));
        }
        self.sql.push(b')');

        if self.rows > 0 && (relaxed || !appends.is_empty() || !values.is_empty()) {
            self.sql.truncate(start);
            return Ok(false);
        }

        self.rows += 1;
        self.relaxed = relaxed;
        self.values = values;
        self.tail = tail(plan, appends, row)?;
        Ok(true)
    }

    /// Whether no other row may follow.
    fn is_closed(&self) -> bool {
        self.relaxed || !self.tail.is_empty() || !self.values.is_empty()
    }

    fn finish(mut self, plan: &TablePlan) -> Statement {
        if self.kind == InsertKind::Keep
            && let Some(column) = plan.key_plans().next().or(plan.columns.first())
        {
            self.sql.extend_from_slice(b" ON DUPLICATE KEY UPDATE ");
            self.sql.extend_from_slice(&column.name);
            self.sql.push(b'=');
            self.sql.extend_from_slice(&column.name);
        }
        Statement {
            sql: self.sql,
            relaxed: self.relaxed,
            strict_columns: strict_columns(plan, self.relaxed),
            tail: self.tail,
            values: self.values,
        }
    }
}

/// Builds one statement from the first of the rows, as many as fit, and returns how many.
///
/// # Errors
/// `OMS-DST-0008`, `OMS-APPLY-0007`.
pub(crate) fn insert_rows<'r>(
    plan: &TablePlan,
    kind: InsertKind,
    rows: impl Iterator<Item = &'r Row>,
    max_rows: usize,
    max_bytes: usize,
) -> Result<(Statement, usize), Failure> {
    let mut statement = RowsStatement::new(plan, kind);
    for row in rows {
        // A large row goes alone: together with others it could exceed the server's limit.
        if statement.rows > 0 && row.size() > max_bytes / 2 {
            break;
        }
        if !statement.push(plan, row)? {
            break;
        }
        if statement.is_closed() || statement.rows >= max_rows || statement.sql.len() >= max_bytes {
            break;
        }
    }
    let rows = statement.rows;
    Ok((statement.finish(plan), rows))
}

/// The statements that append pieces to values of a row.
fn tail(plan: &TablePlan, appends: Vec<(&ColumnPlan, Vec<u8>)>, row: &Row) -> Result<Vec<Vec<u8>>, Failure> {
    let mut statements = Vec::with_capacity(appends.len());
    for (column, piece) in appends {
        let mut sql = b"UPDATE ".to_vec();
        sql.extend_from_slice(&plan.target);
        sql.extend_from_slice(b" SET ");
        // Assigning a time column to itself keeps ON UPDATE CURRENT_TIMESTAMP from firing.
        for time in plan.columns.iter().filter(|column| column.is_time()) {
            sql.extend_from_slice(&time.name);
            sql.push(b'=');
            sql.extend_from_slice(&time.name);
            sql.push(b',');
        }
        sql.extend_from_slice(&column.name);
        sql.extend_from_slice(b"=CONCAT(");
        sql.extend_from_slice(&column.name);
        sql.push(b',');
        sql.extend_from_slice(&piece);
        sql.extend_from_slice(b") WHERE ");
        condition(&mut sql, plan, row)?;
        statements.push(sql);
    }
    Ok(statements)
}

/// The condition that finds a row: by its key, or by all of its columns.
pub(crate) fn condition(sql: &mut Vec<u8>, plan: &TablePlan, before: &Row) -> Result<(), Failure> {
    let mut first = true;
    let mut and = |sql: &mut Vec<u8>| {
        if !std::mem::take(&mut first) {
            sql.extend_from_slice(b" AND ");
        }
    };

    if plan.key.is_some() {
        for column in plan.key_plans() {
            and(sql);
            comparison::equals(sql, column, before.get(column.source)).map_err(|e| unfit(plan, column, e))?;
        }
    } else {
        for column in &plan.columns {
            let value = before.get(column.source);
            if value.is_absent() && column.default.is_some() {
                continue;
            }
            // `identical` compares strings as bytes, which cannot use the index, so an ordinary comparison is added.
            if plan.lookup.exists() && is_short_text(column, value) {
                and(sql);
                comparison::equals(sql, column, value).map_err(|e| unfit(plan, column, e))?;
            }
            and(sql);
            comparison::identical(sql, column, value).map_err(|e| unfit(plan, column, e))?;
        }
    }
    Ok(())
}

/// Whether the value is a string that is short enough to be sent twice.
fn is_short_text(column: &ColumnPlan, value: Value<'_>) -> bool {
    const MAX_BYTES: usize = 16 << 10;
    let is_text = matches!(
        *column.to,
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
    );
    is_text && matches!(value, Value::Text(text) if text.len() <= MAX_BYTES)
}

/// The condition that finds rows by their keys.
fn keys<'r>(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    rows: impl Iterator<Item = &'r Row>,
    row_constructors: bool,
) -> Result<(), Failure> {
    let columns: Vec<&ColumnPlan> = plan.key_plans().collect();
    any_of(sql, plan, &columns, rows, row_constructors)
}

/// The condition that finds the rows which equal one of `rows` in these columns.
pub(crate) fn any_of<'r>(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    columns: &[&ColumnPlan],
    rows: impl Iterator<Item = &'r Row>,
    row_constructors: bool,
) -> Result<(), Failure> {
    if columns.len() == 1 || row_constructors {
        in_list(sql, plan, columns, rows)
    } else {
        or_list(sql, plan, columns, rows)
    }
}

/// Appends `a IN(1,2)`, or `(a,b) IN((1,2),(3,4))`.
fn in_list<'r>(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    columns: &[&ColumnPlan],
    rows: impl Iterator<Item = &'r Row>,
) -> Result<(), Failure> {
    let is_tuple = columns.len() > 1;
    if is_tuple {
        sql.push(b'(');
    }
    for (i, column) in columns.iter().enumerate() {
        if i > 0 {
            sql.push(b',');
        }
        sql.extend_from_slice(&column.name);
    }
    if is_tuple {
        sql.push(b')');
    }

    sql.extend_from_slice(b" IN(");
    for (row_index, row) in rows.enumerate() {
        if row_index > 0 {
            sql.push(b',');
        }
        if is_tuple {
            sql.push(b'(');
        }
        for (i, column) in columns.iter().enumerate() {
            if i > 0 {
                sql.push(b',');
            }
            comparison::key_literal(sql, column, row.get(column.source))
                .map_err(|e| unfit(plan, column, e))?;
        }
        if is_tuple {
            sql.push(b')');
        }
    }
    sql.push(b')');
    Ok(())
}

/// Appends `((a=1 AND b=2) OR (a=3 AND b=4))`. The outer parentheses let callers append further conditions.
fn or_list<'r>(
    sql: &mut Vec<u8>,
    plan: &TablePlan,
    columns: &[&ColumnPlan],
    rows: impl Iterator<Item = &'r Row>,
) -> Result<(), Failure> {
    sql.push(b'(');
    for (row_index, row) in rows.enumerate() {
        if row_index > 0 {
            sql.extend_from_slice(b" OR ");
        }
        for (i, column) in columns.iter().enumerate() {
            sql.extend_from_slice(if i == 0 { b"(" } else { b" AND " });
            comparison::equals(sql, column, row.get(column.source)).map_err(|e| unfit(plan, column, e))?;
        }
        sql.push(b')');
    }
    sql.push(b')');
    Ok(())
}

/// `DELETE` of rows by key. `head` is its text before `FROM`.
pub(crate) fn delete_keys<'r>(
    plan: &TablePlan,
    head: &str,
    rows: impl Iterator<Item = &'r Row>,
    row_constructors: bool,
) -> Result<Statement, Failure> {
    let mut sql = [head.as_bytes(), b" FROM ", &plan.target].concat();
    sql.extend_from_slice(b" WHERE ");
    keys(&mut sql, plan, rows, row_constructors)?;
    Ok(Statement::plain(sql))
}

/// `DELETE` of one row of a table without a key.
pub(crate) fn delete_identical(plan: &TablePlan, before: &Row) -> Result<Statement, Failure> {
    let mut sql = b"DELETE FROM ".to_vec();
    sql.extend_from_slice(&plan.target);
    sql.extend_from_slice(b" WHERE ");
    condition(&mut sql, plan, before)?;
    sql.extend_from_slice(ONE_ROW);
    Ok(Statement::plain(sql))
}

/// `UPDATE` of one row: the columns that differ, and every time column, so that ON UPDATE
/// CURRENT_TIMESTAMP does not fire.
pub(crate) fn update(plan: &TablePlan, before: &Row, after: &Row) -> Result<Statement, Failure> {
    let mut sql = b"UPDATE ".to_vec();
    sql.extend_from_slice(&plan.target);
    sql.extend_from_slice(b" SET ");

    let mut relaxed = false;
    let mut appends = Vec::new();
    let mut assignments = 0usize;
    for column in &plan.columns {
        let new = after.get(column.source);
        let changed = !new.is_absent() && before.cell(column.source) != after.cell(column.source);
        if !changed && !column.is_time() {
            continue;
        }

        if assignments > 0 {
            sql.push(b',');
        }
        assignments += 1;
        sql.extend_from_slice(&column.name);
        sql.push(b'=');
        if changed {
            let (needs_relaxed, pieces) =
                value::write_first_piece(&mut sql, column, new, plan.max_literal_bytes)
                    .map_err(|e| unfit_in(plan, before, column, e))?;
            relaxed |= needs_relaxed;
            appends.extend(pieces.into_iter().map(|piece| (column, piece)));
        } else {
            sql.extend_from_slice(&column.name);
        }
    }

    if assignments == 0 {
        // No written column changes, but the statement must still check that the row exists.
        let Some(column) = plan.columns.first() else {
            return Err(Failure::new(
                codes::apply::INTERNAL,
                format!("{}: no column to write", plan.name),
            ));
        };
        sql.extend_from_slice(&column.name);
        sql.push(b'=');
        sql.extend_from_slice(&column.name);
    }

    sql.extend_from_slice(b" WHERE ");
    condition(&mut sql, plan, before)?;
    if plan.key.is_none() {
        sql.extend_from_slice(ONE_ROW);
    }

    let tail = if appends.is_empty() {
        Vec::new()
    } else {
        tail(plan, appends, &plan.rules.overlay(before, after)?)?
    };
    Ok(Statement {
        sql,
        relaxed,
        strict_columns: strict_columns(plan, relaxed),
        tail,
        values: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use oms_core::RowBuilder;

    use super::*;
    use crate::sink::cascade::tests::plans;

    fn row(values: [Value<'static>; 2]) -> Row {
        RowBuilder::build(values.into_iter()).unwrap()
    }

    fn r(id: i64, parent: i64) -> Row {
        row([Value::Int(id), Value::Int(parent)])
    }

    #[test]
    fn statements_are_as_expected() {
        let all = plans(&[]);
        let plan = all.get(0).unwrap();
        let text = |s: Statement| String::from_utf8(s.sql).unwrap();
        let rows = [r(1, 2), row([Value::Int(3), Value::Null])];
        let (made, taken) = insert_rows(plan, InsertKind::Insert, rows.iter(), 10, 1_000).unwrap();
        assert_eq!(
            (text(made).as_str(), taken),
            ("INSERT INTO `d`.`t0`(`id`,`parent`)VALUES(1,2),(3,NULL)", 2)
        );
        let deleted = delete_keys(plan, "DELETE", rows.iter(), false).unwrap();
        assert_eq!(text(deleted), "DELETE FROM `d`.`t0` WHERE `id` IN(1,3)");
        let only_changed = update(plan, &r(1, 2), &r(1, 5)).unwrap();
        assert_eq!(text(only_changed), "UPDATE `d`.`t0` SET `parent`=5 WHERE `id`=1");
        let nothing = update(plan, &r(1, 2), &r(1, 2)).unwrap();
        assert_eq!(text(nothing), "UPDATE `d`.`t0` SET `id`=`id` WHERE `id`=1");
        let identical = delete_identical(plan, &rows[1]).unwrap();
        assert_eq!(text(identical), "DELETE FROM `d`.`t0` WHERE `id`=3 LIMIT 1");
    }
}
