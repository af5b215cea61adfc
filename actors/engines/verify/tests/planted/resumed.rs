//! Counts the rows that repairs and verifications read after an interruption.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{ColumnType, Failure, Throttle, testing::MemoryRecords};
use oms_verify::{
    ReadThrottle, Reconciler, RepairCheckpoints, RowCorrection, Verifier, testing::MemoryDatabases,
};
use tokio_util::sync::CancellationToken;

use super::{assert_found, planted::*, reconciled::CollectedCorrections, world_of};

/// One owner's work on a repair. The corrections are not applied.
struct RepairAttempt {
    ended: Result<(), Failure>,
    corrected: BTreeSet<Vec<u8>>,
    rows_read: u64,
}

fn repair(world: &MemoryDatabases, table: &PlantedTable, records: &MemoryRecords, id: &str) -> RepairAttempt {
    let checkpoints = RepairCheckpoints::new(records.reader(&component()), id.to_owned());
    let journal = checkpoints.journal(&table.pair.source.name, records.claim(&component()));
    let throttle = Arc::new(ReadThrottle::from(Throttle::unlimited()));
    let reconciler = Reconciler::new(
        table.pair.clone(),
        Arc::new(world.clone()),
        Arc::new(Latin1),
        true,
    )
    .with_options(RunSetup::new().options)
    .with_throttle(throttle.clone())
    .with_journal(Some(journal));

    let mut collected = CollectedCorrections::default();
    let ended = runtime().block_on(reconciler.run(&mut collected));

    let corrected = collected.0.iter().map(|correction| match correction {
        RowCorrection::Replace(row) | RowCorrection::Delete(row) | RowCorrection::DeleteUnconverted(row) => {
            row.as_bytes().to_vec()
        }
    });
    RepairAttempt {
        ended,
        corrected: corrected.collect(),
        rows_read: throttle.counters().read().rows,
    }
}

/// A table whose key is declared binary, whereas the servers fold its case. Its scan falls back to look-ups.
fn disordered_table() -> PlantedTable {
    let mut table = plant(TableKind::FoldedText, 0, &mut rng(11), 600, 0.02);
    for schema in [&mut table.pair.source, &mut table.pair.destination] {
        if let ColumnType::VarChar { collation, .. } = &mut Arc::make_mut(schema).columns[0].ty {
            *collation = "utf8mb4_bin".into();
        }
    }
    table
}

#[test]
fn a_repair_resumes_within_a_table_and_loses_no_correction() {
    let keyed = KINDS.into_iter().filter(|kind| *kind != TableKind::Keyless);
    let tables = keyed.map(|kind| plant(kind, 0, &mut rng(3), 600, 0.1));
    for table in tables.chain([disordered_table()]) {
        let (world, _) = world_of(std::slice::from_ref(&table));
        let whole = repair(&world, &table, &MemoryRecords::default(), "1");
        whole.ended.unwrap();
        let accesses = world.accesses();

        for percent in [30, 70] {
            let records = MemoryRecords::default();
            world.fail_after(Some(accesses * percent / 100));
            let first = repair(&world, &table, &records, "1");
            assert!(first.ended.is_err());
            world.fail_after(None);
            let second = repair(&world, &table, &records, "1");
            second.ended.unwrap();

            assert_eq!(&first.corrected | &second.corrected, whole.corrected);
            let read = first.rows_read + second.rows_read;
            assert!(
                read * 10 <= whole.rows_read * 12,
                "{:?} at {percent} %: {read} of {}",
                table.kind,
                whole.rows_read
            );
        }
    }
}

#[test]
fn checkpoints_count_only_for_their_own_repair_and_definitions() {
    let mut table = plant(TableKind::Integer, 0, &mut rng(5), 200, 0.2);
    let (world, _) = world_of(std::slice::from_ref(&table));
    let records = MemoryRecords::default();
    let all = repair(&world, &table, &records, "1").corrected;
    assert!(!all.is_empty());

    assert_eq!(repair(&world, &table, &records, "1").rows_read, 0);
    assert_eq!(repair(&world, &table, &records, "2").corrected, all);

    Arc::make_mut(&mut table.pair.destination).columns[1].nullable = false;
    assert_eq!(repair(&world, &table, &records, "2").corrected, all);

    runtime()
        .block_on(RepairCheckpoints::remove_all(&*records.claim(&component())))
        .unwrap();
    assert!(records.is_empty());
}

#[test]
fn a_repair_reads_each_differing_row_once_more_at_each_side() {
    for share in [0.01, 0.1, 1.0] {
        let table = plant(TableKind::Integer, 0, &mut rng(9), 1_000, share);
        let (world, _) = world_of(std::slice::from_ref(&table));
        world.set_digests(false);

        let done = repair(&world, &table, &MemoryRecords::default(), "1");
        done.ended.unwrap();

        let differing = table.source_only.len() + table.destination_only.len() + 2 * table.mismatched.len();
        let scanned = 2 * table.keys.len() + differing;
        assert_eq!(done.rows_read, (scanned + differing) as u64);
    }
}

#[test]
fn a_verification_resumes_its_look_ups_and_takes_in_a_new_table() {
    let tables = [
        disordered_table(),
        plant(TableKind::Integer, 1, &mut rng(2), 10, 0.3),
    ];
    let (world, pairs) = world_of(&tables);
    world.set_digests(false);
    let setup = RunSetup::new();
    let never = CancellationToken::new();
    let whole = Verifier::new(verification(
        &MemoryRecords::default(),
        &world,
        pairs.clone(),
        &setup,
    ));
    runtime().block_on(whole.run(&never)).unwrap();

    let records = MemoryRecords::default();
    world.fail_after(Some(world.accesses() * 7 / 10));
    let first = Verifier::new(verification(&records, &world, pairs[..1].to_vec(), &setup));
    assert!(runtime().block_on(first.run(&never)).is_err());
    world.fail_after(None);
    let second = Verifier::new(verification(&records, &world, pairs, &setup));
    runtime().block_on(second.run(&never)).unwrap();

    let found = runtime().block_on(outcome(&records, 1));
    assert_found(&tables[0], &found[0]);
    assert_found(&tables[1], &found[1]);
    let [all, rest] = [whole, second].map(|run| run.progress().counters.read().rows);
    assert!(rest * 2 < all, "{rest} of {all}");
}

#[test]
fn rows_that_only_the_destination_has_are_repaired_in_chunks_or_kept() {
    let mut table = plant(TableKind::Integer, 0, &mut rng(1), 0, 0.0);
    for number in 0..1_000 {
        table.destination.put(row(table.kind, number, 0, true));
    }
    let (world, _) = world_of(std::slice::from_ref(&table));

    let records = MemoryRecords::default();
    assert_eq!(repair(&world, &table, &records, "1").corrected.len(), 1_000);
    assert!(records.len() >= 25, "{} checkpoints", records.len());

    for is_ordered in [true, false] {
        let reconciler = Reconciler::new(
            table.pair.clone(),
            Arc::new(world.clone()),
            Arc::new(Latin1),
            is_ordered,
        )
        .keeping_rows(true);
        let mut collected = CollectedCorrections::default();
        runtime().block_on(reconciler.run(&mut collected)).unwrap();
        assert!(collected.0.is_empty());
    }
}
