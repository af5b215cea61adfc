//! Runs a capture's loop in a background task, and paces it.

use std::time::Duration;

use async_trait::async_trait;
use oms_core::{
    Capture, CapturedRecord, ChangeDetection, Failure, NetChangeInterval, Position, ScnPosition,
    UnknownErrors, codes,
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::{Follower, PollOutcome};
use crate::capture::{abort::PollAbort, source::OceanBaseSource, tenant::record_encoder::RecordEncoder};

/// Records that may wait to be taken. [`RecordEncoder`] lets only a few of them be large.
const CHANNEL_CAPACITY: usize = 256;
/// The shortest pause between two polling cycles.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a cycle that has read changes by the log's keys.
const LOG_PAUSE: Duration = Duration::from_millis(150);
/// The longest pause, far below any tenant's undo retention.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// How long polling cycles may be postponed because tables are redefined.
const MAX_POSTPONEMENT: Duration = Duration::from_secs(600);
/// The ratio of a pause to the cycle before it: polling takes at most a third of one connection's time.
const PAUSE_FACTOR: u32 = 2;

/// The follower's part of the project's status.
#[derive(Debug, Default)]
pub(crate) struct CaptureReport {
    /// As [`Capture::change_detection`].
    pub(crate) detection: Option<ChangeDetection>,
    /// As [`Capture::net_change_interval`].
    pub(crate) net_changes: Option<NetChangeInterval>,
}

/// Runs a [`Follower`] in a task of its own, so that cancelling a read interrupts none.
#[derive(Debug)]
pub(crate) struct FollowerTask {
    records: mpsc::Receiver<Result<CapturedRecord, Failure>>,
    report: watch::Receiver<CaptureReport>,
    running: JoinHandle<()>,
}

impl FollowerTask {
    /// Starts at a position that the caller has checked.
    pub(crate) fn start(source: OceanBaseSource, from: ScnPosition) -> Self {
        let (sender, records) = mpsc::channel(CHANNEL_CAPACITY);
        let (reporter, report) = watch::channel(CaptureReport::default());
        let running = tokio::spawn(UnknownErrors::inherit(async move {
            let Err(end) = poll_forever(&source, from, &sender, &reporter).await;
            if let PollAbort::Failed(failure) = end {
                // A dropped receiver does not need the error.
                let _ = sender.send(Err(failure)).await;
            }
        }));
        Self {
            records,
            report,
            running,
        }
    }
}

impl Drop for FollowerTask {
    fn drop(&mut self) {
        self.running.abort();
    }
}

#[async_trait]
impl Capture for FollowerTask {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        match self.records.recv().await {
            Some(record) => record,
            None => Err(Failure::new(codes::src::UNREACHABLE, "polling has ended")),
        }
    }

    /// Polling keeps no state at the source.
    async fn acknowledge(&mut self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }

    fn change_detection(&self) -> Option<ChangeDetection> {
        self.report.borrow().detection.clone()
    }

    fn net_change_interval(&self) -> Option<NetChangeInterval> {
        self.report.borrow().net_changes.clone()
    }
}

async fn poll_forever(
    source: &OceanBaseSource,
    from: ScnPosition,
    records: &mpsc::Sender<Result<CapturedRecord, Failure>>,
    report: &watch::Sender<CaptureReport>,
) -> Result<!, PollAbort> {
    let mut follower = Follower::open(source, from.clone(), records, report).await?;

    // With a first heartbeat a new reverse project knows its lag, and writes need not stay stopped for its first cycle.
    if from.proof.is_none() && from.defined.is_none() {
        RecordEncoder::new(records, from.scn).finish(from).await?;
    }

    let mut last_advance = Instant::now();
    loop {
        let begun = Instant::now();
        let pause = match follower.next().await? {
            PollOutcome::Advanced => {
                last_advance = Instant::now();
                // Transactions that took this long to read have others waiting after them.
                let was_long = follower.reads_transactions() && begun.elapsed() >= MIN_PAUSE;
                if follower.is_behind() || was_long && follower.is_following_log() {
                    continue;
                }
                if follower.is_following_log() {
                    // Such a cycle's cost is proportional to the changes, so a longer pause would save the source nothing.
                    LOG_PAUSE
                } else if follower.reads_transactions() {
                    // The next poll scans nothing, however long this one took to test or open the log.
                    MIN_PAUSE
                } else {
                    (begun.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
                }
            }
            PollOutcome::Postponed if last_advance.elapsed() > MAX_POSTPONEMENT => {
                let message = "no polling cycle was finished for ten minutes: tables are redefined all the time, or the server's dictionary \
                             and its definitions differ";
                return Err(Failure::new(codes::src::TRANSIENT, message).into());
            }
            PollOutcome::Postponed => MIN_PAUSE,
        };
        sleep(pause).await;
    }
}
