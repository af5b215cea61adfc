//! Tests convergence on random write histories. `CONVERGE_SEEDS=FIRST..END` runs other seeds.

use std::panic::{AssertUnwindSafe, catch_unwind};

use oms_converge::{AntiEntropyLimits, TableRule};

use crate::model::{Action, ModelComponent, Random, Row, Table, TopologyModel, Workload};

fn for_each_seed(test: impl Fn(u64)) {
    let seeds = std::env::var("CONVERGE_SEEDS").unwrap_or_else(|_| "0..60".into());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    let failed: Vec<u64> = seeds
        .filter(|seed| catch_unwind(AssertUnwindSafe(|| test(*seed))).is_err())
        .collect();
    assert!(failed.is_empty(), "{} seeds failed: {failed:?}", failed.len());
}

/// Small batches, so that a few rows fill them.
const LIMITS: AntiEntropyLimits = AntiEntropyLimits {
    memory_bytes: 1 << 20,
    checkpoint_bytes: 64 << 10,
    compared_keys: 5,
    corrected_keys: 4,
    batch_keys: 64,
};

/// Starts a random topology of up to three tables, of which each is the parent of the next.
fn start(seed: u64, sites: Option<usize>, limits: AntiEntropyLimits) -> ModelComponent {
    let mut random = Random(!seed);
    let tables = (0..random.pick(&[1, 2, 3, 3])).map(|_| Table {
        rule: random.pick(&[TableRule::Priority, TableRule::LastWriter, TableRule::Newest]),
        has_counter: random.one_in(2),
        action: random.pick(&[Action::Restrict, Action::Cascade, Action::SetNull]),
    });
    let tables = tables.collect();
    let mut world = TopologyModel::new(seed, sites.unwrap_or(2 + random.below(2)), tables);
    world.clock_skew_us = [(); 3].map(|()| random.pick(&[-100_000, -50, 0, 0, 30, 100_000]));
    let ids = random.pick(&[2, 3, 5, 10]);
    for table in 0..world.tables.len() {
        for id in 0..ids as u16 / 2 {
            world.load(
                (table, id),
                Row {
                    tag: 10_000 + u32::from(id),
                    parent: (table > 0).then_some(id),
                    ..Row::default()
                },
            );
        }
    }
    let mut component = ModelComponent::start(world, limits);
    component.world().workload = Workload {
        transactions: random.pick(&[10, 40, 120]),
        ids,
        pace: random.pick(&[1, 2, 5, 12]),
        deletes: !random.one_in(3),
        unique_values: !random.one_in(3),
        is_disjoint: false,
    };
    component
}

/// Runs rounds until no more than so many transactions are left.
fn run_until(component: &mut ModelComponent, transactions: usize) {
    while component.world().workload.transactions > transactions {
        component.round();
        if component.world().random.one_in(4) {
            component.save();
        }
    }
}

fn run(component: &mut ModelComponent) {
    run_until(component, 0);
    component.finish();
}

fn assert_equal(world: &TopologyModel) {
    for key in world.keys() {
        assert!(!world.differs(key), "{key:?} differs: {:?}", world.rows(key));
        let database = &world.sites[0].database;
        assert_eq!(
            database.collision(key, database.get(key)),
            None,
            "{key:?} collides"
        );
    }
}

fn assert_no_orphan(world: &TopologyModel) {
    let database = &world.sites[0].database;
    for key in world.keys() {
        assert_eq!(
            database.missing_parent(key, database.get(key)),
            None,
            "{key:?} is an orphan"
        );
    }
}

fn assert_counted(world: &TopologyModel) {
    for (key, sum) in &world.ledger.counters {
        // If a link left out an insert, or an increment overtook it, only the inserter's site has all increments. There must be one such
        // site, and no lost commit may hide it.
        let inserters = world.ledger.inserters.get(key).map_or(0, |sites| sites.len());
        let is_blocked = world.ledger.blocked_inserts.contains(key);
        let is_hidden =
            world.ledger.has_lost_commits && inserters > 0 && (is_blocked || world.sites.len() > 2);
        let is_exempt = (is_blocked && inserters > 1) || is_hidden;
        if !world.ledger.deleted.contains(key) && !is_exempt {
            assert_eq!(
                world.rows(*key)[0].map(|row| row.counter),
                Some(*sum),
                "the counter of {key:?}"
            );
        }
    }
}

fn assert_losses_listed(world: &TopologyModel) {
    let ledger = &world.ledger;
    for &(key, tag) in ledger.written.difference(&ledger.replaced) {
        let is_kept = world.rows(key)[0].is_some_and(|row| row.tag == tag);
        // Concurrent deletes of its parent can take a row from every site.
        let is_cascaded = ledger
            .cascaded
            .get(&(key, tag))
            .is_some_and(|sites| *sites >= ledger.copies);
        assert!(
            is_kept || is_cascaded || ledger.listed.contains(&(key, Some(tag))),
            "write {tag} of {key:?} is lost"
        );
    }
    for &(key, tag) in &ledger.replaced {
        let is_undone = world.rows(key)[0].is_some_and(|row| row.tag == tag);
        let is_listed = ledger.listed.iter().any(|(listed, _)| *listed == key);
        // A key change can bring the row back.
        let is_rewritten = ledger
            .written
            .iter()
            .any(|(other, same)| *same == tag && *other != key);
        assert!(
            !is_undone || is_listed || is_rewritten,
            "the replacement of {tag} in {key:?} is lost"
        );
    }
}

fn assert_all(world: &TopologyModel) {
    assert_equal(world);
    assert_no_orphan(world);
    assert_counted(world);
    assert_losses_listed(world);
}

#[test]
fn every_history_converges_without_a_scan() {
    for_each_seed(|seed| {
        let mut component = start(seed, None, LIMITS);
        run(&mut component);
        assert!(!component.has_scanned);
        assert_all(component.world());
    });
}

#[test]
fn histories_converge_through_restarts() {
    for_each_seed(|seed| {
        let mut component = start(seed, None, LIMITS);
        component.adapter.failure_odds = component.world().random.pick(&[30, 100, 300]);
        run_until(&mut component, 0);
        (0..8).for_each(|_| drop(component.round()));
        component.finish();
        assert_all(component.world());
    });
}

#[test]
fn histories_converge_when_memory_and_checkpoints_overflow() {
    let overflows = std::cell::Cell::new(0);
    for_each_seed(|seed| {
        let limits = AntiEntropyLimits {
            memory_bytes: 8000,
            checkpoint_bytes: 1500,
            ..LIMITS
        };
        let mut component = start(seed, None, limits);
        component.adapter.failure_odds = 200;
        run(&mut component);
        overflows.set(overflows.get() + usize::from(component.has_scanned));
        assert_equal(component.world());
        assert_losses_listed(component.world());
    });
    assert!(overflows.get() > 0);
}

#[test]
fn histories_converge_when_a_site_loses_its_last_commits() {
    for_each_seed(|seed| {
        let mut component = start(seed, None, LIMITS);
        let transactions = component.world().workload.transactions;
        let site = seed as usize % component.world().sites.len();
        run_until(&mut component, transactions * 2 / 3);
        let earlier = component.world().sites[site].clone();
        run_until(&mut component, transactions / 3);
        component.lose_commits(site, earlier);
        run(&mut component);
        assert_all(component.world());
    });
}

#[test]
fn histories_converge_when_a_site_joins() {
    for_each_seed(|seed| {
        let mut component = start(seed, Some(2), LIMITS);
        let transactions = component.world().workload.transactions;
        run_until(&mut component, transactions * 2 / 3);
        component.join();
        run(&mut component);
        assert_equal(component.world());
        assert_counted(component.world());
        assert_losses_listed(component.world());
    });
}

#[test]
fn disjoint_writes_are_never_corrected() {
    for_each_seed(|seed| {
        let mut component = start(seed, None, LIMITS);
        component.world().workload.is_disjoint = true;
        component.adapter.failure_odds = 300;
        let transactions = component.world().workload.transactions;
        run_until(&mut component, transactions / 2);
        // A scan under writes finds rows that are only in transit.
        let tables = component.world().tables.len();
        component.scan(0..tables);
        run(&mut component);
        assert_eq!(component.corrections, []);
        assert!(component.world().ledger.listed.is_empty());
        assert_all(component.world());
    });
}
