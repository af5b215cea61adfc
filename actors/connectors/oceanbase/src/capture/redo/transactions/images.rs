//! Turns the row images of the redo log into rows, and knows which of their values the destination needs.

use std::{collections::HashMap, sync::Arc};

use foldhash::fast::RandomState;
use mysql_async::prelude::FromRow;
use oms_core::{
    Column, ColumnType, Failure, GeneratedKind, Row, RowBuilder, TableSchema, Value, codes, decimal_text,
    time_text,
};
use oms_mysql_family::connection::{Conn, Side, failure};
use oms_plan::RowNeeds;
use oms_redo::{ColumnValue, LoggedValue, RowChange, StoredType, UnknownImage};

use super::{
    TabletScope, TransactionError,
    completion::BATCH_BYTES,
    decoded_change::{DecodedChange, RowId},
    image_check::ImageTrust,
    unique_keys::UniqueKeys,
    virtual_columns::{VirtualColumns, inputs_of},
};
use crate::{
    capture::scan::{
        key_lookup::{value_of, value_of_bytes},
        probe::PolledScope,
    },
    row_identity::{HIDDEN_KEY, hidden_key_column},
    scn,
};

/// The decoder of each scope that has changed, by the scope's index.
pub(super) type ImageDecoders = HashMap<usize, ImageDecoder, RandomState>;

/// A column in the dictionary: its name, type, scale, default when it was added, and position in the storage's key.
type StoredColumn = (String, u8, i32, Option<Vec<u8>>, u64);

/// The columns that a step of the completion is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Columns {
    Stored,
    /// Also the virtual ones, if the destination needs them.
    All,
}

/// The destination, as far as it decides what is emitted.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    pub(crate) takes_messages: bool,
    pub(crate) needs: RowNeeds,
}

/// How the rows of one scope are stored.
#[derive(Debug)]
pub(super) struct ImageDecoder {
    table: Arc<TableSchema>,
    types: Vec<StoredType>,
    /// For each stored column, its value in rows that were written before it was added.
    initial_values: Vec<LoggedValue<'static>>,
    /// For each of the table's columns, its index in an image. A virtual one has none.
    places: Vec<Option<usize>>,
    /// The columns of the storage's key.
    pub(super) key_columns: Vec<Column>,
    pub(super) unique_keys: UniqueKeys,
    needs_virtual: bool,
    /// Set if the virtual columns are needed, and the source can compute them.
    pub(super) virtual_columns: Option<VirtualColumns>,
    /// An update that keeps its key needs no unchanged large values.
    omits_unchanged: bool,
    pub(super) trust: ImageTrust,
    /// An image in an unknown format has been reported.
    has_warned: bool,
    builder: RowBuilder,
}

impl ImageDecoder {
    /// Reads how the scope's rows were stored at an SCN.
    pub(super) async fn read(
        conn: &mut Conn,
        polled: &PolledScope,
        scope: TabletScope,
        scn: u64,
        destination: &Destination,
    ) -> Result<Self, Failure> {
        let table = &polled.scope.table;
        let dictionary = ColumnDictionary { polled, scope, scn };
        let stored: Vec<StoredColumn> = dictionary
            .read(
                conn,
                "column_name, data_type, IFNULL(data_scale, 0), orig_default_value_v2, rowkey_position",
                "column_flags & 1 = 0 ORDER BY rowkey_position = 0, rowkey_position, column_id",
            )
            .await?;

        let place_of = |column: &Column| stored.iter().position(|(name, ..)| *name == column.name);
        let places: Vec<Option<usize>> = table.columns.iter().map(place_of).collect();

        let hidden = hidden_key_column();
        let key_names = stored.iter().filter(|(.., position)| *position > 0);
        let key_columns = key_names.filter_map(|(name, ..)| {
            let mut known = table.columns.iter().chain([&hidden]);
            known.find(|column| column.name == *name).cloned()
        });
        let key_columns: Vec<Column> = key_columns.collect();

        // The server keeps the expression of a key as a hidden virtual column.
        let needs_virtual = needs_virtual(table, &places, &destination.needs);
        let has_expression_key = table
            .keys
            .iter()
            .any(|key| key.parts.iter().any(|part| part.column.is_none()));
        let mut expressions: Vec<(String, String)> = Vec::new();
        if needs_virtual || has_expression_key {
            let select_list = "column_name, IFNULL(cur_default_value_v2, '')";
            let found: Vec<(String, Vec<u8>)> =
                dictionary.read(conn, select_list, "column_flags & 1 = 1").await?;
            for (name, text) in found {
                expressions.push((name, String::from_utf8(text).unwrap_or_default()));
            }
        }
        let hidden_expressions = expressions
            .iter()
            .filter(|(name, _)| table.column_index(name).is_none());
        let expression_inputs = inputs_of(table, hidden_expressions.map(|(_, text)| text.as_str()));

        // The storage's own key changes only by a delete and an insert, with the deletes first.
        let is_heap = key_columns.iter().any(|column| column.name == HIDDEN_KEY);
        let mut checked_keys = match destination.takes_messages {
            true => destination.needs.message_keys(table),
            false => table.keys.iter().collect(),
        };
        checked_keys.retain(|key| is_heap || !key.primary);

        // With a second unique key, a replay may have to insert the row again.
        let has_only_row_key = table.keys.len() == 1 && table.row_key().is_some();
        let types = stored.iter().enumerate().map(|(place, &(_, number, scale, ..))| {
            match places.contains(&Some(place)) {
                true => StoredType { number, scale },
                false => StoredType::UNUSED,
            }
        });
        let types: Vec<StoredType> = types.collect();
        let initial_values = stored.iter().map(|(name, _, _, default, _)| {
            let column = table.columns.iter().find(|column| column.name == *name);
            let value = column.and_then(|column| initial_value(column, default.as_deref()));
            value.map_or(LoggedValue::Missing, LoggedValue::Known)
        });

        Ok(Self {
            table: table.clone(),
            types,
            initial_values: initial_values.collect(),
            key_columns,
            unique_keys: UniqueKeys::new(polled.storage.table_id(), table, &checked_keys, expression_inputs),
            needs_virtual,
            virtual_columns: VirtualColumns::new(table, &expressions).filter(|_| needs_virtual),
            omits_unchanged: destination.needs.allows_omissions && has_only_row_key && !needs_virtual,
            trust: ImageTrust::new(&places),
            has_warned: false,
            places,
            builder: RowBuilder::new(),
        })
    }

    pub(super) fn decode(
        &mut self,
        scope: TabletScope,
        change: &RowChange,
        commit_scn: u64,
    ) -> Result<DecodedChange, TransactionError> {
        let mut images = change
            .images(&self.types)
            .map_err(|unknown| self.explain(&unknown))?;
        let Some(key) = self.key(&change.row.key) else {
            return Err(self.undecodable("a key does not fit the table"));
        };

        // ADD COLUMN does not wait for open transactions.
        if let Some(written) = images.columns {
            for values in images.old.iter_mut().chain(&mut images.new) {
                values.truncate(written);
                values.extend_from_slice(self.initial_values.get(written..).unwrap_or_default());
            }
        }

        // Both images may get the unchanged values.
        let unchanged_bytes = usize::try_from(images.unchanged_bytes).unwrap_or(usize::MAX);
        let bytes = change.size() + 2 * unchanged_bytes.min(BATCH_BYTES);

        let mut has_missing = false;
        let mut row = |values: Vec<LoggedValue<'_>>| self.row(&values, &mut has_missing);
        let before = images.old.map(&mut row).transpose()?;
        let after = images.new.map(&mut row).transpose()?;

        let keeps_keys = |(before, after): (&Row, &Row)| {
            let mut freed = self.unique_keys.values(before, Some(after));
            freed.next().is_none()
        };
        let may_omit = self.omits_unchanged
            && !has_missing
            && before.as_ref().zip(after.as_ref()).is_some_and(keeps_keys);

        let tablet = change.row.tablet;
        let mut decoded = DecodedChange {
            scope,
            commit_scn,
            row: RowId { tablet, key },
            before,
            after,
            bytes,
            is_whole: false,
            has_missing,
            may_omit,
            obstacle: None,
        };
        if self.trust.is_lost() {
            self.discard_values(&mut decoded);
        }
        Ok(decoded)
    }

    fn key(&mut self, key: &[ColumnValue]) -> Option<Row> {
        if key.len() != self.key_columns.len() {
            return None;
        }

        self.builder.begin(key.len().try_into().ok()?);
        for (column, value) in self.key_columns.iter().zip(key) {
            push_value(&mut self.builder, column, value)?;
        }
        self.builder.finish().ok()
    }

    fn row(&mut self, values: &[LoggedValue<'_>], has_missing: &mut bool) -> Result<Row, TransactionError> {
        self.begin_row();
        for (column, place) in self.table.columns.iter().zip(&self.places) {
            let pushed = match place.and_then(|place| values.get(place)) {
                Some(LoggedValue::Known(value)) => push_value(&mut self.builder, column, value),
                Some(LoggedValue::Bytes(bytes)) => {
                    self.builder.push(value_of_bytes(column, bytes));
                    continue;
                }
                Some(LoggedValue::Missing) => None,
                Some(LoggedValue::Unchanged) | None => {
                    self.builder.push(Value::Absent);
                    continue;
                }
            };
            if pushed.is_none() {
                self.builder.push(Value::Absent);
                *has_missing = true;
            }
        }

        let row = self.builder.finish();
        row.map_err(|_| self.undecodable("a row is too large"))
    }

    fn begin_row(&mut self) {
        self.builder
            .begin(self.places.len().try_into().unwrap_or(u16::MAX));
    }

    /// Warns the first time, because a database gets the net changes of such transactions without another sign.
    fn explain(&mut self, unknown: &UnknownImage) -> TransactionError {
        let mut columns = self.table.columns.iter().zip(&self.places);
        let detail = match columns.find(|(_, place)| place.is_some() && **place == unknown.column) {
            Some((column, _)) => format!("column `{}`: {unknown}", column.name),
            None => unknown.to_string(),
        };
        let reason =
            format!("the log has the values, but this release of omsnode cannot decode them ({detail})");

        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(table = %self.table.name, "{reason}; only polling cycles can pass such transactions");
        }
        self.undecodable(&reason)
    }

    pub(super) fn undecodable(&self, reason: &str) -> TransactionError {
        TransactionError::Undecodable(format!("{}: {reason}", self.table.name))
    }

    /// Makes a change one of which the log has no value, so that it is read by its key.
    pub(super) fn discard_values(&self, change: &mut DecodedChange) {
        for image in change.images_mut() {
            if let Ok(empty) = RowBuilder::build(self.places.iter().map(|_| Value::Absent)) {
                *image = empty;
            }
        }
        change.has_missing = true;
        change.may_omit = false;
    }

    fn includes(&self, columns: Columns, column: usize) -> bool {
        matches!(self.places.get(column), Some(Some(_))) || columns == Columns::All && self.needs_virtual
    }

    /// Whether an image lacks a value of these columns.
    pub(super) fn lacks(&self, image: &Row, columns: Columns) -> bool {
        image.is_partial()
            && (0..image.len()).any(|column| self.includes(columns, column) && image.get(column).is_absent())
    }

    /// Whether a change lacks a value of these columns that the destination needs.
    pub(super) fn is_incomplete(&self, change: &DecodedChange, columns: Columns) -> bool {
        let mut images = change.before.iter().chain(&change.after);
        !change.may_omit && images.any(|image| self.lacks(image, columns))
    }

    /// Gives an image the values of these columns that it lacks, from another image of the same version of its row.
    pub(super) fn fill(&mut self, image: &mut Row, other: &Row, columns: Columns) {
        if !self.lacks(image, columns) {
            return;
        }

        self.begin_row();
        for column in 0..image.len() {
            let is_taken = self.includes(columns, column) && image.get(column).is_absent();
            let from = if is_taken { other } else { &*image };
            self.builder.push_cell(from.cell(column));
        }
        if let Ok(filled) = self.builder.finish() {
            *image = filled;
        }
    }
}

/// Whether the destination needs the columns that are not stored: it does not compute them, or a key has one.
fn needs_virtual(table: &TableSchema, places: &[Option<usize>], needs: &RowNeeds) -> bool {
    let is_in_key = |index: usize| {
        let mut parts = table.keys.iter().flat_map(|key| &key.parts);
        parts.any(|part| part.column == Some(index))
    };

    let mut columns = table.columns.iter().zip(places).enumerate();
    columns.any(|(index, (column, place))| {
        let is_computed = needs.allows_omissions && column.generated == Some(GeneratedKind::Virtual);
        place.is_none() && (!is_computed || is_in_key(index))
    })
}

/// The value that an added column has in earlier rows, from the dictionary's text. `None` if only a snapshot can tell it.
fn initial_value(column: &Column, default: Option<&[u8]>) -> Option<ColumnValue> {
    let Some(default) = default else {
        return column.nullable.then_some(ColumnValue::Null);
    };

    let text = std::str::from_utf8(default).ok()?;
    Some(match &column.ty {
        ColumnType::Integer { unsigned: true, .. } => ColumnValue::Unsigned(text.parse().ok()?),
        ColumnType::Integer { .. } => ColumnValue::Signed(text.parse().ok()?),
        ColumnType::Decimal { .. } => ColumnValue::Decimal(text.into()),
        ColumnType::VarChar { charset, .. } if charset.starts_with("utf8") => {
            ColumnValue::Bytes(default.to_vec())
        }
        // The dictionary has the statement's time for `CURRENT_TIMESTAMP`, and a TIMESTAMP in UTC.
        ColumnType::Timestamp { .. } => ColumnValue::Timestamp {
            micros: time_text::parse_date_time(text)?.to_epoch_micros()?,
        },
        ColumnType::DateTime { .. } => {
            let time = time_text::parse_date_time(text)?;
            ColumnValue::DateTime {
                year: time.date.year,
                month: time.date.month,
                day: time.date.day,
                hour: time.hour,
                minute: time.minute,
                second: time.second,
                microsecond: time.micros,
            }
        }
        _ => return None,
    })
}

/// Appends a value as a query would give it. `None`, and nothing is appended, if it does not fit its column.
fn push_value(builder: &mut RowBuilder, column: &Column, value: &ColumnValue) -> Option<()> {
    match (value, &column.ty) {
        (ColumnValue::Null, _) => builder.push(Value::Null),
        (ColumnValue::Decimal(digits), ColumnType::Decimal { scale, .. }) => {
            let exact = decimal_text::exact(digits, usize::from(*scale))?;
            builder.push(Value::Decimal(&exact));
        }
        _ => builder.push(value_of(column, value)?),
    }
    Some(())
}

/// The dictionary's columns of one scope's table, as of a commit.
struct ColumnDictionary<'p> {
    polled: &'p PolledScope,
    scope: TabletScope,
    scn: u64,
}

impl ColumnDictionary<'_> {
    async fn read<T: FromRow + Send + 'static>(
        &self,
        conn: &mut Conn,
        select_list: &str,
        condition: &str,
    ) -> Result<Vec<T>, Failure> {
        let table_id = self.polled.storage.table_id();
        let query = |snapshot: &str| {
            format!(
                "SELECT {select_list} FROM oceanbase.__all_column{snapshot} WHERE table_id = {table_id} AND {condition}"
            )
        };
        let name = &self.polled.scope.table.name;
        let at_source = |error| scn::explain_refusal(failure(error, Side::Source).context(name), self.scn);

        let as_of_commit = conn.query(query(&format!(" AS OF SNAPSHOT {}", self.scn))).await;
        match as_of_commit.map_err(at_source) {
            // Columns that were added since are stored after the others.
            Err(refusal) if refusal.code() == codes::src::LOG_PURGED && self.scope.is_readable => {
                conn.query(query("")).await.map_err(at_source)
            }
            found => found,
        }
    }
}
