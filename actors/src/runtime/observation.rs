//! The state and progress of a component, readable without involving its worker.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_core::{ApplyCheckpoint, ErrorCode, ErrorFields, Failure, Position};
use oms_proto::v1::{AntiEntropyProgress, ChangeDetection, StepWait, TableCounts};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The lag above which a destination counts as behind its source.
pub const BEHIND_MS: u64 = 30_000;

/// Progress of a component since it started.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// Rows done.
    pub rows: u64,
    /// Rows to do, by the server's estimate; 0 when unknown or endless.
    pub total_rows: u64,
    /// Bytes done.
    pub bytes: u64,
    /// Objects or tables done.
    pub objects: u64,
    /// Objects or tables to do.
    pub total_objects: u64,
    /// The lag behind the source.
    pub lag_ms: Option<u64>,
    /// Incremental synchronization: the source's time of what it has applied last; 0 when unknown.
    pub source_time_ms: i64,
    /// Incremental synchronization: when the lag last rose above [`BEHIND_MS`], or fell below; 0 if never.
    pub lag_crossed_at_ms: i64,
    /// While it retries, when those errors began; otherwise the time of the last one, or 0.
    pub retried_at_ms: i64,
    /// A Store: for how long what it has not read yet is kept at the source, where the source reports it.
    pub kept_ms: Option<u64>,
    /// A Store: bytes of log that the source keeps for it, where the source reports it.
    pub retained_bytes: Option<u64>,
    /// A Store: the source gives that log up when it has more bytes.
    pub retained_limit_bytes: Option<u64>,
    /// A Store: the size of its change log.
    pub change_log_bytes: Option<u64>,
    /// A Store of a polled source: the method of its last cycle.
    pub change_detection: Option<Box<ChangeDetection>>,
    /// For how long connections have waited for the source, summed over them. Sampled.
    pub reading_ms: u64,
    /// The time that connections have waited for the destination, summed likewise.
    pub writing_ms: u64,
    /// Transactions that were committed at the destination.
    pub commits: u64,
    /// The tables with rows that moved; of full import, all tables.
    pub tables: Arc<Vec<TableCounts>>,
    /// Source position reached, for people.
    pub position: String,
    /// Incremental synchronization: everything up to here is at the destination.
    pub applied: Option<Position>,
    /// Incremental synchronization: the destination's checkpoint covers this one, unless it has lost commits.
    pub committed: Option<ApplyCheckpoint>,
    /// Incremental synchronization: the copy of a table needs the log from before `applied`.
    pub holds_log: bool,
    /// A copy pauses under back pressure.
    pub held_back: bool,
    /// The progress of anti-entropy.
    pub anti_entropy: Option<Box<AntiEntropyProgress>>,
    /// A description of the current work.
    pub detail: String,
    /// For the watchdog, while the component has work that must advance: a number that changes when it does. `None` while it is
    /// idle or waits by design.
    pub work: Option<u64>,
    /// What it waits for, after it has made no progress for a while.
    pub wait: Option<Box<StepWait>>,
    /// The error after which it tries again, until it works.
    pub retrying: Option<RetriedError>,
}

/// An error that a component is retrying.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetriedError {
    /// The error's code.
    pub code: ErrorCode,
    /// The error's text, without the code.
    pub message: String,
    /// The error's fields.
    pub fields: Box<ErrorFields>,
}

impl From<&Failure> for RetriedError {
    fn from(failure: &Failure) -> Self {
        Self {
            code: failure.code(),
            message: failure.text(),
            fields: Box::new(failure.fields()),
        }
    }
}

/// The present progress with its rate. One writer, any readers.
#[derive(Debug)]
pub struct ProgressCell {
    inner: Mutex<SampledProgress>,
}

#[derive(Debug)]
struct SampledProgress {
    progress: Progress,
    sample_at: Instant,
    sample: (u64, u64),
    rate: (u64, u64),
}

impl Default for ProgressCell {
    fn default() -> Self {
        let cell = SampledProgress {
            progress: Progress::default(),
            sample_at: Instant::now(),
            sample: (0, 0),
            rate: (0, 0),
        };
        Self {
            inner: Mutex::new(cell),
        }
    }
}

impl ProgressCell {
    /// Changes the progress.
    pub fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.inner.lock().progress);
    }

    /// Notifies the watchdog that there is work, and that it has advanced.
    pub fn advance(&self) {
        self.update(|p| p.work = Some(p.work.unwrap_or_default().wrapping_add(1)));
    }

    /// The progress and its rate in rows and bytes per second, measured over the last second or
    /// more between two readings.
    pub fn read(&self) -> (Progress, u64, u64) {
        let mut cell = self.inner.lock();
        let now = Instant::now();
        let elapsed = now.duration_since(cell.sample_at);
        if elapsed.as_millis() >= 900 {
            let (rows, bytes) = (cell.progress.rows, cell.progress.bytes);
            let per_second = |new: u64, old: u64| {
                let delta = u128::from(new.saturating_sub(old)) * 1_000 / elapsed.as_millis().max(1);
                u64::try_from(delta).unwrap_or(u64::MAX)
            };
            let (old_rows, old_bytes) = cell.sample;
            cell.rate = (per_second(rows, old_rows), per_second(bytes, old_bytes));
            cell.sample = (rows, bytes);
            cell.sample_at = now;
        }
        (cell.progress.clone(), cell.rate.0, cell.rate.1)
    }
}

/// The lifecycle state of a component on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunState {
    /// The component's worker runs, or waits to run again.
    Running,
    /// The component was stopped.
    Stopped,
    /// The component ended with this error.
    Failed(ErrorCode, String, Box<ErrorFields>),
    /// The component has done all its work.
    Completed,
}

impl From<&Failure> for RunState {
    fn from(failure: &Failure) -> Self {
        Self::Failed(failure.code(), failure.text(), Box::new(failure.fields()))
    }
}

/// A streak of consecutive errors without progress between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorStreakSummary {
    /// From the first of them to the newest, on this machine's monotonic clock.
    pub lasting: Duration,
    /// The last of them.
    pub code: ErrorCode,
}

/// A snapshot of a component's state, progress and errors.
#[derive(Clone, Debug)]
pub struct ComponentObservation {
    /// The component's state.
    pub state: RunState,
    /// The component's progress.
    pub progress: Progress,
    /// Rows per second.
    pub rows_per_second: u64,
    /// Bytes per second.
    pub bytes_per_second: u64,
    /// Errors that were retried.
    pub retries: u64,
    /// The last of them.
    pub last_retry: Option<String>,
    /// The number of runs that each error has ended, by its code.
    pub errors: BTreeMap<&'static str, u64>,
    /// Set while the component runs without progress.
    pub trouble: Option<ErrorStreakSummary>,
}
