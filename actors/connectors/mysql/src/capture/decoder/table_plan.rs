//! Decodes the rows of one table, after checking its schema against its table map.

use oms_core::{ColumnType, Row, RowBuilder, RowChange, TableName, TableSchema, Value, codes};

use super::{
    column_plan::ColumnPlan,
    json::{self, JsonDocument},
    value_reader::{json_bytes, read_value, skip_value},
};
use crate::capture::{
    bytes_reader::BytesReader,
    event::{
        error::EventError,
        rows_event::{ColumnBits, RowsEvent, RowsKind, has_bit},
        table_map::{StorageType, TableMapEvent, storage},
    },
};

/// The decoding plan for a table's rows.
#[derive(Debug)]
pub(crate) struct TablePlan {
    /// The table's number in the project.
    pub(crate) index: u32,
    pub(crate) name: TableName,
    /// One per column of the event. The columns of the definition are those from `first` on.
    columns: Vec<ColumnPlan>,
    first: usize,
    defined: usize,
    column_count: u16,
    json_columns: usize,
    /// Columns that servers may leave out of a full image: hidden and generated ones.
    optional: Vec<bool>,
}

/// Working memory that is used again for every row.
#[derive(Debug, Default)]
pub(crate) struct RowScratch {
    builder: RowBuilder,
    text: String,
    /// Where the JSON values of the row before lie: column, start and end in the rows of the event.
    json_before: Vec<(usize, usize, usize)>,
}

impl TablePlan {
    /// Plans a table.
    ///
    /// An event has the columns of the table in their order, generated and invisible ones
    /// included. Two kinds of columns may come on top that servers hide: the invisible primary key
    /// MySQL generates, at the front, and MariaDB's hash of a long unique key, at the end. Alibaba
    /// Cloud RDS hides a key at the end, which is not read: where all columns are BIGINT it looks like MySQL's.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` when the definition is not that of the event.
    pub(crate) fn new(index: u32, table: &TableSchema, map: &TableMapEvent<'_>) -> Result<Self, EventError> {
        let stored = map.storage_types()?;
        let defined = table.columns.len();
        let extra = stored.len().checked_sub(defined);
        let hidden = |s: &StorageType| s.number == storage::LONGLONG;
        let lacks_primary_key = !table.keys.iter().any(|k| k.primary);
        let first = match extra {
            Some(0) => 0,
            Some(n) if n <= long_unique_keys(table) && stored.iter().rev().take(n).all(hidden) => 0,
            Some(1) if lacks_primary_key && stored.iter().all(hidden) => {
                return Err(EventError::definition(format!(
                    "the log has one more BIGINT column than {}, and it cannot be told which one the server hides. \
                     Give the table a primary key, or in MySQL 8 set show_gipk_in_create_table_and_information_schema=ON",
                    table.name
                )));
            }
            Some(1) if lacks_primary_key && stored.first().is_some_and(hidden) => 1,
            _ => {
                return Err(EventError::definition(format!(
                    "{} was read with {defined} columns, but the log has {}",
                    table.name,
                    stored.len()
                )));
            }
        };
        let mut columns = Vec::with_capacity(stored.len());
        for (i, stored) in stored.iter().enumerate() {
            let column = i.checked_sub(first).and_then(|i| table.columns.get(i));
            columns.push(match column {
                Some(column) => ColumnPlan::new(column, *stored).map_err(|e| e.context(&table.name))?,
                None => ColumnPlan::Unsigned { bytes: 8 },
            });
        }
        let optional = (0..stored.len()).map(|i| {
            let column = i.checked_sub(first).and_then(|i| table.columns.get(i));
            column.is_none_or(|c| c.generated.is_some())
        });
        let column_count = u16::try_from(defined)
            .map_err(|_| EventError::definition(format!("{} has too many columns", table.name)))?;
        Ok(Self {
            index,
            name: table.name.clone(),
            optional: optional.collect(),
            json_columns: columns.iter().filter(|c| **c == ColumnPlan::Json).count(),
            columns,
            first,
            defined,
            column_count,
        })
    }

    /// The first column, from 1, that a row with these columns lacks and a full image has.
    pub(crate) fn first_missing_column(&self, present: ColumnBits<'_>) -> Option<usize> {
        if present.count() == self.columns.len() {
            return None;
        }
        let lacks = |(i, optional): (usize, &bool)| !optional && !present.has(i);
        self.optional
            .iter()
            .enumerate()
            .find(|c| lacks(*c))
            .map(|(i, _)| i + 1 - self.first.min(i))
    }

    /// Number of columns an event of this table has.
    pub(crate) fn event_columns(&self) -> usize {
        self.columns.len()
    }

    /// Reads the change of one row and advances past it.
    pub(crate) fn read_change(
        &self,
        r: &mut BytesReader<'_>,
        event: &RowsEvent<'_>,
        scratch: &mut RowScratch,
        change: &mut RowChange,
    ) -> Result<(), EventError> {
        change.cascades = event.cascades;
        let RowChange { before, after, .. } = change;
        match event.kind {
            RowsKind::Write => self.read_row(r, event.present, scratch, None, after),
            RowsKind::Delete => self.read_row(r, event.present, scratch, None, before),
            RowsKind::Update if event.partial_json => {
                self.read_row(r, event.present, scratch, Some(&event.rows), before)?;
                self.read_partial_row(r, event.present_after, scratch, &event.rows, after)
            }
            RowsKind::Update => {
                self.read_row(r, event.present, scratch, None, before)?;
                self.read_row(r, event.present_after, scratch, None, after)
            }
        }
    }

    /// Reads one row into `out`. With `base`, remembers where its JSON values lie, as offsets from there.
    fn read_row(
        &self,
        r: &mut BytesReader<'_>,
        present: ColumnBits<'_>,
        scratch: &mut RowScratch,
        base: Option<&[u8]>,
        out: &mut Option<Row>,
    ) -> Result<(), EventError> {
        let RowScratch {
            builder,
            text,
            json_before,
        } = scratch;
        let nulls = r.take(present.count().div_ceil(8))?;
        // A full image of a table without hidden columns, which nearly all are.
        let complete =
            base.is_none() && present.count() == self.columns.len() && self.defined == self.columns.len();
        let start = *r;
        let row: Result<Row, EventError> = builder.write(self.column_count, |mut row| {
            let mut rest = start;
            if complete {
                for (i, plan) in self.columns.iter().enumerate() {
                    if has_bit(nulls, i) {
                        row.push(Value::Null);
                    } else {
                        read_value(plan, &mut rest, &mut row, text).map_err(|e| self.at_column(i, e))?;
                    }
                }
                *r = rest;
                return Ok(row);
            }
            json_before.clear();
            let mut carried = 0;
            for (i, plan) in self.columns.iter().enumerate() {
                let in_row = i >= self.first && i - self.first < self.defined;
                if !present.has(i) {
                    if in_row {
                        row.push(Value::Absent);
                    }
                    continue;
                }
                let is_null = has_bit(nulls, carried);
                carried += 1;
                match (is_null, in_row) {
                    (true, true) => row.push(Value::Null),
                    (true, false) => {}
                    (false, true) => {
                        if let (ColumnPlan::Json, Some(base)) = (plan, base) {
                            let mut ahead = rest;
                            let value = json_bytes(&mut ahead)?;
                            let end = base.len() - ahead.len();
                            json_before.push((i, end - value.len(), end));
                        }
                        read_value(plan, &mut rest, &mut row, text).map_err(|e| self.at_column(i, e))?;
                    }
                    (false, false) => skip_value(plan, &mut rest)?,
                }
            }
            *r = rest;
            Ok(row)
        });
        *out = Some(row?);
        Ok(())
    }

    /// Reads the row after a partial update: JSON values may be changes to those of the row before,
    /// which [`TablePlan::read_row`] read from `rows` just now.
    fn read_partial_row(
        &self,
        r: &mut BytesReader<'_>,
        present: ColumnBits<'_>,
        scratch: &mut RowScratch,
        rows: &[u8],
        out: &mut Option<Row>,
    ) -> Result<(), EventError> {
        const PARTIAL_JSON: u64 = 1;
        let options = r.lenenc()?;
        if options & !PARTIAL_JSON != 0 {
            return Err(EventError::unknown(format!(
                "value options {options:#x} of a partial update"
            )));
        }
        if options & PARTIAL_JSON == 0 {
            return self.read_row(r, present, scratch, None, out);
        }
        let partial = r.take(self.json_columns.div_ceil(8))?;
        let nulls = r.take(present.count().div_ceil(8))?;
        let RowScratch {
            builder,
            text,
            json_before,
        } = scratch;
        let start = *r;
        let row: Result<Row, EventError> = builder.write(self.column_count, |mut row| {
            let mut rest = start;
            let (mut carried, mut json_seen) = (0, 0);
            for (i, plan) in self.columns.iter().enumerate() {
                let in_row = i >= self.first && i - self.first < self.defined;
                let is_partial = *plan == ColumnPlan::Json && {
                    json_seen += 1;
                    has_bit(partial, json_seen - 1)
                };
                if !present.has(i) {
                    if in_row {
                        row.push(Value::Absent);
                    }
                    continue;
                }
                let is_null = has_bit(nulls, carried);
                carried += 1;
                match (is_null, in_row) {
                    (true, true) => row.push(Value::Null),
                    (true, false) => {}
                    (false, true) if is_partial => {
                        let changes = json_bytes(&mut rest)?;
                        let before = json_before.iter().find(|(column, ..)| *column == i);
                        let before = before
                            .and_then(|&(_, start, end)| rows.get(start..end))
                            .ok_or_else(|| {
                                EventError::with_code(
                                    codes::src::ROW_IMAGE,
                                    format!(
                                        "{}: the log holds changes of JSON column {} without the value they apply \
                                         to (binlog_row_value_options=PARTIAL_JSON with a row image that is not FULL)",
                                        self.name,
                                        i + 1 - self.first
                                    ),
                                )
                            })?;
                        let mut document = JsonDocument::from_binary(before).map_err(|e| self.at_column(i, e))?;
                        json::apply(&mut document, changes).map_err(|e| self.at_column(i, e))?;
                        text.clear();
                        document.write(text)?;
                        row.push(Value::Json(text));
                    }
                    (false, true) => {
                        read_value(plan, &mut rest, &mut row, text).map_err(|e| self.at_column(i, e))?;
                    }
                    (false, false) => skip_value(plan, &mut rest)?,
                }
            }
            *r = rest;
            Ok(row)
        });
        *out = Some(row?);
        Ok(())
    }

    #[cold]
    fn at_column(&self, index: usize, error: EventError) -> EventError {
        error.context(format_args!("{} column {}", self.name, index + 1 - self.first))
    }
}

/// Unique keys that MariaDB may keep as a hash: over a TEXT or BLOB as a whole, or simply too long.
fn long_unique_keys(table: &TableSchema) -> usize {
    let long = |ty: &ColumnType| match ty {
        ColumnType::Text { .. } | ColumnType::Blob { .. } => true,
        ColumnType::VarChar { length, .. } | ColumnType::VarBinary { length } => *length >= 191,
        _ => false,
    };
    let has_long = |key: &&oms_core::Key| {
        !key.primary
            && key.parts.iter().any(|p| {
                p.column
                    .and_then(|c| table.columns.get(c))
                    .is_some_and(|c| long(&c.ty))
            })
    };
    table.keys.iter().filter(has_long).count()
}
