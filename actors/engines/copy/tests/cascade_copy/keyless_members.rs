//! A group with tables without a key: they are read from the snapshot that the refresh reaches.

use oms_apply::testing::Fault;
use oms_copy::TableState;
use oms_core::codes;

use super::*;
use crate::importer::snapshot_resume;

/// The group of the tables without a key.
const GROUP: [usize; 5] = [1, 2, 3, 6, 7];

/// An import in which the tables without a key have the lowest numbers, so that one snapshot begins with them.
fn importer(sink: &MemorySink, log: &Arc<LogWithoutActions>, epoch: u64) -> Importer {
    importer_with(sink, log, epoch, ImportConfig::default())
}

fn importer_with(
    sink: &MemorySink,
    log: &Arc<LogWithoutActions>,
    epoch: u64,
    config: ImportConfig,
) -> Importer {
    let mut tables = schemas_of(WITH_KEYLESS);
    tables.reverse();
    let config = ImportConfig {
        tuning: ImportTuning {
            workers: ImportWorkers::Fixed(3),
            ..ImportTuning::default()
        },
        chunk_rows: 2,
        batch_bytes: 1,
        ..config
    };
    let shared: Arc<dyn ImportLog> = log.clone();
    let resume = snapshot_resume(sink);
    let (source, sink) = (Arc::new(log.source.clone()), Arc::new(sink.clone()));
    Importer::new(source, sink, token("full-import", epoch), pairs(&tables), config)
        .with_log(Some(shared))
        .with_resume(Some(resume))
}

/// Runs an import to its end. The report has the order of [`TABLES`].
async fn finish(importer: &Importer) -> ImportReport {
    let cancel = CancellationToken::new();
    let ImportEnd::Finished(mut report) = Box::pin(importer.run(&cancel)).await.unwrap() else {
        panic!("the import was cancelled");
    };
    report.tables.reverse();
    report
}

/// The rows that an import reports for the tables without a key.
fn keyless_rows(importer: &Importer) -> u64 {
    let tables = importer.progress().read();
    tables[..WITH_KEYLESS - KEYED].iter().map(|t| t.rows).sum()
}

/// Waits until a table without a key is being read and has rows.
async fn keyless_begun(importer: &Importer) {
    let mut poll = tokio::time::interval(Duration::from_millis(1));
    loop {
        poll.tick().await;
        let tables = importer.progress().read();
        let mut keyless = tables[..WITH_KEYLESS - KEYED].iter();
        if keyless.any(|t| t.state == TableState::Running && t.rows > 0) {
            return;
        }
    }
}

/// A fixture whose log is read at once, with equal rows in both tables without a key.
fn fixture(seed: u64) -> CopyFixture {
    let mut world = CopyFixture::with_tables(seed, WITH_KEYLESS);
    Arc::get_mut(&mut world.log).unwrap().delay = Duration::ZERO;
    let application = &mut world.application;
    for table in KEYED..WITH_KEYLESS {
        for _ in 0..3 {
            application.tables[table].push([None; 3]);
            application
                .source
                .commit(vec![row_change(table, None, Some([None; 3]))]);
        }
    }
    let contents = source_contents(&application.schemas, &application.source);
    application.history.push((application.source.end(), contents));
    world
}

fn assert_one_position(world: &CopyFixture, report: &ImportReport, seed: u64) {
    assert_exact(world, report, seed);
    for table in GROUP {
        assert_eq!(
            report.tables[table].snapshot, report.tables[1].snapshot,
            "seed {seed}"
        );
    }
    let copy = sink_contents(&world.application.schemas, &world.sink);
    for (table, rows) in report.tables.iter().zip(&copy).skip(KEYED) {
        assert_eq!(table.rows, rows.len() as u64, "seed {seed}: {}", table.table);
    }
}

#[tokio::test(start_paused = true)]
async fn an_interruption_costs_only_the_tables_without_a_key() {
    let mut keyless_kills = 0;
    for seed in 0..40 {
        let mut world = fixture(seed);
        let (application, sink, log) = (&mut world.application, &world.sink, &world.log);
        // Kills among the chunks and in the refresh; then among the rows without a key, and among the last checkpoints.
        let lives =
            [40, 80, 200, 10, 60, 120].map(|most| Duration::from_millis(application.random.below(most)));
        let importing = async {
            let mut keyed_rows = 0;
            for (epoch, life) in (1..).zip(lives) {
                let importer = importer(sink, log, epoch);
                let killing = async {
                    if epoch > 3 {
                        keyless_begun(&importer).await;
                    }
                    sleep(life).await;
                };
                let is_killed = tokio::select! {
                    biased;
                    () = killing => true,
                    _ = finish(&importer) => false,
                };
                keyless_kills += u64::from(is_killed && keyless_rows(&importer) > 0);
                keyed_rows += importer
                    .counters()
                    .read()
                    .rows
                    .saturating_sub(keyless_rows(&importer));
            }
            let last = importer(sink, log, 7);
            let report = finish(&last).await;
            keyed_rows += last.counters().read().rows.saturating_sub(keyless_rows(&last));
            (report, keyed_rows)
        };
        let writing = async {
            for _ in 0..120 {
                application.write(false);
                sleep(Duration::from_millis(application.random.below(12))).await;
            }
        };
        let ((report, keyed_rows), ()) = tokio::join!(Box::pin(importing), writing);
        assert_one_position(&world, &report, seed);
        let once: u64 = report.tables[..KEYED].iter().map(|t| t.rows).sum();
        assert!(keyed_rows <= once, "seed {seed}: a chunk was copied again");
        assert_eq!(*world.log.warnings.lock().unwrap(), Vec::<String>::new());

        // A complete group stays as it is.
        world.application.write(false);
        let again = importer(&world.sink, &world.log, 8);
        let repeated = finish(&again).await;
        assert_one_position(&world, &repeated, seed);
        assert_eq!(repeated.tables[1].snapshot, report.tables[1].snapshot);
        assert_eq!(again.counters().read().rows, 0, "seed {seed}");
    }
    assert!(keyless_kills >= 20, "{keyless_kills}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_snapshot_is_replaced_by_a_later_one() {
    let mut world = fixture(0);
    let importer = importer(&world.sink, &world.log, 1);
    let application = &mut world.application;
    let failing = async {
        keyless_begun(&importer).await;
        let fault = |at_step: u64| Fault {
            at_step,
            after_effect: false,
            code: codes::src::TRANSIENT,
        };
        application.source.set_faults((0..10_000).map(fault).collect());
        for _ in 0..20 {
            application.write(false);
        }
        sleep(Duration::from_millis(20)).await;
        application.source.set_faults(Vec::new());
    };
    let (report, ()) = tokio::join!(finish(&importer), failing);
    assert_one_position(&world, &report, 0);
    assert_eq!(report.tables[1].snapshot, Some(world.application.source.end()));
    assert_eq!(*world.log.warnings.lock().unwrap(), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_began_in_one_snapshot_or_meets_ddl_stays_exact() {
    for (has_log, restarts) in [(false, 0), (true, 1)] {
        let mut world = fixture(0);
        let first = importer(&world.sink, &world.log, 1);
        let first = if has_log { first } else { first.with_log(None) };
        tokio::select! {
            biased;
            () = keyless_begun(&first) => {}
            _ = finish(&first) => panic!("the import has ended"),
        }
        // Only a refresh reads it.
        world
            .application
            .source
            .ddl("d", "ALTER TABLE note DROP PARTITION p");
        world.application.write(false);
        let report = finish(&importer(&world.sink, &world.log, 2)).await;
        assert_one_position(&world, &report, 0);
        let warnings = world.log.warnings.lock().unwrap();
        let own: Vec<&String> = warnings.iter().filter(|text| text.contains("`note`")).collect();
        assert_eq!(own.len(), restarts, "{warnings:?}");
        assert!(own.iter().all(|text| text.contains("copied again by chunks")));
    }
}

#[tokio::test(start_paused = true)]
async fn snapshots_of_a_group_resume_and_end_at_one_position() {
    let config = ImportConfig {
        chunk_bytes: 40,
        ..ImportConfig::default()
    };
    let (mut resumed, mut with_deletes) = (0, 0);
    for seed in 0..60 {
        let (has_log, writes) = (seed % 2 == 0, seed % 3 * 3);
        let mut world = fixture(seed);
        let importer = |epoch: u64| {
            let importer = importer_with(&world.sink, &world.log, epoch, config.clone());
            if has_log {
                importer
            } else {
                importer.with_log(None)
            }
        };
        let mut lines = Vec::new();
        for epoch in 1..4 {
            let killed = importer(epoch);
            let life = Duration::from_millis(world.application.random.below(60));
            let killing = async {
                keyless_begun(&killed).await;
                sleep(life).await;
            };
            tokio::select! {
                biased;
                () = killing => {}
                _ = finish(&killed) => {}
            }
            lines.extend(killed.progress().take_log_lines());
            for _ in 0..writes {
                world.application.write(false);
            }
        }
        let last = importer(4);
        let report = finish(&last).await;
        lines.extend(last.progress().take_log_lines());
        assert_one_position(&world, &report, seed);
        let count = |text: &str| lines.iter().filter(|line| line.contains(text)).count();
        assert_eq!(count("from its start"), 0, "seed {seed}: {lines:?}");
        resumed += count("resumes");
        with_deletes += count("is complete") - count(" 0 stale");
    }
    assert!(resumed > 60 && with_deletes > 5, "{resumed} {with_deletes}");
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_rebuilt_after_ddl_is_not_copied_again_before() {
    let mut world = fixture(0);
    world
        .application
        .source
        .ddl("d", "ALTER TABLE middle ADD UNIQUE (c)");
    world.application.write(false);
    let config = ImportConfig {
        rebuildable: world
            .application
            .schemas
            .iter()
            .map(|table| table.name.clone())
            .collect(),
        ..ImportConfig::default()
    };
    let importer = importer_with(&world.sink, &world.log, 1, config);
    let report = finish(&importer).await;
    let mut states = importer.progress().read();
    states.reverse();
    for table in GROUP {
        assert_eq!(states[table].state, TableState::Waiting);
        assert_eq!(report.tables[table].snapshot, None);
    }
    let rows: u64 = report.tables.iter().map(|table| table.rows).sum();
    assert_eq!(importer.counters().read().rows, rows);
}
