//! Decodes the records of a capture into log events.

use std::{collections::HashMap, sync::Arc};

use bytes::Buf as _;
use foldhash::fast::RandomState;
use oms_core::{
    CapturedRecord, Failure, Gtid, LogDecoder, LogEvent, LoggedDdl, Position, RecordFlags, RowChange,
    TableMap, codes,
};

use super::{
    ddl_payload::DdlPayload,
    record_encoder::{NOTE, TRANSACTION_ID},
    redefinition::is_about_any,
    row_payload::{DiffChange, PayloadDecodeError, PayloadHeader, RowPayloadReader},
};

/// Decodes the records of a capture. A polling cycle is one transaction.
#[derive(Debug)]
pub(crate) struct RecordDecoder {
    tables: Arc<TableMap>,
    /// The number of each table, by the header of its payloads.
    numbers: HashMap<PayloadHeader, u32, RandomState>,
}

impl RecordDecoder {
    pub(crate) fn new(tables: Arc<TableMap>) -> Self {
        let numbers = tables
            .iter()
            .filter_map(|table| {
                let number = tables.find(&table.name)?;
                Some((PayloadHeader::of(tables.get(number)?), number))
            })
            .collect();
        Self { tables, numbers }
    }
}

impl LogDecoder for RecordDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let flags = record.flags;
        if flags.has(RecordFlags::CONTEXT) {
            return Ok(());
        }
        if flags.has(RecordFlags::HEARTBEAT) {
            out.push(LogEvent::Heartbeat {
                position: position_of(record)?,
                source_time_us: record.source_time_us,
            });
            return Ok(());
        }
        if flags.has(RecordFlags::TXN_ABORT) {
            out.push(LogEvent::Abort);
            return Ok(());
        }

        if let Some(ddl) = DdlPayload::decode(&record.payload) {
            out.push(ddl_event(ddl, record, &self.tables)?);
            return Ok(());
        }
        if let Some((&TRANSACTION_ID, id)) = record.payload.split_first() {
            let id = transaction_id(id)
                .ok_or_else(|| Failure::new(codes::src::CORRUPT_EVENT, "a transaction's id"))?;
            out.push(LogEvent::Begin { id: Some(id) });
            return Ok(());
        }

        if flags.has(RecordFlags::TXN_FIRST) {
            out.push(LogEvent::Begin { id: None });
        }
        match record.payload.first() {
            Some(&NOTE) => out.push(LogEvent::Note(record.payload.slice(1..))),
            _ => self.decode_rows(record, out)?,
        }
        if flags.has(RecordFlags::TXN_LAST) {
            out.push(LogEvent::Commit {
                position: position_of(record)?,
                source_time_us: record.source_time_us,
            });
        }
        Ok(())
    }
}

impl RecordDecoder {
    fn decode_rows(&self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let mut payload = RowPayloadReader::new(record.payload.clone()).map_err(unreadable)?;
        let Some(header) = payload.header.take() else {
            return Ok(());
        };
        let Some(&table) = self.numbers.get(&header) else {
            // The capture may have tables that do not belong to the project, or not any more.
            let name = header.table().map_err(unreadable)?;
            if self.tables.find(&name).is_none() {
                return Ok(());
            }
            let message = format!("{name}: its columns are not those with which its changes were captured");
            return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message).about_table(&name));
        };

        while let Some(change) = payload.next().map_err(unreadable)? {
            let (before, after) = match change {
                DiffChange::Insert(after) => (None, Some(after)),
                DiffChange::Update { before, after } => (Some(before), Some(after)),
                DiffChange::Delete(before) => (Some(before), None),
            };
            out.push(LogEvent::Row(RowChange {
                table,
                before,
                after,
                cascades: false,
            }));
        }
        Ok(())
    }
}

fn position_of(record: &CapturedRecord) -> Result<Position, Failure> {
    let detail = "the end of a polling cycle without a position";
    let position = record.position.clone();
    position.ok_or_else(|| Failure::new(codes::src::CORRUPT_EVENT, detail))
}

fn ddl_event(
    ddl: Result<DdlPayload, serde_json::Error>,
    record: &CapturedRecord,
    tables: &TableMap,
) -> Result<LogEvent, Failure> {
    let DdlPayload { database, statement } =
        ddl.map_err(|error| Failure::new(codes::src::CORRUPT_EVENT, format!("a DDL statement: {error}")))?;
    let names = tables.iter().map(|table| &table.name);
    let context = oms_core::DdlContext {
        unrelated: !is_about_any(&database, &statement, names),
        ..oms_core::DdlContext::of_unknown_session()
    };

    Ok(LogEvent::Ddl(Box::new(LoggedDdl {
        database,
        statement,
        position: position_of(record)?,
        source_time_us: record.source_time_us,
        context,
    })))
}

fn transaction_id(mut bytes: &[u8]) -> Option<Gtid> {
    Some(Gtid::OceanBase {
        tenant: bytes.try_get_u64_le().ok()?,
        number: bytes.try_get_u64_le().ok()?,
    })
}

fn unreadable(error: PayloadDecodeError) -> Failure {
    match error {
        PayloadDecodeError::Version(version) => Failure::new(
            codes::src::UNKNOWN_EVENT,
            format!("a batch of changes of version {version}"),
        ),
        PayloadDecodeError::Malformed => Failure::new(codes::src::CORRUPT_EVENT, "a batch of changes"),
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Row, ScnPosition, TableName, TableSchema, testing::TableShape};

    use super::*;
    use crate::capture::tenant::row_payload::{RowPayloadWriter, end};

    fn record(flags: RecordFlags, payload: bytes::Bytes) -> CapturedRecord {
        CapturedRecord {
            flags,
            source_time_us: 5,
            position: flags.has(RecordFlags::TXN_LAST).then(|| {
                Position::from(ScnPosition {
                    server: "s".into(),
                    scn: 5_000,
                    shape: "x".into(),
                    defined: None,
                    proof: oms_core::ContinuityProof::default(),
                })
            }),
            payload,
        }
    }

    fn table() -> Arc<TableSchema> {
        TableShape::Keyless.schema(TableName::new("d", "t"))
    }

    fn inserted(table: &TableSchema) -> (Row, bytes::Bytes) {
        let row = TableShape::row(1, None, Some("x"));
        let mut writer = RowPayloadWriter::new(&PayloadHeader::of(table), 0);
        writer.push(&DiffChange::Insert(row.clone()));
        (row, writer.finish())
    }

    #[test]
    fn a_round_is_a_transaction() {
        let (row, bytes) = inserted(&table());
        let mut decoder = RecordDecoder::new(Arc::new(TableMap::new(vec![table()])));
        let mut out = Vec::new();
        decoder
            .decode(&record(RecordFlags::TXN_FIRST, bytes.clone()), &mut out)
            .unwrap();
        decoder
            .decode(&record(RecordFlags::TXN_LAST, end()), &mut out)
            .unwrap();
        let [
            LogEvent::Begin { .. },
            LogEvent::Row(change),
            LogEvent::Commit { .. },
        ] = out.as_slice()
        else {
            panic!("{out:?}");
        };
        assert_eq!(
            (change.table, change.before.as_ref(), change.after.as_ref()),
            (0, None, Some(&row))
        );
        // Tables beside those that are asked for give no rows.
        let mut none = RecordDecoder::new(Arc::new(TableMap::new(vec![])));
        let mut out = Vec::new();
        none.decode(&record(RecordFlags::TXN_FIRST, bytes), &mut out)
            .unwrap();
        assert_eq!(out.len(), 1);
    }

    #[test]
    fn statements_stand_alone() {
        let mut decoder = RecordDecoder::new(Arc::new(TableMap::new(vec![table()])));
        let definition = DdlPayload {
            database: "d".into(),
            statement: "ALTER TABLE t ADD 'ä' INT".into(),
        };
        let flags = RecordFlags::TXN_FIRST.with(RecordFlags::TXN_LAST);
        let mut out = Vec::new();
        decoder
            .decode(&record(flags, definition.encode()), &mut out)
            .unwrap();
        let [LogEvent::Ddl(ddl)] = out.as_slice() else {
            panic!("{out:?}");
        };
        assert_eq!(
            (&ddl.database, &ddl.statement),
            (&definition.database, &definition.statement)
        );
        assert!(ddl.context.exact && !ddl.context.unrelated);
        let torn = record(flags, bytes::Bytes::from_static(b"\x02{"));
        assert_eq!(
            decoder.decode(&torn, &mut out).unwrap_err().code(),
            codes::src::CORRUPT_EVENT
        );
    }

    #[test]
    fn other_columns_and_other_versions_stop() {
        let mut changed = TableSchema::clone(&table());
        changed.columns[0].name = "renamed".into();
        let (_, bytes) = inserted(&changed);
        let mut decoder = RecordDecoder::new(Arc::new(TableMap::new(vec![table()])));
        let mut refused = |payload| {
            let record = record(RecordFlags::TXN_FIRST, payload);
            decoder.decode(&record, &mut Vec::new()).unwrap_err().code()
        };
        assert_eq!(refused(bytes), codes::schema::DEFINITION_DIFFERS);
        assert_eq!(
            refused(bytes::Bytes::from_static(&[TRANSACTION_ID + 1])),
            codes::src::UNKNOWN_EVENT
        );
        assert_eq!(
            refused(bytes::Bytes::from_static(&[1, 1])),
            codes::src::CORRUPT_EVENT
        );
    }
}
