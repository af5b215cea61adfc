//! The caller of anti-entropy: rounds, checkpoints, restarts and scans.

use std::collections::BTreeSet;

use futures::FutureExt;
use oms_converge::{AntiEntropy, AntiEntropyLimits, Checkpoint, CorrectionCause, RoundReport, SiteId};

use super::adapter::{ModelSites, decode, encode, row_key};
use super::world::Site;
use super::{Key, TopologyModel};

#[derive(Debug)]
pub(crate) struct ModelComponent {
    pub(crate) engine: AntiEntropy,
    pub(crate) adapter: ModelSites,
    /// One for each corrected row and site.
    pub(crate) corrections: Vec<CorrectionCause>,
    pub(crate) undecided: u64,
    /// Whether a table ever needed a scan.
    pub(crate) has_scanned: bool,
    limits: AntiEntropyLimits,
    /// As JSON.
    checkpoint: String,
    distrusted: BTreeSet<SiteId>,
    /// The tables whose scans have not been settled. Like `distrusted`, they outlive a restart.
    scans: BTreeSet<usize>,
    unscanned: BTreeSet<Key>,
}

impl ModelComponent {
    /// Starts on sites that are equal, and runs until it has a checkpoint.
    pub(crate) fn start(world: TopologyModel, limits: AntiEntropyLimits) -> Self {
        let rules = world.tables.iter().map(|table| table.rule).collect();
        let mut component = Self {
            engine: AntiEntropy::new(rules, world.sites.len()).with_limits(limits),
            adapter: ModelSites::new(world),
            corrections: Vec::new(),
            undecided: 0,
            has_scanned: false,
            limits,
            checkpoint: String::new(),
            distrusted: BTreeSet::new(),
            scans: BTreeSet::new(),
            unscanned: BTreeSet::new(),
        };
        component.round();
        component.save();
        component
    }

    pub(crate) fn world(&mut self) -> &mut TopologyModel {
        &mut self.adapter.world
    }

    pub(crate) fn save(&mut self) {
        self.checkpoint = serde_json::to_string(&self.engine.checkpoint()).unwrap();
        assert!(self.checkpoint.len() <= 4 * self.limits.checkpoint_bytes + 200);
    }

    fn edit_checkpoint(&mut self, edit: impl FnOnce(Checkpoint) -> Checkpoint) {
        self.checkpoint =
            serde_json::to_string(&edit(serde_json::from_str(&self.checkpoint).unwrap())).unwrap();
    }

    /// Resumes from the last saved checkpoint.
    pub(crate) fn restart(&mut self) {
        let checkpoint: Checkpoint = serde_json::from_str(&self.checkpoint).unwrap();
        self.adapter.reopen(checkpoint.barrier.as_deref());
        let world = &self.adapter.world;
        let rules = world.tables.iter().map(|table| table.rule).collect();
        self.engine = AntiEntropy::restore(rules, world.sites.len(), checkpoint).with_limits(self.limits);
        for site in &self.distrusted {
            self.engine.set_trusted(*site, false);
        }
        self.scan(self.scans.clone());
    }

    pub(crate) fn scan(&mut self, tables: impl IntoIterator<Item = usize>) {
        for table in tables {
            self.has_scanned = true;
            self.scans.insert(table);
            self.unscanned
                .extend(self.adapter.world.keys().into_iter().filter(|key| key.0 == table));
        }
    }

    fn distrust(&mut self, site: SiteId) {
        self.distrusted.insert(site);
        self.restart();
    }

    pub(crate) fn join(&mut self) {
        self.world().join();
        self.edit_checkpoint(|checkpoint| Checkpoint::at(checkpoint.barrier));
        self.distrust(self.adapter.world.sites.len() - 1);
    }

    pub(crate) fn lose_commits(&mut self, site: SiteId, earlier: Site) {
        self.edit_checkpoint(|mut checkpoint| {
            let mut positions = decode(checkpoint.barrier.as_deref().unwrap());
            positions[site] = positions[site].min(earlier.log.len());
            checkpoint.barrier = Some(encode(&positions));
            checkpoint
        });
        self.world().lose_commits(site, earlier);
        self.distrust(site);
    }

    /// Runs a round and a part of the scans. `None`: the round failed, and the component restarted.
    pub(crate) fn round(&mut self) -> Option<RoundReport> {
        let Ok(report) = self.engine.round(&mut self.adapter).now_or_never().unwrap() else {
            self.restart();
            return None;
        };
        // The last key that is admitted may cross the limit, and so may the lists of blockers.
        assert!(self.engine.memory_bytes() <= self.limits.memory_bytes / 8 * 9 + 1500);
        for (_, cause, rows) in &report.corrected {
            self.corrections.extend((0..*rows).map(|_| *cause));
        }
        self.undecided += report.undecided.iter().map(|(_, rows)| rows).sum::<u64>();

        let untracked = self.engine.take_untracked();
        let is_scanned = untracked.is_empty() && self.unscanned.is_empty() && report.pending_suspects == 0;
        // After a restart, nothing is settled until the tables to scan have been named.
        if is_scanned && report.settled > 0 && !self.scans.is_empty() {
            self.save();
            self.scans.clear();
            for site in std::mem::take(&mut self.distrusted) {
                self.engine.set_trusted(site, true);
            }
        }
        self.scan(untracked.into_iter().map(|table| table as usize));
        for _ in 0..8 {
            if self.engine.has_room()
                && let Some(key) = self.unscanned.pop_first()
                && self.adapter.world.differs(key)
            {
                self.engine.suspect(vec![row_key(key)]);
            }
        }
        Some(report)
    }

    /// Ends the writes and the faults, and runs until nothing is tracked.
    pub(crate) fn finish(&mut self) {
        self.adapter.failure_odds = 0;
        let world = self.world();
        world.workload.transactions = 0;
        world.workload.pace = world.workload.pace.max(4);
        world.is_cut = Default::default();
        let mut barrier = self.engine.barriers() + 2;
        for _ in 0..3000 {
            let report = self.round().unwrap();
            if report.pending > 0 || !self.scans.is_empty() {
                barrier = self.engine.barriers() + 1;
            } else if report.settled >= barrier {
                assert!(report.is_idle);
                return;
            }
        }
        panic!("anti-entropy does not end: {self:#?}");
    }
}
