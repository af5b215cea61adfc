//! Records resolved conflicts at the destination, with both rows as SQL literals.

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use oms_core::{CONFLICTS, Failure, LaneId, LostRow, Row, RowConflict, Value, json};

use super::fence::ClaimHolder;
use crate::sink::{
    encoding::{
        literal,
        plan::{ColumnPlan, TablePlan},
        value,
    },
    session::{Session, impossible},
};

/// The number of records that a component keeps.
const RETAINED_RECORDS: u64 = 100_000;
/// A lane removes old records after it has written this many.
const PRUNE_INTERVAL: u64 = 1_000;
/// Longest value of a row that is kept with a decision, and longest record, in bytes.
const MAX_VALUE_BYTES: usize = 1 << 20;
const MAX_RECORD_BYTES: usize = 3 << 20;
/// Bytes of records that share a statement.
const MAX_STATEMENT_BYTES: usize = 128 << 10;
/// Values up to this length are never omitted to shorten a record.
const SHORT_VALUE_BYTES: usize = 64;

/// The name of the cell of [`no_single_row`].
pub(crate) const NO_SINGLE_ROW: &str = "*";

/// A cell that says why a record identifies no single row, and so cannot be restored.
pub(crate) fn no_single_row(why: &str) -> (String, String) {
    (NO_SINGLE_ROW.to_owned(), format!("({why})"))
}

/// The time of a decision.
pub(crate) fn now_us() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_micros()).unwrap_or_default()
}

/// The record of a lost row, without the columns that its images lack.
pub(crate) fn describe(plan: &TablePlan, row: &LostRow) -> RowConflict {
    let image = |row: &Row| {
        cells(
            plan.columns
                .iter()
                .filter(|column| !row.get(column.source).is_absent()),
            row,
        )
    };
    let key = match plan.key {
        Some(_) => cells(plan.key_plans(), &row.key),
        // A copy that was removed here is restored by an insert. Any other may still be at its site.
        None if row.source_won && row.lost.is_some() => Vec::new(),
        None => [image(&row.key), vec![no_single_row("the table has no key")]].concat(),
    };

    RowConflict {
        at_us: now_us(),
        table: plan.name.clone(),
        change: row.change,
        source_won: row.source_won,
        key,
        lost: row.lost.as_ref().map(image),
        kept: row.kept.as_ref().map(image),
        cause: row.cause,
        losing_site: row.losing_site,
        missing_parent: None,
        has_dropped_columns: false,
    }
}

/// Writes the conflict records of one lane.
#[derive(Debug)]
pub(crate) struct ConflictLog {
    holder: Arc<ClaimHolder>,
    lane: LaneId,
    /// The number of the last record, which only rises.
    last: u64,
    /// Records since older ones were last removed.
    recorded: u64,
}

impl ConflictLog {
    pub(crate) fn new(holder: Arc<ClaimHolder>, lane: LaneId) -> Self {
        Self {
            holder,
            lane,
            last: 0,
            recorded: 0,
        }
    }

    /// Writes conflict records in the open transaction, and now and then removes old ones.
    pub(crate) async fn record_all(
        &mut self,
        session: &mut Session,
        conflicts: &[RowConflict],
    ) -> Result<(), Failure> {
        let table = session.meta().record().to_owned();
        let component = self.holder.component_literal();
        let head = format!("INSERT INTO {table} (component, list_name, item, epoch, content) VALUES ");
        let mut sql = Vec::new();

        for conflict in conflicts {
            // Escaping may double the length.
            let content = encoded(conflict, MAX_RECORD_BYTES.min(session.max_packet() / 3))?;
            if !sql.is_empty() && sql.len() + content.len() > MAX_STATEMENT_BYTES {
                session.run(&std::mem::take(&mut sql)).await?;
            }

            self.last = conflict.number(self.lane, self.last);
            let start = if sql.is_empty() { head.as_str() } else { "," };
            let row = format!(
                "{start}({component},'{CONFLICTS}',{},{},",
                self.last, self.holder.epoch
            );
            sql.extend_from_slice(row.as_bytes());
            literal::bytes(&mut sql, &content);
            sql.push(b')');
        }
        if !sql.is_empty() {
            session.run(&sql).await?;
        }

        self.recorded += conflicts.len() as u64;
        if self.recorded < PRUNE_INTERVAL {
            return Ok(());
        }
        self.prune(session, &table, &component).await
    }

    /// Removes the oldest records beyond [`RETAINED_RECORDS`], at most twice as many as were written since the last call.
    async fn prune(&mut self, session: &mut Session, table: &str, component: &str) -> Result<(), Failure> {
        let max_removed = 2 * std::mem::take(&mut self.recorded);
        let list = format!("component={component} AND list_name='{CONFLICTS}'");
        let newest_removed: Vec<(u64,)> = session
            .rows(format!(
                "SELECT item FROM {table} WHERE {list} ORDER BY item DESC LIMIT 1 OFFSET {RETAINED_RECORDS}"
            ))
            .await?;

        if let Some((item,)) = newest_removed.first() {
            let sql = format!(
                "DELETE FROM {table} WHERE {list} AND item<={item} ORDER BY item LIMIT {max_removed}"
            );
            session.run(sql.as_bytes()).await?;
        }
        Ok(())
    }
}

/// Encodes a record. While it is longer than `max_bytes`, its longest values are omitted, those of the kept row first.
fn encoded(conflict: &RowConflict, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut conflict = conflict.clone();
    loop {
        let content = serde_json::to_vec(&conflict)
            .map_err(|e| impossible("a decision about a conflict cannot be encoded").with_source(e))?;
        // If the table has no key, a record's key is a whole row.
        let rows = [
            conflict.kept.as_mut(),
            conflict.lost.as_mut(),
            Some(&mut conflict.key),
        ];
        if content.len() <= max_bytes || !rows.into_iter().flatten().any(|row| omit_longest(row)) {
            return Ok(content);
        }
    }
}

/// Omits a row's longest value. `false`: none is long enough.
fn omit_longest(row: &mut [(String, String)]) -> bool {
    let longest = row.iter_mut().max_by_key(|cell| cell.1.len());
    let Some(cell) = longest.filter(|cell| cell.1.len() > SHORT_VALUE_BYTES) else {
        return false;
    };
    cell.1 = RowConflict::omitted(cell.1.len());
    true
}

/// Columns with their values in a row of the source, as literals of the destination.
pub(crate) fn cells<'p>(columns: impl Iterator<Item = &'p ColumnPlan>, row: &Row) -> Vec<(String, String)> {
    columns
        .map(|column| {
            let size = row.cell(column.source).len();
            let text = if size > MAX_VALUE_BYTES {
                None
            } else {
                literal_of(column, row.get(column.source))
            };
            (
                column.label.clone(),
                text.unwrap_or_else(|| RowConflict::omitted(size)),
            )
        })
        .collect()
}

/// The cells at these indexes of a row, in their order; `None` if one of the columns is not written, or its value is omitted.
pub(crate) fn cells_at(plan: &TablePlan, columns: &[usize], row: &Row) -> Option<Vec<(String, String)>> {
    let cell = |index: &usize| {
        let column = plan.columns.iter().filter(|column| column.source == *index);
        cells(column, row)
            .pop()
            .filter(|(_, value)| !RowConflict::is_omitted(value))
    };
    columns.iter().map(cell).collect()
}

/// A value as one literal in UTF-8; `None` if its column cannot hold it.
fn literal_of(column: &ColumnPlan, cell: Value<'_>) -> Option<String> {
    let mut text = Vec::new();
    match cell {
        Value::Bytes(bytes) | Value::Geometry(bytes) if std::str::from_utf8(bytes).is_err() => {
            literal::hexadecimal(&mut text, bytes);
        }
        // A document may otherwise be written as an expression.
        Value::Json(document) => literal::text(&mut text, json::unmarked(document).as_bytes()),
        _ => {
            value::write(&mut text, column, cell).ok()?;
        }
    }
    String::from_utf8(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_record_is_read_and_a_long_one_keeps_its_losing_row_longest() {
        let released = r#"{"at_us":1,"table":{"database":"d","table":"t"},"change":"update","source_won":true,
            "key":[["id","1"]],"lost":[["id","1"]]}"#;
        let mut conflict: RowConflict = serde_json::from_str(released).unwrap();
        assert!(conflict.kept.is_none() && conflict.cause == oms_core::ConflictCause::Row);
        let row = Some(vec![("t".to_owned(), format!("'{}'", "x".repeat(998)))]);
        (conflict.lost, conflict.kept) = (row.clone(), row);
        let within =
            |most| serde_json::from_slice::<RowConflict>(&encoded(&conflict, most).unwrap()).unwrap();
        assert_eq!(within(3_000), conflict);
        assert!(within(1_500).is_complete());
        assert_eq!(within(1_500).kept.unwrap()[0].1, "(1000 bytes)");
        assert!(!within(10).is_complete());
    }
}
