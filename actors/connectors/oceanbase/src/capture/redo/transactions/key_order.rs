//! Puts the changes of a transaction into a form that a destination can take row by row. No I/O.
//!
//! OceanBase checks unique keys for many rows at once, so one row of a statement may take a value before another row frees it. That
//! other row is then deleted before the value is taken, and inserted again in the place of its update.
//!
//! The log has a delete and an insert for a REPLACE or ON DUPLICATE KEY UPDATE. Consumers act on deletes, and a group restarts its
//! counters, but that row was never gone. So both become one update, also if they were two statements.
//!
//! A very large transaction forgets the values that its emitted rows took. That stops only a later change that frees a value in one
//! of their tables, so inserts and updates that keep their keys go on.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use foldhash::fast::RandomState;
use oms_core::{Row, RowBuilder};

use super::{decoded_change::RowId, unique_keys::UniqueKeys};
use crate::capture::tenant::row_payload::DiffChange;

/// The changes of a large transaction that are held back. The server checks its keys after far fewer.
const WINDOW_BYTES: usize = 16 << 20;
/// The values and rows that are remembered, in about 170 MiB.
const MAX_ENTRIES: usize = 4 << 20;
/// The taken values that wait to be sorted.
const MAX_UNSORTED: usize = 64 << 10;

/// A change, with the index of its scope.
pub(super) type ScopeChange = (usize, DiffChange);

/// Rows exchange unique values with rows that were emitted already, or too many are changed to tell.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BeyondWindow;

/// The place of one change of the log.
#[derive(Debug)]
struct Slot {
    /// The deletes of later changes, whose values this one takes.
    early_deletes: Vec<ScopeChange>,
    change: Option<ScopeChange>,
    bytes: usize,
}

/// The hash of each value that was taken, with the change that took it. They are sorted only once a change frees a value, which
/// no insert does.
#[derive(Debug, Default)]
struct Takers {
    sorted: BTreeSet<(u64, usize)>,
    unsorted: Vec<(u64, usize)>,
    /// The tables in which a value was taken.
    tables: HashSet<u64, RandomState>,
    /// Those of them whose values may be forgotten.
    forgotten_tables: HashSet<u64, RandomState>,
}

impl Takers {
    fn len(&self) -> usize {
        self.sorted.len() + self.unsorted.len()
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn add(&mut self, table: u64, values: impl Iterator<Item = u64>, number: usize) {
        let earlier = self.unsorted.len();
        self.unsorted.extend(values.map(|value| (value, number)));
        if self.unsorted.len() > earlier {
            self.tables.insert(table);
        }

        if self.unsorted.len() >= MAX_UNSORTED {
            self.sort();
        }
    }

    fn sort(&mut self) {
        self.sorted.extend(self.unsorted.drain(..));
    }

    fn forget_before(&mut self, first_kept: usize) {
        self.sorted.retain(|(_, number)| *number >= first_kept);
        self.unsorted.retain(|(_, number)| *number >= first_kept);
        self.forgotten_tables.clone_from(&self.tables);
    }

    /// The first change from `since` on that has taken a value.
    fn first(&mut self, value: u64, since: usize) -> Option<usize> {
        self.sort();
        let mut takers = self.sorted.range((value, since)..=(value, usize::MAX));
        takers.next().map(|(_, number)| *number)
    }
}

/// Orders the changes of one transaction. They are numbered as they are pushed.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    slots: VecDeque<Slot>,
    /// The number of the first slot.
    released: usize,
    bytes: usize,
    takers: Takers,
    /// The last change of each row since the first value was taken.
    last_changes: HashMap<u64, usize, RandomState>,
    /// The deletes that an insert may join, by row key. All are of the last change's table.
    deletes: HashMap<Row, usize, RandomState>,
    last_table: u64,
    builder: RowBuilder,
}

impl KeyOrder {
    /// Adds the next change of the log.
    pub(super) fn push(
        &mut self,
        keys: &UniqueKeys,
        scope: usize,
        row: &RowId,
        change: DiffChange,
    ) -> Result<(), BeyondWindow> {
        let number = self.released + self.slots.len();
        let bytes = size_of::<Slot>() + change.size();
        if std::mem::replace(&mut self.last_table, keys.table_id) != keys.table_id && !self.deletes.is_empty()
        {
            self.deletes = HashMap::default();
        }

        let table = keys.table_id;
        let change = match change {
            DiffChange::Insert(after) => {
                let deleted = self.take_delete(keys, &after);
                self.takers.add(table, keys.values(&after, None), number);
                Some(match deleted {
                    Some(before) => DiffChange::Update { before, after },
                    None => DiffChange::Insert(after),
                })
            }
            DiffChange::Update { before, after } => {
                match self.latest_place(table, keys.values(&before, Some(&after)), row)? {
                    Some(place) => {
                        self.delete_early(place, scope, before)?;
                        self.takers.add(table, keys.values(&after, None), number);
                        Some(DiffChange::Insert(after))
                    }
                    None => {
                        self.takers.add(table, keys.values(&after, Some(&before)), number);
                        Some(DiffChange::Update { before, after })
                    }
                }
            }
            DiffChange::Delete(before) => match self.latest_place(table, keys.values(&before, None), row)? {
                Some(place) => {
                    self.delete_early(place, scope, before)?;
                    None
                }
                None => {
                    if let Some(key) = keys.row_key_of(&before, &mut self.builder) {
                        self.deletes.insert(key, number);
                    }
                    Some(DiffChange::Delete(before))
                }
            },
        };

        if !keys.is_empty() && !self.takers.is_empty() {
            self.last_changes.insert(row.checksum(), number);
        }
        self.bytes += bytes;
        self.slots.push_back(Slot {
            early_deletes: Vec::new(),
            change: change.map(|change| (scope, change)),
            bytes,
        });

        self.limit_entries(MAX_ENTRIES)
    }

    fn entries(&self) -> usize {
        self.takers.len() + self.last_changes.len()
    }

    /// Beyond the limit, forgets released changes until half of it is free.
    fn limit_entries(&mut self, limit: usize) -> Result<(), BeyondWindow> {
        if self.entries() <= limit {
            return Ok(());
        }

        // A forgotten row seems to have held its values from the start. Any taker that it finds by mistake is released too.
        let first_kept = self.released;
        self.last_changes.retain(|_, number| *number >= first_kept);
        if self.entries() > limit / 2 {
            self.takers.forget_before(first_kept);
        }

        match self.entries() > limit / 2 {
            true => Err(BeyondWindow),
            false => Ok(()),
        }
    }

    /// The change before which a row must free these values, if another row has taken one since this row's last change.
    fn latest_place(
        &mut self,
        table: u64,
        mut values: impl Iterator<Item = u64>,
        row: &RowId,
    ) -> Result<Option<usize>, BeyondWindow> {
        if self.takers.forgotten_tables.contains(&table) && values.next().is_some() {
            return Err(BeyondWindow);
        }

        let places = values.filter_map(|value| {
            let held_since = self
                .last_changes
                .get(&row.checksum())
                .map_or(0, |number| number + 1);
            self.takers.first(value, held_since)
        });
        Ok(places.min())
    }

    fn slot(&mut self, number: usize) -> Option<&mut Slot> {
        self.slots.get_mut(number.checked_sub(self.released)?)
    }

    fn delete_early(&mut self, place: usize, scope: usize, row: Row) -> Result<(), BeyondWindow> {
        let slot = self.slot(place).ok_or(BeyondWindow)?;
        slot.early_deletes.push((scope, DiffChange::Delete(row)));
        Ok(())
    }

    /// Removes the delete of the row that is inserted again, unless another row has taken one of its values meanwhile.
    fn take_delete(&mut self, keys: &UniqueKeys, inserted: &Row) -> Option<Row> {
        if self.deletes.is_empty() {
            return None;
        }
        let key = keys.row_key_of(inserted, &mut self.builder)?;
        let number = self.deletes.remove(&key)?;
        let deleted = self.slot(number)?.change.as_ref()?.1.row().clone();

        let is_taken = |value: u64| self.takers.first(value, number + 1).is_some();
        if keys.values(&deleted, None).any(is_taken) {
            return None;
        }
        self.slot(number)?.change = None;
        Some(deleted)
    }

    /// Takes the changes that can be emitted: all at the end of the transaction, and else those that no later one should affect.
    pub(super) fn release(&mut self, is_end: bool) -> impl Iterator<Item = ScopeChange> {
        let is_settled = is_end || self.takers.is_empty() && self.deletes.is_empty();
        let kept_bytes = if is_settled { 0 } else { WINDOW_BYTES };

        let mut count = 0;
        while self.bytes > kept_bytes
            && let Some(slot) = self.slots.get(count)
        {
            self.bytes -= slot.bytes;
            count += 1;
        }

        self.released += count;
        let first_kept = self.released;
        self.deletes.retain(|_, number| *number >= first_kept);

        let slots = self.slots.drain(..count);
        slots.flat_map(|slot| slot.early_deletes.into_iter().chain(slot.change))
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Column, Key, KeyPart, TableName, TableSchema, Value};
    use oms_redo::TabletId;
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};

    use super::*;
    use crate::row_identity::hidden_key_column;

    /// The values of a row: its primary key, a value of another unique key, and a counter.
    type Values = [u64; 3];
    /// A change of the row with this hidden key.
    type Logged = (u64, Option<Values>, Option<Values>);

    /// A heap table with two keys. The second is on a prefix.
    fn table() -> TableSchema {
        let column = |name: &str| Column {
            name: name.to_owned(),
            ..hidden_key_column()
        };
        let key = |column: usize, prefix| Key {
            name: format!("k{column}"),
            primary: column == 0,
            parts: vec![KeyPart {
                column: Some(column),
                prefix,
            }],
        };
        TableSchema {
            name: TableName::new("d", "t"),
            engine: String::new(),
            columns: vec![column("id"), column("u"), column("n")].into(),
            keys: vec![key(0, None), key(1, Some(191))],
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        }
    }

    fn keys_of(table: &TableSchema) -> UniqueKeys {
        UniqueKeys::new(1, table, &Vec::from_iter(&table.keys), Vec::new())
    }

    fn keys() -> UniqueKeys {
        keys_of(&table())
    }

    fn push(
        order: &mut KeyOrder,
        keys: &UniqueKeys,
        (id, before, after): Logged,
    ) -> Result<(), BeyondWindow> {
        let row = |values: &[u64]| RowBuilder::build(values.iter().map(|value| Value::UInt(*value))).unwrap();
        let change = match (
            before.map(|values| row(&values)),
            after.map(|values| row(&values)),
        ) {
            (Some(before), Some(after)) => DiffChange::Update { before, after },
            (Some(before), None) => DiffChange::Delete(before),
            (None, after) => DiffChange::Insert(after.unwrap()),
        };
        let id = RowId {
            tablet: TabletId(1),
            key: row(&[id]),
        };
        order.push(keys, 0, &id, change)
    }

    fn ordered(log: &[Logged]) -> Vec<(Option<Values>, Option<Values>)> {
        let values = |row: Row| {
            Some([0, 1, 2].map(|column| match row.get(column) {
                Value::UInt(value) => value,
                other => panic!("{other:?}"),
            }))
        };

        let mut order = KeyOrder::default();
        let keys = keys();
        for logged in log {
            push(&mut order, &keys, *logged).unwrap();
        }
        let changes = order.release(true).map(|(_, change)| match change {
            DiffChange::Insert(after) => (None, values(after)),
            DiffChange::Update { before, after } => (values(before), values(after)),
            DiffChange::Delete(before) => (values(before), None),
        });
        changes.collect()
    }

    #[test]
    fn a_replaced_row_is_one_update_also_if_the_only_key_is_on_a_prefix() {
        let mut table = table();
        table.keys.remove(0);
        let keys = keys_of(&table);

        let mut order = KeyOrder::default();
        push(&mut order, &keys, (1, Some([1, 10, 0]), None)).unwrap();
        push(&mut order, &keys, (2, None, Some([1, 10, 1]))).unwrap();

        let changes: Vec<_> = order.release(true).collect();
        assert!(matches!(changes[..], [(_, DiffChange::Update { .. })]));
    }

    #[test]
    fn only_a_row_whose_value_was_taken_is_deleted_early() {
        let a = [1, 10, 0];
        let b = [2, 20, 0];
        let counted = [(1, Some(a), Some([1, 10, 1])), (2, Some(b), Some([2, 20, 1]))];
        let by_steps = [(2, Some(b), Some([3, 20, 0])), (1, Some(a), Some([2, 10, 0]))];
        for log in [counted, by_steps] {
            assert_eq!(ordered(&log), log.map(|(_, before, after)| (before, after)));
        }

        let shifted = [by_steps[1], by_steps[0]];
        let expected = [
            (Some(b), None),
            (Some(a), Some([2, 10, 0])),
            (None, Some([3, 20, 0])),
        ];
        assert_eq!(ordered(&shifted), expected);
    }

    #[test]
    fn a_row_is_deleted_only_when_its_value_is_taken_from_it() {
        let new = Some([2, 20, 0]);
        let shifted = Some([3, 20, 0]);
        let old = Some([1, 10, 0]);
        let counted = Some([1, 10, 1]);
        let taking = Some([2, 10, 1]);
        let log = [
            (2, None, new),
            (1, old, counted),
            (1, counted, taking),
            (2, new, shifted),
        ];

        let expected = [
            (None, new),
            (old, counted),
            (new, None),
            (counted, taking),
            (None, shifted),
        ];
        assert_eq!(ordered(&log), expected);
    }

    #[test]
    fn a_replaced_row_is_updated_unless_another_takes_its_value_meanwhile() {
        let old = Some([1, 10, 0]);
        let new = Some([1, 10, 1]);
        let other = Some([2, 10, 0]);
        assert_eq!(ordered(&[(1, old, None), (3, None, new)]), [(old, new)]);

        let log = [(1, old, None), (2, None, other), (2, other, None), (3, None, new)];
        assert_eq!(ordered(&log), log.map(|(_, before, after)| (before, after)));
    }

    #[test]
    fn inserts_and_updates_that_keep_their_keys_sort_nothing() {
        let (mut order, keys) = (KeyOrder::default(), keys());
        for id in 0..100 {
            push(&mut order, &keys, (id, None, Some([id, id, 0]))).unwrap();
            push(&mut order, &keys, (id, Some([id, id, 0]), Some([id, id, 1]))).unwrap();
        }
        assert_eq!((order.takers.sorted.len(), order.takers.len()), (0, 200));
    }

    #[test]
    fn a_shift_passes_the_ends_of_chunks_but_not_the_window() {
        let mut order = KeyOrder::default();
        let keys = keys();
        let mut id = 0;
        while order.released == 0 {
            id += 1;
            push(&mut order, &keys, (id, Some([id, id, 0]), Some([id + 1, id, 0]))).unwrap();
            order.release(false).for_each(drop);
        }

        let shifted = (id + 1, Some([id + 1, id + 1, 0]), Some([id + 2, id + 1, 0]));
        assert_eq!(push(&mut order, &keys, shifted), Ok(()));
        let holder_of_first_value = (0, Some([2, 0, 0]), None);
        assert_eq!(push(&mut order, &keys, holder_of_first_value), Err(BeyondWindow));
    }

    /// Orders a statement in batches of 10 changes, with memory for 100 entries. Returns the number of emitted changes.
    fn push_bulk(
        order: &mut KeyOrder,
        keys: &UniqueKeys,
        change_of: impl Fn(u64) -> Logged,
    ) -> Result<usize, BeyondWindow> {
        let mut emitted = 0;
        for batch in 0..100 {
            for id in batch * 10..(batch + 1) * 10 {
                push(order, keys, change_of(id))?;
                order.limit_entries(100)?;
                assert!(order.entries() <= 100);
            }
            emitted += order.release(true).count();
        }
        Ok(emitted)
    }

    fn inserted(id: u64) -> Logged {
        (id, None, Some([id, id, 0]))
    }

    fn counted(id: u64) -> Logged {
        (id, Some([id, id, 0]), Some([id, id, 1]))
    }

    fn deleted(id: u64) -> Logged {
        (id, Some([id, id, 1]), None)
    }

    #[test]
    fn bulk_statements_of_any_size_pass_in_bounded_memory() {
        let mut order = KeyOrder::default();
        let table = keys();
        let mut other = keys();
        other.table_id += 1;

        // One taken value makes the order remember rows. Forgetting them stops nothing.
        push(&mut order, &table, inserted(5_000)).unwrap();
        assert_eq!(push_bulk(&mut order, &table, counted), Ok(1_001));
        assert_eq!(push_bulk(&mut order, &table, deleted), Ok(1_000));

        assert_eq!(push_bulk(&mut order, &table, inserted), Ok(1_000));
        assert_eq!(push_bulk(&mut order, &table, counted), Ok(1_000));
        assert_eq!(push_bulk(&mut order, &other, deleted), Ok(1_000));
    }

    #[test]
    fn no_value_is_freed_in_a_table_whose_taken_values_are_forgotten() {
        let mut order = KeyOrder::default();
        let keys = keys();
        assert_eq!(push_bulk(&mut order, &keys, inserted), Ok(1_000));

        let holder_of_first_value = (5_000, Some([0, 5_000, 0]), None);
        assert_eq!(push(&mut order, &keys, holder_of_first_value), Err(BeyondWindow));
    }

    /// A statement that gives some rows any values that the others leave free, and deletes or inserts some.
    fn random_statement(rng: &mut StdRng, rows: &mut [Option<Values>]) -> Vec<Logged> {
        let mut chosen: Vec<usize> = (0..rows.len()).filter(|_| rng.random_bool(0.4)).collect();
        chosen.shuffle(rng);
        let before: Vec<Option<Values>> = chosen.iter().map(|id| rows[*id].take()).collect();

        let mut free = [0, 1].map(|column| {
            let is_free = |value: &u64| rows.iter().flatten().all(|row| row[column] != *value);
            let mut values: Vec<u64> = (0..rows.len() as u64).filter(is_free).collect();
            values.shuffle(rng);
            values
        });

        let mut log = Vec::new();
        for (id, before) in chosen.into_iter().zip(before) {
            let values = [free[0].pop().unwrap(), free[1].pop().unwrap(), rng.random()];
            rows[id] = rng.random_bool(0.7).then_some(values);
            if before != rows[id] {
                log.push((id as u64, before, rows[id]));
            }
        }
        log
    }

    #[test]
    fn random_statements_pass_a_destination_that_checks_each_row() {
        let mut rng = StdRng::seed_from_u64(1);
        let mut rows = [None; 6];
        let mut destination = BTreeSet::new();
        let mut taken = HashSet::new();

        for _ in 0..2_000 {
            let log: Vec<Logged> = (0..4)
                .flat_map(|_| random_statement(&mut rng, &mut rows))
                .collect();
            for (before, after) in ordered(&log) {
                if let Some(row @ [id, unique, _]) = before {
                    assert!(destination.remove(&row), "{row:?} is missing in {log:?}");
                    taken.retain(|value| ![(0, id), (1, unique)].contains(value));
                }
                if let Some(row @ [id, unique, _]) = after {
                    let is_free = taken.insert((0, id)) && taken.insert((1, unique));
                    assert!(is_free, "a value of {row:?} is taken in {log:?}");
                    destination.insert(row);
                }
            }
            assert_eq!(destination, BTreeSet::from_iter(rows.into_iter().flatten()));
        }
    }
}
