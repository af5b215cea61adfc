//! Extracts the key locks of a transaction from its changed rows.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use oms_core::{ApplyMode, CascadeGraph, Row, RowOp, TableName, TablePair, Value};
use smallvec::SmallVec;

use super::{
    fold::FoldOutcome,
    hash::KeyHash,
    specs::{self, ForeignKeyEdge, LockSpec},
};
use crate::ApplyError;

/// A value that a transaction touches, as a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyLock {
    /// Equal for values that the destination may treat as equal.
    pub hash: u64,
    /// Two shared locks do not conflict.
    pub shared: bool,
}

/// The locks of one transaction, ordered by hash and deduplicated. A lock requested as both shared and exclusive is
/// exclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionKeys {
    locks: Vec<KeyLock>,
}

impl TransactionKeys {
    /// From locks in any order.
    pub fn new(mut locks: Vec<KeyLock>) -> Self {
        // Exclusive sorts first, and of one hash the first stays.
        locks.sort_unstable();
        locks.dedup_by_key(|lock| lock.hash);
        Self { locks }
    }

    /// The locks, ascending by hash.
    pub fn locks(&self) -> &[KeyLock] {
        &self.locks
    }
}

/// Finds the locks of changed rows. Pure; one for all transactions.
#[derive(Debug)]
pub struct KeyExtractor {
    pairs: Arc<Vec<TablePair>>,
    /// By table number. Each is derived at the table's first change, because every DDL statement needs a new extractor.
    tables: Vec<OnceLock<TableLocks>>,
    /// The table numbers, in the order of the destinations' names.
    by_destination: Vec<usize>,
    /// The lock of each table in [`CascadeGraph::groups`].
    groups: OnceLock<BTreeMap<u32, u64>>,
    edge_specs: BTreeMap<u32, Vec<LockSpec>>,
    unlogged_keys: bool,
    /// Changes with [`RowOp::cascades`] are range deletes, which lock their range.
    range_deletes: bool,
}

#[derive(Debug)]
struct TableLocks {
    name: TableName,
    specs: Vec<LockSpec>,
    row_key: Option<Vec<usize>>,
    /// The lock of the tables that an action of a foreign key on this one may change, if there are such actions.
    group: Option<u64>,
}

impl KeyExtractor {
    /// For the tables of a component in the order of their numbers, and the foreign keys between
    /// them that the destination checks.
    pub fn new(pairs: Arc<Vec<TablePair>>, edges: &[ForeignKeyEdge]) -> Self {
        let mut by_destination: Vec<usize> = (0..pairs.len()).collect();
        by_destination.sort_by_key(|number| pairs.get(*number).map(|pair| &pair.destination.name));
        Self {
            tables: pairs.iter().map(|_| OnceLock::new()).collect(),
            by_destination,
            groups: OnceLock::new(),
            edge_specs: specs::of_edges(&pairs, edges),
            pairs,
            unlogged_keys: false,
            range_deletes: false,
        }
    }

    /// Adapts the extractor to a log that may lack the old values of any key but the row key, whatever the tables'
    /// definitions say now.
    #[must_use]
    pub fn with_unlogged_keys(mut self) -> Self {
        self.unlogged_keys = true;
        self
    }

    /// Adapts the extractor to a log with range deletes. Each names at least the leading column of its table's row key,
    /// so changes conflict if they agree in that column.
    #[must_use]
    pub fn with_range_deletes(mut self) -> Self {
        self.range_deletes = true;
        self
    }

    fn table(&self, number: u32) -> Option<&TableLocks> {
        let pair = self.pairs.get(number as usize)?;
        Some(
            self.tables
                .get(number as usize)?
                .get_or_init(|| self.derive(number, pair)),
        )
    }

    fn derive(&self, number: u32, pair: &TablePair) -> TableLocks {
        let row_key = pair.source.row_key_columns();
        let mut specs = specs::build(pair, self.writers_of(&pair.destination.name));
        specs.extend(self.edge_specs.get(&number).into_iter().flatten().cloned());

        if self.unlogged_keys {
            for spec in &mut specs {
                spec.may_be_unlogged = !spec.always;
            }
        }
        if self.range_deletes {
            let leading = row_key.as_ref().and_then(|key| key.first().copied());
            specs = specs::of_ranges(&specs, leading).into_iter().collect();
        }

        TableLocks {
            name: pair.source.name.clone(),
            specs,
            row_key,
            group: self.group_of(number, pair),
        }
    }

    /// The tables with this destination.
    fn writers_of(&self, destination: &TableName) -> impl Iterator<Item = &TablePair> {
        let first = self.by_destination.partition_point(|number| {
            self.pairs
                .get(*number)
                .is_some_and(|pair| pair.destination.name < *destination)
        });
        let pairs = self
            .by_destination
            .iter()
            .skip(first)
            .filter_map(|number| self.pairs.get(*number));
        pairs.take_while(move |pair| pair.destination.name == *destination)
    }

    fn group_of(&self, number: u32, pair: &TablePair) -> Option<u64> {
        if pair.source.cascades.is_empty() {
            return None;
        }
        self.groups
            .get_or_init(|| group_locks(&self.pairs))
            .get(&number)
            .copied()
    }

    /// The locks of a transaction.
    ///
    /// # Errors
    /// [`ApplyError::PartialImage`] when an image does not carry a column of a key,
    /// [`ApplyError::Protocol`] for a table number that does not exist.
    pub fn extract(&self, ops: &[RowOp]) -> Result<TransactionKeys, ApplyError> {
        let mut locks = Vec::with_capacity(ops.len() * 2);
        for op in ops {
            let table = self
                .table(op.table)
                .ok_or_else(|| ApplyError::Protocol(format!("a change of table number {}", op.table)))?;
            // Which rows an action changes is not known here, so it excludes every change of the tables that it can reach.
            let shared = !op.cascades;
            locks.extend(table.group.map(|hash| KeyLock { hash, shared }));
            if op.cascades && !self.range_deletes {
                continue;
            }
            for spec in &table.specs {
                // The key as a whole: a change whose old value is not logged may free any value.
                let mut whole_key = spec.may_be_unlogged.then_some(KeyLock {
                    hash: spec.seed,
                    shared: true,
                });
                match (table.locks_of(spec, op, &mut locks), &mut whole_key) {
                    // Also in safe mode: whoever takes the freed value may be applied strictly.
                    (Err(ApplyError::PartialImage { .. }), Some(lock)) => lock.shared = false,
                    // The row's other unique values need no lock: in safe mode, whoever takes one replaces the row.
                    (Err(ApplyError::PartialImage { .. }), _) if table.is_safe_delete_by_key(op) => {}
                    (other, _) => other?,
                }
                locks.extend(whole_key);
            }
        }
        Ok(TransactionKeys::new(locks))
    }
}

fn group_locks(pairs: &[TablePair]) -> BTreeMap<u32, u64> {
    let mut locks = Vec::new();
    for (number, group) in (0u64..).zip(CascadeGraph::of(pairs).groups()) {
        let mut hash = KeyHash::new(3);
        hash.number(number);
        locks.extend(group.into_iter().map(|table| (table, hash.finish())));
    }
    BTreeMap::from_iter(locks)
}

impl TableLocks {
    fn is_safe_delete_by_key(&self, op: &RowOp) -> bool {
        let (Some(key), Some(before), None) = (&self.row_key, &op.before, &op.after) else {
            return false;
        };
        op.mode == ApplyMode::Safe && key.iter().all(|column| !before.get(*column).is_absent())
    }

    fn locks_of(&self, spec: &LockSpec, op: &RowOp, locks: &mut Vec<KeyLock>) -> Result<(), ApplyError> {
        match (&op.before, &op.after) {
            (Some(before), Some(after)) => {
                let same = spec.parts.iter().all(|part| {
                    part.column.is_some_and(|c| {
                        matches!(after.get(c), Value::Absent) && !matches!(before.get(c), Value::Absent)
                            || before.cell(c) == after.cell(c) && !matches!(after.get(c), Value::Absent)
                    })
                });
                if !same || spec.always {
                    self.lock(spec, before, None, locks)?;
                }
                if !same {
                    self.lock(spec, after, Some(before), locks)?;
                }
                Ok(())
            }
            (Some(row), None) | (None, Some(row)) => self.lock(spec, row, None, locks),
            (None, None) => Err(ApplyError::Protocol(format!(
                "a change of {} without images",
                self.name
            ))),
        }
    }

    /// The locks of one image. Columns that it lacks are those of `fallback`: an update's after
    /// image carries what changed.
    fn lock(
        &self,
        spec: &LockSpec,
        row: &Row,
        fallback: Option<&Row>,
        locks: &mut Vec<KeyLock>,
    ) -> Result<(), ApplyError> {
        let mut fixed = KeyHash::new(spec.seed);
        let mut later: SmallVec<usize, 4> = SmallVec::new();
        for (number, part) in spec.parts.iter().enumerate() {
            if part.has_wild_values() {
                later.push(number);
                continue;
            }
            match self.add(part, row, fallback, &mut fixed)? {
                FoldOutcome::Null => return Ok(()),
                // Left out: equal keys stay equal without it.
                FoldOutcome::Hashed | FoldOutcome::Wild | FoldOutcome::Absent => {}
            }
        }
        let mut exact = fixed;
        let mut wild = false;
        for part in later.iter().filter_map(|n| spec.parts.get(*n)) {
            match self.add(part, row, fallback, &mut exact)? {
                FoldOutcome::Null => return Ok(()),
                FoldOutcome::Hashed => {}
                FoldOutcome::Wild | FoldOutcome::Absent => wild = true,
            }
        }
        if spec.wildcard {
            let mut any = fixed;
            any.number(u64::MAX - 1);
            locks.push(KeyLock {
                hash: any.finish(),
                // Also a referencing row excludes everybody when its value is wild: the referenced
                // one may hold the wildcard shared.
                shared: !wild,
            });
        }
        if !wild {
            locks.push(KeyLock {
                hash: exact.finish(),
                shared: spec.shared,
            });
        }
        Ok(())
    }

    fn add(
        &self,
        part: &specs::LockKeyColumn,
        row: &Row,
        fallback: Option<&Row>,
        hash: &mut KeyHash,
    ) -> Result<FoldOutcome, ApplyError> {
        let Some(column) = part.column else {
            return Ok(FoldOutcome::Wild);
        };
        let mut from = row;
        if let (Value::Absent, Some(other)) = (row.get(column), fallback) {
            from = other;
        }
        let folded = part
            .fold
            .add(from.cell(column), from.get(column), part.prefix, hash);
        match folded {
            FoldOutcome::Absent if part.fold != super::fold::FoldRule::Constant => {
                Err(ApplyError::PartialImage {
                    table: self.name.clone(),
                    column,
                })
            }
            other => Ok(other),
        }
    }
}
