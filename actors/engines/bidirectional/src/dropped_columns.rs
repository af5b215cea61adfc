//! Finds the values that a write in transit gives to columns which its destination has dropped. Pure.

use std::sync::Arc;

use oms_core::{Column, ColumnDefault, ColumnType, Failure, Row, TablePair, TableSchema, Value};

use crate::{
    convert::RowConverter,
    table::{is_equal_at, project},
};

/// The values of one write, in a row that has only the dropped columns.
#[derive(Clone, Debug)]
pub(crate) struct DroppedValues {
    pub(crate) columns: Arc<TableSchema>,
    pub(crate) values: Row,
}

/// The dropped columns of one layout of a table.
pub(crate) struct DroppedColumns {
    columns: Arc<TableSchema>,
    converter: RowConverter,
}

impl DroppedColumns {
    /// `None` if the destination has all columns of the pair's source. `layout` has the names and types of the rows' columns.
    pub(crate) fn of<'t>(
        pair: &TablePair,
        layout: impl ExactSizeIterator<Item = (&'t str, &'t ColumnType)>,
    ) -> Option<Self> {
        let is_dropped = |(at, column): &(usize, &Column)| {
            column.generated.is_none() && pair.columns.iter().all(|paired| paired.source != *at)
        };
        let all = pair.source.columns.iter().enumerate();
        let dropped: Vec<Column> = all.filter(is_dropped).map(|(_, column)| column.clone()).collect();
        if dropped.is_empty() || !pair.is_redefinable {
            return None;
        }

        let columns = Arc::new(TableSchema {
            columns: dropped.into(),
            keys: Vec::new(),
            ..TableSchema::clone(&pair.source)
        });
        let converter = RowConverter::new(
            layout.map(|(name, ty)| (ty, columns.column_index(name))),
            &columns,
        );
        Some(Self { columns, converter })
    }

    /// The values that an update changes, or that an insert does not leave to the defaults.
    pub(crate) fn written(
        &self,
        before: Option<&Row>,
        after: Option<&Row>,
    ) -> Result<Option<DroppedValues>, Failure> {
        let before = self.converter.convert(before)?;
        let Some(after) = self.converter.convert(after)? else {
            return Ok(None);
        };

        let is_written = |at: &usize| match &before {
            Some(before) => !is_equal_at(before, &after, *at),
            None => !is_default(&self.columns.columns[*at], after.get(*at)),
        };
        let written: Vec<usize> = (0..after.len()).filter(is_written).collect();
        if written.is_empty() {
            return Ok(None);
        }

        Ok(Some(DroppedValues {
            columns: self.columns.clone(),
            values: project(&after, &written)?,
        }))
    }
}

/// A default that cannot be compared counts as another value, so that no write goes unrecorded.
fn is_default(column: &Column, value: Value<'_>) -> bool {
    match (&column.declared.default, value) {
        (_, Value::Null | Value::Absent) => true,
        (Some(ColumnDefault::Literal(default)), Value::Int(n)) => *default == n.to_string(),
        (Some(ColumnDefault::Literal(default)), Value::UInt(n)) => *default == n.to_string(),
        (Some(ColumnDefault::Literal(default)), Value::Decimal(digits)) => default == digits,
        (Some(ColumnDefault::Literal(default)), Value::Text(text)) => default.as_bytes() == text,
        _ => false,
    }
}
