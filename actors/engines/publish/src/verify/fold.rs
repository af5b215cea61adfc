//! Folds the messages of some rows as a consumer would, and finds the rows that never had the source's value. Pure.
//!
//! Kafka keeps no order between partitions, so a consumer ends with a row's last message in any one of them. The row is equal
//! only if each of those is.

use std::collections::HashMap;

use oms_verify::DifferenceKind;

use super::fingerprint::{RowFingerprint, UNCHANGED};

/// The kind of a [`RowEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventKind {
    /// The source has the row. These come first.
    Source,
    Upsert,
    /// An upsert by an update that changed the key. Its message has the old key's partition.
    Moved,
    Delete,
    /// Deletes the table's rows that came by the partition.
    Truncate,
    /// Deletes the rows whose last message has its key.
    Tombstone,
}

impl EventKind {
    /// In the order of their numbers.
    pub(super) const ALL: [Self; 6] = [
        Self::Source,
        Self::Upsert,
        Self::Moved,
        Self::Delete,
        Self::Truncate,
        Self::Tombstone,
    ];

    fn is_upsert(self) -> bool {
        matches!(self, Self::Upsert | Self::Moved)
    }
}

/// The position of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MessagePlace {
    pub(super) partition: u32,
    pub(super) offset: u64,
    /// A hash of its partition and its key.
    pub(super) key_hash: u64,
}

/// A source row, or the effect of a message on one row.
#[derive(Clone, Debug)]
pub(super) struct RowEvent {
    pub(super) kind: EventKind,
    /// The message was written after the source's scan began. These come last.
    pub(super) is_recent: bool,
    /// The table's number in the comparison.
    pub(super) table: u32,
    pub(super) place: MessagePlace,
    pub(super) row: RowFingerprint,
}

/// The occurrences of a row, and their values.
#[derive(Debug, Default)]
struct RowState {
    count: u64,
    cells: Vec<u64>,
}

impl RowState {
    fn equals(&self, other: &Self) -> bool {
        self.count == other.count && (self.count == 0 || self.cells == other.cells)
    }
}

/// A row as the messages of one partition leave it. Those of a table without a key count as one partition.
#[derive(Debug)]
struct PartitionRow {
    state: RowState,
    last: (EventKind, MessagePlace),
    /// It had the source's value at some time since the scan began.
    was_equal: bool,
    /// Its first message was written after the scan began.
    is_recent: bool,
}

impl PartitionRow {
    fn apply(&mut self, event: &RowEvent, has_key: bool) {
        let is_upsert = event.kind.is_upsert();
        self.state.count = match (event.kind, has_key) {
            (EventKind::Delete, false) => self.state.count.saturating_sub(1),
            (_, false) if is_upsert => self.state.count + 1,
            _ => u64::from(is_upsert),
        };

        let earlier = std::mem::replace(&mut self.state.cells, event.row.cells.clone());
        for (cell, earlier) in self.state.cells.iter_mut().zip(earlier) {
            if *cell == UNCHANGED {
                *cell = earlier;
            }
        }
        self.last = (event.kind, event.place);
    }
}

/// A row at both sides.
#[derive(Debug, Default)]
pub(super) struct FoldedRow {
    pub(super) table: u32,
    pub(super) identity: u128,
    pub(super) key: String,
    source: RowState,
    partitions: Vec<PartitionRow>,
    /// The last upsert under each message key, as compaction keeps them. Only where each message has its row's key.
    upserts: Vec<MessagePlace>,
}

impl FoldedRow {
    pub(super) fn source_count(&self) -> u64 {
        self.source.count
    }

    /// The most occurrences that a consumer can end with.
    pub(super) fn topic_count(&self) -> u64 {
        let counts = self.partitions.iter().map(|partition| partition.state.count);
        let compacted = u64::from(!self.upserts.is_empty());
        counts.fold(compacted, u64::max)
    }

    /// Its last message in each partition that has one.
    pub(super) fn last_messages(&self) -> impl Iterator<Item = MessagePlace> {
        self.partitions.iter().map(|partition| partition.last.1)
    }

    /// The messages that leave a consumer with the row, each with whether its key is the row's own.
    pub(super) fn live_messages(&self) -> impl Iterator<Item = (MessagePlace, bool)> {
        let live = self
            .partitions
            .iter()
            .filter(|partition| partition.state.count > 0);
        let last = live.map(|partition| (partition.last.1, partition.last.0 == EventKind::Upsert));
        last.chain(self.superseded().map(|place| (place, true)))
    }

    /// The upserts that compaction keeps although a message under another key follows them.
    fn superseded(&self) -> impl Iterator<Item = MessagePlace> {
        let is_last = |place: &MessagePlace| self.last_messages().any(|last| last == *place);
        self.upserts.iter().copied().filter(move |place| !is_last(place))
    }

    fn has_several_keys(&self) -> bool {
        self.upserts.len() > 1 || self.superseded().next().is_some()
    }

    /// Whether the source has the row, and its messages are in several partitions or under several keys. Only a delete could
    /// retire the former ones, and a consumer may apply that last.
    pub(super) fn is_scattered(&self) -> bool {
        self.source.count > 0 && (self.partitions.len() > 1 || self.has_several_keys())
    }

    fn is_equal(&self) -> bool {
        let was_equal =
            |partition: &PartitionRow| partition.was_equal || partition.state.equals(&self.source);
        let mut older = self.partitions.iter().filter(|partition| !partition.is_recent);

        older.all(was_equal)
            && (self.source.count == 0 || self.partitions.iter().any(was_equal))
            && !self.has_several_keys()
    }

    /// Whether both sides have the row, with different values in a column. Always false for a table without a key.
    pub(super) fn differs_in(&self, column: usize) -> bool {
        self.partitions.iter().any(|partition| {
            let cells = self
                .source
                .cells
                .get(column)
                .zip(partition.state.cells.get(column));
            partition.state.count > 0 && cells.is_some_and(|(source, topic)| source != topic)
        })
    }

    pub(super) fn difference(&self) -> DifferenceKind {
        match self.source.count.cmp(&self.topic_count()) {
            std::cmp::Ordering::Greater => DifferenceKind::SourceOnly,
            std::cmp::Ordering::Less => DifferenceKind::DestinationOnly,
            std::cmp::Ordering::Equal => DifferenceKind::Mismatched,
        }
    }

    /// Keeps the last upsert of each message key, as compaction does.
    fn compact(&mut self, event: &RowEvent) {
        self.upserts.retain(|place| match event.kind {
            EventKind::Truncate => place.partition != event.place.partition,
            _ => place.key_hash != event.place.key_hash || place.offset > event.place.offset,
        });
        self.upserts
            .extend((event.kind == EventKind::Upsert).then_some(event.place));
    }

    /// Applies an event to the partition of the row that it concerns, and says whether there is one.
    fn apply_where(&mut self, event: &RowEvent, concerns: impl Fn(MessagePlace) -> bool) -> bool {
        let Some(partition) = self
            .partitions
            .iter_mut()
            .find(|partition| concerns(partition.last.1))
        else {
            return false;
        };

        partition.was_equal |= event.is_recent && partition.state.equals(&self.source);
        partition.apply(event, !self.key.is_empty());
        true
    }

    fn apply(&mut self, event: &RowEvent) {
        let has_key = !self.key.is_empty();
        if self.apply_where(event, |last| !has_key || last.partition == event.place.partition) {
            return;
        }

        let mut partition = PartitionRow {
            state: RowState::default(),
            last: (event.kind, event.place),
            was_equal: false,
            is_recent: event.is_recent,
        };
        partition.apply(event, has_key);
        // Nearly every row has one.
        self.partitions.reserve_exact(1);
        self.partitions.push(partition);
    }
}

/// The rows of a part of the keys.
#[derive(Debug, Default)]
pub(super) struct RowFold {
    rows: HashMap<u128, FoldedRow>,
    /// The tables whose messages each have the key of their row.
    compacted: Vec<bool>,
    /// Rows by the key of their last message, from the first tombstone on.
    by_message_key: Option<HashMap<u64, Vec<u128>>>,
}

impl RowFold {
    pub(super) fn new(compacted: Vec<bool>) -> Self {
        Self {
            compacted,
            ..Self::default()
        }
    }

    /// Takes the next event. Tombstones come after all others.
    pub(super) fn add(&mut self, event: &RowEvent) {
        match event.kind {
            EventKind::Truncate => {
                for row in self.rows.values_mut().filter(|row| row.table == event.table) {
                    row.compact(event);
                    row.apply_where(event, |last| last.partition == event.place.partition);
                }
            }
            EventKind::Tombstone => self.forget(event),
            kind => {
                let row = self.rows.entry(event.row.identity).or_insert_with(|| FoldedRow {
                    table: event.table,
                    identity: event.row.identity,
                    key: event.row.key.clone(),
                    ..FoldedRow::default()
                });
                if kind == EventKind::Source {
                    row.source.count += 1;
                    row.source.cells.clone_from(&event.row.cells);
                } else {
                    if self.compacted.get(event.table as usize) == Some(&true) {
                        row.compact(event);
                    }
                    row.apply(event);
                }
            }
        }
    }

    fn forget(&mut self, tombstone: &RowEvent) {
        let Self {
            rows, by_message_key, ..
        } = self;
        let index = by_message_key.get_or_insert_with(|| {
            let mut index: HashMap<u64, Vec<u128>> = HashMap::new();
            for row in rows.values() {
                for (place, _) in row.live_messages() {
                    index.entry(place.key_hash).or_default().push(row.identity);
                }
            }
            index
        });
        for identity in index.get(&tombstone.place.key_hash).into_iter().flatten() {
            let Some(row) = rows.get_mut(identity) else {
                continue;
            };
            row.compact(tombstone);
            row.apply_where(tombstone, |last| {
                last.key_hash == tombstone.place.key_hash && last.offset < tombstone.place.offset
            });
        }
    }

    /// The rows that differ.
    pub(super) fn differences(self) -> Vec<FoldedRow> {
        self.rows.into_values().filter(|row| !row.is_equal()).collect()
    }
}
