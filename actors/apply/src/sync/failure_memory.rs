//! What a run that failed leaves to the next one.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// For how long a failure counts.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The destination's last transient failure. For a minute behind it a run that finds its number of lanes out
/// begins with a quarter fewer than had failed. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct FailureMemory(Arc<Mutex<Option<(Instant, usize)>>>);

impl FailureMemory {
    pub(super) fn note(&self, lanes: usize) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), lanes));
    }

    /// How many lanes there were, while it counts.
    pub(super) fn lanes(&self) -> Option<usize> {
        let (at, lanes) = (*self.0.lock().unwrap_or_else(PoisonError::into_inner))?;
        (at.elapsed() < REMEMBERED).then_some(lanes)
    }
}
