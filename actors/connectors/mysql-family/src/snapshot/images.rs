//! Selects and decodes several images of a table row in one result row.

use futures::future::BoxFuture;
use oms_core::{Column, Failure, Row, RowBuilder};

use super::{reader::prepare, statement::select_list};
use crate::connection::{Conn, Endpoint, Purpose, Side, connect_for, failure};

/// A connection whose results come as the bytes that are stored, as [`image`] takes them.
///
/// # Errors
/// Any error of [`connect`].
pub fn connect_for_images(endpoint: &Endpoint, side: Side) -> BoxFuture<'_, Result<Conn, Failure>> {
    Box::pin(async move {
        let mut conn = connect_for(endpoint, side, Purpose::Rows).await?;
        prepare(&mut conn).await.map_err(|e| failure(e, side))?;
        Ok(conn)
    })
}

/// The select list that [`image`] reads: all columns, of the table of this alias.
pub fn image_list(columns: &[Column], alias: &str) -> String {
    let columns: Vec<&Column> = columns.iter().collect();
    select_list(&columns, Some(alias))
}

/// Reads one image of a row from a row of the binary protocol, beginning at its value number `from`.
///
/// # Errors
/// `OMS-SCHEMA-0005` when a value is not one of its column's type.
pub fn image(
    builder: &mut RowBuilder,
    columns: &[Column],
    wire: &mysql_async::Row,
    from: usize,
    side: Side,
) -> Result<Row, Failure> {
    super::wire_row::select(builder, (from..from + columns.len()).zip(columns), wire, side)
}
