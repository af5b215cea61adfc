//! Tests that the reconciler's corrections make the destination equal to the source.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{Row, TablePair, Value, codes, testing::MemoryRecords};
use oms_verify::{CorrectionWriter, Reconciler, RowCorrection, Side, testing::MemoryDatabases};
use proptest::prelude::*;

use super::planted::*;

#[derive(Default)]
pub(super) struct CollectedCorrections(pub(super) Vec<RowCorrection>);

#[async_trait::async_trait]
impl CorrectionWriter for CollectedCorrections {
    async fn write(&mut self, corrections: Vec<RowCorrection>) -> Result<(), oms_core::Failure> {
        self.0.extend(corrections);
        Ok(())
    }
}

async fn changes(world: &MemoryDatabases, pair: &TablePair) -> Result<Vec<RowCorrection>, oms_core::Failure> {
    let reconciler = Reconciler::new(pair.clone(), Arc::new(world.clone()), Arc::new(Latin1), true)
        .with_options(RunSetup::new().options);
    let mut collected = CollectedCorrections::default();
    reconciler.run(&mut collected).await?;
    Ok(collected.0)
}

/// Numbers of keys by the cells of a source row's key.
fn numbers(kind: TableKind, key: usize) -> BTreeMap<Vec<u8>, i64> {
    let cells = |n| {
        let row = row(kind, n, 0, false);
        (0..key).flat_map(|i| [row.cell(i), b"/"].concat()).collect()
    };
    (-500..5_001).map(|n| (cells(n), n)).collect()
}

/// Applies a change strictly: what it expects must be there.
fn apply(
    world: &MemoryDatabases,
    planted: &PlantedTable,
    numbers: &BTreeMap<Vec<u8>, i64>,
    change: &RowCorrection,
) {
    let key = planted.pair.source.row_key_columns().map_or(1, |k| k.len());
    let there = |image: &Row| {
        let cells: Vec<u8> = (0..key).flat_map(|i| [image.cell(i), b"/"].concat()).collect();
        let n = *numbers.get(&cells).expect("a key that was planted");
        let v = match image.get(key) {
            Value::Int(v) => v,
            other => panic!("{:?}", other.kind()),
        };
        row(planted.kind, n, v, true)
    };
    world.change(
        Side::Destination,
        &planted.pair.destination.name,
        |table| match change {
            RowCorrection::Delete(image) => {
                assert!(table.remove(&there(image)), "{:?}: no such row", planted.kind)
            }
            RowCorrection::Replace(image) => table.put(there(image)),
            RowCorrection::DeleteUnconverted(row) => assert!(table.remove(row)),
        },
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn the_destination_becomes_equal(seed in any::<u64>(), rows in 0usize..150, share in 0.0f64..1.0) {
        let mut rng = rng(seed);
        let share = if rng.random_bool(0.1) { 0.0 } else { share };
        let kinds = KINDS.into_iter().filter(|kind| ![TableKind::Latin1Text, TableKind::Keyless].contains(kind));
        let planted: Vec<PlantedTable> = kinds.enumerate().map(|(i, k)| plant(k, i, &mut rng, rows, share)).collect();
        let tables = planted.iter().map(|p| (p.source.clone(), p.destination.clone())).collect();
        let world = MemoryDatabases::new(tables);
        let pairs: Vec<TablePair> = planted.iter().map(|p| p.pair.clone()).collect();
        world.set_digests(rng.random_bool(0.5));
        runtime().block_on(async {
            for planted in &planted {
                let given = changes(&world, &planted.pair).await.unwrap();
                let wanted = planted.source_only.len() + planted.destination_only.len() + planted.mismatched.len();
                assert_eq!(given.len(), wanted, "{:?}", planted.kind);
                let key = planted.pair.source.row_key_columns().map_or(1, |k| k.len());
                let numbers = numbers(planted.kind, key);
                for change in &given {
                    apply(&world, planted, &numbers, change);
                }
                assert!(changes(&world, &planted.pair).await.unwrap().is_empty());
            }
            let (summary, _) = verify(&MemoryRecords::default(), &world, pairs, &RunSetup::new()).await;
            assert!(summary.consistent, "{summary:?}");
        });
    }
}

/// A key that the source writes in a character set of its own cannot be made from the destination's.
#[test]
fn rows_that_the_source_cannot_name_are_deleted_as_they_are() {
    for kind in [TableKind::Latin1Text, TableKind::Keyless] {
        let planted = plant(kind, 0, &mut rng(7), 100, 0.5);
        assert!(!planted.destination_only.is_empty());
        let world = MemoryDatabases::new(vec![(planted.source.clone(), planted.destination.clone())]);
        let found = runtime().block_on(changes(&world, &planted.pair));
        if kind == TableKind::Keyless {
            assert_eq!(found.unwrap_err().code(), codes::verify::TABLE_NOT_COMPARABLE);
            continue;
        }
        let mut deleted = found.unwrap();
        deleted.retain(|change| !matches!(change, RowCorrection::Replace(_)));
        assert_eq!(deleted.len(), planted.destination_only.len());
        deleted
            .iter()
            .for_each(|change| apply(&world, &planted, &numbers(kind, 1), change));
    }
}
