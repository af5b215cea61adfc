//! Reads the rows that a link publishes as corrections.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use oms_core::{ConflictCause, Failure, Row, SiteWriter};

use super::{Resolver, locking::lock_keys};
use crate::{
    SiteHistory,
    convert::RowConverter,
    table::{RowId, project},
    tables::SiteTables,
    transaction::{Change, KeyChecks},
    vector::VersionVector,
};

/// Rows of one published batch.
pub(crate) const BATCH_ROWS: usize = 500;

/// The table and key of each row, and [`Change::cause`].
pub(super) type DueCorrections = BTreeMap<RowId, (u32, Row, Option<ConflictCause>)>;

/// Locks the rows, and returns them with exactly the local writes that they reflect. `local_writes` is told whether a row was found,
/// and must then return all that were committed before its call.
pub(crate) async fn read_corrections<F: Future<Output = Result<VersionVector, Failure>>>(
    writer: &mut dyn SiteWriter,
    tables: &SiteTables,
    due: DueCorrections,
    local_writes: impl Fn(bool) -> F,
) -> Result<(Vec<Change>, VersionVector), Failure> {
    let (mut rows, mut known) = (HashMap::new(), None);
    // An absent row is not locked, so it must still be absent after the writes were named.
    let known = loop {
        let (mut absent, locked) = (BTreeMap::<u32, Vec<Row>>::new(), rows.len());
        for (_, (table, key, _)) in due.iter().filter(|(id, _)| !rows.contains_key(*id)) {
            absent.entry(*table).or_default().push(key.clone());
        }
        rows.extend(lock_keys(writer, tables, absent).await?);
        match known {
            Some(known) if rows.len() == locked => break known,
            _ => known = Some(local_writes(!rows.is_empty()).await?),
        }
    };
    let change = |(id, (table, key, cause))| Change {
        table,
        before: Some(key),
        after: rows.remove(&id),
        cause,
        checks: KeyChecks::Logged,
        ..Change::default()
    };
    Ok((due.into_iter().map(change).collect(), known))
}

impl Resolver {
    /// Publishes a locked row as it is when the transaction ends.
    pub(super) fn correct(&mut self, id: RowId, cause: Option<ConflictCause>) -> Result<(), Failure> {
        if self.history.is_some() && !self.is_joining {
            let row = &self.rows[&id];
            let key = project(&row.image, self.tables[row.table].identifying())?;
            let due = self.corrections.entry(id).or_insert((row.table, key, cause));
            due.2 = cause.or(due.2);
        }
        Ok(())
    }

    /// A cascade's correction must not publish a later row with that key, which would outrank its removal at another site.
    pub(super) fn cancel_orphan_correction(&mut self, id: RowId) {
        if matches!(self.corrections.get(&id), Some((.., Some(ConflictCause::Orphan)))) {
            self.corrections.remove(&id);
        }
    }

    /// Whether the row is known to differ from what its chain decides.
    pub(super) fn awaits_correction(&self, id: RowId) -> bool {
        let has_raced = |history: &Arc<SiteHistory>| history.lock().writes.races.contains_key(&id);
        self.corrections.contains_key(&id) || self.history.as_ref().is_some_and(has_raced)
    }

    pub(super) fn correct_races(&mut self) -> Result<(), Failure> {
        let Some(mut history) = self.history.as_ref().map(|history| history.lock()) else {
            return Ok(());
        };
        for (schema, key) in history.writes.take_races().into_values() {
            let Some(number) = self.tables.find(&schema.name) else {
                continue;
            };
            let table = &self.tables[number];
            let columns = schema
                .columns
                .iter()
                .map(|column| (&column.ty, table.schema.column_index(&column.name)));
            let key = RowConverter::new(columns, &table.schema).convert(Some(&key))?;
            if let Some(key) =
                key.filter(|key| table.identifying().iter().all(|at| !key.get(*at).is_absent()))
            {
                self.corrections
                    .insert(table.id(&key), (number, key, Some(ConflictCause::Row)));
            }
        }
        Ok(())
    }

    /// The next batch of corrections. They have seen [`Resolver::known`].
    pub(crate) async fn next_corrections(&mut self) -> Result<Option<Vec<Change>>, Failure> {
        let due: DueCorrections = std::iter::from_fn(|| self.corrections.pop_first())
            .take(BATCH_ROWS)
            .collect();
        let Some(history) = self.history.as_ref().filter(|_| !due.is_empty()) else {
            return Ok(None);
        };
        let serial = self.foreign_serial;
        let local_writes = |has_rows| async move {
            if has_rows || !history.log.is_delayed() || history.lock().serial < serial {
                history.catch_up_under_locks().await?;
            }
            Ok(history.lock().local.clone())
        };
        let (changes, known) = read_corrections(&mut *self.writer, &self.tables, due, local_writes).await?;
        self.known = known;
        Ok(Some(changes))
    }
}
