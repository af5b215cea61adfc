//! Distinguishes orphan rows caused by replication from older ones and from those that an application made.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::tracked::{KeyId, TrackedKey, TrackedKeys, key_id};
use crate::{RowKey, SiteId};

/// A row that was recently deleted, and was then found absent at all sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Tombstone {
    /// Children that were written concurrently with the delete are tracked since this barrier at the latest.
    pub(crate) barrier: u64,
    /// A hash of the key. A collision matters only for a row that is an orphan anyway.
    hash: u64,
    /// The site whose application deleted it, if nothing else wrote it.
    sole_writer: Option<SiteId>,
}

/// FNV-1a, which stays the same across releases.
fn hash((table, identity): &KeyId) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    table
        .to_be_bytes()
        .iter()
        .chain(identity)
        .fold(0xcbf2_9ce4_8422_2325, step)
}

/// The tombstones that a tracked key may still need.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    by_hash: BTreeMap<u64, Tombstone>,
    by_age: BTreeSet<Tombstone>,
}

impl Tombstones {
    /// An estimate of the memory that one takes.
    pub(crate) const BYTES_EACH: usize = 3 * size_of::<Tombstone>();

    pub(crate) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(crate) fn newest_first(&self) -> impl Iterator<Item = Tombstone> {
        self.by_age.iter().rev().copied()
    }

    pub(crate) fn insert(&mut self, mut tombstone: Tombstone) {
        if let Some(older) = self.by_hash.get(&tombstone.hash) {
            self.by_age.remove(older);
            tombstone.sole_writer = tombstone
                .sole_writer
                .filter(|site| older.sole_writer == Some(*site));
        }
        self.by_hash.insert(tombstone.hash, tombstone);
        self.by_age.insert(tombstone);
    }

    /// Adds the tombstone of a key that is absent everywhere, unless nothing shows that it ever had a row.
    pub(crate) fn add(&mut self, tracked: &TrackedKey, barrier: u64) {
        if tracked.written == 0 && !tracked.is_corrected && !tracked.had_parents {
            return;
        }
        let history = &tracked.history;
        let deleter = history
            .last_writes()
            .find(|(_, write)| write.after.is_none())
            .map(|(site, _)| site);
        let sole_writer = deleter.filter(|_| history.writers().count() == 1 && !tracked.is_corrected);
        self.insert(Tombstone {
            barrier,
            hash: hash(&key_id(&tracked.key)),
            sole_writer,
        });
    }

    /// Drops those before barrier `oldest`, and the oldest beyond a number.
    pub(crate) fn prune(&mut self, oldest: u64, max_len: usize) {
        while let Some(first) = self.by_age.first().copied() {
            if first.barrier >= oldest && self.by_age.len() <= max_len {
                break;
            }
            self.by_age.remove(&first);
            self.by_hash.remove(&first.hash);
        }
    }

    /// Whether replication took an untracked parent from a child. `is_missing_everywhere`: all sites have the child without it.
    pub(crate) fn has_orphaned(
        &self,
        child: &TrackedKey,
        parent: &RowKey,
        is_missing_everywhere: bool,
        tracked: &TrackedKeys,
    ) -> bool {
        match self.by_hash.get(&hash(&key_id(parent))) {
            Some(tombstone) => {
                // One site alone makes an orphan only with foreign key checks off, and then means to.
                let is_intended = tombstone.sole_writer.is_some_and(|site| {
                    is_missing_everywhere
                        && !child.is_corrected
                        && child.history.writers().all(|writer| writer == site)
                });
                child.since <= tombstone.barrier && !is_intended
            }
            // A cascade deleted the parent, or the foreign key references other columns than its key.
            None => {
                is_missing_everywhere
                    && child.had_parents
                    && (child.written > 0 || child.is_corrected)
                    && tracked.is_complete_since(parent.table, child.since)
            }
        }
    }
}
