//! The set of keys that have changed and have not been verified equal since. No I/O.

use std::collections::HashMap;

use oms_core::Row;

use super::UntrackedReason;
use crate::{DifferenceKey, Side};

/// Bytes that all keys may take.
const MOST_BYTES: usize = 64 << 20;
/// What a key takes beside its bytes.
const OVERHEAD: usize = 128;
/// Comparisons in a row, with no change in between, after which a row counts as different.
const PROVING: u32 = 3;

/// A changed key.
#[derive(Clone, Debug)]
pub(super) struct ChangedKey {
    /// Whose columns the values are of.
    pub(super) side: Side,
    pub(super) key: Row,
    /// The round in which it was last seen in a log.
    pub(super) round: u64,
    /// How often it has differed since.
    pub(super) misses: u32,
}

impl ChangedKey {
    pub(super) fn differs(&self) -> bool {
        self.misses >= PROVING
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
    2 * identity.len() + OVERHEAD
}

impl ChangedKeys {
    pub(super) fn new(tables: usize) -> Self {
        Self {
            tables: std::iter::repeat_with(TableKeys::default).take(tables).collect(),
            bytes: 0,
            most_bytes: MOST_BYTES,
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &TableKeys)> {
        self.tables.iter().enumerate()
    }

    pub(super) fn is_tracked(&self, table: usize) -> bool {
        self.tables.get(table).is_some_and(|t| t.untracked.is_none())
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
        if self.bytes > self.most_bytes
            && let Some((fullest, _)) = self.iter().max_by_key(|(_, t)| t.bytes)
        {
            self.untrack(fullest, &UntrackedReason::TooManyChanges);
        }
    }

    /// Notes how a comparison of the key came out.
    pub(super) fn compared(&mut self, table: usize, identity: &[u8], equal: bool) {
        let Some(of) = self.tables.get_mut(table) else {
            return;
        };
        if !equal {
            if let Some(changed) = of.keys.get_mut(identity) {
                changed.misses = changed.misses.saturating_add(1);
            }
        } else if of.keys.remove(identity).is_some() {
            of.bytes -= weight(identity);
            self.bytes -= weight(identity);
        }
    }

    /// Gives a table up. DDL is the reason that counts most: it explains a verification that fails.
    pub(super) fn untrack(&mut self, table: usize, why: &UntrackedReason) {
        let Some(of) = self.tables.get_mut(table) else {
            return;
        };
        if of.untracked.is_none() || *why == UntrackedReason::Ddl {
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
        let changed = ChangedKey {
            side: Side::Source,
            key: RowBuilder::build([Value::Int(id.into())].into_iter()).unwrap(),
            round: 1,
            misses: 0,
        };
        keys.note(table, vec![id], changed);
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
        for _ in 0..PROVING {
            keys.compared(0, &[1], false);
        }
        assert!(keys.tables[0].keys[&vec![1]].differs());
        note(&mut keys, 0, 1);
        assert!(!keys.tables[0].keys[&vec![1]].differs());
        keys.compared(0, &[1], true);
        assert_eq!((keys.tables[0].keys.len(), keys.bytes), (0, 0));
    }
}
