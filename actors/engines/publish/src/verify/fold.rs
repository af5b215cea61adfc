//! Folds the messages of some rows as a consumer would, and finds the rows that never had the source's value. Pure.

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

    /// Orders the events of one millisecond in different partitions: a key is free before a row moves to it, and a row is
    /// changed after it has moved.
    fn rank(self) -> u8 {
        match self {
            Self::Upsert => 2,
            Self::Moved => 1,
            _ => 0,
        }
    }
}

/// The position of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MessagePlace {
    pub(super) partition: u32,
    pub(super) offset: u64,
    pub(super) time_ms: i64,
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

/// A row at both sides.
#[derive(Debug, Default)]
pub(super) struct FoldedRow {
    pub(super) table: u32,
    pub(super) identity: u128,
    pub(super) key: String,
    pub(super) source_count: u64,
    source_cells: Vec<u64>,
    pub(super) topic_count: u64,
    topic_cells: Vec<u64>,
    /// The last message about it.
    pub(super) last: Option<(EventKind, MessagePlace)>,
    /// The row's last messages under other keys or in other partitions, which compaction keeps too.
    pub(super) superseded: Vec<MessagePlace>,
    /// The topic had the source's value at some time since the scan began.
    was_equal: bool,
}

impl FoldedRow {
    fn is_equal(&self) -> bool {
        self.source_count == self.topic_count
            && (self.topic_count == 0 || self.source_cells == self.topic_cells)
    }

    /// Whether both sides have the row, with different values in a column. Always false for a table without a key.
    pub(super) fn differs_in(&self, column: usize) -> bool {
        let cells = self.source_cells.get(column).zip(self.topic_cells.get(column));
        self.topic_count > 0 && cells.is_some_and(|(source, topic)| source != topic)
    }

    pub(super) fn difference(&self) -> DifferenceKind {
        match self
            .source_count
            .cmp(&self.topic_count.max(u64::from(!self.superseded.is_empty())))
        {
            std::cmp::Ordering::Greater => DifferenceKind::SourceOnly,
            std::cmp::Ordering::Less => DifferenceKind::DestinationOnly,
            std::cmp::Ordering::Equal => DifferenceKind::Mismatched,
        }
    }

    /// Keeps the last upsert of each message key, as compaction does.
    fn compact(&mut self, event: &RowEvent) {
        self.superseded.retain(|place| match event.kind {
            EventKind::Truncate => place.partition != event.place.partition,
            _ => place.key_hash != event.place.key_hash || place.offset > event.place.offset,
        });
        self.superseded
            .extend((event.kind == EventKind::Upsert).then_some(event.place));
    }

    fn apply(&mut self, event: &RowEvent) {
        self.was_equal |= event.is_recent && self.is_equal();
        let (is_upsert, has_key) = (event.kind.rank() > 0, !self.key.is_empty());
        let is_outdated = self.last.is_some_and(|(kind, last)| {
            last.partition != event.place.partition
                && (last.time_ms, kind.rank()) > (event.place.time_ms, event.kind.rank())
        });
        if has_key && is_outdated {
            // The row had this state, although another partition has a later one.
            let is_same = match is_upsert {
                true => self.source_count == 1 && self.source_cells == event.row.cells,
                false => self.source_count == 0,
            };
            self.was_equal |= event.is_recent && is_same;
            return;
        }
        self.topic_count = match (event.kind, has_key) {
            (EventKind::Delete, false) => self.topic_count.saturating_sub(1),
            (_, false) if is_upsert => self.topic_count + 1,
            _ => u64::from(is_upsert),
        };
        let earlier = std::mem::replace(&mut self.topic_cells, event.row.cells.clone());
        for (cell, earlier) in self.topic_cells.iter_mut().zip(earlier) {
            if *cell == UNCHANGED {
                *cell = earlier;
            }
        }
        self.last = Some((event.kind, event.place));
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
                    if row
                        .last
                        .is_some_and(|(_, last)| last.partition == event.place.partition)
                    {
                        row.apply(event);
                    }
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
                    row.source_count += 1;
                    row.source_cells.clone_from(&event.row.cells);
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
                let last = row.last.filter(|_| row.topic_count > 0).map(|(_, last)| last);
                for place in row
                    .superseded
                    .iter()
                    .copied()
                    .filter(|place| Some(*place) != last)
                    .chain(last)
                {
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
            if row.last.is_some_and(|(_, last)| {
                last.key_hash == tombstone.place.key_hash && last.offset < tombstone.place.offset
            }) {
                row.apply(tombstone);
            }
        }
    }

    /// The rows that differ.
    pub(super) fn differences(self) -> Vec<FoldedRow> {
        let differs = |mut row: FoldedRow| {
            row.superseded
                .retain(|place| row.last != Some((EventKind::Upsert, *place)));
            (!row.was_equal && !row.is_equal() || !row.superseded.is_empty()).then_some(row)
        };
        self.rows.into_values().filter_map(differs).collect()
    }
}
