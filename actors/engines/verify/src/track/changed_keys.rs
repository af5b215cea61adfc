//! The set of keys that have changed and have not been verified equal since. No I/O.

use std::collections::HashMap;

use oms_core::Row;

use super::UntrackedReason;
use crate::{DifferenceKey, Side};

/// Bytes that all keys may take.
const MAX_BYTES: usize = 64 << 20;
/// The memory overhead of a key, beside its bytes.
const KEY_OVERHEAD_BYTES: usize = 128;
/// Comparisons in a row, with no change in between, after which a row counts as different.
const CONFIRMATIONS: u32 = 3;

/// A changed key.
#[derive(Clone, Debug)]
pub(super) struct ChangedKey {
    /// The side whose column types the values have.
    pub(super) side: Side,
    pub(super) key: Row,
    /// The round in which it was last seen in a log.
    pub(super) round: u64,
    /// How often it has differed since.
    pub(super) misses: u32,
    /// The key is not compared again before the changes of this round are applied.
    pub(super) retry_after: u64,
}

/// The number of a foreign key, and the values that a parent had for it.
pub(super) type ParentKey = (usize, Row);

impl ChangedKey {
    pub(super) fn new(side: Side, key: Row, round: u64) -> Self {
        Self {
            side,
            key,
            round,
            misses: 0,
            retry_after: 0,
        }
    }

    pub(super) fn differs(&self) -> bool {
        self.misses >= CONFIRMATIONS
    }

    pub(super) fn difference_key(&self) -> DifferenceKey {
        DifferenceKey::Key {
            side: self.side,
            key: self.key.clone(),
        }
    }
}

/// The changed keys of one table, by their identity.
#[derive(Debug, Default)]
pub(super) struct TableKeys {
    pub(super) keys: HashMap<Vec<u8>, ChangedKey>,
    /// Parents whose children in this table may have changed unlogged, with the last round in which each was noted.
    pub(super) parents: HashMap<ParentKey, u64>,
    /// An action may have deleted rows since tracking began.
    pub(super) has_unlogged_deletes: bool,
    pub(super) untracked: Option<UntrackedReason>,
    bytes: usize,
}

/// The changed keys of all tracked tables, by table index.
#[derive(Debug)]
pub(super) struct ChangedKeys {
    tables: Vec<TableKeys>,
    bytes: usize,
    most_bytes: usize,
}

fn weight(identity: &[u8]) -> usize {
    2 * identity.len() + KEY_OVERHEAD_BYTES
}

impl ChangedKeys {
    pub(super) fn new(tables: usize) -> Self {
        Self {
            tables: std::iter::repeat_with(TableKeys::default).take(tables).collect(),
            bytes: 0,
            most_bytes: MAX_BYTES,
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &TableKeys)> {
        self.tables.iter().enumerate()
    }

    pub(super) fn is_tracked(&self, table: usize) -> bool {
        self.tables.get(table).is_some_and(|t| t.untracked.is_none())
    }

    pub(super) fn untracked(&self, table: usize) -> Option<&UntrackedReason> {
        self.tables.get(table)?.untracked.as_ref()
    }

    pub(super) fn holds(&self, table: usize, identity: &[u8]) -> bool {
        self.tables
            .get(table)
            .is_some_and(|t| t.keys.contains_key(identity))
    }

    /// Notes a change. When there is no room, the table with the most keys is given up.
    pub(super) fn note(&mut self, table: usize, identity: Vec<u8>, changed: ChangedKey) {
        let Some(of) = self.tables.get_mut(table).filter(|t| t.untracked.is_none()) else {
            return;
        };
        let weight = weight(&identity);
        if of.keys.insert(identity, changed).is_none() {
            of.bytes += weight;
            self.bytes += weight;
        }
        self.make_room();
    }

    /// Notes a parent whose children in the table are to be compared.
    pub(super) fn note_parent(&mut self, table: usize, parent: ParentKey, round: u64) {
        let Some(of) = self.tables.get_mut(table).filter(|t| t.untracked.is_none()) else {
            return;
        };
        let weight = weight(parent.1.as_bytes());
        let round = of.parents.get(&parent).map_or(round, |noted| round.max(*noted));
        if of.parents.insert(parent, round).is_none() {
            of.bytes += weight;
            self.bytes += weight;
        }
        self.make_room();
    }

    pub(super) fn forget_parent(&mut self, table: usize, parent: &ParentKey) {
        if let Some(of) = self.tables.get_mut(table)
            && of.parents.remove(parent).is_some()
        {
            of.bytes -= weight(parent.1.as_bytes());
            self.bytes -= weight(parent.1.as_bytes());
        }
    }

    pub(super) fn note_unlogged_deletes(&mut self, table: usize) {
        if let Some(of) = self.tables.get_mut(table) {
            of.has_unlogged_deletes = true;
        }
    }

    pub(super) fn has_unlogged_deletes(&self, table: usize) -> bool {
        self.tables.get(table).is_some_and(|t| t.has_unlogged_deletes)
    }

    /// A table without a key has got a running sum, which covers its earlier changes.
    pub(super) fn track_by_sum(&mut self, table: usize) {
        if let Some(of) = self.tables.get_mut(table) {
            of.untracked.take_if(|why| *why == UntrackedReason::NoKey);
        }
    }

    fn make_room(&mut self) {
        if self.bytes > self.most_bytes
            && let Some((fullest, _)) = self.iter().max_by_key(|(_, t)| t.bytes)
        {
            self.untrack(fullest, &UntrackedReason::TooManyChanges);
        }
    }

    /// Notes how a comparison of the key came out.
    pub(super) fn compared(&mut self, table: usize, identity: &[u8], equal: bool, retry_after: u64) {
        let Some(of) = self.tables.get_mut(table) else {
            return;
        };
        if !equal {
            if let Some(changed) = of.keys.get_mut(identity) {
                changed.misses = changed.misses.saturating_add(1);
                changed.retry_after = retry_after;
            }
        } else if of.keys.remove(identity).is_some() {
            of.bytes -= weight(identity);
            self.bytes -= weight(identity);
        }
    }

    /// Gives a table up. DDL is the reason that counts most: it explains a verification that fails. The lack of a key counts
    /// least: a running sum makes up for it.
    pub(super) fn untrack(&mut self, table: usize, why: &UntrackedReason) {
        let Some(of) = self.tables.get_mut(table) else {
            return;
        };
        let is_replaced = of
            .untracked
            .as_ref()
            .is_none_or(|known| *known == UntrackedReason::NoKey);
        if is_replaced || *why == UntrackedReason::Ddl {
            self.bytes -= of.bytes;
            *of = TableKeys {
                untracked: Some(why.clone()),
                ..TableKeys::default()
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{RowBuilder, Value};

    use super::*;

    fn note(keys: &mut ChangedKeys, table: usize, id: u8) {
        let key = RowBuilder::build([Value::Int(id.into())].into_iter()).unwrap();
        keys.note(table, vec![id], ChangedKey::new(Side::Source, key, 1));
    }

    #[test]
    fn the_fullest_table_makes_room() {
        let mut keys = ChangedKeys::new(2);
        keys.most_bytes = 10 * weight(&[0]);
        for id in (0..8).chain(0..8) {
            note(&mut keys, 1, id);
        }
        note(&mut keys, 0, 0);
        note(&mut keys, 0, 1);
        assert!(keys.is_tracked(0) && keys.is_tracked(1));
        note(&mut keys, 0, 2);
        assert_eq!(keys.tables[1].untracked, Some(UntrackedReason::TooManyChanges));
        assert_eq!((keys.tables[0].keys.len(), keys.bytes), (3, 3 * weight(&[0])));
    }

    #[test]
    fn a_change_voids_the_comparisons_before_it() {
        let mut keys = ChangedKeys::new(1);
        note(&mut keys, 0, 1);
        for _ in 0..CONFIRMATIONS {
            keys.compared(0, &[1], false, 0);
        }
        assert!(keys.tables[0].keys[&vec![1]].differs());
        note(&mut keys, 0, 1);
        assert!(!keys.tables[0].keys[&vec![1]].differs());
        keys.compared(0, &[1], true, 0);
        assert_eq!((keys.tables[0].keys.len(), keys.bytes), (0, 0));
    }
}
