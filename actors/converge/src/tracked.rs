//! The keys whose rows are not yet known to be equal, within a limit of memory.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde::{Deserialize, Serialize};

use crate::history::KeyHistory;
use crate::{RowKey, RowWrite, SiteId};

/// The number of a key's latest blockers that are kept.
const MAX_BLOCKERS: usize = 16;

/// A key's table and identity.
pub(crate) type KeyId = (u32, Vec<u8>);

pub(crate) fn key_id(key: &RowKey) -> KeyId {
    (key.table, key.identity.clone())
}

/// The next step for a key. Numbers are barriers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyStage {
    /// Its rows are compared once the barrier is applied.
    Compare(u64),
    /// Its rows were equal. It is forgotten once the barrier is read.
    Equal { confirmed_by: u64, is_absent: bool },
    /// Its rows differed or lacked a parent. It joins a batch once the barrier is applied.
    Decide(u64),
    /// It is in the batch, and has not been written since the batch was read.
    InBatch,
}

impl Default for KeyStage {
    fn default() -> Self {
        Self::Compare(0)
    }
}

/// A key that is tracked. Numbers are barriers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TrackedKey {
    pub(crate) key: RowKey,
    pub(crate) history: KeyHistory,
    /// The barrier after the event with which tracking began.
    pub(crate) since: u64,
    /// The barrier after the last write; 0 without one.
    pub(crate) written: u64,
    /// The first barrier that is not settled while the key is tracked.
    pub(crate) holds: u64,
    /// A scan found it, and it has not been written since.
    pub(crate) is_suspect: bool,
    /// It is known to have had its parents while it is tracked, so it is no older orphan.
    pub(crate) had_parents: bool,
    pub(crate) is_corrected: bool,
    #[serde(skip)]
    pub(crate) stage: KeyStage,
    /// A hash of its rows when they were last read, and the barrier after the first read that found them so.
    #[serde(skip)]
    pub(crate) seen: Option<(u64, u64)>,
    /// How often its decision has waited for that of a parent.
    #[serde(skip)]
    pub(crate) deferrals: u8,
    /// Rows that held a unique value which it needed. They join its batch.
    #[serde(skip)]
    pub(crate) blockers: Vec<KeyId>,
}

impl TrackedKey {
    /// Notes the hash of rows that were read before `barrier`. Returns the barrier after the first read that found them so.
    pub(crate) fn note_rows_hash(&mut self, rows: u64, barrier: u64) -> u64 {
        self.seen.take_if(|(seen, _)| *seen != rows);
        self.seen.get_or_insert((rows, barrier)).1
    }

    /// An estimate of the memory that it takes, with its entry in the map.
    pub(crate) fn bytes(&self) -> usize {
        let blockers = self.blockers.iter().map(|id| size_of::<KeyId>() + id.1.len());
        size_of::<(KeyId, Self)>()
            + 2 * self.key.identity.len()
            + self.key.values.len()
            + self.history.sites.len() * KeyHistory::BYTES_PER_SITE
            + blockers.sum::<usize>()
    }
}

/// Why a key is tracked. Later ones may use more memory, so that scans and corrections continue while writes overflow.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TrackingCause {
    Log,
    Scan,
    Blocker,
}

/// The tracked keys, and the tables with changes that are not tracked.
#[derive(Debug)]
pub(crate) struct TrackedKeys {
    keys: BTreeMap<KeyId, TrackedKey>,
    bytes: usize,
    max_bytes: usize,
    /// By table, the barriers after the first and the last untracked change.
    untracked: BTreeMap<u32, (u64, u64)>,
    /// By table, the barrier after the last untracked change, even if it was taken.
    last_untracked: BTreeMap<u32, u64>,
    /// For each distrusted site, the barrier after all that it may have written before it lost commits.
    distrusted: Vec<Option<u64>>,
}

impl TrackedKeys {
    pub(crate) fn new(sites: usize, max_bytes: usize) -> Self {
        Self {
            keys: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            untracked: BTreeMap::new(),
            last_untracked: BTreeMap::new(),
            distrusted: vec![None; sites],
        }
    }

    pub(crate) fn sites(&self) -> usize {
        self.distrusted.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    /// Whether at least half of the scans' reserve is free.
    pub(crate) fn has_room(&self) -> bool {
        self.bytes < self.max_bytes / 8 * 7
    }

    pub(crate) fn get(&self, id: &KeyId) -> Option<&TrackedKey> {
        self.keys.get(id)
    }

    pub(crate) fn get_mut(&mut self, id: &KeyId) -> Option<&mut TrackedKey> {
        self.keys.get_mut(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&KeyId, &TrackedKey)> {
        self.keys.iter()
    }

    pub(crate) fn set_stage(&mut self, id: &KeyId, stage: KeyStage) {
        if let Some(tracked) = self.keys.get_mut(id) {
            tracked.stage = stage;
        }
    }

    pub(crate) fn restore(&mut self, tracked: TrackedKey) {
        if let Entry::Vacant(entry) = self.keys.entry(key_id(&tracked.key)) {
            self.bytes += entry.insert(tracked).bytes();
        }
    }

    pub(crate) fn remove(&mut self, id: &KeyId) -> Option<TrackedKey> {
        let tracked = self.keys.remove(id)?;
        self.bytes -= tracked.bytes();
        Some(tracked)
    }

    /// Has a key's rows compared after `barrier`, whatever was read before. Without room, its table is marked for a scan instead.
    pub(crate) fn track(
        &mut self,
        key: &RowKey,
        barrier: u64,
        admission: TrackingCause,
    ) -> Option<&mut TrackedKey> {
        let id = key_id(key);
        if !self.keys.contains_key(&id) {
            let sixteenths = match admission {
                TrackingCause::Log => 13,
                TrackingCause::Scan => 15,
                TrackingCause::Blocker => 16,
            };
            if self.bytes >= self.max_bytes / 16 * sixteenths {
                self.mark_untracked(key.table, barrier);
                return None;
            }
            self.restore(TrackedKey {
                key: key.clone(),
                history: KeyHistory::new(self.distrusted.iter().map(Option::is_some)),
                since: barrier,
                written: 0,
                holds: barrier,
                is_suspect: false,
                had_parents: false,
                is_corrected: false,
                stage: KeyStage::default(),
                seen: None,
                deferrals: 0,
                blockers: Vec::new(),
            });
        }
        let tracked = self.keys.get_mut(&id)?;
        tracked.stage = KeyStage::Compare(barrier);
        tracked.seen = None;
        Some(tracked)
    }

    /// Tracks a write that lies before `barrier`.
    pub(crate) fn record(&mut self, write: &RowWrite, barrier: u64) {
        let doubtful_until = self.distrusted.get(write.site).copied().flatten();
        if let Some(tracked) = self.track(&write.key, barrier, TrackingCause::Log) {
            tracked.history.record(
                write,
                barrier,
                doubtful_until.is_some_and(|until| barrier <= until),
            );
            tracked.written = barrier;
            tracked.holds = barrier;
            tracked.is_suspect = false;
        }
    }

    /// Notes a write before `barrier` that added or removed a copy of a row without a key. Tracking begins only with one that can
    /// conflict. Returns whether the key is tracked.
    pub(crate) fn record_keyless(
        &mut self,
        key: &RowKey,
        site: SiteId,
        barrier: u64,
        can_conflict: bool,
    ) -> bool {
        if !can_conflict && !self.keys.contains_key(&key_id(key)) {
            return false;
        }
        let Some(tracked) = self.track(key, barrier, TrackingCause::Log) else {
            return false;
        };
        tracked.holds = barrier;
        tracked.is_suspect = false;
        // A checkpoint leaves a written key to the log, and reading another write again would not track it.
        if can_conflict {
            tracked.written = barrier;
            if let Some(own) = tracked.history.sites.get_mut(site) {
                own.has_written = true;
            }
        }
        true
    }

    /// Has `blocker` decided together with the key `id`. Without room for it, both are left to a scan.
    pub(crate) fn add_blocker(&mut self, id: &KeyId, blocker: &RowKey, barrier: u64) {
        let blocker_id = key_id(blocker);
        let blocker_holds = self.keys.get(&blocker_id).map(|blocker| blocker.holds);
        let Some(holds) = self.keys.get(id).map(|tracked| tracked.holds) else {
            return;
        };
        if blocker_holds.is_none() {
            match self.track(blocker, barrier, TrackingCause::Blocker) {
                Some(blocker) => blocker.holds = holds,
                None => drop(self.remove(id)),
            }
        }
        let Some(tracked) = self.keys.get_mut(id) else {
            return;
        };
        tracked.holds = holds.max(blocker_holds.unwrap_or(0));
        self.bytes -= tracked.bytes();
        tracked.blockers.retain(|known| *known != blocker_id);
        if tracked.blockers.len() == MAX_BLOCKERS {
            tracked.blockers.remove(0);
        }
        tracked.blockers.push(blocker_id);
        self.bytes += tracked.bytes();
    }

    /// Distrusts a site, whose writes before barrier `doubtful_until` may have had successors that it lost. Returns whether it was trusted.
    pub(crate) fn distrust(&mut self, site: SiteId, doubtful_until: u64) -> bool {
        let Some(slot @ None) = self.distrusted.get_mut(site) else {
            return false;
        };
        *slot = Some(doubtful_until);
        self.keys
            .values_mut()
            .for_each(|tracked| tracked.history.distrust(site));
        true
    }

    /// Trusts a site for the keys that are tracked from now on.
    pub(crate) fn trust(&mut self, site: SiteId) {
        if let Some(slot) = self.distrusted.get_mut(site) {
            *slot = None;
        }
    }

    /// Has a table scanned once `barrier` is applied.
    pub(crate) fn mark_for_scan(&mut self, table: u32, barrier: u64) {
        self.untracked.entry(table).or_insert((barrier, barrier)).1 = barrier;
    }

    /// Notes that a change of a table before `barrier` is not tracked.
    pub(crate) fn mark_untracked(&mut self, table: u32, barrier: u64) {
        self.mark_for_scan(table, barrier);
        self.last_untracked.insert(table, barrier);
    }

    /// Whether all changes of a table were tracked since the barrier before this one.
    pub(crate) fn is_complete_since(&self, table: u32, barrier: u64) -> bool {
        self.last_untracked.get(&table).is_none_or(|last| *last < barrier)
    }

    /// The tables with untracked changes, each with the barrier after the first.
    pub(crate) fn untracked(&self) -> impl Iterator<Item = (u32, u64)> {
        self.untracked.iter().map(|(table, (first, _))| (*table, *first))
    }

    /// Takes the tables with untracked changes before barrier `applied`. An earlier scan could find rows equal that the links have yet
    /// to make different.
    pub(crate) fn take_untracked(&mut self, applied: u64) -> Vec<u32> {
        let mut tables = Vec::new();
        self.untracked.retain(|table, (first, last)| {
            if *first <= applied {
                tables.push(*table);
                *first = *last;
            }
            *last > applied
        });
        tables
    }
}
