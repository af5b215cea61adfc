//! Running sums over the rows of tables without a key. No I/O.

use std::{cmp::Ordering, collections::BTreeMap};

use oms_core::Position;

use crate::{Side, scan::RowSum};

/// The sum of a table's rows at the source, less that at the destination.
#[derive(Clone, Debug)]
struct RunningSum {
    difference: RowSum,
    /// For source and destination: transactions up to here are in the snapshot, or were added.
    through: [Position; 2],
    /// The rows of the snapshots are in it, not only the changes since.
    is_complete: bool,
}

/// The running sums of all tables that have one, by place.
#[derive(Debug, Default)]
pub(super) struct RunningSums(BTreeMap<usize, RunningSum>);

impl RunningSums {
    /// Begins to add the changes after two snapshots.
    pub(super) fn begin(&mut self, table: usize, snapshots: [Position; 2]) {
        let sum = RunningSum {
            difference: RowSum::default(),
            through: snapshots,
            is_complete: false,
        };
        self.0.insert(table, sum);
    }

    /// Adds the difference between the snapshots. False: the sum was given up meanwhile.
    pub(super) fn complete(&mut self, table: usize, difference: RowSum) -> bool {
        let Some(sum) = self.0.get_mut(&table) else {
            return false;
        };
        (sum.difference, sum.is_complete) = (sum.difference.plus(difference), true);
        true
    }

    pub(super) fn remove(&mut self, table: usize) {
        self.0.remove(&table);
    }

    pub(super) fn is_complete(&self, table: usize) -> bool {
        self.0.get(&table).is_some_and(|sum| sum.is_complete)
    }

    /// Adds what a transaction did to a table, once, even if it is read again. False: the table has no sum, or no longer.
    pub(super) fn commit(&mut self, table: usize, side: Side, position: &Position, change: RowSum) -> bool {
        let Some(sum) = self.0.get_mut(&table) else {
            return false;
        };
        let [source, destination] = &mut sum.through;
        let (through, added) = match side {
            Side::Source => (source, sum.difference.plus(change)),
            Side::Destination => (destination, sum.difference.minus(change)),
        };
        match position.partial_cmp(&*through) {
            Some(Ordering::Greater) => (*through, sum.difference) = (position.clone(), added),
            Some(_) => {}
            None => {
                self.0.remove(&table);
                return false;
            }
        }
        true
    }

    /// The differences at the positions that the logs are read to. A table whose snapshot is later has none yet.
    pub(super) fn at(&self, positions: &[Position; 2]) -> BTreeMap<usize, RowSum> {
        let known = self.0.iter().filter(|(_, sum)| {
            sum.is_complete && sum.through.iter().zip(positions).all(|(sum, read)| sum <= read)
        });
        known.map(|(table, sum)| (*table, sum.difference)).collect()
    }
}

#[cfg(test)]
mod tests {
    use oms_core::testing::numbered_position as at;

    use super::*;

    fn row(byte: u8) -> RowSum {
        let mut sum = RowSum::default();
        sum.add(&[byte; 32]);
        sum
    }

    #[test]
    fn a_transaction_counts_once_and_only_after_its_snapshot() {
        let mut sums = RunningSums::default();
        assert!(!sums.commit(0, Side::Source, &at(1), row(1)));
        // The source's snapshot has a row that reaches the destination later.
        sums.begin(0, [at(5), at(3)]);
        assert!(sums.commit(0, Side::Source, &at(5), row(1)));
        assert!(sums.at(&[at(5), at(3)]).is_empty());
        assert!(sums.complete(0, row(1)));
        assert!(sums.at(&[at(4), at(3)]).is_empty());
        assert_eq!(sums.at(&[at(5), at(3)])[&0], row(1));
        for _ in 0..2 {
            assert!(sums.commit(0, Side::Destination, &at(4), row(1)));
        }
        assert_eq!(sums.at(&[at(5), at(4)])[&0], RowSum::default());
    }
}
