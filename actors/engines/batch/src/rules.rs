//! The properties of a table that decide how its changes may be merged and reordered.

use std::collections::HashMap;

use oms_core::{
    ColumnPair, ColumnType, ErrorCode, Failure, Key, Row, RowBuilder, TableName, TablePair, Value, codes,
};
use smallvec::SmallVec;

use crate::{CascadeRules, step::changes};

/// The bytes that identify a row; most keys need no allocation.
pub(crate) type KeyBytes = SmallVec<u8, 40>;

pub(crate) type KeyMap<T> = HashMap<KeyBytes, T, foldhash::fast::RandomState>;

/// The tables of a destination, by the numbers that changes carry. Answers stay the same during a batch.
pub trait BatchTables {
    /// A table's rules.
    ///
    /// # Errors
    /// `OMS-APPLY-0008` for an unknown number.
    fn rules(&self, table: u32) -> Result<&TableRules, Failure>;

    /// The foreign keys whose actions are reproduced.
    fn cascade_rules(&self) -> &CascadeRules;

    /// Whether a byte below 128 is that ASCII character in this source column of a foreign key. `false` if in doubt.
    fn is_ascii(&self, table: u32, column: usize) -> bool;

    /// Whether an action on this table also reads its parent table.
    fn reads_parent(&self, _table: u32) -> bool {
        false
    }
}

/// How a table's changes may be merged and reordered. Columns are indexes into the source's rows.
#[derive(Clone, Debug)]
pub struct TableRules {
    name: TableName,
    /// The number of the source's columns.
    pub source_columns: usize,
    written: Vec<usize>,
    key: Option<Vec<usize>>,
    /// Keys whose bytes differ are different keys at the destination, too.
    pub(crate) has_exact_key: bool,
    /// Rows may collide by something other than the key.
    pub has_other_unique_keys: bool,
    /// The columns of those unique keys.
    unique_columns: Vec<usize>,
    /// Any update may make rows collide, as with a unique key on an expression.
    pub has_opaque_constraint: bool,
    /// An update and a delete with an insert may stand for each other. They may not where the destination has columns of its own.
    pub may_reinsert: bool,
    /// Images may lack columns outside the key: an insert fills them, and a lookup ignores them.
    pub allows_absent: bool,
}

impl TableRules {
    /// The rules that follow from the two definitions.
    pub fn new(pair: &TablePair) -> Self {
        let source_of = |destination: usize| {
            let written = pair
                .columns
                .iter()
                .find(|column| column.destination == destination);
            written.map(|column| column.source)
        };

        let other_keys = pair
            .destination
            .keys
            .iter()
            .filter(|key| !Self::is_row_key(pair, key));
        let unique_parts: Vec<Option<usize>> = other_keys
            .flat_map(|key| &key.parts)
            .map(|part| part.column.and_then(source_of))
            .collect();
        let has_opaque_constraint = unique_parts.contains(&None);

        let mut columns = pair.destination.columns.iter().enumerate();
        let has_own_columns =
            columns.any(|(at, column)| column.generated.is_none() && source_of(at).is_none());

        Self {
            name: pair.destination.name.clone(),
            source_columns: pair.source.columns.len(),
            written: pair.columns.iter().map(|column| column.source).collect(),
            key: pair
                .key
                .is_some()
                .then(|| key_pairs(pair).map(|column| column.source).collect()),
            has_exact_key: key_pairs(pair).all(|column| compares_by_bytes(pair, column)),
            has_other_unique_keys: !unique_parts.is_empty(),
            unique_columns: unique_parts.into_iter().flatten().collect(),
            has_opaque_constraint,
            may_reinsert: !has_own_columns && !has_opaque_constraint,
            allows_absent: false,
        }
    }

    /// Whether a unique key of the destination is the one that identifies rows.
    pub fn is_row_key(pair: &TablePair, key: &Key) -> bool {
        key.parts.len() == key_pairs(pair).count()
            && key.parts.iter().all(|part| {
                part.prefix.is_none() && key_pairs(pair).any(|column| Some(column.destination) == part.column)
            })
    }

    pub(crate) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// The key, or all written columns without one.
    fn identifying_columns(&self) -> &[usize] {
        self.key.as_ref().unwrap_or(&self.written)
    }

    pub(crate) fn identifies(&self, row: &Row) -> bool {
        has_all(row, self.identifying_columns()) || self.allows_absent && !self.has_key()
    }

    /// The bytes of the identifying columns.
    pub(crate) fn identity(&self, row: &Row) -> KeyBytes {
        let mut identity = KeyBytes::new();
        for &column in self.identifying_columns() {
            let cell = row.cell(column);
            identity.extend_from_slice_copy(&(cell.len() as u32).to_le_bytes());
            identity.extend_from_slice_copy(cell);
        }
        identity
    }

    /// Bytes that sort about as the server's index does. Only speed depends on how well.
    pub(crate) fn rank(&self, row: &Row) -> KeyBytes {
        let mut rank = KeyBytes::new();
        for &column in self.identifying_columns() {
            match row.get(column) {
                Value::Int(n) | Value::Timestamp(n) => {
                    rank.extend_from_slice_copy(&(n ^ i64::MIN).to_be_bytes())
                }
                Value::UInt(n) => rank.extend_from_slice_copy(&n.to_be_bytes()),
                Value::Text(bytes) | Value::Bytes(bytes) => {
                    rank.extend_from_slice_copy(bytes);
                    rank.push(0);
                }
                _ => rank.extend_from_slice_copy(row.cell(column)),
            }
        }
        rank
    }

    /// Whether an image has all written columns.
    pub fn is_full(&self, row: &Row) -> bool {
        !row.is_partial() || has_all(row, &self.written)
    }

    pub(crate) fn can_insert(&self, row: &Row) -> bool {
        self.is_full(row) || self.allows_absent && self.identifies(row)
    }

    /// Whether an update changes the bytes of the key.
    pub fn changes_key(&self, before: &Row, after: &Row) -> bool {
        self.key
            .iter()
            .flatten()
            .any(|&column| changes(before, after, column))
    }

    /// Whether an update may free or take a value of another unique key.
    pub(crate) fn changes_unique(&self, before: &Row, after: &Row) -> bool {
        self.has_opaque_constraint
            || self
                .unique_columns
                .iter()
                .any(|&column| changes(before, after, column))
    }

    /// The later image, with its absent columns taken from the earlier one.
    ///
    /// # Errors
    /// `OMS-APPLY-0008` if the result is too large for a row.
    pub fn overlay(&self, earlier: &Row, later: &Row) -> Result<Row, Failure> {
        if !later.is_partial() {
            return Ok(later.clone());
        }

        self.build(later.len(), |column| match later.get(column) {
            Value::Absent => earlier.get(column),
            value => value,
        })
    }

    /// An image with only the identifying columns.
    pub(crate) fn key_only(&self, row: &Row) -> Result<Row, Failure> {
        self.build(row.len(), |column| {
            match self.identifying_columns().contains(&column) {
                true => row.get(column),
                false => Value::Absent,
            }
        })
    }

    fn build<'v>(&self, columns: usize, value: impl Fn(usize) -> Value<'v>) -> Result<Row, Failure> {
        RowBuilder::build((0..columns).map(value)).map_err(|error| {
            Failure::new(codes::apply::INTERNAL, format!("{}: merging rows", self.name)).with_source(error)
        })
    }

    /// Checks a row's number of columns.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005`: the row belongs to another definition.
    pub fn check_shape(&self, row: &Row) -> Result<(), Failure> {
        if row.len() == self.source_columns {
            return Ok(());
        }

        let detail = format!(
            "{}: a row of {} columns where {} are defined",
            self.name,
            row.len(),
            self.source_columns
        );
        Err(Failure::new(codes::schema::DEFINITION_DIFFERS, detail))
    }

    pub(crate) fn failure(&self, code: ErrorCode, at: usize, detail: &str) -> Failure {
        Failure::new(code, format!("{}: change {at} of the batch: {detail}", self.name))
    }
}

fn has_all(row: &Row, columns: &[usize]) -> bool {
    columns.iter().all(|&column| !row.get(column).is_absent())
}

fn key_pairs(pair: &TablePair) -> impl Iterator<Item = &ColumnPair> {
    pair.key.iter().flatten().filter_map(|at| pair.columns.get(*at))
}

/// Whether values whose bytes differ are unequal at the destination.
fn compares_by_bytes(pair: &TablePair, column: &ColumnPair) -> bool {
    use ColumnType as T;
    let from = pair.source.columns.get(column.source);
    let to = pair.destination.columns.get(column.destination);

    from.zip(to).is_some_and(|(from, to)| match (&from.ty, &to.ty) {
        (T::Integer { .. }, T::Integer { .. })
        | (T::Date, T::Date)
        | (T::Year, T::Year)
        | (T::Bit { .. }, T::Bit { .. })
        | (T::VarBinary { .. }, T::VarBinary { .. }) => true,
        (T::DateTime { fraction: a }, T::DateTime { fraction: b })
        | (T::Timestamp { fraction: a }, T::Timestamp { fraction: b })
        | (T::Time { fraction: a }, T::Time { fraction: b }) => a <= b,
        _ => false,
    })
}
