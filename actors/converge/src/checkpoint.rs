//! The checkpoint from which anti-entropy resumes after a restart.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::barriers::Barriers;
use crate::orphans::{Tombstone, Tombstones};
use crate::tracked::{KeyStage, TrackedKey, TrackedKeys};

/// A position in the logs, and a bounded amount of what reading them again does not show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoint {
    /// The resume position in the logs. `None`: no barrier has been settled yet, and all tables need a scan.
    pub barrier: Option<Vec<u8>>,
    barriers_read: u64,
    sites: usize,
    tables: usize,
    keys: Vec<TrackedKey>,
    tombstones: Vec<Tombstone>,
    untracked: BTreeSet<u32>,
}

impl Checkpoint {
    /// A checkpoint for a topology whose sites, tables or keys have changed. It has only a position, so all tables need a scan.
    pub fn at(barrier: Option<Vec<u8>>) -> Self {
        Self {
            barrier,
            ..Self::default()
        }
    }

    pub(crate) fn capture(
        barriers: &Barriers,
        tracked: &TrackedKeys,
        tombstones: &Tombstones,
        tables: usize,
        max_bytes: usize,
    ) -> Self {
        let restart = barriers.restart().map_or(0, |(number, _)| number);
        let is_logged = |key: &TrackedKey| key.written > restart;
        let is_contended = |key: &TrackedKey| key.is_corrected || key.history.writers().count() > 1;
        let mut candidates: Vec<&TrackedKey> = tracked
            .iter()
            .map(|(_, key)| key)
            .filter(|key| !is_logged(key) || key.since <= restart || key.is_corrected || key.had_parents)
            .collect();
        candidates.sort_by_key(|key| (is_logged(key), !is_contended(key)));

        let mut untracked: BTreeSet<u32> = tracked.untracked().map(|(table, _)| table).collect();
        let (mut keys, mut room) = (Vec::new(), max_bytes / 4 * 3);
        for key in candidates {
            if let Some(left) = room.checked_sub(key.bytes()) {
                room = left;
                keys.push(TrackedKey {
                    stage: KeyStage::default(),
                    seen: None,
                    deferrals: 0,
                    blockers: Vec::new(),
                    ..key.clone()
                });
            } else if !is_logged(key) {
                untracked.insert(key.key.table);
            }
        }
        Self {
            barrier: barriers.restart().map(|(_, positions)| positions.to_vec()),
            barriers_read: barriers.read(),
            sites: tracked.sites(),
            tables,
            keys,
            tombstones: tombstones
                .newest_first()
                .take(max_bytes / 4 / Tombstones::BYTES_EACH)
                .collect(),
            untracked,
        }
    }

    /// Fills empty collections, and returns the barriers to resume from.
    pub(crate) fn restore(
        self,
        tracked: &mut TrackedKeys,
        tombstones: &mut Tombstones,
        tables: usize,
    ) -> Barriers {
        let is_same_topology = self.sites == tracked.sites()
            && self.tables == tables
            && self.keys.iter().all(|key| key.history.sites.len() == self.sites);
        let is_complete = is_same_topology && self.barrier.is_some();
        let barriers = Barriers::resume(self.barriers_read, self.barrier);
        // All that is read again lies before this barrier.
        let next = barriers.next();
        for table in (0..)
            .take(tables)
            .filter(|table| !is_complete || self.untracked.contains(table))
        {
            tracked.mark_untracked(table, next);
        }
        if is_same_topology {
            for key in self.keys {
                tracked.restore(TrackedKey {
                    stage: KeyStage::Compare(next),
                    holds: next,
                    ..key
                });
            }
            for mut tombstone in self.tombstones {
                tombstone.barrier = next;
                tombstones.insert(tombstone);
            }
        }
        barriers
    }
}
