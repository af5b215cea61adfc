//! Applies the project's rate limits and back pressure to the work of a copy set that bypasses the importer.

use std::sync::Arc;

use oms_copy::{BackPressure, ImportTuning};
use oms_core::Throttle;
use oms_verify::ReadThrottle;
use tokio::sync::watch;

use super::{fill::CopySetFill, import_progress::PROGRESS_INTERVAL};

/// The limits of a repair: `verify` has those of its reads, and `full` those of its writes.
pub(crate) struct Pace {
    pub(crate) reads: Arc<ReadThrottle>,
    pub(crate) writes: Throttle,
    back_pressure: BackPressure,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self {
            reads: Arc::new(Throttle::unlimited().into()),
            writes: Throttle::unlimited(),
            back_pressure: BackPressure::default(),
        }
    }

    /// Waits until so much may be written. The caller must have no transaction at the destination.
    pub(crate) async fn write(&self, rows: usize, bytes: u64) {
        self.back_pressure.released().await;
        self.writes.pass(rows as u64, bytes).await;
    }

    /// Runs `work`, and follows the project's limits and the destination's load meanwhile.
    pub(crate) async fn run<T>(&self, fill: &CopySetFill, work: impl Future<Output = T>) -> T {
        let settings = &fill.settings;
        let tuning = watch::Sender::new(settings.tuning.now());

        tokio::select! {
            biased;
            never = self.track_limits(fill, &tuning) => match never {},
            never = self.back_pressure.operate(settings.sink.pressure_gauge(), tuning.subscribe()) => match never {},
            done = work => done,
        }
    }

    /// Passes the project's present limits on to the throttles and to `tuning`, and reports back pressure, until dropped.
    async fn track_limits(&self, fill: &CopySetFill, tuning: &watch::Sender<ImportTuning>) -> ! {
        let settings = &fill.settings;
        loop {
            let now = settings.tuning.now();
            self.reads.set(settings.read_limit.now());
            self.writes.set(now.rows_per_second, now.bytes_per_second);
            tuning.send_replace(now);

            fill.context
                .progress
                .update(|p| p.held_back = self.back_pressure.reason().is_some());
            tokio::time::sleep(PROGRESS_INTERVAL).await;
        }
    }
}
