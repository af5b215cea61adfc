//! Lanes and batches follow what the destination can take. Time is simulated.
#![allow(clippy::unwrap_used)]

mod model;

use std::time::Duration;

use model::{options, pairs, plan, row, shapes, token};
use oms_apply::{
    ClimbConfig, Setback, SyncConfig, Synchronizer, resume_or_initialize,
    testing::{Fault, MemorySink, MemorySource},
};
use oms_core::{RowChange, Sink, codes};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Transactions that each insert a row, before a destination that takes 100 ms for one of table 0.
struct Backlog {
    source: MemorySource,
    sink: MemorySink,
    setback: Setback,
}

impl Backlog {
    fn of(tables_of_rows: impl IntoIterator<Item = u32>) -> Self {
        let tables = shapes();
        let source = MemorySource::new(tables.iter().cloned());
        for (key, table) in (0..).zip(tables_of_rows) {
            let after = Some(row(&tables[table as usize], key, 0, 0));
            source.commit(vec![RowChange {
                table,
                before: None,
                after,
            }]);
        }
        let sink = MemorySink::new(tables, 1, 0);
        sink.set_row_time(0, Duration::from_millis(100));
        Self {
            source,
            sink,
            setback: Setback::default(),
        }
    }

    /// Applies while `watch` lasts. `None`: the destination failed before.
    async fn watched<T>(&self, config: SyncConfig, watch: impl AsyncFnOnce(&Synchronizer) -> T) -> Option<T> {
        let pairs = pairs(&shapes());
        let claim = self
            .sink
            .claim(token("incr-sync", 1), options(&pairs, config.lanes));
        let claim = claim.await.unwrap();
        let checkpoint = resume_or_initialize(&*claim, &self.source.start()).await.unwrap();
        let engine = Synchronizer::new(plan(&pairs), config).mindful_of(self.setback.clone());
        let never = CancellationToken::new();
        tokio::select! {
            seen = watch(&engine) => Some(seen),
            ended = engine.run(&*claim, &self.source, checkpoint, &never) => {
                assert_eq!(ended.unwrap_err().code(), codes::dst::TRANSIENT);
                None
            }
        }
    }

    /// Rows in a commit, on average, once twenty seconds have passed.
    async fn batch(&self, engine: &Synchronizer) -> u64 {
        let done = || (engine.counters().read().rows, self.sink.history().len() as u64);
        sleep(Duration::from_secs(20)).await;
        let before = done();
        sleep(Duration::from_secs(10)).await;
        (done().0 - before.0) / (done().1 - before.1)
    }
}

fn fixed(lanes: u32) -> SyncConfig {
    SyncConfig {
        lanes,
        batch_rows: 2,
        ..SyncConfig::default()
    }
}

fn auto() -> SyncConfig {
    SyncConfig {
        climb: Some(ClimbConfig::default()),
        ..fixed(4)
    }
}

async fn lanes_after(seconds: u64, engine: &Synchronizer) -> usize {
    sleep(Duration::from_secs(seconds)).await;
    engine.progress().borrow().lanes
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_what_the_destination_does_in_two_seconds() {
    let backlog = Backlog::of([0; 1_000]);
    let sizes = backlog.watched(fixed(1), async |engine| {
        let first = backlog.batch(engine).await;
        backlog.sink.set_row_time(0, Duration::from_millis(400));
        (first, backlog.batch(engine).await)
    });
    let sizes = sizes.await.unwrap();
    assert!(matches!(sizes, (19..=20, 4..=5)), "{sizes:?}");
}

#[tokio::test(start_paused = true)]
async fn lanes_are_given_up_when_the_destination_crawls_although_each_adds_throughput() {
    let backlog = Backlog::of([0; 2_000]);
    let lanes = backlog.watched(auto(), async |engine| {
        let climbed = lanes_after(30, engine).await;
        backlog.sink.set_row_time(0, Duration::from_secs(7));
        (climbed, lanes_after(300, engine).await)
    });
    assert_eq!(lanes.await, Some((4, 1)));
}

#[tokio::test(start_paused = true)]
async fn a_slow_destination_gets_no_more_lanes() {
    let backlog = Backlog::of([0; 1_000]);
    backlog.sink.set_row_time(0, Duration::from_secs(2));
    let lanes = backlog.watched(auto(), async |engine| lanes_after(80, engine).await);
    assert_eq!(lanes.await, Some(2));
}

#[tokio::test(start_paused = true)]
async fn behind_a_failure_lanes_are_fewer_and_batches_small_for_a_while() {
    let backlog = Backlog::of(vec![0; 15_000]);
    let failed = backlog.watched(auto(), async |engine| {
        assert_eq!(lanes_after(30, engine).await, 4);
        backlog.sink.set_faults(vec![Fault {
            at_step: backlog.sink.steps(),
            after_effect: false,
            code: codes::dst::TRANSIENT,
        }]);
        lanes_after(10, engine).await
    });
    assert_eq!(failed.await, None);
    let again = backlog.watched(auto(), async |engine| {
        assert_eq!(lanes_after(5, engine).await, 3);
        assert_eq!(backlog.batch(engine).await, 2);
        sleep(Duration::from_secs(30)).await;
        assert!(backlog.batch(engine).await > 15);
        let mut progress = engine.progress();
        let climbed = progress.wait_for(|now| now.lanes == 4);
        timeout(Duration::from_secs(300), climbed).await.is_ok()
    });
    assert_eq!(again.await, Some(true));
}

#[tokio::test(start_paused = true)]
async fn what_waits_is_overtaken_as_far_as_memory_allows() {
    let keyless = shapes().iter().position(|table| table.keys.is_empty()).unwrap() as u32;
    for (memory_bytes, overtaking) in [(1 << 20, 200..=200), (10_000, 1..=150)] {
        // Changes of a table without a key follow each other: all but the first batch wait.
        let backlog = Backlog::of([keyless; 10].into_iter().chain([0; 200]));
        backlog.sink.set_row_time(keyless, Duration::from_secs(100));
        let config = SyncConfig {
            memory_bytes,
            batch_bytes: 1_000,
            feed_bytes: 200,
            ..fixed(2)
        };
        let rows = backlog.watched(config, async |engine| {
            sleep(Duration::from_secs(60)).await;
            engine.counters().read().rows
        });
        let rows = rows.await.unwrap();
        assert!(overtaking.contains(&rows), "{rows}");
    }
}
