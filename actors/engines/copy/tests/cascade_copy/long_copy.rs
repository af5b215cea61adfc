//! The events of a long copy: DDL, a source without a snapshot position, and a rate limit.

use tokio::time::Instant;

use super::*;

#[tokio::test(start_paused = true)]
async fn after_other_ddl_the_groups_are_copied_again_by_chunks_where_that_is_exact_and_ends() {
    for (case, restarts, snapshots) in [
        ("once", 2, 0),
        ("recurring", 2, 2),
        ("standby", 0, 2),
        ("redefined", 2, 0),
    ] {
        let mut world = CopyFixture::new(0);
        Arc::get_mut(&mut world.log).unwrap().may_lag = case == "standby";
        let application = &mut world.application;
        if case == "redefined" {
            let mut root = TableSchema::clone(&application.schemas[0]);
            root.columns.pop();
            application.source.declare(root);
        }
        application.source.ddl("d", "ALTER TABLE root DROP PARTITION p");
        application.write(false);
        if case == "redefined" {
            // The import asks for another run, which has the source's definitions.
            let (report, _) = import(&world.sink, &world.log, &[]).await;
            let failure = report.tables[0].failure.as_ref().unwrap();
            assert!(failure.code() == oms_core::codes::import::COPIED_AGAIN && failure.is_transient());
            application
                .source
                .declare(TableSchema::clone(&application.schemas[0]));
        }
        let writing = async {
            for _ in 0..300 {
                sleep(Duration::from_millis(10)).await;
                application.write(false);
                if case == "recurring" {
                    application.source.ddl("d", "ALTER TABLE root DROP PARTITION p");
                }
            }
        };
        let ((report, _), ()) = tokio::join!(import(&world.sink, &world.log, &[]), writing);
        assert_exact(&world, &report, 0);
        let warnings = world.log.warnings.lock().unwrap();
        let count = |text: &str| warnings.iter().filter(|warning| warning.contains(text)).count();
        let found = (count("copied again by chunks"), count("OMS-IMPORT-0006"));
        assert_eq!(found, (restarts, snapshots), "{case}: {warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_without_a_position_does_not_stop_the_refresh() {
    let mut world = CopyFixture::new(2);
    let source = world.application.source.clone();
    // Each takes 4 s to read, so the first snapshot grows old.
    for _ in 0..40 {
        source.ddl("d", "CREATE INDEX i ON root (b)");
    }
    world.application.write(false);
    source.hide_position(true);
    let hiding = async {
        for (millis, hides) in [(500, false), (10_000, true), (60_000, false)] {
            sleep(Duration::from_millis(millis)).await;
            source.hide_position(hides);
        }
    };
    let ((report, _), ()) = tokio::join!(import(&world.sink, &world.log, &[]), hiding);
    assert_exact(&world, &report, 2);
}

#[tokio::test(start_paused = true)]
async fn refreshed_rows_count_against_the_rate_limit() {
    let mut world = CopyFixture::new(0);
    for _ in 0..40 {
        world.application.write(false);
    }
    let began = Instant::now();
    let (report, copied) = Box::pin(import_at_rate(&world.sink, &world.log, &[], Some(1))).await;
    assert_exact(&world, &report, 0);
    let took = began.elapsed();
    assert!(
        took >= Duration::from_secs(copied + 5),
        "{copied} rows in {took:?}"
    );
}
