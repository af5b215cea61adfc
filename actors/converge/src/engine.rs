//! The rounds of anti-entropy: read the logs, compare the rows of written keys, and correct those that differ.

use std::collections::BTreeSet;

use oms_core::Failure;

use crate::barriers::Barriers;
use crate::batch::{Batch, KeyRows};
use crate::keyless::KeylessTables;
use crate::orphans::Tombstones;
use crate::tracked::{KeyId, KeyStage, TrackedKeys, TrackingCause, key_id};
use crate::{Checkpoint, CorrectionCause, RowKey, SiteId, Sites, TableRule};

/// The most calls of [`Sites::read_logs`] in a round, and of [`Sites::read_rows`] for comparisons.
const READS_PER_ROUND: usize = 16;

/// Bounds on memory and on the size of calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AntiEntropyLimits {
    /// Of the tracked keys. Tombstones take up to an eighth more.
    pub memory_bytes: usize,
    /// Of the keys and tombstones in a checkpoint, as they are counted in memory.
    pub checkpoint_bytes: usize,
    /// The keys that are compared with one read.
    pub compared_keys: usize,
    /// The keys that are corrected in one transaction, without the rows that block them.
    pub corrected_keys: usize,
    /// The size limit of a batch including those rows, and so the longest cycle of unique values that can be corrected.
    pub batch_keys: usize,
}

impl Default for AntiEntropyLimits {
    fn default() -> Self {
        Self {
            memory_bytes: 128 << 20,
            checkpoint_bytes: 256 << 10,
            compared_keys: 1024,
            corrected_keys: 256,
            batch_keys: 4096,
        }
    }
}

/// The result of [`AntiEntropy::round`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundReport {
    /// Every row written before the barrier of this number is equal at all sites, was reported as undecided, was written again, waits
    /// for a row that was, or is in a table that [`AntiEntropy::take_untracked`] returned.
    pub settled: u64,
    /// The tracked keys.
    pub pending: usize,
    /// The pending keys that were given to [`AntiEntropy::suspect`] and have not been written since.
    pub pending_suspects: usize,
    /// There is nothing to do but wait, so the caller may pause.
    pub is_idle: bool,
    /// The rows that this round corrected, by table and cause. A row counts once for each site.
    pub corrected: Vec<(u32, CorrectionCause, u64)>,
    /// The rows that this round found to differ and left so, by table. They are not tracked further.
    pub undecided: Vec<(u32, u64)>,
}

impl RoundReport {
    pub(crate) fn count_corrected(&mut self, table: u32, cause: CorrectionCause) {
        match self
            .corrected
            .iter_mut()
            .find(|entry| (entry.0, entry.1) == (table, cause))
        {
            Some(entry) => entry.2 += 1,
            None => self.corrected.push((table, cause, 1)),
        }
    }

    pub(crate) fn count_undecided(&mut self, table: u32) {
        match self.undecided.iter_mut().find(|entry| entry.0 == table) {
            Some(entry) => entry.1 += 1,
            None => self.undecided.push((table, 1)),
        }
    }
}

/// Makes the sites of one topology hold the same rows.
#[derive(Debug)]
pub struct AntiEntropy {
    rules: Vec<TableRule>,
    /// The tables in which a scan's findings are only reported.
    unrepaired: BTreeSet<u32>,
    keyless: KeylessTables,
    limits: AntiEntropyLimits,
    barriers: Barriers,
    tracked: TrackedKeys,
    tombstones: Tombstones,
    batch: Option<Batch>,
}

impl AntiEntropy {
    /// Starts without tracked keys. `rules` are by table. All sites are trusted.
    pub fn new(rules: Vec<TableRule>, sites: usize) -> Self {
        let limits = AntiEntropyLimits::default();
        Self {
            rules,
            unrepaired: BTreeSet::new(),
            keyless: KeylessTables::default(),
            limits,
            barriers: Barriers::default(),
            tracked: TrackedKeys::new(sites, limits.memory_bytes),
            tombstones: Tombstones::default(),
            batch: None,
        }
    }

    /// Resumes from a checkpoint, with logs that are read from its barrier. All sites are trusted.
    pub fn restore(rules: Vec<TableRule>, sites: usize, checkpoint: Checkpoint) -> Self {
        let mut engine = Self::new(rules, sites);
        engine.barriers = checkpoint.restore(&mut engine.tracked, &mut engine.tombstones, engine.rules.len());
        engine
    }

    /// Replaces the default limits.
    pub fn with_limits(mut self, limits: AntiEntropyLimits) -> Self {
        self.limits = limits;
        self.tracked.set_max_bytes(limits.memory_bytes);
        self
    }

    /// The state to restore after a restart. It is valid after a failed round too.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint::capture(
            &self.barriers,
            &self.tracked,
            &self.tombstones,
            self.rules.len(),
            self.limits.checkpoint_bytes,
        )
    }

    /// The number of the last barrier read. All that is committed now lies before the second after it.
    pub fn barriers(&self) -> u64 {
        self.barriers.read()
    }

    /// An estimate of the memory that tracked keys and tombstones take.
    pub fn memory_bytes(&self) -> usize {
        self.tracked.bytes() + self.tombstones.len() * Tombstones::BYTES_EACH
    }

    /// Tracks keys whose rows a scan found different. If one does not fit, its table needs another scan.
    pub fn suspect(&mut self, keys: Vec<RowKey>) {
        for key in keys {
            if let Some(tracked) = self
                .tracked
                .track(&key, self.barriers.next(), TrackingCause::Scan)
            {
                tracked.is_suspect = true;
            }
        }
    }

    /// Whether more suspects fit: with the default limits, several thousand. Writes alone never use this room.
    pub fn has_room(&self) -> bool {
        self.tracked.has_room()
    }

    /// A site is distrusted while it joins, and after it may have lost commits. Its rows then lose where known writes do not decide.
    /// Distrusting it marks all tables for a scan, which is due once the links have caught up.
    pub fn set_trusted(&mut self, site: SiteId, trusted: bool) {
        if trusted {
            self.tracked.trust(site);
        } else if self.tracked.distrust(site, self.barriers.after_now()) {
            for table in (0..).take(self.rules.len()) {
                self.tracked.mark_for_scan(table, self.barriers.next());
            }
        }
    }

    /// Says whether a table's differences that only a scan found, between trusted sites, are corrected. Otherwise they are reported as
    /// undecided. At first they are corrected in all tables.
    pub fn set_repaired(&mut self, table: u32, is_repaired: bool) {
        if is_repaired {
            self.unrepaired.remove(&table);
        } else {
            self.unrepaired.insert(table);
        }
    }

    /// Says that a table has no key. Its writes are [`crate::KeylessWrite`]s, and its versions [`crate::RowVersion::of_copies`].
    pub fn set_keyless(&mut self, table: u32) {
        self.keyless.insert(table);
    }

    /// Takes the tables that need a scan which begins after this call. Checkpoints no longer name them.
    pub fn take_untracked(&mut self) -> Vec<u32> {
        self.tracked.take_untracked(self.barriers.applied())
    }

    /// Does a bounded amount of work, and never sleeps. After an error, or if the future is dropped, resume from a checkpoint.
    pub async fn round(&mut self, sites: &mut dyn Sites) -> Result<RoundReport, Failure> {
        let mut report = RoundReport::default();
        let is_behind = self.read_logs(sites).await?;
        self.barriers.poll_links(sites).await?;
        self.forget_equal();

        let (read, next) = (self.barriers.read(), self.barriers.next());
        self.keyless.align_stages(&mut self.tracked, next);
        if let Some(batch) = self.batch.as_mut().filter(|batch| batch.confirmed_by <= read) {
            batch.decide(
                &self.rules,
                &self.unrepaired,
                &self.keyless,
                &mut self.tracked,
                &mut self.tombstones,
                next,
                &mut report,
            );
            if batch
                .correct(sites, &self.keyless, &mut self.tracked, next, &mut report)
                .await?
            {
                self.batch = None;
            }
        }
        // Another read would replace the rows to which the batch refers.
        let mut has_work = false;
        if self.batch.is_none() {
            has_work = self.compare(sites).await?;
            self.keyless.align_stages(&mut self.tracked, next);
            self.start_batch(sites).await?;
        }
        report.is_idle = !is_behind && !has_work && self.batch.is_none();
        self.settle(&mut report);
        Ok(report)
    }

    /// Reads up to the next barrier. Returns whether it stopped before it, with writes still coming.
    async fn read_logs(&mut self, sites: &mut dyn Sites) -> Result<bool, Failure> {
        let (next, mut has_writes) = (self.barriers.next(), false);
        for _ in 0..READS_PER_ROUND {
            let read = sites.read_logs().await?;
            has_writes |= !read.writes.is_empty() || !read.keyless_writes.is_empty();
            for write in &read.writes {
                self.tracked.record(write, next);
            }
            for write in &read.keyless_writes {
                self.keyless.record(write, &mut self.tracked, next);
            }
            for key in &read.suspects {
                if let Some(child) = self.tracked.track(key, next, TrackingCause::Log) {
                    child.had_parents = true;
                }
            }
            for table in read.untracked {
                self.tracked.mark_untracked(table, next);
            }
            if let Some(positions) = read.barrier {
                self.barriers.push(positions);
                return Ok(false);
            }
        }
        Ok(has_writes)
    }

    /// Forgets the keys that were equal, and that the logs show not to have been written meanwhile.
    fn forget_equal(&mut self) {
        let read = self.barriers.read();
        let confirmed = self.tracked.iter().filter_map(|(id, key)| match key.stage {
            KeyStage::Equal {
                confirmed_by,
                is_absent,
            } if confirmed_by <= read => Some((id.clone(), is_absent)),
            _ => None,
        });
        for (id, is_absent) in confirmed.collect::<Vec<_>>() {
            if let Some(key) = self.tracked.remove(&id).filter(|_| is_absent) {
                self.tombstones.add(&key, self.barriers.next());
            }
        }
    }

    /// The keys whose barrier is applied, those that have waited longest first.
    fn due_keys(&self, barrier: impl Fn(KeyStage) -> Option<u64>) -> Vec<&RowKey> {
        let waiting = self
            .tracked
            .iter()
            .filter_map(|(_, key)| Some((barrier(key.stage)?, &key.key)));
        let mut due: Vec<_> = waiting
            .filter(|(barrier, _)| *barrier <= self.barriers.applied())
            .collect();
        due.sort_by_key(|(barrier, _)| *barrier);
        due.into_iter().map(|(_, key)| key).collect()
    }

    /// Compares the rows of due keys. Returns whether more are due.
    async fn compare(&mut self, sites: &mut dyn Sites) -> Result<bool, Failure> {
        let due = self.due_keys(|stage| {
            if let KeyStage::Compare(barrier) = stage {
                Some(barrier)
            } else {
                None
            }
        });
        let (total, per_read) = (due.len(), self.limits.compared_keys.max(1));
        let keys: Vec<RowKey> = due
            .into_iter()
            .take(READS_PER_ROUND * per_read)
            .cloned()
            .collect();
        let mut done = 0;
        for _ in 0..READS_PER_ROUND {
            let Some(chunk) = keys[done..].chunks(per_read).next() else {
                break;
            };
            for read in KeyRows::read(sites, self.tracked.sites(), chunk).await? {
                done += 1;
                let Some(key) = self.tracked.get_mut(&key_id(&read.key)) else {
                    continue;
                };
                key.stage = if read.is_consistent() {
                    KeyStage::Equal {
                        confirmed_by: self.barriers.after_now(),
                        is_absent: read.is_absent(),
                    }
                } else {
                    KeyStage::Decide(key.note_rows_hash(read.fingerprint(), self.barriers.after_now()))
                };
            }
        }
        Ok(done < total)
    }

    /// Reads the next keys to decide, each followed by the rows that blocked it and by the rest of its lineage.
    async fn start_batch(&mut self, sites: &mut dyn Sites) -> Result<(), Failure> {
        let due = self.due_keys(|stage| {
            if let KeyStage::Decide(barrier) = stage {
                Some(barrier)
            } else {
                None
            }
        });
        let (mut keys, mut seen) = (Vec::new(), BTreeSet::new());
        for first in due {
            if keys.len() >= self.limits.corrected_keys.max(1) {
                break;
            }
            let first = key_id(first);
            if seen.contains(&first) {
                continue;
            }
            let is_differing = |id: &&KeyId| {
                self.tracked
                    .get(id)
                    .is_some_and(|key| matches!(key.stage, KeyStage::Decide(_)))
            };
            let lineage = self.keyless.lineage_keys(&first).iter();
            let mut open: Vec<KeyId> = lineage.filter(is_differing).cloned().collect();
            open.push(first);
            while let Some(id) = open.pop().filter(|_| keys.len() < self.limits.batch_keys.max(1)) {
                let Some(key) = self.tracked.get(&id) else {
                    continue;
                };
                let is_applied = match key.stage {
                    KeyStage::Compare(barrier) => barrier <= self.barriers.applied(),
                    _ => true,
                };
                if is_applied && seen.insert(id) {
                    keys.push(key.key.clone());
                    open.extend(key.blockers.iter().cloned());
                }
            }
        }
        if !keys.is_empty() {
            let read = KeyRows::read(sites, self.tracked.sites(), &keys).await?;
            self.batch = Some(Batch::new(read, &self.barriers, &mut self.tracked));
        }
        Ok(())
    }

    fn settle(&mut self, report: &mut RoundReport) {
        let untracked = self.tracked.untracked().map(|(_, barrier)| barrier);
        let mut unsettled = untracked.fold(self.barriers.applied() + 1, u64::min);
        let mut oldest = self.barriers.next();
        for (_, key) in self.tracked.iter() {
            unsettled = unsettled.min(key.holds);
            oldest = oldest.min(key.since);
            report.pending += 1;
            report.pending_suspects += usize::from(key.is_suspect);
        }
        report.settled = unsettled.saturating_sub(1);
        self.barriers.settle(report.settled);
        self.keyless.prune(&self.tracked);
        self.tombstones
            .prune(oldest, self.limits.memory_bytes / 8 / Tombstones::BYTES_EACH);
    }
}
