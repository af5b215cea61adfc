//! Remembers how a run has failed, so that the next run starts with fewer lanes.

use std::{ops::Range, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// For how long a failure counts.
const FAILURE_LIFETIME: Duration = Duration::from_secs(60);
/// Longer would let the backlog grow, which brings more conflicts.
const UNBATCHED_PERIOD: Duration = Duration::from_secs(5);

/// The destination's last transient failure. For one minute after it, a run with adaptive concurrency starts with a
/// quarter fewer lanes than the failed run had. A run with a fixed number applies transactions that have failed twice
/// serially, because they could deadlock in the same way for ever. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct FailureMemory(Arc<Mutex<PastFailures>>);

#[derive(Debug, Default)]
struct PastFailures {
    /// The time of the last one, and its number of lanes.
    last: Option<(Instant, usize)>,
    /// The watermarks at which transactions of the last run that met a lock conflict are still to be applied.
    contended: Range<u64>,
    /// Some of them had met one before.
    is_repeated: bool,
}

impl FailureMemory {
    fn past(&self) -> MutexGuard<'_, PastFailures> {
        self.0.lock()
    }

    pub(crate) fn note(&self, lanes: usize) {
        self.past().last = Some((Instant::now(), lanes));
    }

    /// Notes a lock conflict at the watermark `applied`. `run` reaches from its run's first watermark to its last transaction.
    pub(crate) fn note_contention(&self, run: Range<u64>, applied: u64) {
        let mut past = self.past();
        past.is_repeated = past.contended.contains(&applied);
        // A serial run that fails has not begun all of them.
        let end = if past.is_repeated { past.contended.end } else { 0 };
        past.contended = run.start..run.end.max(end);
    }

    /// The last transaction that a run from this watermark must apply serially, because lanes have blocked each other twice.
    pub(crate) fn serial_through(&self, applied: u64) -> Option<u64> {
        let past = self.past();
        (past.is_repeated && past.contended.contains(&applied)).then_some(past.contended.end)
    }

    /// Until when a deadlock with other writers of the same rows is avoided by small transactions.
    pub(crate) fn unbatched_until(&self) -> Option<Instant> {
        self.past().last.map(|(at, _)| at + UNBATCHED_PERIOD)
    }

    /// How many lanes there were, while it counts.
    pub(crate) fn lanes(&self) -> Option<usize> {
        let (at, lanes) = self.past().last?;
        (at.elapsed() < FAILURE_LIFETIME).then_some(lanes)
    }
}
