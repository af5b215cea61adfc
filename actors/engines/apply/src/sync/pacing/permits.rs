//! Limits how many lanes write concurrently.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Mutex, MutexGuard};

/// Write permits for lanes. A deactivated lane may still have minutes of queued work. It shares a permit with an active
/// lane, so that the destination's load drops from its next batch on.
#[derive(Debug)]
pub(crate) struct WritePermits {
    all: Vec<Mutex<()>>,
    /// From 1 to all.
    open: AtomicUsize,
}

impl WritePermits {
    pub(crate) fn new(lanes: usize) -> Self {
        let lanes = lanes.max(1);
        Self {
            all: (0..lanes).map(|_| Mutex::new(())).collect(),
            open: AtomicUsize::new(lanes),
        }
    }

    pub(crate) fn leave_open(&self, count: usize) {
        self.open.store(count.clamp(1, self.all.len()), Ordering::Relaxed);
    }

    /// First come, first served. Who waits here must have no open transaction, and who sits must not wait for another lane.
    pub(crate) async fn take(&self, lane: u32) -> MutexGuard<'_, ()> {
        self.all[lane as usize % self.open.load(Ordering::Relaxed)]
            .lock()
            .await
    }
}
