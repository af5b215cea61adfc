//! Tracks source transactions for the dialect `debezium_3`: the order of each change, and the BEGIN and END messages.

use std::{fmt::Write as _, sync::Arc};

use oms_codec::{MetadataMessage, SourceMetadata, TransactionOrder};
use oms_core::{Gtid, LaneState, Message, Position, TransactionOrigin};

use crate::{
    composer::{file, offset},
    envelope::{DebeziumEnvelope, write_transaction_id},
};

/// The source transaction of one apply worker. It ends within the queue's transaction, so its BEGIN, its changes and its END
/// are committed together.
#[derive(Default)]
pub(crate) struct TransactionTracker {
    /// The origin of the last change.
    origin: Option<Arc<TransactionOrigin>>,
    gtid: Option<String>,
    /// The last change's row in its event, or in its transaction where events are not known.
    row: u32,
    /// The tables' names in messages, each with the number of its changes.
    tables: Vec<(Arc<str>, u64)>,
    total: u64,
    id: String,
    /// BEGIN and END messages that are not sent yet.
    pub(crate) boundaries: Vec<Message>,
}

impl TransactionTracker {
    /// Moves to the next logged row, ending one transaction and beginning another if it is due.
    pub(crate) fn advance(
        &mut self,
        envelope: &DebeziumEnvelope,
        origin: &Arc<TransactionOrigin>,
        now_ms: i64,
    ) {
        match &self.origin {
            Some(last) if Arc::ptr_eq(last, origin) => {
                self.row = self.row.saturating_add(1);
                return;
            }
            Some(last) if last.number == origin.number => {}
            _ => {
                self.end(envelope, None, now_ms);
                self.begin(envelope, origin, now_ms);
            }
        }
        self.row = 0;
        self.origin = Some(origin.clone());
    }

    fn begin(&mut self, envelope: &DebeziumEnvelope, origin: &TransactionOrigin, now_ms: i64) {
        self.gtid = origin.id.as_ref().map(ToString::to_string);
        if !envelope.has_transactions() {
            return;
        }
        let event = origin.event.as_deref();
        self.name(origin, event.map_or(0, |event| event.begin_offset));
        let time_us = event.map(|event| event.begin_time_us).or(origin.source_time_us);
        let time_ms = time_us.map_or(now_ms, |us| us.div_euclid(1_000));
        self.boundaries
            .extend(envelope.boundary(&MetadataMessage::Begin { id: &self.id }, time_ms));
    }

    /// Ends the open transaction, if there is one. `state` is what the lane commits with it.
    pub(crate) fn end(&mut self, envelope: &DebeziumEnvelope, state: Option<&LaneState>, now_ms: i64) {
        let Some(origin) = self.origin.take().filter(|_| envelope.has_transactions()) else {
            return;
        };
        // The origins of a streamed transaction were made before its end was known.
        let streamed = state.map(|state| match &state.newest.0 {
            Some((_, position)) => position,
            None => &state.watermark.position,
        });
        self.name(&origin, origin.end.as_ref().or(streamed).map_or(0, offset));
        let time_ms = match (origin.event.as_deref(), origin.source_time_us) {
            (Some(event), _) if event.has_commit_time => event.time_us.div_euclid(1_000),
            // Debezium takes the commit event's time, which has whole seconds.
            (Some(event), committed) => committed.unwrap_or(event.time_us).div_euclid(1_000_000) * 1_000,
            (None, committed) => committed.map_or(now_ms, |us| us.div_euclid(1_000)),
        };
        let tables: Vec<(&str, u64)> = self
            .tables
            .iter()
            .map(|(name, count)| (&**name, *count))
            .collect();
        let end = MetadataMessage::End {
            id: &self.id,
            tables: &tables,
        };
        self.boundaries.extend(envelope.boundary(&end, time_ms));
        self.tables.clear();
        self.total = 0;
    }

    /// Sets the transaction's id. PostgreSQL's ends with the LSN of whatever the message is about.
    fn name(&mut self, origin: &TransactionOrigin, lsn: u64) {
        self.id.clear();
        match origin.event.as_deref() {
            Some(event) => {
                write_transaction_id(
                    event,
                    self.gtid.as_deref(),
                    binlog_file(origin),
                    lsn,
                    &mut self.id,
                );
            }
            None if matches!(origin.id, Some(Gtid::OceanBase { .. })) => self.id.extend(self.gtid.as_deref()),
            // Without a log's name for it, the position may be that of several transactions.
            None => {
                let _ = write!(self.id, "{}:{}", origin.number, coordinate(&origin.behind));
            }
        }
    }

    /// Counts a message about the current row, of the table with this name in messages, and returns its metadata.
    pub(crate) fn message<'a>(
        &'a mut self,
        envelope: &DebeziumEnvelope,
        origin: &'a TransactionOrigin,
        table: &Arc<str>,
        now_ms: i64,
    ) -> SourceMetadata<'a> {
        let event = origin.event.as_deref();
        let at = event.map_or_else(|| coordinate(&origin.behind), |event| event.offset);
        let mut in_table = 1;
        if envelope.has_transactions() {
            self.total += 1;
            match self.tables.iter_mut().rev().find(|(name, _)| name == table) {
                Some((_, count)) => {
                    *count += 1;
                    in_table = *count;
                }
                None => self.tables.push((table.clone(), 1)),
            }
            if matches!(origin.behind, Position::Lsn(_)) {
                self.name(origin, at);
            }
        }
        let time_us = event.map(|event| event.time_us).or(origin.source_time_us);
        SourceMetadata {
            time_us: time_us.unwrap_or(now_ms.saturating_mul(1_000)),
            event,
            gtid: self.gtid.as_deref(),
            file: binlog_file(origin),
            offset: at,
            row: self.row,
            previous_commit: envelope.previous_commit(event),
            order: envelope.has_transactions().then_some(TransactionOrder {
                id: &self.id,
                total: self.total,
                in_table,
            }),
            ..SourceMetadata::default()
        }
    }
}

/// The substitute for the offset where the source has no log events.
fn coordinate(position: &Position) -> u64 {
    match position {
        Position::Scn(at) => at.scn,
        _ => offset(position),
    }
}

/// A transaction lies in one file, and the position before it may be in the previous one.
fn binlog_file(origin: &TransactionOrigin) -> &str {
    file(origin.end.as_ref().unwrap_or(&origin.behind)).unwrap_or_default()
}
