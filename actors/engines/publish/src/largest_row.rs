//! Describes the largest row of a transaction without its values, for the error that a message is too large.

use std::fmt;

use oms_core::{Position, Row, TableSchema, Value};

/// Messages of fewer bytes fit every topic, so their columns are not looked at.
const SMALL_MESSAGE_BYTES: usize = 1_000;

/// The size of a row's messages, and what finds the row at the source.
#[derive(Debug, Default)]
pub(crate) struct LargestRow {
    pub(crate) bytes: usize,
    /// The name and the bytes of its longest value.
    column: Option<(String, usize)>,
    /// The end of its transaction; none for a row of a snapshot.
    position: Option<Position>,
}

impl LargestRow {
    /// Takes a change's place if its messages are larger. `rows` are its images.
    pub(crate) fn note(
        &mut self,
        bytes: usize,
        table: &TableSchema,
        rows: [Option<&Row>; 2],
        position: Option<&Position>,
    ) {
        if bytes <= self.bytes {
            return;
        }
        self.bytes = bytes;
        if bytes < SMALL_MESSAGE_BYTES {
            return;
        }
        let values = rows
            .into_iter()
            .flatten()
            .flat_map(|row| table.columns.iter().zip(row.iter()));
        let lengths = values.filter_map(|(column, value)| match value {
            Value::Text(bytes) | Value::Bytes(bytes) | Value::Geometry(bytes) => Some((column, bytes.len())),
            Value::Json(text) => Some((column, text.len())),
            _ => None,
        });
        let longest = lengths.max_by_key(|(_, length)| *length);
        self.column = longest.map(|(column, length)| (column.name.clone(), length));
        self.position = position.cloned();
    }
}

impl fmt::Display for LargestRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its messages have {} bytes", self.bytes)?;
        if let Some(position) = &self.position {
            write!(f, ", in the transaction that ends at {position}")?;
        }
        match &self.column {
            Some((name, length)) => write!(
                f,
                "; to find its key, select the rows whose column `{name}` has an OCTET_LENGTH of about {length}"
            ),
            None => Ok(()),
        }
    }
}
