//! How many lanes write at a time.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Mutex, MutexGuard};

/// A lane that is given up may have work for minutes. It takes turns with one that stays, so that the destination is
/// relieved from its next batch on.
#[derive(Debug)]
pub(super) struct Permits {
    all: Vec<Mutex<()>>,
    /// From 1 to all.
    open: AtomicUsize,
}

impl Permits {
    pub(super) fn new(lanes: usize) -> Self {
        let lanes = lanes.max(1);
        Self {
            all: (0..lanes).map(|_| Mutex::new(())).collect(),
            open: AtomicUsize::new(lanes),
        }
    }

    pub(super) fn leave_open(&self, count: usize) {
        self.open.store(count.clamp(1, self.all.len()), Ordering::Relaxed);
    }

    /// First come, first served. Who waits here must have no open transaction, and who sits must not wait for another lane.
    pub(super) async fn take(&self, lane: u32) -> MutexGuard<'_, ()> {
        self.all[lane as usize % self.open.load(Ordering::Relaxed)]
            .lock()
            .await
    }
}
