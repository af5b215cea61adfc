//! Captures a server's binary log as a stream of records.

use async_trait::async_trait;
use futures::{StreamExt as _, stream::BoxStream};
use oms_core::{Capture, CapturedRecord, Failure, Position, RecordFlags, codes};

use super::{
    crashes::CrashDetector,
    dump::CaptureOptions,
    event::{
        event_header::{EventHeader, KIND_OFFSET},
        event_kind,
    },
    log_stream::LogStream,
    statement::inspector::StatementInspector,
    transactions::CommittedStream,
};
use crate::connection::Endpoint;

/// A running capture of a MySQL or MariaDB server, on a connection of its own.
///
/// The records are those of [`super::LogFollower`], with three differences, so that each transaction can be decoded
/// without any other and without asking the server:
///
/// - Rows that were rolled back to a savepoint are left out.
/// - A prepared XA transaction has no rows. They come in the transaction of its `XA COMMIT`.
/// - A statement that changes rows and was logged as text follows a record of what its triggers, views and functions may
///   write.
///
/// A reader of the records needs none before a `TXN_FIRST`: context records may be dropped. The first format description
/// after a crash that may have cost the log transactions has the flag [`RecordFlags::AFTER_CRASH`].
#[derive(derive_more::Debug)]
#[debug("BinlogCapture")]
pub struct BinlogCapture {
    /// The pipeline is not cancel safe. As a stream it keeps its unfinished work when a call of `next` is dropped.
    records: BoxStream<'static, Result<CapturedRecord, Failure>>,
}

impl BinlogCapture {
    /// Starts after a position.
    ///
    /// A position with GTIDs is looked up by them, even on another server than the one it was taken from. A position
    /// without GTIDs is looked up by file and offset, and only on the same server.
    ///
    /// # Errors
    /// `OMS-SRC-0014` when another server answers and the position cannot be translated,
    /// `OMS-SRC-0008` when the log after the position is gone, `-0001` to `-0005` for the
    /// connection and the account.
    pub async fn open(
        endpoint: &Endpoint,
        options: &CaptureOptions,
        from: &Position,
    ) -> Result<Self, Failure> {
        let pipeline = Box::new(CapturePipeline {
            transactions: CommittedStream::new(LogStream::open(endpoint, options, from).await?),
            crashes: CrashDetector::new(from.clone()),
            inspector: StatementInspector::default(),
            pending_statement: None,
        });
        let records = futures::stream::try_unfold(pipeline, |mut pipeline| async move {
            let record = pipeline.next().await?;
            Ok(Some((record, pipeline)))
        });
        Ok(Self {
            records: records.boxed(),
        })
    }
}

/// Reads committed transactions, and puts a record of its indirect writes before each DML statement.
struct CapturePipeline {
    transactions: CommittedStream,
    crashes: CrashDetector,
    inspector: StatementInspector,
    /// The statement to emit next, after the record of its indirect writes.
    pending_statement: Option<CapturedRecord>,
}

impl CapturePipeline {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        if let Some(statement) = self.pending_statement.take() {
            return Ok(statement);
        }

        let mut record = self.transactions.next().await?;
        if record.flags.has(RecordFlags::CONTEXT) {
            if Box::pin(self.crashes.follows_crash(&record, self.transactions.log())).await? {
                record.flags = record.flags.with(RecordFlags::AFTER_CRASH);
            }
            return Ok(record);
        }

        let kind = record.payload.get(KIND_OFFSET).copied().unwrap_or_default();
        if event_kind::role(kind) != event_kind::EventRole::Statement {
            return Ok(record);
        }

        let log = self.transactions.log();
        let Some(dml) = self.inspector.read(&record, log)? else {
            return Ok(record);
        };
        let effects = Box::pin(self.inspector.effects(dml, log)).await?;
        let timestamp = EventHeader::parse(&record.payload).map_or(0, |(header, _)| header.timestamp);

        // If the statement began its transaction, the record before it now does.
        let first = RecordFlags(record.flags.0 & RecordFlags::TXN_FIRST.0);
        record.flags = RecordFlags(record.flags.0 & !first.0);
        let effects_record = CapturedRecord {
            flags: first,
            source_time_us: record.source_time_us,
            position: None,
            payload: effects.event(timestamp),
        };
        self.pending_statement = Some(record);
        Ok(effects_record)
    }
}

#[async_trait]
impl Capture for BinlogCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        let ended = || {
            Err(Failure::new(
                codes::src::UNREACHABLE,
                "the capture has failed before",
            ))
        };
        self.records.next().await.unwrap_or_else(ended)
    }

    /// Replication is asynchronous, so the source expects no acknowledgement.
    async fn acknowledge(&mut self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }

    fn is_repeatable(&self) -> bool {
        true
    }
}
