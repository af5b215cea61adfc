//! Counters of the rows and changes that filters excluded.

use std::sync::atomic::{AtomicU64, Ordering};

/// Lock-free counters of the rows and changes excluded by row and change-kind filters since the component started.
#[derive(Debug, Default)]
pub struct FilterCounters {
    rows: AtomicU64,
    filtered: AtomicU64,
    unwanted: AtomicU64,
    entered: AtomicU64,
    left: AtomicU64,
}

/// The values of [`FilterCounters`] at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FilterCounts {
    /// Rows of the snapshot that were read and for which the filter is not true.
    pub rows: u64,
    /// Changes of rows for which the filter is true neither before nor after.
    pub filtered: u64,
    /// Changes of kinds that are not applied.
    pub unwanted: u64,
    /// Updates that became inserts, because the filter is true only afterwards.
    pub entered: u64,
    /// Updates that became deletes, because the filter was true only before.
    pub left: u64,
}

impl FilterCounters {
    /// The totals now.
    pub fn read(&self) -> FilterCounts {
        let read = |n: &AtomicU64| n.load(Ordering::Relaxed);
        FilterCounts {
            rows: read(&self.rows),
            filtered: read(&self.filtered),
            unwanted: read(&self.unwanted),
            entered: read(&self.entered),
            left: read(&self.left),
        }
    }

    /// Returns the count of [`FilterCounts::rows`] and resets it, for a shard that passes it on.
    pub fn take_rows(&self) -> u64 {
        self.rows.swap(0, Ordering::Relaxed)
    }

    /// Adds to the totals.
    pub fn add(&self, counts: FilterCounts) {
        for (total, n) in [
            (&self.rows, counts.rows),
            (&self.filtered, counts.filtered),
            (&self.unwanted, counts.unwanted),
            (&self.entered, counts.entered),
            (&self.left, counts.left),
        ] {
            if n > 0 {
                total.fetch_add(n, Ordering::Relaxed);
            }
        }
    }
}

impl FilterCounts {
    /// Summarizes the counts; empty if there are none.
    pub fn words(&self) -> String {
        let parts = [
            (self.rows, "row", "filtered out"),
            (self.filtered, "change", "filtered out"),
            (self.unwanted, "change", "of kinds that are not applied"),
            (self.entered, "update", "that brought a row into the filter"),
            (self.left, "update", "that took a row out of the filter"),
        ];
        let phrases: Vec<_> = parts
            .iter()
            .filter(|(n, ..)| *n > 0)
            .map(|(n, noun, what)| format!("{n} {noun}{} {what}", if *n == 1 { "" } else { "s" }))
            .collect();
        phrases.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_filtered_row_is_singular() {
        let counts = FilterCounts {
            rows: 1,
            filtered: 2,
            ..Default::default()
        };
        assert_eq!(counts.words(), "1 row filtered out, 2 changes filtered out");
    }
}
