//! The worker pool of an import pass, sized by the import's tuning.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use oms_apply::{AdaptiveConcurrency, AdaptiveConfig, OverloadLevel, ThroughputSample};
use oms_core::{Failure, UnknownErrors, codes};
use tokio::{sync::watch, task::JoinSet, time::MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::{ImportTuning, ImportWorkers, pass::ImportPass};

/// The interval between throughput samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The initial number of workers under adaptive concurrency.
const INITIAL_WORKERS: usize = 4;

/// Starts and stops import workers. Used only by the pass that created it.
pub(super) struct WorkerPool {
    pass: Arc<ImportPass>,
    tuning: watch::Receiver<ImportTuning>,
    workers: JoinSet<(usize, Result<(), Failure>)>,
    /// By number, whether a worker is there.
    present: Vec<bool>,
    controller: Option<AdaptiveConcurrency>,
    /// The work and the transient failures counted at the last sample.
    seen: (u64, u64),
}

impl WorkerPool {
    pub(super) fn new(pass: Arc<ImportPass>, tuning: watch::Receiver<ImportTuning>) -> Self {
        let mut worker_pool = Self {
            seen: (0, 0),
            pass,
            tuning,
            workers: JoinSet::new(),
            present: Vec::new(),
            controller: None,
        };
        worker_pool.apply_tuning();
        worker_pool
    }

    /// Works until nothing is left, a worker cannot continue under this claim, or it is cancelled. When this returns no
    /// worker is left.
    pub(super) async fn work(mut self, cancel: &CancellationToken) -> Result<(), Failure> {
        let mut samples = tokio::time::interval(SAMPLE_INTERVAL);
        samples.set_missed_tick_behavior(MissedTickBehavior::Delay);
        samples.tick().await;
        loop {
            tokio::select! {
                biased;
                () = cancel.cancelled() => {
                    self.workers.shutdown().await;
                    return Ok(());
                }
                Ok(()) = self.tuning.changed() => self.apply_tuning(),
                ended = self.workers.join_next() => {
                    let failed = match ended {
                        None => return Ok(()),
                        Some(Ok((number, Ok(())))) => {
                            if let Some(present) = self.present.get_mut(number) {
                                *present = false;
                            }
                            self.restart_workers();
                            continue;
                        }
                        Some(Ok((_, Err(failure)))) => failure,
                        Some(Err(error)) => {
                            Failure::new(codes::apply::INTERNAL, format!("a worker broke off: {error}"))
                        }
                    };
                    self.workers.shutdown().await;
                    return Err(failed);
                }
                _ = samples.tick() => self.sample(),
            }
        }
    }

    /// Applies the current tuning.
    fn apply_tuning(&mut self) {
        let tuning = *self.tuning.borrow_and_update();
        self.pass
            .throttle
            .set(tuning.rows_per_second, tuning.bytes_per_second);
        match tuning.workers {
            ImportWorkers::Fixed(workers) => {
                self.controller = None;
                self.resize(workers.max(1));
            }
            ImportWorkers::Auto(most) => {
                let config = AdaptiveConfig {
                    start: INITIAL_WORKERS,
                    most: most.max(1),
                    ..AdaptiveConfig::default()
                };
                // A new limit changes the achievable throughput: restart the tuning.
                let controller = self.controller.insert(AdaptiveConcurrency::new(config));
                let level = controller.level();
                self.resize(level);
            }
        }
    }

    /// Measures the last interval, and adapts the number of workers.
    fn sample(&mut self) {
        self.restart_workers();
        let load = &self.pass.load;
        let (done, troubles) = (
            load.done.load(Ordering::Relaxed),
            load.troubles.load(Ordering::Relaxed),
        );
        let slowest = Duration::from_micros(load.slowest_us.swap(0, Ordering::Relaxed));
        let before = std::mem::replace(&mut self.seen, (done, troubles));
        let Some(controller) = &mut self.controller else {
            return;
        };
        // Throughput under back pressure shows nothing about the number of workers.
        if self.pass.back_pressure.reason().is_some() {
            return;
        }
        let strain = if troubles > before.1 {
            OverloadLevel::Ease
        } else {
            OverloadLevel::of_batch(slowest)
        };
        let from = controller.level();
        let level = controller.observe(ThroughputSample {
            throughput: done.saturating_sub(before.0) as f64,
            strain,
        });
        if level != from {
            tracing::debug!(from, to = level, ?strain, "the number of import workers changes");
        }
        self.resize(level);
    }

    /// Starts workers again that have left while tables waited for their parents.
    fn restart_workers(&mut self) {
        if self.pass.work.has_more() {
            self.resize(self.pass.load.level.load(Ordering::Relaxed));
        }
    }

    /// Sets the number of workers: surplus ones leave after their chunk, and missing ones are started.
    fn resize(&mut self, wanted: usize) {
        self.pass.load.level.store(wanted, Ordering::Relaxed);
        if self.present.len() < wanted {
            self.present.resize(wanted, false);
        }
        for (number, present) in self.present.iter_mut().enumerate().take(wanted) {
            if !*present && self.pass.work.has_more() {
                *present = true;
                let worker = UnknownErrors::inherit(self.pass.clone().worker(number));
                self.workers.spawn(async move { (number, worker.await) });
            }
        }
        // The first one finds out that nothing is left.
        if self.workers.is_empty()
            && let Some(present) = self.present.first_mut()
        {
            *present = true;
            let worker = UnknownErrors::inherit(self.pass.clone().worker(0));
            self.workers.spawn(async move { (0, worker.await) });
        }
    }
}
