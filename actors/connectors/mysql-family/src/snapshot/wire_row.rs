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
    if wire.len() != columns.len() + trailing {
        return Err(changed(format!(
            "{} values for {} columns",
            wire.len(),
            columns.len()
        )));
    }
    select(builder, columns.enumerate(), wire, side)
}

fn changed(detail: String) -> Failure {
    Failure::new(codes::schema::DEFINITION_DIFFERS, detail)
}

/// Builds a row of these columns, each given with the number of its value.
pub(super) fn select<'c>(
    builder: &mut RowBuilder,
    columns: impl ExactSizeIterator<Item = (usize, &'c Column)>,
    wire: &mysql_async::Row,
    side: Side,
) -> Result<Row, Failure> {
    let count = u16::try_from(columns.len()).map_err(|_| changed("too many columns".into()))?;
    builder.begin(count);
    for (index, column) in columns {
        let value = wire
            .as_ref(index)
            .ok_or_else(|| changed(format!("no value for column `{}`", column.name)))?;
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
    let columns: Option<Vec<_>> = columns
        .into_iter()
        .map(|at| Some((at, table.columns.get(at)?)))
        .collect();
    select(
        builder,
        columns
            .ok_or_else(|| changed("a key column was not read".into()))?
            .into_iter(),
        wire,
        side,
    )
}
