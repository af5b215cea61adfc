//! Suspends server-side checksums for a table while they fail to save reads.

use std::sync::atomic::{AtomicI32, Ordering};

/// Chunks in a row that may have to be read all the same before digests are left out for a while.
const MAX_MISSES: i32 = 16;
/// Chunks that are then read at once.
const SUSPENDED_CHUNKS: i32 = 64;

/// Tracks whether checksums have recently saved reads for one table. Shared by concurrent workers. It affects speed
/// only.
#[derive(Debug, Default)]
pub(crate) struct ChecksumHeuristic {
    /// Up with each chunk that had to be read all the same, down with each that had not. Below zero it rests.
    missed: AtomicI32,
}

impl ChecksumHeuristic {
    /// Whether the next chunk should be digested.
    pub(crate) fn is_wanted(&self) -> bool {
        if self.missed.load(Ordering::Relaxed) < 0 {
            // At the end of the rest one more miss brings the next one.
            let rested = self.missed.fetch_add(1, Ordering::Relaxed) + 1;
            if rested >= 0 {
                self.missed.store(MAX_MISSES - 1, Ordering::Relaxed);
            }
            return false;
        }
        true
    }

    /// Digests spared reading most rows of a chunk.
    pub(crate) fn record_hit(&self) {
        let down = |missed: i32| (missed > 0).then(|| missed - 1);
        let _ = self.missed.try_update(Ordering::Relaxed, Ordering::Relaxed, down);
    }

    /// Checksums did not spare reading a chunk's rows.
    pub(crate) fn record_miss(&self) {
        if self.missed.fetch_add(1, Ordering::Relaxed) + 1 >= MAX_MISSES {
            self.missed.store(-SUSPENDED_CHUNKS, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differing_chunks_bring_a_rest_and_equal_ones_end_it() {
        let digesting = ChecksumHeuristic::default();
        for _ in 0..MAX_MISSES {
            assert!(digesting.is_wanted());
            digesting.record_miss();
        }
        for _ in 0..SUSPENDED_CHUNKS {
            assert!(!digesting.is_wanted());
        }
        assert!(digesting.is_wanted());
        digesting.record_miss();
        assert!(!digesting.is_wanted());
        for _ in 1..SUSPENDED_CHUNKS {
            assert!(!digesting.is_wanted());
        }
        for _ in 0..2 * MAX_MISSES {
            assert!(digesting.is_wanted());
            digesting.record_hit();
        }
        for _ in 1..MAX_MISSES {
            digesting.record_miss();
            assert!(digesting.is_wanted());
        }
    }
}
