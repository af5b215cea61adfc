//! Remembers a failed run's lane count, so that the next run starts with fewer lanes.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// For how long a failure counts.
const FAILURE_LIFETIME: Duration = Duration::from_secs(60);
/// Longer would let the backlog grow, which brings more conflicts.
const UNBATCHED_PERIOD: Duration = Duration::from_secs(5);

/// The destination's last transient failure. For one minute after it, a run with adaptive concurrency starts with a
/// quarter fewer lanes than the failed run had. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct FailureMemory(Arc<Mutex<Option<(Instant, usize)>>>);

impl FailureMemory {
    pub(super) fn note(&self, lanes: usize) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), lanes));
    }

    /// Until when a deadlock with other writers of the same rows is avoided by small transactions.
    pub(super) fn unbatched_until(&self) -> Option<Instant> {
        let (at, _) = (*self.0.lock().unwrap_or_else(PoisonError::into_inner))?;
        Some(at + UNBATCHED_PERIOD)
    }

    /// How many lanes there were, while it counts.
    pub(super) fn lanes(&self) -> Option<usize> {
        let (at, lanes) = (*self.0.lock().unwrap_or_else(PoisonError::into_inner))?;
        (at.elapsed() < FAILURE_LIFETIME).then_some(lanes)
    }
}
