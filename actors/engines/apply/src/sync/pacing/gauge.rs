//! Tracks the memory used by rows in the apply engine.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// The current and peak bytes of rows that were read from the feed and are not yet written.
#[derive(Debug, Default)]
pub(crate) struct MemoryGauge {
    now: AtomicUsize,
    peak: AtomicUsize,
    fell: Notify,
}

impl MemoryGauge {
    pub(crate) fn add(&self, bytes: usize) {
        let now = self.now.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.peak.fetch_max(now, Ordering::Relaxed);
    }

    pub(crate) fn remove(&self, bytes: usize) {
        self.now.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Removes what a lane has written, and wakes who waits for that.
    pub(crate) fn release(&self, bytes: usize) {
        self.remove(bytes);
        self.fell.notify_one();
    }

    /// Waits for a release; one since the last call counts.
    pub(crate) async fn released(&self) {
        self.fell.notified().await;
    }

    /// Bytes now.
    pub(crate) fn now(&self) -> usize {
        self.now.load(Ordering::Relaxed)
    }

    /// The most bytes at any time.
    pub(crate) fn peak(&self) -> usize {
        self.peak.load(Ordering::Relaxed)
    }
}
