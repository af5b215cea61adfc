//! Tables without a key, as multisets of rows: a row's content is its key, and the number of its copies is its version.
//!
//! An update makes one key from another. The keys that updates connect form a lineage, all of which takes its copies from one site, so
//! that one of two crossing updates stays. It is corrected as a whole, or an application could update both versions of a row.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::tracked::{KeyId, KeyStage, TrackedKey, TrackedKeys, key_id};
use crate::{KeylessWrite, RowVersion, SiteId, TableRule};

/// A site's last update or delete in a lineage. Rows are named by their identities.
#[derive(Debug)]
struct LastChange {
    commit_time_us: i64,
    before: Vec<u8>,
    after: Option<Vec<u8>>,
    precedence: Vec<u8>,
}

/// Tracked keys that updates connect.
#[derive(Debug, Default)]
struct RowLineage {
    keys: Vec<KeyId>,
    changes: BTreeMap<SiteId, LastChange>,
}

impl RowLineage {
    /// Of two changes of which one was based on the other, only the later is kept, in whichever order they were read.
    fn add_change(&mut self, site: SiteId, change: LastChange) {
        self.changes
            .retain(|other, last| *other != site && last.after.as_ref() != Some(&change.before));
        let is_superseded = self
            .changes
            .values()
            .any(|last| change.after.as_ref() == Some(&last.before));
        if !is_superseded {
            self.changes.insert(site, change);
        }
    }
}

/// The tables without a key, and the lineages of their tracked keys. Lineages choose winners; convergence does not depend on them.
#[derive(Debug, Default)]
pub(crate) struct KeylessTables {
    tables: BTreeSet<u32>,
    lineages: BTreeMap<u64, RowLineage>,
    lineage_of: BTreeMap<KeyId, u64>,
    last_number: u64,
}

impl KeylessTables {
    pub(crate) fn insert(&mut self, table: u32) {
        self.tables.insert(table);
    }

    pub(crate) fn contains(&self, table: u32) -> bool {
        self.tables.contains(&table)
    }

    /// Tracks a write that lies before `barrier`. Every link applies a plain insert once, so it only keeps a tracked key from being quiet.
    pub(crate) fn record(&mut self, write: &KeylessWrite, tracked: &mut TrackedKeys, barrier: u64) {
        let can_conflict = write.before.is_some() || write.is_constrained;
        let mut ids = Vec::new();
        for key in write.before.iter().chain(&write.after) {
            if tracked.record_keyless(key, write.site, barrier, can_conflict) {
                ids.push(key_id(key));
            }
        }
        let Some(before) = write.before.as_ref().filter(|_| !ids.is_empty()) else {
            return;
        };
        let change = LastChange {
            commit_time_us: write.commit_time_us,
            before: before.identity.clone(),
            after: write.after.as_ref().map(|key| key.identity.clone()),
            precedence: write.precedence.clone(),
        };
        self.connect(ids).add_change(write.site, change);
    }

    /// Puts keys into one lineage. The largest takes the others, so no key moves often.
    fn connect(&mut self, ids: Vec<KeyId>) -> &mut RowLineage {
        let known = ids.iter().filter_map(|id| self.lineage_of.get(id).copied());
        let largest = known.max_by_key(|number| self.lineages.get(number).map(|one| one.keys.len()));
        self.last_number += 1;
        let number = largest.unwrap_or(self.last_number);
        let mut lineage = self.lineages.remove(&number).unwrap_or_default();
        for id in ids {
            let added = match self.lineage_of.get(&id) {
                Some(other) => self.lineages.remove(other).unwrap_or_default(),
                None => RowLineage {
                    keys: vec![id],
                    changes: BTreeMap::new(),
                },
            };
            for key in added.keys {
                self.lineage_of.insert(key.clone(), number);
                lineage.keys.push(key);
            }
            for (site, change) in added.changes {
                let own = lineage.changes.get(&site);
                if own.is_none_or(|own| own.commit_time_us < change.commit_time_us) {
                    lineage.changes.insert(site, change);
                }
            }
        }
        self.lineages.entry(number).or_insert(lineage)
    }

    /// The trusted site whose change of the key's lineage wins by the rule. It has every row that was inserted anywhere and that no
    /// change took from it.
    pub(crate) fn winning_site(
        &self,
        rule: TableRule,
        key: &TrackedKey,
        rows: &[Option<RowVersion>],
    ) -> Option<SiteId> {
        let lineage = self.lineages.get(self.lineage_of.get(&key_id(&key.key))?)?;
        let is_trusted = |site: SiteId| key.history.sites.get(site).is_some_and(|own| !own.is_distrusted);
        let changes = lineage.changes.iter().filter(|(site, _)| is_trusted(**site));
        let best = changes.max_by_key(|&(site, change)| {
            let value = (rule == TableRule::Newest).then_some((change.after.is_some(), &change.precedence));
            let time = (rule == TableRule::LastWriter).then_some(change.commit_time_us);
            (value, time, Reverse(*site))
        });
        let (site, change) = best?;
        // No logged change took the row that the site wrote. A cascade did, whose parent may be restored.
        let is_taken = change.after.as_ref() == Some(&key.key.identity) && rows.get(*site)?.is_none();
        (!is_taken).then_some(*site)
    }

    /// The keys of a key's lineage, itself included. Empty without one.
    pub(crate) fn lineage_keys(&self, id: &KeyId) -> &[KeyId] {
        let lineage = self
            .lineage_of
            .get(id)
            .and_then(|number| self.lineages.get(number));
        lineage.map(|lineage| lineage.keys.as_slice()).unwrap_or_default()
    }

    /// Has the differing keys of each lineage wait until all of its keys can be decided, and takes them out of the batch if one
    /// was written since.
    pub(crate) fn align_stages(&self, tracked: &mut TrackedKeys, next_barrier: u64) {
        for lineage in self.lineages.values() {
            let (mut due, mut holds, mut is_written) = (0u64, 0u64, false);
            for key in lineage.keys.iter().filter_map(|id| tracked.get(id)) {
                holds = holds.max(key.holds);
                match key.stage {
                    KeyStage::Compare(_) => (due, is_written) = (due.max(next_barrier), true),
                    KeyStage::Decide(barrier) => due = due.max(barrier),
                    KeyStage::Equal { .. } | KeyStage::InBatch => {}
                }
            }
            for id in &lineage.keys {
                let Some(key) = tracked.get_mut(id) else { continue };
                if matches!(key.stage, KeyStage::Decide(_)) || (is_written && key.stage == KeyStage::InBatch)
                {
                    key.stage = KeyStage::Decide(due);
                    // It waits for a row that was written after it was read, and so holds no earlier barrier back.
                    if key.seen.is_some_and(|(_, first_seen)| holds >= first_seen) {
                        key.holds = holds;
                    }
                }
            }
        }
    }

    /// Forgets the keys that are no longer tracked.
    pub(crate) fn prune(&mut self, tracked: &TrackedKeys) {
        self.lineage_of.retain(|id, _| tracked.get(id).is_some());
        self.lineages.retain(|_, lineage| {
            lineage.keys.retain(|id| tracked.get(id).is_some());
            !lineage.keys.is_empty()
        });
    }
}
