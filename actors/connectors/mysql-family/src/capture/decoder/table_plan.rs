//! Decodes the rows of one table, after checking its schema against its table map.
//!
//! A row image has no column names, and does not delimit its values, so it can be read only with the schema that it was
//! written with. A plan therefore exists only if the number of columns and every storage type agree with the table map.
//! Extra columns are accepted only where servers are known to hide them, and an ambiguous one is an error. A column that
//! the image lacks is decoded as [`Value::Absent`], never as NULL.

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
    /// One per column of the event. Those of the schema are `defined_columns` of them, from `first_defined` on.
    columns: Vec<ColumnPlan>,
    first_defined: usize,
    defined_columns: usize,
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
    /// The JSON values of the before image: each with its column, and its start and end in the event's rows.
    json_before: Vec<(usize, usize, usize)>,
}

impl TablePlan {
    /// Plans a table.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` when the definition is not that of the event.
    pub(crate) fn new(index: u32, table: &TableSchema, map: &TableMapEvent<'_>) -> Result<Self, EventError> {
        let stored = map.storage_types()?;
        let defined = table.columns.len();
        let first = first_defined_column(table, &stored)?;
        let defined_column = |index: usize| table.columns.get(index.checked_sub(first)?);

        let mut columns = Vec::with_capacity(stored.len());
        for (index, stored) in stored.iter().enumerate() {
            columns.push(match defined_column(index) {
                Some(column) => ColumnPlan::new(column, *stored).map_err(|e| e.context(&table.name))?,
                None => ColumnPlan::Unsigned { bytes: 8 },
            });
        }

        let optional = (0..stored.len())
            .map(|index| defined_column(index).is_none_or(|column| column.generated.is_some()));
        let column_count = u16::try_from(defined)
            .map_err(|_| EventError::definition(format!("{} has too many columns", table.name)))?;
        Ok(Self {
            index,
            name: table.name.clone(),
            optional: optional.collect(),
            json_columns: columns.iter().filter(|plan| **plan == ColumnPlan::Json).count(),
            columns,
            first_defined: first,
            defined_columns: defined,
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
            .find(|column| lacks(*column))
            .map(|(i, _)| i + 1 - self.first_defined.min(i))
    }

    /// Number of columns an event of this table has.
    pub(crate) fn event_columns(&self) -> usize {
        self.columns.len()
    }

    /// Reads the change of one row and advances past it.
    pub(crate) fn read_change(
        &self,
        reader: &mut BytesReader<'_>,
        event: &RowsEvent<'_>,
        scratch: &mut RowScratch,
        change: &mut RowChange,
    ) -> Result<(), EventError> {
        change.cascades = event.cascades;
        let RowChange { before, after, .. } = change;
        match event.kind {
            RowsKind::Write => self.read_row(reader, event.present, scratch, None, after),
            RowsKind::Delete => self.read_row(reader, event.present, scratch, None, before),
            RowsKind::Update if event.partial_json => {
                self.read_row(reader, event.present, scratch, Some(&event.rows), before)?;
                self.read_partial_row(reader, event.present_after, scratch, &event.rows, after)
            }
            RowsKind::Update => {
                self.read_row(reader, event.present, scratch, None, before)?;
                self.read_row(reader, event.present_after, scratch, None, after)
            }
        }
    }

    /// Reads one row image into `out`. With `base`, notes where its JSON values lie, as offsets from there.
    fn read_row(
        &self,
        reader: &mut BytesReader<'_>,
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
        let nulls = reader.take(present.count().div_ceil(8))?;
        let is_full_image = base.is_none()
            && present.count() == self.columns.len()
            && self.defined_columns == self.columns.len();

        let start = *reader;
        let row: Result<Row, EventError> = builder.write(self.column_count, |mut row| {
            let mut rest = start;

            // The fast path: a full image of a table without hidden columns, as nearly all are.
            if is_full_image {
                for (i, plan) in self.columns.iter().enumerate() {
                    if has_bit(nulls, i) {
                        row.push(Value::Null);
                    } else {
                        read_value(plan, &mut rest, &mut row, text).map_err(|e| self.at_column(i, e))?;
                    }
                }
                *reader = rest;
                return Ok(row);
            }

            // The NULL bitmap has bits only for the columns that are present.
            json_before.clear();
            let mut null_bit = 0;
            for (i, plan) in self.columns.iter().enumerate() {
                let is_defined = self.is_defined(i);
                if !present.has(i) {
                    if is_defined {
                        row.push(Value::Absent);
                    }
                    continue;
                }

                let is_null = has_bit(nulls, null_bit);
                null_bit += 1;
                match (is_null, is_defined) {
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
            *reader = rest;
            Ok(row)
        });
        *out = Some(row?);
        Ok(())
    }

    /// Reads the after image of a partial update. Its JSON values may be diffs against those of the before image, which
    /// [`TablePlan::read_row`] must have just read from `rows`.
    fn read_partial_row(
        &self,
        reader: &mut BytesReader<'_>,
        present: ColumnBits<'_>,
        scratch: &mut RowScratch,
        rows: &[u8],
        out: &mut Option<Row>,
    ) -> Result<(), EventError> {
        const PARTIAL_JSON: u64 = 1;

        let options = reader.lenenc()?;
        if options & !PARTIAL_JSON != 0 {
            return Err(EventError::unknown(format!(
                "value options {options:#x} of a partial update"
            )));
        }
        if options & PARTIAL_JSON == 0 {
            return self.read_row(reader, present, scratch, None, out);
        }

        let partial = reader.take(self.json_columns.div_ceil(8))?;
        let nulls = reader.take(present.count().div_ceil(8))?;
        let RowScratch {
            builder,
            text,
            json_before,
        } = scratch;

        let start = *reader;
        let row: Result<Row, EventError> = builder.write(self.column_count, |mut row| {
            let mut rest = start;
            let mut null_bit = 0;
            let mut json_seen = 0;
            for (i, plan) in self.columns.iter().enumerate() {
                let is_defined = self.is_defined(i);
                // This bitmap has a bit for every JSON column, even an absent one.
                let is_partial = *plan == ColumnPlan::Json && {
                    json_seen += 1;
                    has_bit(partial, json_seen - 1)
                };
                if !present.has(i) {
                    if is_defined {
                        row.push(Value::Absent);
                    }
                    continue;
                }

                let is_null = has_bit(nulls, null_bit);
                null_bit += 1;
                match (is_null, is_defined) {
                    (true, true) => row.push(Value::Null),
                    (true, false) => {}
                    (false, true) if is_partial => {
                        let changes = json_bytes(&mut rest)?;
                        let before = json_before.iter().find(|(column, ..)| *column == i);
                        let before = before
                            .and_then(|&(_, start, end)| rows.get(start..end))
                            .ok_or_else(|| self.missing_json_before(i))?;
                        let mut document =
                            JsonDocument::from_binary(before).map_err(|e| self.at_column(i, e))?;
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
            *reader = rest;
            Ok(row)
        });
        *out = Some(row?);
        Ok(())
    }

    /// Whether the event's column at this index is in the schema, and not hidden by the server.
    #[inline(always)]
    fn is_defined(&self, index: usize) -> bool {
        index >= self.first_defined && index - self.first_defined < self.defined_columns
    }

    #[cold]
    fn missing_json_before(&self, index: usize) -> EventError {
        EventError::with_code(
            codes::src::ROW_IMAGE,
            format!(
                "{}: the log holds changes of JSON column {} without the value they apply \
                 to (binlog_row_value_options=PARTIAL_JSON with a row image that is not FULL)",
                self.name,
                index + 1 - self.first_defined
            ),
        )
    }

    #[cold]
    fn at_column(&self, index: usize, error: EventError) -> EventError {
        error.context(format_args!(
            "{} column {}",
            self.name,
            index + 1 - self.first_defined
        ))
    }
}

/// Finds the index of the schema's first column among the columns of an event.
///
/// An event has the table's columns in their order, generated and invisible ones included. Servers may add hidden ones:
/// MySQL its generated primary key at the front, and MariaDB the hashes of long unique keys at the end. Alibaba Cloud RDS
/// hides a key at the end, which is not supported: where all columns are BIGINT it looks like MySQL's.
fn first_defined_column(table: &TableSchema, stored: &[StorageType]) -> Result<usize, EventError> {
    let defined = table.columns.len();
    let is_bigint = |stored: &StorageType| stored.number == storage::LONGLONG;
    let lacks_primary_key = !table.keys.iter().any(|key| key.primary);

    match stored.len().checked_sub(defined) {
        Some(0) => Ok(0),
        Some(extra) if extra <= long_unique_keys(table) && stored.iter().rev().take(extra).all(is_bigint) => {
            Ok(0)
        }
        Some(1) if lacks_primary_key && stored.iter().all(is_bigint) => Err(EventError::definition(format!(
            "the log has one more BIGINT column than {}, and it cannot be told which one the server hides. \
             Give the table a primary key, or in MySQL 8 set show_gipk_in_create_table_and_information_schema=ON",
            table.name
        ))),
        Some(1) if lacks_primary_key && stored.first().is_some_and(is_bigint) => Ok(1),
        _ => Err(EventError::definition(format!(
            "{} was read with {defined} columns, but the log has {}",
            table.name,
            stored.len()
        ))),
    }
}

/// Counts the unique keys that MariaDB may keep as a hash: over a TEXT or BLOB as a whole, or simply too long.
fn long_unique_keys(table: &TableSchema) -> usize {
    let long = |ty: &ColumnType| match ty {
        ColumnType::Text { .. } | ColumnType::Blob { .. } => true,
        ColumnType::VarChar { length, .. } | ColumnType::VarBinary { length } => *length >= 191,
        _ => false,
    };
    let has_long = |key: &&oms_core::Key| {
        !key.primary
            && key.parts.iter().any(|part| {
                part.column
                    .and_then(|index| table.columns.get(index))
                    .is_some_and(|column| long(&column.ty))
            })
    };
    table.keys.iter().filter(has_long).count()
}
