//! Converts rows of the binary protocol to [`Row`]s.

use oms_core::{Column, Failure, Row, RowBuilder, TableSchema, codes};

use super::cell;
use crate::connection::Side;

/// Builds a row of these columns; the wire has `trailing` more values.
pub(super) fn build<'c>(
    builder: &mut RowBuilder,
    columns: impl ExactSizeIterator<Item = &'c Column>,
    wire: &mysql_async::Row,
    trailing: usize,
    side: Side,
) -> Result<Row, Failure> {
    let changed = |detail: String| Failure::new(codes::schema::DEFINITION_DIFFERS, detail);
    if wire.len() != columns.len() + trailing {
        let detail = format!("{} values for {} columns", wire.len(), columns.len());
        return Err(changed(detail));
    }
    let count = u16::try_from(columns.len()).map_err(|_| changed("too many columns".into()))?;
    builder.begin(count);
    for (index, column) in columns.enumerate() {
        let value = wire.as_ref(index).unwrap_or(&mysql_async::Value::NULL);
        cell::push(builder, column, value).map_err(|expected| {
            let message = format!("column `{}` is not {expected}", column.name);
            changed(message)
        })?;
    }
    builder.finish().map_err(|e| {
        let code = match side {
            Side::Source => codes::src::STATEMENT_FAILED,
            Side::Destination => codes::dst::STATEMENT_FAILED,
        };
        Failure::new(code, "a row cannot be held").with_source(e)
    })
}

/// The key of a row.
pub(super) fn key_of(
    builder: &mut RowBuilder,
    table: &TableSchema,
    wire: &mysql_async::Row,
    side: Side,
) -> Result<Row, Failure> {
    let columns = table.row_key_columns().unwrap_or_default();
    let refused = |detail: String| Failure::new(codes::schema::DEFINITION_DIFFERS, detail);
    builder.begin(u16::try_from(columns.len()).unwrap_or(u16::MAX));
    for index in columns {
        let (Some(column), Some(value)) = (table.columns.get(index), wire.as_ref(index)) else {
            return Err(refused("a key column was not read".into()));
        };
        cell::push(builder, column, value)
            .map_err(|expected| refused(format!("column `{}` is not {expected}", column.name)))?;
    }
    builder.finish().map_err(|e| {
        let code = match side {
            Side::Source => codes::src::STATEMENT_FAILED,
            Side::Destination => codes::dst::STATEMENT_FAILED,
        };
        Failure::new(code, "a key cannot be held").with_source(e)
    })
}
