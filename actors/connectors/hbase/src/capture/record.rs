//! The change-log record format and its decoder. The format is persisted: add fields, but change none.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use oms_core::{
    CapturedRecord, Failure, LogDecoder, LogEvent, RecordFlags, RowChange, TableMap, TableName, Value, codes,
};
use prost::Message;

use crate::family::row_of;

/// Ranges of a family to delete, then cells to write.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(string, required, tag = "1")]
    pub(crate) database: String,
    #[prost(string, required, tag = "2")]
    pub(crate) table: String,
    #[prost(message, repeated, tag = "3")]
    pub(crate) ranges: Vec<DeleteRange>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) cells: Vec<CellVersion>,
}

/// A column of a row; without a qualifier, the row.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct DeleteRange {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) row: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) qualifier: Option<Bytes>,
}

/// A version of a column: K, Q, T and V.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CellVersion {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) row: Bytes,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub(crate) qualifier: Bytes,
    #[prost(sint64, required, tag = "3")]
    pub(crate) version: i64,
    #[prost(bytes = "bytes", required, tag = "4")]
    pub(crate) value: Bytes,
}

pub(crate) struct Decoder {
    numbers: HashMap<TableName, u32>,
}

impl Decoder {
    pub(crate) fn new(tables: &Arc<TableMap>) -> Self {
        Self {
            numbers: tables.iter().map(|table| table.name.clone()).zip(0..).collect(),
        }
    }
}

impl LogDecoder for Decoder {
    fn decode(&mut self, captured: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let damaged = |what: &dyn std::fmt::Display| {
            Failure::new(codes::src::CORRUPT_EVENT, format!("a record of cells: {what}"))
        };
        let position = || {
            captured
                .position
                .clone()
                .ok_or_else(|| damaged(&"it has no position"))
        };
        let (flags, source_time_us) = (captured.flags, captured.source_time_us);
        if flags.has(RecordFlags::TXN_ABORT) {
            out.push(LogEvent::Abort);
            return Ok(());
        }
        if flags.has(RecordFlags::HEARTBEAT) {
            out.push(LogEvent::Heartbeat {
                position: position()?,
                source_time_us,
            });
            return Ok(());
        }
        let record = Record::decode(captured.payload.clone()).map_err(|e| damaged(&e))?;
        if flags.has(RecordFlags::TXN_FIRST) {
            out.push(LogEvent::Begin { id: None });
        }
        // A family that is not numbered has left the project.
        if let Some(&table) = self.numbers.get(&TableName::new(record.database, record.table)) {
            for range in &record.ranges {
                let qualifier = range.qualifier.as_deref().map_or(Value::Absent, Value::Bytes);
                let before = row_of([Value::Bytes(&range.row), qualifier, Value::Absent, Value::Absent])?;
                out.push(LogEvent::Row(RowChange {
                    table,
                    before: Some(before),
                    after: None,
                    cascades: true,
                }));
            }
            for cell in &record.cells {
                let [row, qualifier, value] =
                    [&cell.row, &cell.qualifier, &cell.value].map(|bytes| Value::Bytes(bytes));
                let after = row_of([row, qualifier, Value::Int(cell.version), value])?;
                out.push(LogEvent::Row(RowChange {
                    table,
                    before: None,
                    after: Some(after),
                    cascades: false,
                }));
            }
        }
        if flags.has(RecordFlags::TXN_LAST) {
            out.push(LogEvent::Commit {
                position: position()?,
                source_time_us,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_tells_a_row_from_its_empty_qualifier() {
        let stored = b"\x0a\x01d\x12\x01t\x1a\x03\x0a\x01r\x1a\x05\x0a\x01s\x12\x00\x22\x0a\x0a\x01s\x12\x00\x18\x0d\x22\x01v";
        let record = Record::decode(&stored[..]).unwrap();
        let qualifiers: Vec<_> = record
            .ranges
            .iter()
            .map(|range| range.qualifier.clone())
            .collect();
        assert_eq!(qualifiers, [None, Some(Bytes::new())]);
        assert_eq!(record.cells[0].version, -7);
        assert_eq!(record.encode_to_vec(), stored);
    }
}
