//! Finds the rows of a table by the values of some columns, at the source and at the destination. No I/O.

use std::{mem::discriminant, sync::Arc};

use bytes::Bytes;
use oms_apply::ApplyError;
use oms_core::{ColumnType, Failure, Key, KeyPart, Row, RowBuilder, TablePair, TableSchema, Value};

use super::key_collations::{LookupCoverage, coverage};

/// Columns of a table whose values are the same at both ends.
#[derive(Debug)]
pub(crate) struct RowLookup {
    pub(crate) table: usize,
    /// Indexes of the source's columns.
    pub(crate) columns: Vec<usize>,
    destination_columns: Vec<usize>,
    /// The places among its values that must be plain ASCII for the destination to find what the source would.
    pub(crate) ascii_places: Vec<usize>,
    /// The definitions with these columns as the only key, for [`oms_core::SnapshotReader::read_keys`].
    pub(crate) source: Arc<TableSchema>,
    pub(crate) destination: Arc<TableSchema>,
}

impl RowLookup {
    /// Fails with the reason, for people, if a column's values differ between the ends.
    pub(crate) fn new(table: usize, pair: &TablePair, columns: &[usize]) -> Result<Self, String> {
        let mut destination_columns = Vec::new();
        for index in columns {
            let column = pair.source.columns.get(*index);
            let found = column.filter(|c| c.generated.is_none()).and_then(|column| {
                let at = pair.destination.column_index(&column.name)?;
                has_same_values(&column.ty, &pair.destination.columns.get(at)?.ty).then_some(at)
            });
            destination_columns.push(found.ok_or_else(|| {
                format!(
                    "key column `{}` of {} is generated, has no exact comparison, or changes its type or character set",
                    column.map_or("", |c| c.name.as_str()),
                    pair.source.name
                )
            })?);
        }
        Ok(Self {
            table,
            columns: columns.to_vec(),
            source: keyed_by(&pair.source, columns),
            destination: keyed_by(&pair.destination, &destination_columns),
            destination_columns,
            ascii_places: Vec::new(),
        })
    }

    /// Makes it the lookup of a foreign key. `None` if the destination could miss rows that the source takes for equal, whatever the values.
    pub(crate) fn for_foreign_key(mut self, is_same_product: bool) -> Option<Self> {
        let pairs = self.columns.iter().zip(&self.destination_columns);
        for (place, (source, destination)) in pairs.enumerate() {
            let from = self.source.columns.get(*source)?.ty.collation();
            let to = self.destination.columns.get(*destination)?.ty.collation();
            match coverage(from, to, is_same_product) {
                LookupCoverage::AllValues => {}
                LookupCoverage::PlainAscii => self.ascii_places.push(place),
                LookupCoverage::Unknown => return None,
            }
        }
        Some(self)
    }

    /// The values in a row of the source.
    pub(crate) fn of_source(&self, row: &Row) -> Result<Row, Failure> {
        build_row(self.columns.iter().map(|column| row.get(*column)))
    }

    /// The values in a row of the destination, as the source gives them.
    pub(crate) fn of_destination(&self, row: &Row) -> Result<Row, Failure> {
        let pairs = self.columns.iter().zip(&self.destination_columns);
        build_row(pairs.map(|(source, destination)| {
            let ty = self.source.columns.get(*source).map(|column| &column.ty);
            let is_unsigned = matches!(ty, Some(ColumnType::Integer { unsigned: true, .. }));
            match row.get(*destination) {
                Value::Int(n) if is_unsigned => u64::try_from(n).map_or(Value::Int(n), Value::UInt),
                Value::UInt(n) if !is_unsigned => i64::try_from(n).map_or(Value::UInt(n), Value::Int),
                other => other,
            }
        }))
    }

    /// A row of the source's table that has these values and no others.
    pub(crate) fn partial_row(&self, values: &Row) -> Result<Row, Failure> {
        build_row((0..self.source.columns.len()).map(|column| {
            let place = self.columns.iter().position(|c| *c == column);
            place.map_or(Value::Absent, |place| values.get(place))
        }))
    }
}

/// Builds a row that takes no more memory than its size. One from a builder holds a whole block.
pub(crate) fn build_row<'v>(values: impl ExactSizeIterator<Item = Value<'v>>) -> Result<Row, Failure> {
    let row =
        RowBuilder::build(values).and_then(|row| Row::from_bytes(Bytes::copy_from_slice(row.as_bytes())));
    row.map_err(|e| ApplyError::Protocol(format!("the values of a key: {e}")).into())
}

/// Nothing refers to such values, and no unique key compares them.
pub(crate) fn has_null(values: &Row) -> bool {
    values.iter().any(|value| value.is_null())
}

/// Whether a value that is read from a column of one type finds itself in a column of the other.
pub(crate) fn has_same_values(a: &ColumnType, b: &ColumnType) -> bool {
    use ColumnType as T;
    let is_utf8 = |name: &str| matches!(name, "utf8" | "utf8mb3" | "utf8mb4");
    match (a, b) {
        (T::Integer { .. }, T::Integer { .. }) | (T::VarBinary { .. }, T::VarBinary { .. }) => true,
        (T::Char { charset: x, .. } | T::VarChar { charset: x, .. }, _) => {
            discriminant(a) == discriminant(b)
                && b.charset().is_some_and(|y| x == y || (is_utf8(x) && is_utf8(y)))
        }
        (T::Enum { members: x, .. }, T::Enum { members: y, .. }) => x == y,
        (T::Float | T::Double | T::Json | T::Geometry { .. } | T::Text { .. } | T::Blob { .. }, _) => false,
        _ => a == b,
    }
}

fn keyed_by(table: &TableSchema, columns: &[usize]) -> Arc<TableSchema> {
    let mut view = table.clone();
    for index in columns {
        if let Some(column) = view.columns.get_mut(*index) {
            column.nullable = false;
        }
    }
    let part = |column: &usize| KeyPart {
        column: Some(*column),
        prefix: None,
    };
    view.keys = vec![Key {
        name: "lookup".to_owned(),
        primary: false,
        parts: columns.iter().map(part).collect(),
    }];
    Arc::new(view)
}
