//! Full import, and its hand-over to incremental synchronization.
#![allow(clippy::print_stdout)]

use std::{sync::Arc, time::Duration};

use model::*;
use oms_apply::{
    SyncConfig, SyncEnd, SyncPlan, Synchronizer, resume_or_initialize,
    testing::{Fault, MemorySink, MemorySource},
};
use oms_copy::{
    ExistingPolicy, ImportConfig, ImportEnd, ImportReport, ImportTuning, ImportWorkers, Importer,
    SnapshotResume, TableState,
};
use oms_core::{Backoff, Position, RetryPolicy, RowChange, Sink, TableSchema, codes};
use oms_verify::{DatabaseCopyReader, Utf8Charsets};
use proptest::prelude::*;
use tokio_util::sync::CancellationToken;

use crate::model;

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
}

fn small() -> ImportConfig {
    ImportConfig {
        tuning: ImportTuning {
            workers: ImportWorkers::Fixed(3),
            ..ImportTuning::default()
        },
        chunk_rows: 2,
        batch_bytes: 60,
        retry: RetryPolicy {
            backoff: Backoff::new(Duration::from_micros(200), Duration::from_millis(2)),
            window: Duration::from_secs(20),
        },
        ..ImportConfig::default()
    }
}

struct ImportFixture {
    tables: Vec<Arc<TableSchema>>,
    source: MemorySource,
    sink: MemorySink,
}

impl ImportFixture {
    fn new(seed: u64) -> Self {
        let tables = shapes();
        Self {
            source: MemorySource::new(tables.iter().cloned()),
            sink: MemorySink::new(tables.iter().cloned(), seed, 300),
            tables,
        }
    }

    /// Only the table without a key, with 60 rows.
    fn keyless(seed: u64) -> Self {
        let mut world = Self::new(seed);
        world.tables.retain(|table| table.name.table == "keyless");
        world.source = MemorySource::new(world.tables.iter().cloned());
        world.fill(60);
        world
    }

    /// Fails a step of the destination for a quarter of the seeds, and of the source for another quarter.
    fn set_fault(&self, seed: u64, at_step: u64) {
        let fault = |code| Fault {
            at_step,
            after_effect: false,
            code,
        };
        match seed % 4 {
            0 => self.sink.set_faults(vec![fault(codes::dst::TRANSIENT)]),
            1 => self.source.set_faults(vec![fault(codes::src::TRANSIENT)]),
            _ => {}
        }
    }

    fn importer(&self, epoch: u64, config: ImportConfig) -> Importer {
        let (source, sink) = (Arc::new(self.source.clone()), Arc::new(self.sink.clone()));
        Importer::new(
            source,
            sink,
            token("full-import", epoch),
            pairs(&self.tables),
            config,
        )
        .with_resume(Some(snapshot_resume(&self.sink)))
    }

    async fn import(&self, config: ImportConfig) -> ImportReport {
        match self
            .importer(1, config)
            .run(&CancellationToken::new())
            .await
            .unwrap()
        {
            ImportEnd::Finished(report) => report,
            ImportEnd::Cancelled => unreachable!(),
        }
    }

    fn fill(&self, rows: i64) {
        let changes = |table: u32| {
            let schema = &self.tables[table as usize];
            let after = (0..rows).map(|a| row(schema, a, (a % 200) as u8, 0));
            after.map(move |after| RowChange {
                table,
                before: None,
                after: Some(after),
                cascades: false,
            })
        };
        self.source
            .commit((0..self.tables.len() as u32).flat_map(changes).collect());
    }

    fn is_equal(&self) -> bool {
        sink_contents(&self.tables, &self.sink) == source_contents(&self.tables, &self.source)
    }
}

#[test]
fn idle_workers_write_a_table_without_a_key_exactly_once() {
    for at_step in 0..60 {
        runtime().block_on(async {
            let world = ImportFixture::keyless(at_step);
            let fault = Fault {
                at_step,
                after_effect: false,
                code: codes::dst::TRANSIENT,
            };
            world.sink.set_faults(vec![fault]);
            // The snapshot is lost while batches are being written.
            world.source.set_faults(vec![fault]);
            let config = ImportConfig {
                chunk_bytes: 100,
                ..small()
            };
            assert!(world.import(config).await.is_complete());
            assert!(world.is_equal(), "fault at step {at_step}");
        });
    }
}

#[test]
fn ranges_of_a_table_without_a_key_are_copied_exactly_once() {
    let mut resumed = 0;
    for seed in 0..120 {
        runtime().block_on(async {
            let world = ImportFixture::keyless(seed);
            world.source.renew_shared_snapshots();
            world.set_fault(seed, seed / 2);
            let config = small();
            let (mut copied, cancel) = (0, CancellationToken::new());
            let expires = seed % 4 == 2;
            // Owners are killed while they copy, and while they compare the table after the snapshot has expired.
            for (epoch, life) in [(1, 1 + seed / 3), (2, 1 + seed % 17), (3, 60_000)] {
                let importer = world.importer(epoch, config.clone());
                let run = Box::pin(importer.run(&cancel));
                let end = tokio::time::timeout(Duration::from_millis(life), run).await;
                copied += importer.counters().read().rows;
                if let Ok(Ok(ImportEnd::Finished(report))) = end {
                    assert!(report.is_complete(), "seed {seed}: {report:?}");
                    assert_eq!(report.tables[0].rows, 60, "seed {seed}");
                    assert_eq!(report.tables[0].snapshot, Some(world.source.end()));
                    break;
                }
                assert!(epoch < 3, "seed {seed}: the import does not end");
                resumed += u64::from(copied > 0);
                if expires {
                    world.source.renew_shared_snapshots();
                }
            }
            assert!(world.is_equal(), "seed {seed}");
            assert!(copied <= 60, "seed {seed}: {copied} rows were copied");
        });
    }
    assert!(resumed > 0);
}

#[test]
fn a_new_snapshot_writes_only_missing_rows_and_deletes_stale_ones() {
    let (mut resumed, mut with_deletes) = (0, 0);
    for seed in 0..240 {
        runtime().block_on(async {
            let world = ImportFixture::keyless(seed);
            // The first owner reads ranges of a snapshot that does not outlive it.
            let by_ranges = seed % 5 == 0;
            world.set_fault(seed, seed / 4);
            let config = ImportConfig {
                chunk_bytes: 100,
                ..small()
            };
            let (mut copied, mut inserted, cancel) = (0, 60, CancellationToken::new());
            let (table, mut history) = (&world.tables[0], Vec::new());
            for (epoch, life) in [
                (1, 1 + seed / 5),
                (2, 1 + seed % 17),
                (3, 1 + seed % 41),
                (4, 60_000),
            ] {
                history.push((world.source.end(), source_contents(&world.tables, &world.source)));
                if by_ranges {
                    world.source.renew_shared_snapshots();
                }
                let importer = world.importer(epoch, config.clone());
                let run = Box::pin(importer.run(&cancel));
                let end = tokio::time::timeout(Duration::from_millis(life), run).await;
                copied += importer.counters().read().rows;
                for line in importer.progress().take_log_lines() {
                    assert!(!line.contains("from its start"), "seed {seed}: {line}");
                    resumed += u64::from(line.contains("resumes"));
                    with_deletes += u64::from(line.contains("is complete") && !line.contains(" 0 stale"));
                }
                let claim = world
                    .sink
                    .claim(token("full-import", epoch), options(&pairs(&world.tables), 1));
                let receipts = claim
                    .await
                    .unwrap()
                    .receipts(&table.name, 0, 1_000)
                    .await
                    .unwrap();
                // With its last checkpoint the copy has its position, so the source stays as it is.
                if receipts
                    .last()
                    .is_some_and(|r| r.rows == 0 && r.snapshot.is_some())
                {
                    break;
                }
                assert!(end.is_err() && epoch < 4, "seed {seed}: {end:?}");
                // The new rows equal the first ones, and one of these is deleted again.
                world.fill(5);
                let (a, b) = (epoch as i64, (5 + seed % 15 + epoch * 15 - 15) as i64);
                let change = |a: i64, after: Option<oms_core::Row>| RowChange {
                    table: 0,
                    before: Some(row(table, a, a as u8, 0)),
                    after,
                    cascades: false,
                };
                let changes = vec![change(a, None), change(b, Some(row(table, b + 100, b as u8, 0)))];
                assert_eq!(world.source.commit(changes).len(), 2);
                inserted += 6;
            }
            let ImportEnd::Finished(report) = world.importer(5, config).run(&cancel).await.unwrap() else {
                unreachable!()
            };
            // A copy that had all its ranges keeps their position.
            let position = report.tables[0].snapshot.as_ref().unwrap();
            let (_, contents) = history.iter().find(|(at, _)| at == position).unwrap();
            assert!(
                sink_contents(&world.tables, &world.sink) == *contents,
                "seed {seed}"
            );
            assert!(by_ranges || *position == world.source.end(), "seed {seed}");
            assert_eq!(report.tables[0].rows, contents[0].len() as u64, "seed {seed}");
            assert!(
                copied <= inserted,
                "seed {seed}: {copied} rows were written, of {inserted}"
            );
        });
    }
    assert!(resumed > 100 && with_deletes > 50, "{resumed} {with_deletes}");
}

#[test]
fn a_table_is_emptied_if_its_copied_rows_cannot_be_compared() {
    runtime().block_on(async {
        let world = ImportFixture::keyless(0);
        let config = small();
        let (first, cancel) = (world.importer(1, config.clone()), CancellationToken::new());
        let killed = tokio::time::timeout(Duration::from_millis(20), Box::pin(first.run(&cancel))).await;
        assert!(killed.is_err() && first.counters().read().rows > 0);
        let without_disk = oms_copy::SnapshotResume {
            spill_dir: "/dev/null/spill".into(),
            ..snapshot_resume(&world.sink)
        };
        let second = world.importer(2, config).with_resume(Some(without_disk));
        Box::pin(second.run(&cancel)).await.unwrap();
        let lines = second.progress().take_log_lines();
        assert!(lines[0].contains("from its start: a temporary file"), "{lines:?}");
        assert!(world.is_equal());
    });
}

#[derive(Clone, Debug)]
struct Disturbance {
    at_step: u64,
    after_effect: bool,
    of_source: bool,
}

fn disturbance() -> impl Strategy<Value = Disturbance> {
    (0u64..120, any::<bool>(), any::<bool>()).prop_map(|(at_step, after_effect, of_source)| Disturbance {
        at_step,
        after_effect,
        of_source,
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4_000, max_shrink_iters: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    /// Rows are copied while they change, with faults, pauses and takeovers; then the log is replayed
    /// from before the import with crashes. In the end both sides are equal.
    #[test]
    fn a_fuzzy_copy_and_a_replay_converge(
        before in prop::collection::vec(entry(), 0..15),
        during in prop::collection::vec((entry(), 0u64..400), 0..20),
        afterwards in prop::collection::vec(entry(), 0..10),
        disturbances in prop::collection::vec(disturbance(), 0..4),
        cancels in prop::collection::vec((0u64..4_000, any::<bool>()), 0..3),
        lanes in 1u32..4,
        large_rows in prop_oneof![Just(1_000usize), 0usize..3],
        sync_faults in prop::collection::vec((0u64..40, any::<bool>()), 0..3),
        seed in any::<u64>(),
    ) {
        let world = ImportFixture::new(seed);
        for entry in &before {
            append(&world.source, &world.tables, entry);
        }
        let start = world.source.end();
        runtime().block_on(async {
            let writing = async {
                for (entry, pause) in &during {
                    tokio::time::sleep(Duration::from_micros(*pause)).await;
                    append(&world.source, &world.tables, entry);
                }
            };
            let importing = async {
                let faults = |of_source: bool| disturbances.iter().filter(|d| d.of_source == of_source).map(|d| Fault {
                    at_step: d.at_step,
                    after_effect: d.after_effect && !of_source,
                    code: match (of_source, d.after_effect) {
                        (true, _) => codes::src::TRANSIENT,
                        (false, true) => codes::apply::COMMIT_UNKNOWN,
                        (false, false) => codes::dst::TRANSIENT,
                    },
                }).collect::<Vec<_>>();
                world.sink.set_faults(faults(false));
                world.source.set_faults(faults(true));
                let mut epoch = 1;
                for (after_us, takeover) in &cancels {
                    let importer = world.importer(epoch, small());
                    let cancel = CancellationToken::new();
                    let running = importer.run(&cancel);
                    let stop = async {
                        tokio::time::sleep(Duration::from_micros(*after_us)).await;
                        if *takeover {
                            epoch += 1;
                            let options = options(&pairs(&world.tables), 1);
                            world.sink.claim(token("full-import", epoch), options).await.unwrap();
                        } else {
                            cancel.cancel();
                        }
                    };
                    let (ended, ()) = tokio::join!(running, stop);
                    if let Err(failure) = ended {
                        assert!(failure.is_fenced(), "{failure}");
                    }
                }
                match world.importer(epoch, small()).run(&CancellationToken::new()).await.unwrap() {
                    ImportEnd::Finished(report) => report,
                    ImportEnd::Cancelled => unreachable!(),
                }
            };
            let (report, ()) = tokio::join!(importing, writing);
            for table in &report.tables {
                prop_assert!(table.failure.is_none(), "{:?}", table.failure);
            }
            let safe_until = world.source.end();
            for entry in &afterwards {
                append(&world.source, &world.tables, entry);
            }
            world.source.close();
            world.sink.set_faults(vec![]);
            replay(&world, &report, start, safe_until, lanes, large_rows, &sync_faults).await?;
            prop_assert!(world.is_equal(), "source and destination differ");
            Ok(())
        })?;
    }
}

async fn replay(
    world: &ImportFixture,
    report: &ImportReport,
    start: Position,
    safe_until: Position,
    lanes: u32,
    large_rows: usize,
    faults: &[(u64, bool)],
) -> Result<(), TestCaseError> {
    let tables = pairs(&world.tables);
    let plan = SyncPlan {
        tables: tables.clone(),
        foreign_keys: Vec::new(),
        skip_until: report.snapshots(),
        safe_until: Some(safe_until),
        always_safe: Default::default(),
        stop_at: None,
    };
    let config = SyncConfig {
        lanes,
        batch_rows: 4,
        large_rows,
        feed_bytes: 200,
        ..SyncConfig::default()
    };
    let engine = Synchronizer::new(plan, config);
    for fault in faults.iter().map(Some).chain([None]) {
        let claim = world
            .sink
            .claim(token("incr-sync", 1), options(&tables, lanes))
            .await
            .unwrap();
        let checkpoint = resume_or_initialize(&*claim, &start).await.unwrap();
        let faults = fault.map(|(step, after_effect)| Fault {
            at_step: world.sink.steps() + step,
            after_effect: *after_effect,
            code: codes::apply::COMMIT_UNKNOWN,
        });
        world.sink.set_faults(faults.into_iter().collect());
        let ended = engine
            .run(&*claim, &world.source, checkpoint, &CancellationToken::new())
            .await;
        match ended {
            Ok(end) => prop_assert!(matches!(end, SyncEnd::FeedEnded(_))),
            Err(failure) => prop_assert!(fault.is_some() && failure.is_transient(), "{}", failure),
        }
    }
    Ok(())
}

#[test]
fn chunks_with_a_receipt_are_not_read_again() {
    let world = ImportFixture::new(1);
    world.fill(60);
    runtime().block_on(async {
        let cancel = CancellationToken::new();
        let importer = world.importer(1, small());
        let stop = async {
            let counters = importer.counters();
            while counters.read().transactions < 20 {
                tokio::time::sleep(Duration::from_micros(100)).await;
            }
            cancel.cancel();
        };
        let (ended, ()) = tokio::join!(importer.run(&cancel), stop);
        assert!(matches!(ended.unwrap(), ImportEnd::Cancelled));
        let second = world.importer(1, small());
        let ImportEnd::Finished(report) = second.run(&CancellationToken::new()).await.unwrap() else {
            unreachable!()
        };
        assert!(report.is_complete());
        assert!(world.is_equal());
        let rows: u64 = report.tables.iter().map(|t| t.rows).sum();
        let written = importer.counters().read().rows + second.counters().read().rows;
        assert!(second.counters().read().rows < rows);
        // Only the table without a key may have been begun again.
        assert!(written <= rows + 60 * 2, "{written} of {rows}");
        let progress = second.progress().read();
        assert!(progress.iter().all(|t| t.state == TableState::Finished));
        assert_eq!(progress.iter().map(|t| t.rows).sum::<u64>(), rows);
        // A third run finds nothing to do.
        let third = world.importer(1, small());
        third.run(&CancellationToken::new()).await.unwrap();
        assert_eq!(third.counters().read().transactions, 0);
    });
}

#[test]
fn a_table_that_fails_does_not_stop_the_others() {
    let world = ImportFixture::new(2);
    world.fill(5);
    for schema in [&world.tables[0], &world.tables[7]] {
        assert!(
            world
                .sink
                .insert_foreign_row(&schema.name, row(schema, 100, 4, 0))
        );
    }
    runtime().block_on(async {
        let report = world.import(small()).await;
        for (number, table) in report.tables.iter().enumerate() {
            let code = table.failure.as_ref().map(|f| f.code());
            let expected = [0, 7]
                .contains(&number)
                .then_some(codes::import::DESTINATION_NOT_EMPTY);
            assert_eq!(code, expected, "{}", table.table);
        }
        // The user resumes in spite of it: keys are replaced, the table without a key is emptied.
        let config = ImportConfig {
            check_empty: false,
            ..small()
        };
        let report = world.import(config).await;
        assert!(report.is_complete());
        assert_eq!(world.sink.table(&world.tables[0].name).unwrap().len(), 6);
        assert_eq!(world.sink.table(&world.tables[7].name).unwrap().len(), 5);
    });
}

#[test]
fn existing_rows_are_kept_and_counted() {
    let world = ImportFixture::new(3);
    world.fill(6);
    let schema = &world.tables[0];
    let theirs = row(schema, 2, 0, 77);
    assert!(world.sink.insert_foreign_row(&schema.name, theirs.clone()));
    let config = ImportConfig {
        existing: ExistingPolicy::Ignore,
        ..small()
    };
    runtime().block_on(async {
        let report = world.import(config.clone()).await;
        assert!(report.is_complete());
        assert_eq!(report.tables[0].conflicts, 1);
        assert_eq!(report.tables[0].conflicted.len(), 1);
        assert!(
            world
                .sink
                .table(&schema.name)
                .unwrap()
                .sorted_rows()
                .contains(&theirs)
        );
    });
    let world = ImportFixture::new(3);
    world.fill(6);
    assert!(world.sink.insert_foreign_row(&schema.name, theirs));
    let config = ImportConfig {
        max_conflicts: 0,
        ..config
    };
    runtime().block_on(async {
        let report = world.import(config).await;
        let code = report.tables[0].failure.as_ref().map(|f| f.code());
        assert_eq!(code, Some(codes::import::TOO_MANY_CONFLICTS));
    });
}

#[test]
fn transient_failures_stand_after_the_window() {
    let world = ImportFixture::new(4);
    world.fill(5);
    let faults = (0..100_000).map(|at_step| Fault {
        at_step,
        after_effect: false,
        code: codes::dst::TRANSIENT,
    });
    world.sink.set_faults(faults.take(20_000).collect());
    runtime().block_on(async {
        let begun = tokio::time::Instant::now();
        let config = ImportConfig {
            retry: RetryPolicy {
                backoff: Backoff::new(Duration::from_millis(100), Duration::from_secs(5)),
                window: Duration::from_secs(60),
            },
            ..small()
        };
        let report = world.import(config).await;
        assert!(
            report
                .tables
                .iter()
                .all(|t| t.failure.as_ref().is_some_and(|f| f.is_transient()))
        );
        assert!(begun.elapsed() >= Duration::from_secs(60));
    });
}

#[test]
fn the_throttle_limits_rows_per_second() {
    let world = ImportFixture::new(5);
    world.fill(200);
    let rows: usize = source_contents(&world.tables, &world.source)
        .iter()
        .map(Vec::len)
        .sum();
    runtime().block_on(async {
        let begun = tokio::time::Instant::now();
        let config = ImportConfig {
            tuning: ImportTuning {
                workers: ImportWorkers::Fixed(3),
                rows_per_second: Some(50),
                ..ImportTuning::default()
            },
            ..small()
        };
        assert!(world.import(config).await.is_complete());
        let least = (rows as f64 - 50.0) / 50.0;
        let took = begun.elapsed().as_secs_f64();
        assert!(
            (least..least * 1.2 + 1.0).contains(&took),
            "{took} s for {rows} rows"
        );
    });
    assert!(world.is_equal());
}

#[test]
fn a_table_without_a_key_commits_every_second_under_a_low_limit() {
    let world = ImportFixture::keyless(5);
    let config = ImportConfig {
        tuning: ImportTuning {
            rows_per_second: Some(5),
            ..ImportTuning::default()
        },
        batch_bytes: 1 << 20,
        ..small()
    };
    let importer = world.importer(1, config);
    let cancel = CancellationToken::new();

    let (end, rows_meanwhile) = runtime().block_on(async {
        tokio::join!(importer.run(&cancel), async {
            tokio::time::sleep(Duration::from_millis(3_500)).await;
            importer.progress().read()[0].rows
        })
    });

    assert!(matches!(end.unwrap(), ImportEnd::Finished(report) if report.is_complete()));
    assert_eq!(rows_meanwhile, 20);
    assert!(world.is_equal());
}

#[test]
fn limits_and_workers_change_while_it_runs() {
    runtime().block_on(async {
        let world = ImportFixture::new(12);
        world.fill(150);
        let limited = ImportTuning {
            workers: ImportWorkers::Fixed(1),
            rows_per_second: Some(1),
            ..ImportTuning::default()
        };
        let config = ImportConfig {
            tuning: limited,
            ..small()
        };
        let importer = world.importer(1, config);
        let begun = tokio::time::Instant::now();
        let cancel = CancellationToken::new();
        let rows = || importer.progress().read().iter().map(|t| t.rows).sum::<u64>();
        let (end, seen) = tokio::join!(importer.run(&cancel), async {
            tokio::time::sleep(Duration::from_secs(20)).await;
            let slow = rows();
            importer.tune(ImportTuning {
                workers: ImportWorkers::Auto(5),
                rows_per_second: None,
                ..ImportTuning::default()
            });
            slow
        });
        let ImportEnd::Finished(report) = end.unwrap() else {
            panic!("nobody cancelled it");
        };
        assert!(report.is_complete());
        assert!(
            (10..=25).contains(&seen),
            "{seen} rows in 20 seconds at 1 per second"
        );
        // Whoever waited under the old limit went on at once.
        assert!(begun.elapsed() < Duration::from_secs(30), "{:?}", begun.elapsed());
        assert!(world.is_equal());
    });
}

/// Reads a sink's rows back as a node does.
pub(crate) fn snapshot_resume(sink: &MemorySink) -> SnapshotResume {
    let reader = DatabaseCopyReader {
        sink: Arc::new(sink.clone()),
        charsets: Arc::new(Utf8Charsets),
    };
    SnapshotResume {
        reader: Arc::new(reader),
        spill_dir: std::env::temp_dir(),
    }
}
