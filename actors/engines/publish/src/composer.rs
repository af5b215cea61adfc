//! Builds routed messages from changes and snapshot rows.

mod buffer;
mod context;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_codec::{Change, ChangeMetadata, Sequence, SnapshotMarker};
use oms_core::{Failure, Gtid, LaneState, Message, Position, Row, RowOp, TransactionOrigin, codes};

use self::{
    buffer::{BATCH_BYTES, MessageBuffer, append},
    context::PreparedTable,
};
pub(crate) use self::{
    buffer::{PART_HEADER, PARTS_OF_HEADER},
    context::ComposerContext,
};
use crate::{largest_row::LargestRow, topic_sink::Clock, transactions::TransactionTracker};

pub(crate) fn offset(position: &Position) -> u64 {
    match position {
        Position::Binlog(at) => at.offset,
        Position::Lsn(at) => at.lsn,
        Position::Tso(at) => at.tso,
        _ => 0,
    }
}

/// OceanBase's log has no offsets, so the microsecond of the commit orders the transactions of one second.
fn transaction_offset(origin: &TransactionOrigin) -> u64 {
    match (&origin.id, origin.source_time_us) {
        (Some(Gtid::OceanBase { .. }), Some(time_us)) => time_us.rem_euclid(1_000_000).unsigned_abs(),
        _ => offset(&origin.behind),
    }
}

pub(crate) fn file(position: &Position) -> Option<&str> {
    match position {
        Position::Binlog(at) => Some(&at.file),
        _ => None,
    }
}

/// Builds the messages of one apply worker.
pub(crate) struct MessageComposer {
    context: Arc<ComposerContext>,
    clock: Clock,
    /// The transaction of the last change, and that change's place in it.
    place: Option<(u64, u32)>,
    transaction: TransactionTracker,
    /// That transaction's number and the source's name of it, where messages carry them.
    number: String,
    id: Option<String>,
    /// Bytes that a change took last time.
    usual_bytes: usize,
    /// The largest change of each table in this transaction of the queue.
    largest: BTreeMap<u32, LargestRow>,
}

impl MessageComposer {
    pub(crate) fn new(context: Arc<ComposerContext>, clock: Clock) -> Self {
        Self {
            context,
            clock,
            place: None,
            transaction: TransactionTracker::default(),
            number: "0".to_owned(),
            id: None,
            usual_bytes: 0,
            largest: BTreeMap::new(),
        }
    }

    /// Forgets the last transaction: one that the source aborted has the number of its successor.
    pub(crate) fn forget(&mut self) {
        self.place = None;
        self.transaction = TransactionTracker::default();
        self.largest.clear();
    }

    /// Names the table of a message that was too large or has no topic, so that it can be parked. Brokers name at most the
    /// topic, and the largest change sent there is taken for it.
    pub(crate) fn with_table(&self, failure: Failure) -> Failure {
        if failure.code() == codes::message::TOPIC_MISSING {
            let mut tables = self.context.tables.iter();
            return match tables.find(|table| failure.detail().contains(&format!("`{}`", table.topic))) {
                Some(table) => failure.of_table(&table.source),
                None => failure,
            };
        }
        if failure.code() != codes::message::TOO_LARGE {
            return failure;
        }
        let written = self.largest.iter();
        let largest = written
            .filter_map(|(number, row)| Some((self.context.table(*number).ok()?, row)))
            .max_by_key(|(table, row)| {
                (
                    failure.detail().contains(&format!("`{}`", table.topic)),
                    row.bytes,
                )
            });
        match largest {
            Some((table, row)) => failure
                .context(format_args!("a row of {}: {row}", table.source))
                .of_table(&table.source),
            None => failure,
        }
    }

    /// Returns the END message of the last source transaction, which must be sent before the lane commits this state.
    pub(crate) fn end_transaction(&mut self, state: &LaneState) -> Vec<Message> {
        if let Some(envelope) = &self.context.envelope {
            self.transaction.end(envelope, Some(state), (self.clock)());
        }
        std::mem::take(&mut self.transaction.boundaries)
    }

    /// The context shared by all composers of its claim.
    pub(crate) fn context(&self) -> Arc<ComposerContext> {
        self.context.clone()
    }

    /// Whether messages mark the last change of a transaction.
    pub(crate) fn marks_last(&self) -> bool {
        self.context.encoder.marks_last()
    }

    /// The messages of the first changes, and how many changes they are of: at least one. `following` is the change that
    /// follows them, if one does in this transaction of the queue.
    pub(crate) fn changes(
        &mut self,
        ops: &[RowOp],
        following: Option<&RowOp>,
    ) -> Result<(Vec<Message>, usize), Failure> {
        let context = self.context.clone();
        let now_ms = (self.clock)();
        let mut buffer = MessageBuffer::with_room(ops.len(), self.usual_bytes);
        let mut done = 0;
        for (i, op) in ops.iter().enumerate() {
            let prepared = context.table(op.table)?;
            context.check_losses(prepared, op.after.as_ref())?;

            let table = &*prepared.plan;
            let change = match (&op.before, &op.after) {
                (None, Some(after)) => Change::Insert { table, after },
                (Some(before), Some(after)) => Change::Update { table, before, after },
                (Some(before), None) => Change::Delete { table, before },
                (None, None) => {
                    return Err(Failure::new(codes::apply::INTERNAL, "a change without a row"));
                }
            };
            let origin = op.origin.as_deref().ok_or_else(|| {
                Failure::new(
                    codes::apply::INTERNAL,
                    "a change that does not tell its transaction",
                )
            })?;
            if let (Some(envelope), Some(shared)) = (&context.envelope, &op.origin) {
                self.transaction.advance(envelope, shared, now_ms);
            }
            let next = ops
                .get(i + 1)
                .or(following)
                .and_then(|next| next.origin.as_deref());
            let last = next.is_none_or(|next| next.number != origin.number);
            let start = buffer.bytes.len();
            match context.router.split(&change) {
                None => {
                    self.change(
                        &context,
                        prepared,
                        &change,
                        None,
                        origin,
                        last,
                        now_ms,
                        &mut buffer,
                    )?;
                }
                Some([gone, new]) => {
                    self.change(
                        &context,
                        prepared,
                        &gone,
                        Some(&new),
                        origin,
                        false,
                        now_ms,
                        &mut buffer,
                    )?;
                    self.change(
                        &context,
                        prepared,
                        &new,
                        Some(&gone),
                        origin,
                        last,
                        now_ms,
                        &mut buffer,
                    )?;
                }
            }
            let largest = self.largest.entry(op.table).or_default();
            let images = [op.before.as_ref(), op.after.as_ref()];
            largest.note(
                buffer.bytes.len() - start,
                table.schema(),
                images,
                Some(&origin.behind),
            );
            done += 1;
            if buffer.bytes.len() >= BATCH_BYTES {
                break;
            }
        }
        self.usual_bytes = buffer.bytes.len() / done.max(1);
        let mut messages = buffer.finish();
        messages.append(&mut self.transaction.boundaries);
        Ok((messages, done))
    }

    fn change(
        &mut self,
        context: &ComposerContext,
        prepared: &PreparedTable,
        change: &Change<'_>,
        twin: Option<&Change<'_>>,
        origin: &TransactionOrigin,
        last: bool,
        now_ms: i64,
        buffer: &mut MessageBuffer,
    ) -> Result<(), Failure> {
        let ordinal = if let Some((number, ordinal)) = self.place
            && number == origin.number
        {
            ordinal.saturating_add(1)
        } else {
            if context.encoder.names_transactions() && context.envelope.is_none() {
                self.number = origin.number.to_string();
                self.id = origin.id.as_ref().map(ToString::to_string);
            }
            1
        };
        self.place = Some((origin.number, ordinal));
        let event_seconds = origin
            .source_time_us
            .map_or(now_ms.div_euclid(1_000), |us| us.div_euclid(1_000_000));
        let source = context.envelope.as_ref().map(|envelope| {
            self.transaction
                .message(envelope, origin, &prepared.collection, now_ms)
        });
        let metadata = ChangeMetadata {
            event_seconds,
            processed_ms: now_ms,
            checkpoint_seconds: event_seconds,
            sequence: context.sequence(now_ms),
            transaction: self.id.as_deref(),
            unique_id: Some(&self.number),
            cluster: None,
            stream: Some(&context.stream),
            ordinal,
            offset: transaction_offset(origin),
            file: file(&origin.behind),
            last,
            message_id: (u128::from(origin.number) << 32) | u128::from(ordinal),
            source,
        };
        append(context, prepared.place(), change, twin, &metadata, buffer)
            .map_err(|failure| failure.of_table(&prepared.source))?;
        prepared.check_compaction(std::mem::take(&mut buffer.has_parts))
    }

    /// Builds a heartbeat for every partition in use. All changes before its time precede it.
    pub(crate) fn heartbeats(&self, source_time_us: i64) -> Result<Vec<Message>, Failure> {
        let context = &self.context;
        let now_ms = (self.clock)();
        if let Some(envelope) = &context.envelope {
            return Ok(Vec::from_iter(envelope.heartbeat(now_ms)));
        }
        // An idle source's word that there is nothing more is noted when it arrives, not when it was given.
        let seconds = source_time_us.div_euclid(1_000_000).saturating_sub(1);
        let mut buffer = MessageBuffer::default();
        let mut done: BTreeSet<&str> = BTreeSet::new();
        for prepared in &context.tables {
            if !done.insert(&prepared.topic) {
                continue;
            }
            let sequence = context.sequence(now_ms);
            let metadata = ChangeMetadata {
                event_seconds: seconds,
                processed_ms: now_ms,
                checkpoint_seconds: seconds,
                sequence,
                stream: Some(&context.stream),
                ordinal: 1,
                message_id: u128::from(sequence.map_or(0, Sequence::get)) << 64,
                ..ChangeMetadata::default()
            };
            append(
                context,
                prepared.place(),
                &Change::Heartbeat,
                None,
                &metadata,
                &mut buffer,
            )?;
        }
        Ok(buffer.finish())
    }

    /// The messages of the first rows that full import read of a table, and how many rows they are of: at least one.
    /// The first row gets the marker.
    pub(crate) fn rows(
        &mut self,
        table: u32,
        rows: &[Row],
        mut marker: SnapshotMarker,
    ) -> Result<(Vec<Message>, usize), Failure> {
        let context = self.context.clone();
        let prepared = context.table(table)?;
        let mut buffer = MessageBuffer::default();
        let mut done = 0;
        for row in rows {
            context.check_losses(prepared, Some(row))?;

            let now_ms = (self.clock)();
            let seconds = now_ms.div_euclid(1_000);
            let (envelope, marker) = (context.envelope.as_ref(), std::mem::take(&mut marker));
            let metadata = ChangeMetadata {
                source: envelope.map(|envelope| envelope.snapshot_row(marker, now_ms)),
                event_seconds: seconds,
                processed_ms: now_ms,
                checkpoint_seconds: seconds,
                sequence: context.sequence(now_ms),
                stream: Some(&context.stream),
                ordinal: 1,
                ..ChangeMetadata::default()
            };
            let change = Change::Full {
                table: &prepared.plan,
                row,
            };
            let start = buffer.bytes.len();
            append(&context, prepared.place(), &change, None, &metadata, &mut buffer)
                .map_err(|failure| failure.of_table(&prepared.source))?;
            prepared.check_compaction(std::mem::take(&mut buffer.has_parts))?;
            let largest = self.largest.entry(table).or_default();
            largest.note(
                buffer.bytes.len() - start,
                prepared.plan.schema(),
                [Some(row), None],
                None,
            );
            done += 1;
            if buffer.bytes.len() >= BATCH_BYTES {
                break;
            }
        }
        Ok((buffer.finish(), done))
    }
}
