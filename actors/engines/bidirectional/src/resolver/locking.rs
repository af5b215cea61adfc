//! Locks the rows of arriving changes, and brings the history up to those locks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use oms_core::{Failure, KeyedRows, Row, SiteWriter, codes};

use super::{LockedRow, Resolver};
use crate::{
    table::RowId,
    tables::SiteTables,
    transaction::{Change, Transaction},
};

/// Locks the rows with the keys of these images, table by table.
pub(super) async fn lock_keys(
    writer: &mut dyn SiteWriter,
    tables: &SiteTables,
    images: BTreeMap<u32, Vec<Row>>,
) -> Result<Vec<(RowId, Row)>, Failure> {
    let mut found = Vec::new();
    for (number, images) in images {
        let table = &tables[number];
        let rows = writer
            .lock_rows(number, table.identifying(), &images, images.len())
            .await?;
        found.extend(rows.into_iter().map(|row| (table.id(&row), row)));
    }
    Ok(found)
}

impl Resolver {
    /// Begins a transaction, and returns the site's state, locked. The rows of a few changes are locked in the same round trip.
    pub(crate) async fn begin(&mut self, is_streamed: bool, changes: &[&Change]) -> Result<Bytes, Failure> {
        // A change has up to two keys. A delayed log is awaited before rows are locked.
        let is_small = changes.len() * 2 <= KeyedRows::MAX_IMAGES && !self.is_delayed();
        let mut images = BTreeMap::<u32, Vec<Row>>::new();
        self.first_rows.clear();
        for change in changes
            .iter()
            .filter(|change| is_small && self.tables[change.table].key.is_some())
        {
            for write in change.writes(&self.tables[change.table]) {
                if self.first_rows.insert(write.id, None).is_none() {
                    images.entry(change.table).or_default().push(write.image.clone());
                }
            }
        }

        if !images.is_empty() {
            self.note_known_writes();
        }
        let keyed = images.iter().map(|(table, images)| KeyedRows {
            table: *table,
            columns: self.tables[*table].identifying(),
            images,
        });
        let (state, found) = self
            .writer
            .begin_locking(is_streamed, &keyed.collect::<Vec<_>>())
            .await?;

        for (table, rows) in images.keys().zip(found) {
            let table = &self.tables[*table];
            self.first_rows
                .extend(rows.into_iter().map(|row| (table.id(&row), Some(row))));
        }
        Ok(state)
    }

    pub(super) async fn lock_rows_of(&mut self, transactions: &[Transaction]) -> Result<(), Failure> {
        let tables = self.tables.clone();
        let mut first_rows = std::mem::take(&mut self.first_rows);
        let is_first_read = first_rows.is_empty();

        let mut images = BTreeMap::<u32, Vec<Row>>::new();
        for change in transactions.iter().flat_map(|transaction| &transaction.changes) {
            let table = &tables[change.table];
            for write in change.writes(table).filter(|_| table.key.is_some()) {
                self.rows.entry(write.id).or_insert_with(|| {
                    let mut locked = LockedRow::absent(change.table, table, write.image);
                    locked.is_written = true;
                    match first_rows.remove(&write.id) {
                        Some(Some(row)) => locked.set_stored(table, row),
                        Some(None) => {}
                        None => images.entry(change.table).or_default().push(write.image.clone()),
                    }
                    locked
                });
            }
        }

        if is_first_read {
            self.await_earlier_writes(transactions).await?;
            self.note_known_writes();
        }
        for (id, row) in lock_keys(&mut *self.writer, &tables, images).await? {
            if let Some(locked) = self.rows.get_mut(&id) {
                locked.set_stored(&tables[locked.table], row);
            }
        }

        self.is_current = false;
        if !self.is_delayed() {
            self.catch_up().await?;
        }
        self.check_added_columns(transactions)
    }

    /// Even a delayed log must be read as far as the other links' writes, and the local ones that these transactions have seen.
    async fn await_earlier_writes(&mut self, transactions: &[Transaction]) -> Result<(), Failure> {
        let Some(history) = &self.history else {
            return Ok(());
        };
        if history.lock().serial < self.foreign_serial {
            history.catch_up_under_locks().await?;
        }
        if history.log.is_delayed() {
            history.catch_up_with(transactions).await?;
        }
        Ok(())
    }

    fn note_known_writes(&mut self) {
        if let Some(history) = &self.history {
            self.known = history.lock().local.clone();
        }
    }

    /// Refuses to write a table that has gained a column since the run began. An insert would give that its present default.
    fn check_added_columns(&self, transactions: &[Transaction]) -> Result<(), Failure> {
        let Some(history) = self.history.as_ref().map(|history| history.lock()) else {
            return Ok(());
        };
        let changes = transactions.iter().flat_map(|transaction| &transaction.changes);
        let numbers: BTreeSet<u32> = changes.map(|change| change.table).collect();

        for table in numbers
            .into_iter()
            .map(|number| &self.tables[number])
            .filter(|table| table.is_redefinable)
        {
            let schema = &table.schema;
            let mut added = history
                .details
                .of(&schema.name)
                .into_iter()
                .flat_map(|details| &details.added);
            if let Some(column) = added.find(|column| schema.column_index(&column.name).is_none()) {
                let message = format!("{} has gained the column {}", schema.name, column.name);
                return Err(Failure::new(codes::apply::DDL_AWAITED, message));
            }
        }
        Ok(())
    }
}
