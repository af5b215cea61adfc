//! Merges the events of all partitions into transactions in commit order.

use std::{collections::VecDeque, io};

use bytes::Bytes;
use oms_core::{CapturedRecord, ContinuityProof, Failure, MessageProof, RecordFlags, TsoPosition, codes};

use super::{
    entry::{self, EntryKind},
    spool::SortedSpool,
};
use crate::tso;

/// Bytes at which a record takes no further entry.
const RECORD_BYTES: usize = 256 << 10;
/// Offsets that are remembered of one partition. Beyond them a restart reads more messages again.
const MAX_OFFSETS: usize = 1_024;
/// By how many microseconds a partition's mark may be ahead of the lowest before it is paused.
const AHEAD_US: i64 = 10_000_000;

/// The callback that receives released records.
pub(super) type EmitRecord<'a> = &'a mut dyn FnMut(CapturedRecord) -> Result<(), Failure>;

#[derive(Debug, Default)]
struct PartitionState {
    /// The offset of the next message.
    next: i64,
    mark: Option<u64>,
    /// Offsets of held events with their commit times. Both rise: an event after a later one needs no entry.
    held: VecDeque<(i64, u64)>,
}

/// Holds events back until the resolved marks of all partitions have passed them.
///
/// The output depends only on the set of events: not on partitions, replays, or where marks fall.
#[derive(Debug)]
pub(super) struct EventSorter {
    topic: String,
    partitions: Vec<PartitionState>,
    spool: SortedSpool,
    /// The position after the released events.
    position: TsoPosition,
    /// The earliest time that was seen, as long as nothing shows that the changefeed began in time.
    unproven: Option<u64>,
    /// The proof of the next positions.
    pub(super) last_message: Option<MessageProof>,
}

impl EventSorter {
    /// Creates a sorter that resumes after a position, with each partition at its offset.
    pub(super) fn new(from: TsoPosition, topic: &str, offsets: &[i64], spool: SortedSpool) -> Self {
        let partition = |next: &i64| PartitionState {
            next: *next,
            ..PartitionState::default()
        };
        Self {
            topic: topic.to_owned(),
            partitions: offsets.iter().map(partition).collect(),
            spool,
            position: from,
            last_message: None,
            // A message before the position's offsets was written before the position, so by a changefeed that had begun.
            unproven: offsets.iter().all(|offset| *offset == 0).then_some(u64::MAX),
        }
    }

    pub(super) fn position(&self) -> &TsoPosition {
        &self.position
    }

    /// Notes that a message was read. Its events follow before the next release.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when messages before it are missing.
    pub(super) fn read(&mut self, partition: usize, offset: i64) -> Result<(), Failure> {
        match self.partitions.get_mut(partition) {
            Some(at) if at.next == offset => {
                at.next += 1;
                Ok(())
            }
            _ => Err(Failure::new(
                codes::src::LOG_PURGED,
                "the messages before it are missing; the topic's cleanup.policy must be delete",
            )),
        }
    }

    /// Whether an event of this time lies after the position. Any other is a replay.
    pub(super) fn is_after_position(&mut self, tso: u64, is_ddl: bool) -> bool {
        self.note_tso(tso);
        let at = &self.position;
        tso > at.tso || tso == at.tso && is_ddl && at.ddl_follows
    }

    fn note_tso(&mut self, tso: u64) {
        self.unproven = self.unproven.map(|earliest| earliest.min(tso));
    }

    /// Holds back an entry of the partition's last message.
    pub(super) fn hold(&mut self, partition: usize, tso: u64, entry: Vec<u8>) -> Result<(), Failure> {
        if let Some(at) = self.partitions.get_mut(partition) {
            let is_full = at.held.len() >= MAX_OFFSETS;
            match at.held.back_mut() {
                Some((_, latest)) if *latest >= tso || is_full => *latest = tso.max(*latest),
                _ => at.held.push_back((at.next - 1, tso)),
            }
        }
        self.spool.insert((tso, entry)).map_err(disk_failure)
    }

    /// Takes a resolved mark. One that goes backwards changes nothing.
    pub(super) fn resolve(&mut self, partition: usize, tso: u64) {
        self.note_tso(tso);
        if let Some(at) = self.partitions.get_mut(partition) {
            at.mark = at.mark.max(Some(tso));
        }
    }

    /// `None` until every partition has had a mark.
    fn lowest_mark(&self) -> Option<u64> {
        self.partitions.iter().map(|at| at.mark).min().flatten()
    }

    /// Whether the partition is among those that hold the others back.
    pub(super) fn is_lowest(&self, partition: usize) -> bool {
        self.partitions.get(partition).map(|at| at.mark) == Some(self.lowest_mark())
    }

    /// Whether reading on in the partition would only fill memory and disk.
    pub(super) fn is_far_ahead(&self, partition: usize) -> bool {
        let lowest = self.lowest_mark().unwrap_or(self.position.tso);
        let mark = self.partitions.get(partition).and_then(|at| at.mark);
        self.spool.is_filling() && mark.is_some_and(|mark| tso::micros(mark) - tso::micros(lowest) > AHEAD_US)
    }

    /// The time up to which everything has come, if that is after the position. Events of the mark's own time may still follow it.
    fn complete(&self) -> Option<u64> {
        let complete = self.lowest_mark()?.checked_sub(1)?;
        let at = &self.position;
        (complete > at.tso || complete == at.tso && at.ddl_follows).then_some(complete)
    }

    pub(super) fn can_release(&self) -> bool {
        self.complete().is_some()
    }

    /// Gives the transactions and statements below the lowest mark, then a heartbeat.
    ///
    /// # Errors
    /// `OMS-TIDB-0003` when the topic begins after the position; those of the disk and of `emit`.
    pub(super) fn release(&mut self, emit: EmitRecord<'_>) -> Result<(), Failure> {
        let Some(complete) = self.complete() else {
            return Ok(());
        };
        if let Some(earliest) = self.unproven.filter(|earliest| *earliest > self.position.tso) {
            let message = format!(
                "topic `{}` begins at TSO {earliest}, and the changes after {} are needed",
                self.topic, self.position
            );
            return Err(Failure::new(codes::tidb::CHANGEFEED_LATE, message));
        }
        self.unproven = None;
        while let Some((tso, is_ddl)) = self.next_group().filter(|(tso, _)| *tso <= complete) {
            self.release_group(tso, is_ddl, emit)?;
        }
        self.move_to(complete, false);
        emit(self.heartbeat())
    }

    /// The position once more.
    pub(super) fn heartbeat(&self) -> CapturedRecord {
        self.record(self.position.tso, RecordFlags::HEARTBEAT, Vec::new())
    }

    /// The time of the least entry, and whether it is a statement.
    fn next_group(&self) -> Option<(u64, bool)> {
        let (tso, entry) = self.spool.peek()?;
        Some((*tso, EntryKind::from_entry(entry) == Some(EntryKind::Ddl)))
    }

    /// Gives the rows of one commit time as a transaction, or its statements as one record.
    fn release_group(&mut self, tso: u64, is_ddl: bool, emit: EmitRecord<'_>) -> Result<(), Failure> {
        let (mut flags, mut payload) = (RecordFlags::TXN_FIRST, Vec::new());
        while self.next_group() == Some((tso, is_ddl)) {
            if payload.len() >= RECORD_BYTES && !is_ddl {
                emit(self.record(tso, flags, std::mem::take(&mut payload)))?;
                flags = RecordFlags::NONE;
            }
            if let Some((_, entry)) = self.spool.pop().map_err(disk_failure)? {
                entry::put(&mut payload, &entry);
            }
        }
        self.move_to(tso, self.next_group() == Some((tso, true)));
        emit(self.record(tso, flags | RecordFlags::TXN_LAST, payload))
    }

    fn move_to(&mut self, tso: u64, ddl_follows: bool) {
        let offset = |at: &mut PartitionState| {
            let is_released = |(_, held): &(i64, u64)| *held < tso || *held == tso && !ddl_follows;
            while at.held.front().is_some_and(is_released) {
                at.held.pop_front();
            }
            at.held.front().map_or(at.next, |(offset, _)| *offset)
        };
        self.position = TsoPosition {
            tso,
            ddl_follows,
            topic: self.topic.clone(),
            offsets: self.partitions.iter_mut().map(offset).collect(),
            proof: ContinuityProof(self.last_message),
        };
    }

    fn record(&self, tso: u64, flags: RecordFlags, payload: Vec<u8>) -> CapturedRecord {
        let is_border = flags.has(RecordFlags::TXN_LAST) || flags.has(RecordFlags::HEARTBEAT);
        CapturedRecord {
            flags,
            source_time_us: tso::micros(tso),
            position: is_border.then(|| self.position.clone().into()),
            payload: Bytes::from(payload),
        }
    }
}

fn disk_failure(error: io::Error) -> Failure {
    Failure::new(codes::store::IO, "keeping changes that wait for a resolved mark").with_source(error)
}

#[cfg(test)]
mod tests;
