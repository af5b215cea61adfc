//! Decodes the batches of polling cycles into log events.

use std::sync::Arc;

use bytes::Buf as _;
use oms_core::{
    CapturedRecord, Failure, Gtid, LogDecoder, LogEvent, LoggedDdl, RecordFlags, RowChange, TableMap, codes,
};

use super::{
    row_payload::{BatchDecodeError, BatchReader, DiffChange, columns_digest},
    ddl_payload::DdlPayload,
    record_encoder::{NOTE, TRANSACTION_ID},
};

/// Decodes the records of polling cycles; each cycle is one transaction.
#[derive(Debug)]
pub(super) struct PollingDecoder {
    tables: Arc<TableMap>,
    digests: Vec<u64>,
}

impl PollingDecoder {
    pub(super) fn new(tables: Arc<TableMap>) -> Self {
        let digests = tables.iter().map(|t| columns_digest(t)).collect();
        Self { tables, digests }
    }
}

impl LogDecoder for PollingDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let flags = record.flags;
        let position = || {
            let detail = "the end of a polling cycle without a position";
            record
                .position
                .clone()
                .ok_or_else(|| Failure::new(codes::src::CORRUPT_EVENT, detail))
        };
        if flags.has(RecordFlags::CONTEXT) {
            return Ok(());
        }
        if flags.has(RecordFlags::HEARTBEAT) {
            out.push(LogEvent::Heartbeat {
                position: position()?,
                source_time_us: record.source_time_us,
            });
            return Ok(());
        }
        if flags.has(RecordFlags::TXN_ABORT) {
            out.push(LogEvent::Abort);
            return Ok(());
        }
        if let Some(definition) = DdlPayload::decode(&record.payload) {
            let detail = |e: serde_json::Error| format!("a DDL statement: {e}");
            let DdlPayload { database, statement } =
                definition.map_err(|e| Failure::new(codes::src::CORRUPT_EVENT, detail(e)))?;
            out.push(LogEvent::Ddl(Box::new(LoggedDdl {
                database,
                statement,
                position: position()?,
                source_time_us: record.source_time_us,
                context: oms_core::DdlContext::of_unknown_session(),
            })));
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
            _ => self.rows(record, out)?,
        }
        if flags.has(RecordFlags::TXN_LAST) {
            out.push(LogEvent::Commit {
                position: position()?,
                source_time_us: record.source_time_us,
            });
        }
        Ok(())
    }
}

impl PollingDecoder {
    fn rows(&self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let mut batch = BatchReader::new(record.payload.clone()).map_err(unreadable)?;
        let Some((name, digest)) = batch.table.take() else {
            return Ok(());
        };
        // A table that is followed at the source and does not, or not any more, belong to the project.
        let Some(table) = self.tables.find(&name) else {
            return Ok(());
        };
        if self.digests.get(table as usize) != Some(&digest) {
            let message = format!("{name}: its columns are not those with which its changes were captured");
            return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message).about_table(&name));
        }
        while let Some(change) = batch.next().map_err(unreadable)? {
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

fn transaction_id(mut bytes: &[u8]) -> Option<Gtid> {
    Some(Gtid::OceanBase {
        tenant: bytes.try_get_u64_le().ok()?,
        number: bytes.try_get_u64_le().ok()?,
    })
}

fn unreadable(why: BatchDecodeError) -> Failure {
    match why {
        BatchDecodeError::Version(version) => Failure::new(
            codes::src::UNKNOWN_EVENT,
            format!("a batch of changes of version {version}"),
        ),
        BatchDecodeError::Malformed => Failure::new(codes::src::CORRUPT_EVENT, "a batch of changes"),
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Position, Row, ScnPosition, TableName, TableSchema, testing::TableShape};

    use super::super::row_payload::{BatchWriter, end};
    use super::*;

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
        let mut writer = BatchWriter::new(table);
        writer.push(&DiffChange::Insert(row.clone()));
        (row, writer.finish())
    }

    #[test]
    fn a_round_is_a_transaction() {
        let (row, bytes) = inserted(&table());
        let mut decoder = PollingDecoder::new(Arc::new(TableMap::new(vec![table()])));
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
        let mut none = PollingDecoder::new(Arc::new(TableMap::new(vec![])));
        let mut out = Vec::new();
        none.decode(&record(RecordFlags::TXN_FIRST, bytes), &mut out)
            .unwrap();
        assert_eq!(out.len(), 1);
    }

    #[test]
    fn statements_stand_alone() {
        let mut decoder = PollingDecoder::new(Arc::new(TableMap::new(vec![table()])));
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
        assert!(ddl.context.exact);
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
        let mut decoder = PollingDecoder::new(Arc::new(TableMap::new(vec![table()])));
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
