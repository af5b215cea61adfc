//! A batch of keys whose rows differ or lack a parent: read together, decided once they are known to be quiet, and corrected site by site.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use oms_core::Failure;

use crate::barriers::Barriers;
use crate::keyless::KeylessTables;
use crate::orphans::Tombstones;
use crate::rule::{VersionRank, counter_source};
use crate::tracked::{KeyId, KeyStage, TrackedKey, TrackedKeys, key_id};
use crate::{
    Correction, CorrectionCause, CorrectionOutcome, RoundReport, RowKey, RowVersion, SiteId, Sites, TableRule,
};

/// How often a decision waits for a parent that may in turn wait for it.
const MAX_DEFERRALS: u8 = 4;

/// The most calls of [`Sites::correct`] in a round.
const CALLS_PER_ROUND: usize = 32;

/// A key's rows at all sites.
#[derive(Debug)]
pub(crate) struct KeyRows {
    pub(crate) key: RowKey,
    rows: Vec<Option<RowVersion>>,
    missing_parents: Vec<(SiteId, RowKey)>,
}

impl KeyRows {
    /// Reads the rows of a prefix of the keys.
    pub(crate) async fn read(
        sites: &mut dyn Sites,
        site_count: usize,
        keys: &[RowKey],
    ) -> Result<Vec<Self>, Failure> {
        let rows = sites.read_rows(keys).await?;
        let new = |(key, rows): (&RowKey, _)| Self {
            key: key.clone(),
            rows,
            missing_parents: Vec::new(),
        };
        let mut read: Vec<Self> = keys.iter().zip(rows).map(new).collect();
        let index: BTreeMap<_, _> = keys
            .iter()
            .map(|key| (key.table, key.identity.as_slice()))
            .zip(0..read.len())
            .collect();
        for site in 0..site_count {
            let present: Vec<RowKey> = read
                .iter()
                .filter(|one| one.rows[site].is_some())
                .map(|one| one.key.clone())
                .collect();
            if present.is_empty() {
                continue;
            }
            for (child, parent) in sites.missing_parents(site, &present).await? {
                if let Some(at) = index.get(&(child.table, child.identity.as_slice())) {
                    read[*at].missing_parents.push((site, parent));
                }
            }
        }
        Ok(read)
    }

    /// Whether there is nothing to decide.
    pub(crate) fn is_consistent(&self) -> bool {
        self.is_equal() && self.missing_parents.is_empty()
    }

    pub(crate) fn is_absent(&self) -> bool {
        self.rows.iter().all(Option::is_none)
    }

    /// A hash of the rows.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.rows.iter().for_each(|row| digests(row).hash(&mut hasher));
        hasher.finish()
    }

    fn is_equal(&self) -> bool {
        self.rows
            .windows(2)
            .all(|pair| digests(&pair[0]) == digests(&pair[1]))
    }

    fn is_missing_everywhere(&self, parent: &RowKey) -> bool {
        let is_parent = |other: &RowKey| other.table == parent.table && other.identity == parent.identity;
        (0..self.rows.len()).all(|site| {
            self.missing_parents
                .iter()
                .any(|(at, other)| *at == site && is_parent(other))
        })
    }
}

fn digests(row: &Option<RowVersion>) -> Option<(&[u8], &[u8])> {
    row.as_ref().map(|row| (&row.content[..], &row.counters[..]))
}

/// The row that all sites are to hold.
#[derive(Debug)]
struct RowDecision {
    read: KeyRows,
    winner: VersionRank,
    counters_from: SiteId,
    cause: CorrectionCause,
    /// The winner has no parent, and is removed instead of copied.
    removes_orphan: bool,
}

impl RowDecision {
    fn correction(&self, site: SiteId) -> Option<Correction> {
        let rows = &self.read.rows;
        let source = self.winner.source();
        let (content_from, counters_from) = if self.removes_orphan {
            rows[site].as_ref()?;
            (None, site)
        } else {
            let target = digests(&rows[source]).zip(digests(&rows[self.counters_from]));
            if digests(&rows[site]) == target.map(|((content, _), (_, counters))| (content, counters)) {
                return None;
            }
            (Some(source), self.counters_from)
        };
        Some(Correction {
            key: self.read.key.clone(),
            content_from,
            counters_from,
            cause: self.cause,
        })
    }
}

enum KeyVerdict {
    /// The rows are equal and stay.
    Keep,
    /// A parent is decided first. The key holds back no barrier before the given one.
    Defer(u64),
    Correct {
        winner: VersionRank,
        cause: CorrectionCause,
        removes_orphan: bool,
    },
}

/// Whether only a scan names the key, and no site may have lost commits.
fn is_unexplained(key: &TrackedKey) -> bool {
    let mut sites = key.history.sites.iter();
    key.is_suspect && !key.had_parents && sites.all(|site| !site.has_written && !site.is_distrusted)
}

fn judge(
    rule: TableRule,
    key: &TrackedKey,
    read: &KeyRows,
    tracked: &TrackedKeys,
    tombstones: &Tombstones,
    keyless: &KeylessTables,
) -> KeyVerdict {
    let (rows, history, is_equal) = (&read.rows, &key.history, read.is_equal());
    let may_defer = key.deferrals < MAX_DEFERRALS;
    let mut orphaned_at = BTreeSet::new();
    let (mut parent_holds, mut has_parent_elsewhere) = (None, false);
    for (site, parent) in &read.missing_parents {
        let is_missing_everywhere = read.is_missing_everywhere(parent);
        if let Some(parent) = tracked.get(&key_id(parent)) {
            parent_holds = parent_holds.max(Some(parent.holds));
        } else if tombstones.has_orphaned(key, parent, is_missing_everywhere, tracked) {
            orphaned_at.insert(*site);
        } else {
            has_parent_elsewhere |= !is_missing_everywhere;
        }
    }
    // Only equal rows wait without limit. A parent that some site lacks is not among them, so there is no cycle.
    if let Some(holds) = parent_holds.filter(|_| is_equal || may_defer) {
        return KeyVerdict::Defer(holds);
    }
    // An orphan is removed only if every site that has it agrees.
    let is_orphan = |site: SiteId| orphaned_at.contains(&site);
    let is_valid = |site: SiteId| rows[site].is_some() && !is_orphan(site);
    if is_equal && (read.is_absent() || (0..rows.len()).any(is_valid)) {
        return if has_parent_elsewhere && may_defer {
            KeyVerdict::Defer(0)
        } else {
            KeyVerdict::Keep
        };
    }
    // A cascade that ran at some sites only: the parent's correction determines whether the child is restored.
    if !is_equal && key.had_parents && key.written == 0 && key.deferrals == 0 {
        return KeyVerdict::Defer(0);
    }
    // Without a key the rule chooses a site. If it cannot, the most copies win, whose number is the version's precedence.
    let is_keyless = keyless.contains(key.key.table);
    let (rule, chosen) = match is_keyless {
        true => (TableRule::Newest, keyless.winning_site(rule, key, rows)),
        false => (rule, None),
    };
    let Some(winner) = rule.winner(history, rows, |site| chosen.is_none_or(|own| own == site)) else {
        return KeyVerdict::Keep;
    };
    if is_orphan(winner.source()) {
        if let Some(winner) = rule.winner(history, rows, is_valid) {
            return KeyVerdict::Correct {
                winner,
                cause: CorrectionCause::Orphan,
                removes_orphan: false,
            };
        }
        // SET NULL keeps the other columns, so different rows are made equal first.
        if rows
            .iter()
            .all(|row| row.is_none() || digests(row) == digests(&rows[winner.source()]))
        {
            return KeyVerdict::Correct {
                winner,
                cause: CorrectionCause::Orphan,
                removes_orphan: true,
            };
        }
    }
    let has_trusted_writer = history.writers().any(|site| !history.sites[site].is_distrusted);
    let is_writers_row = winner.is_last_write() && history.sites[winner.source()].has_written;
    let is_explained = has_trusted_writer || is_writers_row || key.had_parents;
    // Rows without a key are paired only by their contents, so each correction deserves an alert.
    let cause = if is_explained && !is_keyless {
        CorrectionCause::Conflict
    } else {
        CorrectionCause::Divergence
    };
    KeyVerdict::Correct {
        winner,
        cause,
        removes_orphan: false,
    }
}

/// The keys of the last [`Sites::read_rows`], until they are corrected.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The barrier that follows the read.
    pub(crate) confirmed_by: u64,
    /// The barrier that the links had applied before the read.
    applied: u64,
    undecided: Vec<KeyRows>,
    decisions: BTreeMap<KeyId, RowDecision>,
    /// The site that is corrected next.
    site: SiteId,
}

impl Batch {
    pub(crate) fn new(read: Vec<KeyRows>, barriers: &Barriers, tracked: &mut TrackedKeys) -> Self {
        for one in &read {
            tracked.set_stage(&key_id(&one.key), KeyStage::InBatch);
        }
        Self {
            confirmed_by: barriers.after_now(),
            applied: barriers.applied(),
            undecided: read,
            decisions: BTreeMap::new(),
            site: 0,
        }
    }

    /// Drops the keys that were written since the read, and decides the others. Barrier `confirmed_by` must have been read.
    pub(crate) fn decide(
        &mut self,
        rules: &[TableRule],
        unrepaired: &BTreeSet<u32>,
        keyless: &KeylessTables,
        tracked: &mut TrackedKeys,
        tombstones: &mut Tombstones,
        next_barrier: u64,
        report: &mut RoundReport,
    ) {
        let is_quiet = |key: &TrackedKey| key.stage == KeyStage::InBatch;
        self.decisions
            .retain(|id, _| tracked.get(id).is_some_and(is_quiet));
        for read in std::mem::take(&mut self.undecided) {
            let id = key_id(&read.key);
            let Some(key) = tracked.get_mut(&id).filter(|key| is_quiet(key)) else {
                continue;
            };
            // No log names the rows of a cascade. One that was in transit at an earlier read has ended by the barrier after that read.
            let first_seen = key.note_rows_hash(read.fingerprint(), self.confirmed_by);
            if first_seen > self.applied && !read.is_consistent() {
                key.stage = KeyStage::Decide(first_seen);
                continue;
            }
            for (site, row) in key.history.sites.iter_mut().zip(&read.rows) {
                site.has_lacked |= row.is_none();
            }
            let rule = rules.get(id.0 as usize).copied().unwrap_or(TableRule::Stop);
            let verdict = match tracked.get(&id) {
                Some(key) if unrepaired.contains(&id.0) && is_unexplained(key) => KeyVerdict::Keep,
                Some(key) if rule != TableRule::Stop => judge(rule, key, &read, tracked, tombstones, keyless),
                _ => KeyVerdict::Keep,
            };
            let Some(key) = tracked.get_mut(&id) else { continue };
            match verdict {
                KeyVerdict::Keep => {
                    if read.is_absent() {
                        tombstones.add(key, next_barrier);
                    } else if !read.is_equal() {
                        report.count_undecided(id.0);
                    }
                    tracked.remove(&id);
                }
                KeyVerdict::Defer(holds) => {
                    key.deferrals = key.deferrals.saturating_add(1);
                    key.holds = key.holds.max(holds);
                    key.stage = KeyStage::Decide(next_barrier);
                }
                KeyVerdict::Correct {
                    winner,
                    cause,
                    removes_orphan,
                } => {
                    let counters_from = counter_source(&key.history, &read.rows, winner.source());
                    self.decisions.insert(
                        id,
                        RowDecision {
                            read,
                            winner,
                            counters_from,
                            cause,
                            removes_orphan,
                        },
                    );
                }
            }
        }
    }

    /// Continues correcting the sites. Returns whether the batch is done; its keys are then compared again.
    pub(crate) async fn correct(
        &mut self,
        sites: &mut dyn Sites,
        keyless: &KeylessTables,
        tracked: &mut TrackedKeys,
        next_barrier: u64,
        report: &mut RoundReport,
    ) -> Result<bool, Failure> {
        let mut calls = 0;
        while self.site < tracked.sites() {
            let corrections: Vec<Correction> = self
                .decisions
                .values()
                .filter_map(|decision| decision.correction(self.site))
                .collect();
            if corrections.is_empty() {
                self.site += 1;
                continue;
            }
            if calls == CALLS_PER_ROUND {
                return Ok(false);
            }
            calls += 1;
            let is_progress = match sites.correct(self.site, &corrections).await? {
                CorrectionOutcome::Committed => {
                    for correction in &corrections {
                        report.count_corrected(correction.key.table, correction.cause);
                        if let Some(key) = tracked.get_mut(&key_id(&correction.key)) {
                            key.is_corrected = true;
                        }
                    }
                    self.site += 1;
                    true
                }
                CorrectionOutcome::Changed(keys) => {
                    let before = self.decisions.len();
                    for key in &keys {
                        let id = key_id(key);
                        if self.postpone(&id, tracked, next_barrier) {
                            for other in keyless.lineage_keys(&id) {
                                self.postpone(other, tracked, next_barrier);
                            }
                        }
                    }
                    self.decisions.len() < before
                }
                CorrectionOutcome::Blocked { row, by } => {
                    self.unblock(&key_id(&row), &by, tracked, next_barrier)
                }
            };
            if !is_progress {
                break;
            }
        }
        for id in std::mem::take(&mut self.decisions).keys() {
            tracked.set_stage(id, KeyStage::Compare(next_barrier));
        }
        Ok(true)
    }

    /// Leaves a key to a later batch. Returns whether it was in this one.
    fn postpone(&mut self, id: &KeyId, tracked: &mut TrackedKeys, next_barrier: u64) -> bool {
        let was_decided = self.decisions.remove(id).is_some();
        if was_decided {
            tracked.set_stage(id, KeyStage::Decide(next_barrier));
        }
        was_decided
    }

    /// Settles a collision on a unique key. Each call raises a key's rank to another key's or removes a key, so the calls end.
    fn unblock(&mut self, row: &KeyId, by: &RowKey, tracked: &mut TrackedKeys, next_barrier: u64) -> bool {
        let blocker = key_id(by);
        tracked.add_blocker(row, by, next_barrier);
        let rank = |id: &KeyId| self.decisions.get(id).map(|decision| &decision.winner);
        let (loser, winner) = match (rank(row), rank(&blocker)) {
            (Some(own), Some(other)) if own.source() != other.source() => {
                (if own < other { row } else { &blocker }, own.max(other).clone())
            }
            _ => return self.postpone(row, tracked, next_barrier),
        };
        let Some((decision, key)) = self.decisions.get_mut(loser).zip(tracked.get(loser)) else {
            return self.postpone(row, tracked, next_barrier);
        };
        // The winner's site holds both rows without a collision.
        decision.counters_from = counter_source(&key.history, &decision.read.rows, winner.source());
        decision.winner = winner;
        decision.cause = CorrectionCause::UniqueKey;
        decision.removes_orphan = false;
        true
    }
}
