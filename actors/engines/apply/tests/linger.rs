//! Tests how many source transactions share a commit: where commits are costly, many under a backlog and few otherwise.

use crate::model;

use std::time::Duration;

use model::{options, pairs, plan, row, shapes, token};
use oms_apply::{
    SyncConfig, Synchronizer, resume_or_initialize,
    testing::{MemorySink, MemorySource},
};
use oms_core::{RowChange, Sink};
use tokio_util::sync::CancellationToken;

/// How often the destination commits when the source commits a row after each of these pauses, in milliseconds. Ten rows in 20 ms
/// count as a backlog.
async fn commits(pauses: &[u64]) -> usize {
    commits_with(pauses, 1, Duration::from_millis(20), Duration::ZERO).await
}

async fn commits_with(pauses: &[u64], lanes: u32, linger: Duration, row_time: Duration) -> usize {
    let tables = shapes();
    let pairs = pairs(&tables);
    let source = MemorySource::new(tables.iter().cloned());
    let sink = MemorySink::new(tables.iter().cloned(), 1, 0);
    sink.set_row_time(0, row_time);
    let claim = sink
        .claim(token("incr-sync", 1), options(&pairs, lanes))
        .await
        .unwrap();
    let checkpoint = resume_or_initialize(&*claim, &source.start()).await.unwrap();
    let config = SyncConfig {
        lanes,
        write_rows: 10,
        linger,
        // Far less than a transaction holds: reading has to continue before it is committed.
        memory_bytes: 2_000,
        feed_bytes: 1_000,
        ..SyncConfig::default()
    };
    let writing = async {
        for (key, pause) in (0..).zip(pauses) {
            if *pause > 0 {
                tokio::time::sleep(Duration::from_millis(*pause)).await;
            }
            source.commit(vec![RowChange {
                table: 0,
                before: None,
                after: Some(row(&tables[0], key, 0, 0)),
                cascades: false,
            }]);
        }
        source.close();
    };
    let (engine, never) = (Synchronizer::new(plan(&pairs), config), CancellationToken::new());
    let ((), ended) = tokio::join!(writing, engine.run(&*claim, &source, checkpoint, &never));
    ended.unwrap();
    assert_eq!(engine.counters().read().rows, pauses.len() as u64);
    let history = sink.history();
    history
        .iter()
        .filter(|state| !state.above.ranges().is_empty())
        .count()
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_one_transaction_although_the_lane_runs_dry() {
    assert_eq!(commits(&[[0; 100], [1; 100]].concat()).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_trickle_is_committed_as_it_comes() {
    assert_eq!(commits(&[10; 20]).await, 20);
    // Also soon after a burst.
    assert!(commits(&[[0; 20], [10; 20]].concat()).await >= 15);
}

/// Whenever a row is written the next one is there.
#[tokio::test(start_paused = true)]
async fn elsewhere_a_steady_load_does_not_put_the_commit_off() {
    let commits = commits_with(&[2; 100], 1, Duration::ZERO, Duration::from_millis(3)).await;
    assert!(commits >= 8, "{commits}");
}

#[tokio::test(start_paused = true)]
async fn a_light_load_stays_on_one_lane_while_the_destination_is_quick() {
    let commits = async |pause, row_time| {
        let pauses = [pause, 0, 0, 0].repeat(20);
        commits_with(&pauses, 4, Duration::ZERO, Duration::from_millis(row_time)).await
    };
    let quick = commits(8, 1).await;
    assert!(quick < 30, "{quick}");
    // Each on a lane of its own where they take long, and where nothing says how long they take by now.
    assert_eq!(commits(12, 10).await, 80);
    assert_eq!(commits(100, 1).await, 80);
}
