//! Tests, in simulated time, that the lane count and the batch size adapt to the destination's capacity.

use crate::model;

use std::time::Duration;

use model::{options, pairs, plan, row, shapes, token};
use oms_apply::{
    AdaptiveConfig, FailureMemory, SyncConfig, Synchronizer, resume_or_initialize,
    testing::{Fault, MemorySink, MemorySource},
};
use oms_core::{RowChange, Sink, codes};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Transactions that each insert a row, before a destination that takes 100 ms for one.
struct Backlog {
    source: MemorySource,
    sink: MemorySink,
    failure_memory: FailureMemory,
}

impl Backlog {
    fn with_transactions(count: i64) -> Self {
        let tables = shapes();
        let source = MemorySource::new(tables.iter().cloned());
        for key in 0..count {
            let after = Some(row(&tables[0], key, 0, 0));
            source.commit(vec![RowChange {
                table: 0,
                before: None,
                after,
                cascades: false,
            }]);
        }
        let sink = MemorySink::new(tables, 1, 0);
        sink.set_row_time(0, Duration::from_millis(100));
        Self {
            source,
            sink,
            failure_memory: FailureMemory::default(),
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
        let engine = Synchronizer::new(plan(&pairs), config).remembering(self.failure_memory.clone());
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

fn fixed(lanes: u32, batch_rows: usize) -> SyncConfig {
    SyncConfig {
        lanes,
        batch_rows,
        window: 400,
        ..SyncConfig::default()
    }
}

fn auto() -> SyncConfig {
    SyncConfig {
        adaptive: Some(AdaptiveConfig::default()),
        ..fixed(4, 2)
    }
}

async fn lanes_after(seconds: u64, engine: &Synchronizer) -> usize {
    sleep(Duration::from_secs(seconds)).await;
    engine.progress().borrow().lanes
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_what_the_destination_writes_in_two_seconds_within_its_bounds() {
    let backlog = Backlog::with_transactions(3_000);
    let sizes = backlog.watched(fixed(1, 32), async |engine| {
        let mut sizes = Vec::new();
        for row_ms in [125, 250, 1_000, 20] {
            backlog.sink.set_row_time(0, Duration::from_millis(row_ms));
            sizes.push(backlog.batch(engine).await);
        }
        sizes
    });
    assert_eq!(sizes.await.unwrap(), [16, 8, 4, 32]);
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_crawls_is_relieved_although_each_lane_adds_throughput_and_has_work() {
    let backlog = Backlog::with_transactions(2_000);
    let seen = backlog.watched(auto(), async |engine| {
        let climbed = lanes_after(30, engine).await;
        backlog.sink.set_row_time(0, Duration::from_secs(13));
        let eased = lanes_after(120, engine).await;
        let before = engine.counters().read().rows;
        sleep(Duration::from_secs(130)).await;
        (climbed, eased, engine.counters().read().rows - before)
    });
    // Ten rows: one at a time.
    assert_eq!(seen.await, Some((4, 1, 10)));
}

#[tokio::test(start_paused = true)]
async fn a_slow_destination_gets_no_more_lanes() {
    let backlog = Backlog::with_transactions(1_000);
    backlog.sink.set_row_time(0, Duration::from_secs(4));
    let lanes = backlog.watched(auto(), async |engine| lanes_after(80, engine).await);
    assert_eq!(lanes.await, Some(2));
}

#[tokio::test(start_paused = true)]
async fn behind_a_failure_lanes_are_fewer_for_a_while() {
    let backlog = Backlog::with_transactions(15_000);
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
        assert_eq!(lanes_after(1, engine).await, 3);
        let mut progress = engine.progress();
        let mut climbed = std::pin::pin!(progress.wait_for(|now| now.lanes == 4));
        assert!(timeout(Duration::from_secs(30), &mut climbed).await.is_err());
        timeout(Duration::from_secs(300), climbed).await.is_ok()
    });
    assert_eq!(again.await, Some(true));
}

#[tokio::test(start_paused = true)]
async fn fixed_lanes_apply_transactions_that_have_deadlocked_twice_serially() {
    let backlog = Backlog::with_transactions(1_000);
    let deadlock = async |engine: &Synchronizer| {
        sleep(Duration::from_millis(50)).await;
        let lanes = engine.progress().borrow().lanes;
        assert_eq!(lanes, 4, "one deadlock may be chance");
        backlog.sink.set_faults(vec![Fault {
            at_step: backlog.sink.steps(),
            after_effect: false,
            code: codes::dst::TRANSIENT,
        }]);
        lanes_after(10, engine).await
    };
    assert_eq!(backlog.watched(fixed(4, 2), &deadlock).await, None);
    assert_eq!(backlog.watched(fixed(4, 2), &deadlock).await, None);
    let serial = backlog.watched(fixed(4, 2), async |engine| {
        assert_eq!(lanes_after(1, engine).await, 1);
        let mut progress = engine.progress();
        let parallel = progress.wait_for(|now| now.lanes == 4).await.unwrap();
        parallel.watermark.as_ref().unwrap().applied
    });
    // The window of 400 transactions was under way.
    assert!((400..420).contains(&serial.await.unwrap()));
}
