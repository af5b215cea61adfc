//! The tables with differences that the rule does not decide. They are scanned again until a person has made them equal.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

/// The least pause between two scans of such a table.
const MIN_RESCAN_PAUSE: Duration = Duration::from_secs(60);
/// The pause is at least this many times the last scan's duration.
const PAUSE_FACTOR: u32 = 20;

struct TableDifference {
    last_seen: Instant,
    /// `None` while a scan is asked for.
    scan_at: Option<Instant>,
}

/// By table.
#[derive(Default)]
pub(super) struct UndecidedDifferences(BTreeMap<u32, TableDifference>);

impl UndecidedDifferences {
    /// Returns whether the table was not known to differ.
    pub(super) fn note(&mut self, table: u32, now: Instant) -> bool {
        let is_new = !self.0.contains_key(&table);
        let known = self.0.entry(table).or_insert(TableDifference {
            last_seen: now,
            scan_at: Some(now + MIN_RESCAN_PAUSE),
        });
        known.last_seen = now;
        is_new
    }

    /// A scan is settled. The table is equal if no difference was seen since that began.
    pub(super) fn scanned(&mut self, table: u32, began: Instant, now: Instant) {
        let Some(known) = self.0.get_mut(&table) else {
            return;
        };
        if known.last_seen < began {
            self.0.remove(&table);
        } else {
            known.scan_at = Some(now + MIN_RESCAN_PAUSE.max(now.duration_since(began) * PAUSE_FACTOR));
        }
    }

    /// Takes the tables whose next scan is due.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<u32> {
        let mut due = Vec::new();
        for (table, known) in &mut self.0 {
            if known.scan_at.take_if(|at| *at <= now).is_some() {
                due.push(*table);
            }
        }
        due
    }

    pub(super) fn contains(&self, table: u32) -> bool {
        self.0.contains_key(&table)
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = u32> {
        self.0.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_scan_without_differences_clears_a_table() {
        let (start, mut differences) = (Instant::now(), UndecidedDifferences::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(differences.note(7, at(1)) && !differences.note(7, at(2)));
        differences.scanned(7, at(0), at(10));
        assert!(differences.take_due(at(209)).is_empty());
        assert_eq!(differences.take_due(at(210)), [7]);
        assert!(differences.take_due(at(211)).is_empty());
        differences.scanned(7, at(210), at(220));
        assert_eq!(differences.tables().count(), 0);
    }
}
