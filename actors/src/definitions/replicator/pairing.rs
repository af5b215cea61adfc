//! Pairs the tables that DDL has changed with the destination's.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{Column, Failure, Row, TableName, TablePair, TableSchema, codes};
use oms_schema::constant_default;
use parking_lot::MutexGuard;

use super::DdlReplicator;
use crate::{definitions::replicated_tables::ReplicatedTables, pairs::as_published};

/// A sink that is asked for many tables at once reads the catalog of their whole databases. That is faster than single reads
/// if at least one in this many tables is wanted.
const BULK_READ_SHARE: usize = 10;

impl DdlReplicator {
    /// The replicated tables at the history's present position.
    pub(super) fn present_tables(&self) -> Result<MutexGuard<'_, ReplicatedTables>, Failure> {
        let mut tables = self.tables.lock();
        tables.update(&self.history.state.lock(), &self.planner)?;
        Ok(tables)
    }

    /// The tables of the next run, with what the destination has of them.
    ///
    /// # Errors
    /// `OMS-DST-0009` names destination tables that are missing; those of [`TablePair::by_name`].
    pub(crate) async fn pairs(&self) -> Result<Arc<Vec<TablePair>>, Failure> {
        let outdated = self.present_tables()?.outdated();
        let found = self.load_destinations(outdated.keys().cloned().collect()).await?;

        let mut seen = Vec::with_capacity(outdated.len());
        for (name, sources) in &outdated {
            let mut members = Vec::with_capacity(sources.len());
            for source in sources {
                members.push((self.deps.seen)(TableSchema::clone(source)).await?);
            }
            seen.push((name, members));
        }

        let mut tables = self.tables.lock();
        for (name, sources) in seen {
            let pairs = self.pair_all(&sources, name, found.get(name))?;
            tables.set_pairs(name, pairs);
        }

        tables.begin_run();
        Ok(Arc::new(tables.pairs()))
    }

    /// Reads all of these tables at the destination. A queue has none.
    async fn load_destinations(
        &self,
        names: Vec<TableName>,
    ) -> Result<BTreeMap<TableName, Arc<TableSchema>>, Failure> {
        if self.planner.announces || names.is_empty() {
            return Ok(BTreeMap::new());
        }

        let are_few = names.len() < self.tables.lock().destination_count() / BULK_READ_SHARE;
        let chunk_size = if are_few { 1 } else { names.len() };
        let mut read = Vec::with_capacity(names.len());
        for chunk in names.chunks(chunk_size) {
            read.extend(self.deps.sink.load_tables(chunk).await?);
        }
        let found: BTreeMap<_, _> = names
            .iter()
            .zip(read)
            .filter_map(|(name, table)| Some((name.clone(), Arc::new(table?))))
            .collect();

        let missing: Vec<_> = names
            .iter()
            .filter(|name| !found.contains_key(name))
            .map(ToString::to_string)
            .collect();
        if !missing.is_empty() {
            return Err(Failure::new(codes::dst::TABLE_MISSING, missing.join(", ")));
        }
        Ok(found)
    }

    /// Pairs the source tables of one destination table: together if the project merges tables, and otherwise one by one.
    fn pair_all(
        &self,
        sources: &[TableSchema],
        name: &TableName,
        destination: Option<&Arc<TableSchema>>,
    ) -> Result<Vec<TablePair>, Failure> {
        let group_size = if self.deps.merged.is_some() { usize::MAX } else { 1 };

        let mut pairs = Vec::new();
        for group in sources.chunks(group_size) {
            pairs.extend(self.pair(group, name, destination)?);
        }
        Ok(pairs)
    }

    /// Pairs one table, or several that are merged. `destination` is `None` for a queue.
    fn pair(
        &self,
        sources: &[TableSchema],
        name: &TableName,
        destination: Option<&Arc<TableSchema>>,
    ) -> Result<Option<TablePair>, Failure> {
        let mut members = sources.to_vec();
        let mut left_out = Vec::new();
        for source in sources {
            left_out.extend(self.history.state.lock().left_out(&source.name));
        }

        let destination = match destination {
            Some(table) => Some(table.clone()),
            // A queue receives the source's schema unconverted.
            None => members.first().map(|first| Arc::new(as_published(first, name))),
        };
        let source = match &self.deps.merged {
            Some(merged) => merged.follow(members, &|table, column| self.default_of(table, column))?,
            None => members.pop(),
        };
        let Some((mut source, destination)) = source.zip(destination) else {
            return Ok(None);
        };

        // Logged cascades need no emulation. They are removed here once, or every run would copy the schema to do so.
        if self.logs_cascades() {
            source.cascades.clear();
        }
        TablePair::by_name_without(Arc::new(source), destination, &left_out).map(Some)
    }

    fn default_of(&self, table: &TableName, column: &Column) -> Option<Row> {
        let state = self.history.state.lock();
        constant_default(state.tracker().table(table)?.column(&column.name)?, &column.ty)
    }
}
