//! Tests that the change tracker reports exactly the rows that differ, also where no log names them.

mod model;

use std::collections::BTreeSet;

use model::{JOURNAL, LEAF, MIDDLE, NOTE, ReplicationModel, TABLES, TOP, id, name};
use oms_core::{
    Row,
    testing::{MemoryRecords, TableShape},
};
use oms_verify::{ChangeTracker, DifferenceKey, Side, Verifier, VerifyPlan};
use proptest::prelude::*;
use rand::rngs::StdRng;
use tokio_util::sync::CancellationToken;

use crate::planted::{RunSetup, rng, runtime, verification};

/// So few that keys are used again.
const IDS: i64 = 6;
const ALL: usize = usize::MAX;

struct TrackerFixture {
    model: ReplicationModel,
    plan: VerifyPlan,
    tracker: ChangeTracker,
}

fn row(id: i64, parent: Option<i64>) -> Option<Row> {
    Some(TableShape::row(id, parent, None))
}

impl TrackerFixture {
    async fn begin(model: ReplicationModel) -> Self {
        let records = MemoryRecords::default();
        let plan = verification(
            &records,
            &model.world,
            ReplicationModel::pairs(),
            &RunSetup::new(),
        );
        let tracker = ChangeTracker::begin(&plan, &model.logs(), 1).await.unwrap();
        Self { model, plan, tracker }
    }

    async fn round(&mut self) {
        self.tracker.read_logs().await.unwrap();
        self.tracker.compare_applied(&self.model.applied()).await.unwrap();
    }

    async fn rounds(&mut self) {
        for _ in 0..10 {
            self.round().await;
        }
    }

    /// Runs the steps that follow the verification of all rows. `meanwhile` runs during each scan.
    async fn prepare(&mut self, mut meanwhile: impl FnMut(&mut ReplicationModel)) {
        self.tracker.read_logs().await.unwrap();
        for task in self.tracker.baseline_tasks() {
            meanwhile(&mut self.model);
            let scan = self.tracker.begin_baseline(task).await;
            meanwhile(&mut self.model);
            self.round().await;
            assert_eq!(self.tracker.finish_baseline(scan.await).unwrap(), None);
        }
        self.model.apply(ALL, |_| false);
        self.tracker.await_present();
        self.rounds().await;
        assert!(self.tracker.has_caught_up());
        self.tracker.mark_verified().await.unwrap();
    }

    /// Tracks the stale tables again, and returns the names of those that must be read.
    async fn retrack(&mut self) -> Vec<String> {
        self.tracker
            .retrack(&self.plan, &self.model.logs())
            .await
            .unwrap();

        let tables = self.tracker.unverified_plan().tables;
        tables.iter().map(|pair| pair.source.name.table.clone()).collect()
    }

    async fn verify_unverified(&mut self) {
        let plan = self.tracker.unverified_plan();

        Verifier::new(plan.clone())
            .run(&CancellationToken::new())
            .await
            .unwrap();
        self.tracker.note_results(&plan).await.unwrap();
    }

    async fn fail_over(&mut self) {
        let resumed = ChangeTracker::resume(&self.plan, &self.model.logs(), 1).await;
        self.tracker = resumed.unwrap().unwrap();
    }

    /// The write stop. Gives the tables that differ, after checking that the tracker knows exactly how.
    async fn conclude(&mut self, what: &str) -> Vec<usize> {
        self.model.apply(ALL, |_| false);
        self.tracker.conclude().await.unwrap();
        let untracked = self.tracker.untracked();
        assert!(untracked.is_empty(), "{what}: {untracked:?}");
        let (left, mut differing) = (self.tracker.left(&self.plan), Vec::new());
        for (table, (shown, _)) in TABLES.iter().enumerate() {
            let [here, there] = [Side::Source, Side::Destination].map(|side| self.model.rows(side, table));
            if here != there {
                differing.push(table);
            }
            let keys = left.get(&name(table));
            if table == JOURNAL {
                assert_eq!(
                    keys.map(Vec::len),
                    (here == there).then_some(0),
                    "{what}: {shown}"
                );
                continue;
            }
            let both = here.iter().chain(&there);
            let expected: BTreeSet<i64> = both
                .filter(|row| here.contains(row) != there.contains(row))
                .map(id)
                .collect();
            let found = keys.unwrap().iter().map(|key| match key {
                DifferenceKey::Key { key, .. } => id(key),
                DifferenceKey::Digest(_) => panic!("{what}: {shown} has a key"),
            });
            assert_eq!(found.collect::<BTreeSet<_>>(), expected, "{what}: {shown}");
        }
        differing
    }
}

/// A write that keeps the source's foreign keys.
fn write(model: &mut ReplicationModel, rng: &mut StdRng) {
    let table = rng.random_range(0..TABLES.len());
    let pick = |rng: &mut StdRng, rows: Vec<Row>| rows.get(rng.random_range(0..=rows.len())).cloned();
    if rng.random_bool(0.25) {
        if let Some(old) = pick(rng, model.rows(Side::Source, table)) {
            model.write(table, Some(old), None);
        }
        return;
    }
    let parents = TABLES[table]
        .1
        .map(|(parent, _)| model.rows(Side::Source, parent));
    let parent = pick(rng, parents.unwrap_or_default()).as_ref().map(id);
    model.write(table, None, row(rng.random_range(0..IDS), parent));
}

/// Writes, and an applier that lags. With the probability `faults` it loses a change, or another client writes.
fn work(model: &mut ReplicationModel, rng: &mut StdRng, faults: f64) {
    for _ in 0..rng.random_range(0..5) {
        write(model, rng);
    }
    let transactions = if rng.random_bool(0.3) { 8 } else { 0 };
    model.apply(transactions, |_| rng.random_bool(faults));
    if rng.random_bool(faults) {
        let table = rng.random_range(0..TABLES.len());
        let some = row(rng.random_range(0..IDS), Some(rng.random_range(0..IDS)));
        match rng.random_bool(0.5) {
            true => model.write_there(table, some, None, false),
            false => model.write_there(table, None, some, false),
        }
    }
}

async fn alter_and_verify_again(tracked: &mut TrackerFixture, rng: &mut StdRng, faults: f64) {
    let damage = row(rng.random_range(0..IDS), None).filter(|_| faults > 0.0);
    tracked
        .model
        .alter_there(rng.random_range(0..TABLES.len()), damage);
    work(&mut tracked.model, rng, faults);
    tracked.retrack().await;

    work(&mut tracked.model, rng, faults);
    if rng.random_bool(0.5) {
        tracked.fail_over().await;
    }
    tracked.model.apply(ALL, |_| false);
    tracked.verify_unverified().await;
    tracked.prepare(|model| work(model, rng, faults)).await;
}

async fn random_history(seed: u64, faults: f64) {
    let (mut rng, mut model) = (rng(seed), ReplicationModel::new());
    for _ in 0..60 {
        write(&mut model, &mut rng);
    }
    model.apply(ALL, |_| false);
    let mut tracked = TrackerFixture::begin(model).await;
    work(&mut tracked.model, &mut rng, faults);
    tracked.prepare(|model| work(model, &mut rng, faults)).await;
    for _ in 0..rng.random_range(0..60) {
        work(&mut tracked.model, &mut rng, faults);
        tracked.round().await;
        let differing = tracked.tracker.differing();
        assert!(
            faults > 0.0 || differing.is_empty(),
            "seed {seed}: lag counts as {differing:?}"
        );
        if rng.random_bool(0.1) {
            tracked.fail_over().await;
        }
        if rng.random_bool(0.05) {
            Box::pin(alter_and_verify_again(&mut tracked, &mut rng, faults)).await;
        }
    }
    let differing = tracked.conclude(&format!("seed {seed}")).await;
    assert!(faults > 0.0 || differing.is_empty(), "seed {seed}: {differing:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn exactly_the_differences_are_left(seed in any::<u64>(), faults in 0u8..4) {
        runtime().block_on(Box::pin(random_history(seed, f64::from(faults) / 10.0)));
    }
}

/// One row in each table below `top`.
fn family() -> ReplicationModel {
    let mut model = ReplicationModel::new();
    model.write(TOP, None, row(1, None));
    for table in [MIDDLE, LEAF, NOTE] {
        model.write(table, None, row(1, Some(1)));
    }
    model.apply(ALL, |_| false);
    model
}

#[tokio::test]
async fn the_children_of_a_row_that_is_gone_at_both_ends_are_found() {
    for is_inserted_again in [false, true] {
        let mut tracked = TrackerFixture::begin(family()).await;
        tracked.prepare(|_| {}).await;
        tracked.model.write(TOP, row(1, None), None);
        if is_inserted_again {
            tracked.model.write(MIDDLE, None, row(1, None));
        }
        tracked.model.apply(ALL, |table| table == LEAF || table == NOTE);
        tracked.fail_over().await;
        assert_eq!(tracked.conclude("the second level").await, [LEAF, NOTE]);
    }
}

/// A verification reads `leaf` before the delete and `middle` after it, and finds both equal. No log names the missing row.
#[tokio::test]
async fn the_children_of_a_row_that_the_destination_never_had_are_found() {
    let model = family();
    model.write_there(MIDDLE, row(1, Some(1)), None, false);
    let mut tracked = TrackerFixture::begin(model).await;
    tracked.model.write(TOP, row(1, None), None);
    tracked.model.apply(ALL, |table| table != TOP);
    tracked.rounds().await;
    assert!(tracked.tracker.differing().is_empty());
    tracked.prepare(|_| {}).await;
    tracked.fail_over().await;
    assert_eq!(tracked.conclude("orphans").await, [LEAF, NOTE]);
}

#[tokio::test]
async fn what_cannot_be_found_is_compared_completely() {
    let untracked = |tracked: &TrackerFixture| -> Vec<String> {
        let tables = tracked.tracker.untracked().into_iter();
        tables.map(|(table, ..)| table.table.clone()).collect()
    };
    // An action at the destination leaves no row that a lookup could find, and a sum needs its snapshots.
    let mut tracked = TrackerFixture::begin(family()).await;
    tracked.model.write_there(MIDDLE, row(1, Some(1)), None, true);
    tracked.model.write(JOURNAL, None, row(1, None));
    tracked.round().await;
    assert_eq!(untracked(&tracked), ["leaf", "note", "journal"]);

    // The next owner does not have a sum that was not saved.
    for task in tracked.tracker.baseline_tasks() {
        let scan = tracked.tracker.begin_baseline(task).await;
        tracked.tracker.finish_baseline(scan.await).unwrap();
    }
    assert_eq!(untracked(&tracked), ["leaf", "note"]);
    tracked.fail_over().await;
    tracked.round().await;
    assert_eq!(untracked(&tracked), ["leaf", "note", "journal"]);
}

#[tokio::test]
async fn an_altered_table_and_its_children_count_as_untracked_until_they_are_verified() {
    let mut tracked = TrackerFixture::begin(family()).await;
    tracked.prepare(|_| {}).await;
    tracked.model.write_there(TOP, None, row(5, None), false);

    // The third generation uses the lists of the first.
    for damage in [None, None, row(2, None)] {
        tracked.model.alter_there(MIDDLE, damage);
        assert_eq!(tracked.retrack().await, ["middle", "leaf", "note"]);

        tracked.fail_over().await;
        assert_eq!(tracked.tracker.untracked().len(), 3);
        assert!(!tracked.tracker.left(&tracked.plan).contains_key(&name(MIDDLE)));

        tracked.verify_unverified().await;
        tracked.prepare(|_| {}).await;
    }

    tracked.fail_over().await;
    assert_eq!(tracked.conclude("after DDL").await, [TOP, MIDDLE]);
}
