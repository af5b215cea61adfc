//! Reads the destination's row that a change meets, and compares the two.

use std::cmp::Ordering;

use oms_core::{ConflictRule, Failure, Row, RowMatch, RowOp};

use super::{
    conflict_log::shown,
    counter,
    plan::{ColumnPlan, TablePlan},
    session::{Session, impossible},
    statement, value,
};

/// Results of comparisons that a query gives before the columns.
const LEADING_FLAG_COLUMNS: usize = 6;

/// A row of the destination, compared with a change.
#[derive(Debug)]
pub(super) struct ComparedRow {
    /// Without the counters.
    pub(super) compared: RowMatch,
    /// In a table with counters: it equals the before image in them, too.
    pub(super) is_untouched: bool,
    /// Its counters can hold what the change adds.
    pub(super) holds_sums: bool,
    /// Its columns with literals.
    pub(super) cells: Vec<(String, String)>,
}

/// Locks and reads the row with the key of `base`, which is the image from which counters are added.
pub(super) async fn lock(
    session: &mut Session,
    plan: &TablePlan,
    images: (Option<&Row>, Option<&Row>),
    base: &Row,
) -> Result<Option<ComparedRow>, Failure> {
    let mut sql = comparison(plan, 0, images, base)?;
    sql.extend_from_slice(b" FOR UPDATE");
    let rows: Vec<mysql_async::Row> = session.rows(sql).await?;
    Ok(rows.first().map(|row| compared(plan, row)))
}

/// As [`lock`] for each change, in one query and without locks.
pub(super) async fn compare_all(
    session: &mut Session,
    plan: &TablePlan,
    ops: &[&RowOp],
) -> Result<Vec<Option<ComparedRow>>, Failure> {
    let mut queries = Vec::new();
    for (number, op) in ops.iter().enumerate() {
        let (before, after) = (op.before.as_ref(), op.after.as_ref());
        let base = before
            .or(after)
            .ok_or_else(|| impossible("a change without rows"))?;
        queries.push(comparison(plan, number, (before, after), base)?);
    }
    let rows: Vec<mysql_async::Row> = session.rows(queries.join(b" UNION ALL ".as_slice())).await?;
    let mut found: Vec<Option<ComparedRow>> = ops.iter().map(|_| None).collect();
    for row in &rows {
        let number = row.get_opt::<usize, _>(LEADING_FLAG_COLUMNS).and_then(Result::ok);
        let slot = number.and_then(|number| found.get_mut(number));
        *slot.ok_or_else(|| impossible("a compared row has no number"))? = Some(compared(plan, row));
    }
    Ok(found)
}

/// The query for the flags, the number, and the columns.
fn comparison(
    plan: &TablePlan,
    number: usize,
    (before, after): (Option<&Row>, Option<&Row>),
    base: &Row,
) -> Result<Vec<u8>, Failure> {
    let mut sql = b"SELECT ".to_vec();
    for image in [before, after] {
        match image {
            Some(row) => statement::alike(&mut sql, plan, row, |c| !plan.conflicts.is_counter(c))?,
            None => sql.extend_from_slice(b"FALSE"),
        }
        sql.push(b',');
    }
    match (&plan.conflicts.rule, after) {
        (ConflictRule::Newest { column, .. }, Some(row)) => {
            let column = plan
                .column(column)
                .ok_or_else(|| impossible("the deciding column is gone"))?;
            newer(&mut sql, plan, column, row)?;
        }
        _ => sql.extend_from_slice(b"FALSE,FALSE"),
    }
    sql.push(b',');
    match before.filter(|_| !plan.conflicts.counters.is_empty()) {
        Some(row) => statement::whole_row(&mut sql, plan, row)?,
        None => sql.extend_from_slice(b"TRUE"),
    }
    sql.extend_from_slice(b",TRUE");
    if let Some(after) = after {
        counter::append_fit_conditions(&mut sql, plan, base, after)?;
    }
    sql.extend_from_slice(format!(",{number},").as_bytes());
    columns_where(&mut sql, plan);
    statement::condition(&mut sql, plan, base)?;
    Ok(sql)
}

fn compared(plan: &TablePlan, row: &mysql_async::Row) -> ComparedRow {
    let flag = |at: usize| matches!(row.get_opt::<i64, _>(at), Some(Ok(n)) if n != 0);
    ComparedRow {
        compared: RowMatch {
            as_before: flag(0),
            as_after: flag(1),
            newer: match (flag(2), flag(3)) {
                (true, _) => Ordering::Greater,
                (_, true) => Ordering::Equal,
                _ => Ordering::Less,
            },
        },
        is_untouched: flag(4),
        holds_sums: flag(5),
        cells: cells_of(plan, row, LEADING_FLAG_COLUMNS + 1),
    }
}

/// Another row that has one of this row's unique values. Keys over prefixes and expressions are not searched.
pub(super) async fn colliding(
    session: &mut Session,
    plan: &TablePlan,
    row: &Row,
) -> Result<Option<Vec<(String, String)>>, Failure> {
    for key in &plan.conflicts.unique_keys {
        let parts: Vec<&ColumnPlan> = key.iter().filter_map(|at| plan.columns.get(*at)).collect();
        if parts.iter().any(|part| row.get(part.source).is_null()) {
            continue;
        }
        let mut sql = b"SELECT ".to_vec();
        columns_where(&mut sql, plan);
        for part in parts {
            value::equals(&mut sql, part, row.get(part.source))
                .map_err(|e| statement::unfit(plan, part, e))?;
            sql.extend_from_slice(b" AND ");
        }
        sql.extend_from_slice(b"NOT(");
        statement::condition(&mut sql, plan, row)?;
        sql.extend_from_slice(b") LIMIT 1");
        let rows: Vec<mysql_async::Row> = session.rows(sql).await?;
        if let Some(other) = rows.first() {
            return Ok(Some(cells_of(plan, other, 0)));
        }
    }
    Ok(None)
}

/// Appends all columns as literals, the table, and `WHERE`.
fn columns_where(sql: &mut Vec<u8>, plan: &TablePlan) {
    for (at, column) in plan.columns.iter().enumerate() {
        if at > 0 {
            sql.push(b',');
        }
        shown(sql, column);
    }
    sql.extend_from_slice(b" FROM ");
    sql.extend_from_slice(&plan.target);
    sql.extend_from_slice(b" WHERE ");
}

fn cells_of(plan: &TablePlan, row: &mysql_async::Row, first: usize) -> Vec<(String, String)> {
    let cell = |(at, column): (usize, &ColumnPlan)| {
        let text = row.get_opt::<Vec<u8>, _>(first + at).and_then(Result::ok);
        let text = text.map_or_else(|| "NULL".into(), |t| String::from_utf8_lossy(&t).into_owned());
        (column.label.clone(), text)
    };
    plan.columns.iter().enumerate().map(cell).collect()
}

/// Appends whether the row's value of a column is greater than the destination's, and whether it is equal. NULL is the least.
fn newer(sql: &mut Vec<u8>, plan: &TablePlan, column: &ColumnPlan, row: &Row) -> Result<(), Failure> {
    let mut value = Vec::new();
    value::write(&mut value, column, row.get(column.source))
        .map_err(|reason| statement::unfit(plan, column, reason))?;
    let name = &column.name;
    for part in [
        b"IFNULL(",
        name.as_slice(),
        b"<",
        &value,
        b",",
        name,
        b" IS NULL AND ",
        &value,
        b" IS NOT NULL),",
        name,
        b"<=>",
        &value,
    ] {
        sql.extend_from_slice(part);
    }
    Ok(())
}
