//! The replicated tables with their schemas and pairs, kept up to date table by table.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{Failure, TableName, TablePair, TableSchema};
use oms_schema::SchemaTracker;

use super::{history_state::HistoryState, verdict::DdlPlanner};

#[derive(Clone, PartialEq)]
struct ReplicatedTable {
    destination: TableName,
    /// The source's schema, with all of its columns.
    schema: Arc<TableSchema>,
}

/// The parts of the history's state that decide about the tables, and that change while DDL is replicated.
struct TableInputs {
    tracker: SchemaTracker,
    /// Tables that are left out, join later or are not streaming.
    suspended: BTreeSet<TableName>,
    /// Tables that the last statement has made part of the project.
    included: Vec<TableName>,
    left_out_columns: BTreeSet<(TableName, String)>,
}

impl TableInputs {
    fn of(state: &HistoryState) -> Self {
        let suspended = state
            .waiting
            .keys()
            .chain(&state.detached)
            .chain(&state.snapshot.left_out_tables);
        Self {
            tracker: state.tracker().clone(),
            suspended: suspended.cloned().collect(),
            included: state
                .last
                .iter()
                .flat_map(|last| &last.included)
                .cloned()
                .collect(),
            left_out_columns: state.snapshot.left_out_columns.iter().cloned().collect(),
        }
    }

    fn changed_since(&self, earlier: &Self) -> BTreeSet<TableName> {
        let mut changed = self.tracker.changed_since(&earlier.tracker);
        changed.extend(self.tracker.reparented_since(&earlier.tracker));
        changed.extend(&self.suspended ^ &earlier.suspended);
        changed.extend(self.included.iter().cloned());

        let columns = &self.left_out_columns ^ &earlier.left_out_columns;
        changed.extend(columns.into_iter().map(|(table, _)| table));
        changed
    }
}

/// A cache of the tables that the schema history gives, and of their pairs with the destination's tables.
///
/// Only the component's owner executes DDL for it, so a pair stays valid until the owner executes a statement.
/// Changes made by anyone else are noticed when the next owner starts.
#[derive(Default)]
pub(super) struct ReplicatedTables {
    inputs: Option<TableInputs>,
    tables: BTreeMap<TableName, ReplicatedTable>,
    /// The source tables of each destination table: several if they are merged.
    sources: BTreeMap<TableName, BTreeSet<TableName>>,
    /// By source table. The first of merged tables stands for all.
    pairs: BTreeMap<TableName, TablePair>,
    /// Destination tables that must be read and paired again.
    outdated: BTreeSet<TableName>,
    /// Source tables that have come or gone since [`Self::take_added_or_removed`].
    added_or_removed: BTreeSet<TableName>,
    /// The tables differ from those of the present apply run.
    is_redefined: bool,
}

impl ReplicatedTables {
    /// Derives the tables again that have changed in the history.
    ///
    /// # Errors
    /// Fails like [`HistoryState::shape`]. The call may be repeated.
    pub(super) fn update(&mut self, state: &HistoryState, planner: &DdlPlanner) -> Result<(), Failure> {
        let inputs = TableInputs::of(state);
        let changed = match &self.inputs {
            Some(earlier) => inputs.changed_since(earlier),
            None => inputs.tracker.tables().map(|(name, _)| name).collect(),
        };

        let mut derived = BTreeMap::new();
        for (name, destination) in state.tables_among(&planner.selection, changed.iter().cloned()) {
            let schema = state.shape(&name, &|charset| planner.facts.traits.default_collation(charset))?;
            if let Some(schema) = schema {
                derived.insert(name, ReplicatedTable { destination, schema });
            }
        }

        for name in changed {
            let old = self.remove(&name);
            let new = derived.remove(&name);

            self.is_redefined |= old != new;
            if let Some(old) = &old
                && let Some(new) = &new
            {
                // A message's schema includes column defaults, which the comparison above ignores.
                self.is_redefined |= planner.announces && !new.schema.has_defaults_of(&old.schema);
            }
            if old.is_some() != new.is_some() {
                self.added_or_removed.insert(name.clone());
            }
            if let Some(new) = new {
                self.insert(name, new);
            }
        }
        self.inputs = Some(inputs);
        Ok(())
    }

    fn insert(&mut self, name: TableName, table: ReplicatedTable) {
        self.outdated.insert(table.destination.clone());
        self.sources
            .entry(table.destination.clone())
            .or_default()
            .insert(name.clone());
        self.tables.insert(name, table);
    }

    fn remove(&mut self, name: &TableName) -> Option<ReplicatedTable> {
        let table = self.tables.remove(name)?;
        self.pairs.remove(name);

        let sources = self.sources.entry(table.destination.clone()).or_default();
        sources.remove(name);
        if sources.is_empty() {
            self.sources.remove(&table.destination);
            self.outdated.remove(&table.destination);
        } else {
            self.outdated.insert(table.destination.clone());
        }
        Some(table)
    }

    /// Notes that a statement may have changed the destinations of these source tables.
    pub(super) fn outdate(&mut self, names: &BTreeSet<TableName>) {
        let tables = names.iter().filter_map(|name| self.tables.get(name));
        self.outdated
            .extend(tables.map(|table| table.destination.clone()));
    }

    pub(super) fn outdate_all(&mut self) {
        self.outdated.extend(self.sources.keys().cloned());
    }

    /// The destination tables that must be paired, each with the schemas of its source tables.
    pub(super) fn outdated(&self) -> BTreeMap<TableName, Vec<Arc<TableSchema>>> {
        let mut outdated = BTreeMap::new();
        for destination in &self.outdated {
            let names = self.sources.get(destination).into_iter().flatten();
            let schemas = names
                .filter_map(|name| self.tables.get(name))
                .map(|table| table.schema.clone());
            outdated.insert(destination.clone(), schemas.collect());
        }
        outdated
    }

    /// Takes the destination tables that must be read again, for a caller that pairs them itself.
    pub(super) fn take_outdated(&mut self) -> BTreeSet<TableName> {
        std::mem::take(&mut self.outdated)
    }

    pub(super) fn destination_count(&self) -> usize {
        self.sources.len()
    }

    /// Replaces the pairs of a destination table.
    pub(super) fn set_pairs(&mut self, destination: &TableName, pairs: Vec<TablePair>) {
        for name in self.sources.get(destination).into_iter().flatten() {
            self.pairs.remove(name);
        }
        self.pairs
            .extend(pairs.into_iter().map(|pair| (pair.source.name.clone(), pair)));
        self.outdated.remove(destination);
    }

    /// All pairs, in the order of their source tables. Unchanged ones share their schemas with those of earlier calls.
    pub(super) fn pairs(&self) -> Vec<TablePair> {
        self.pairs.values().cloned().collect()
    }

    /// The schemas of all source tables, in the order of their names.
    pub(super) fn schemas(&self) -> Vec<Arc<TableSchema>> {
        self.tables.values().map(|table| table.schema.clone()).collect()
    }

    /// Notes that an apply run begins with the present tables.
    pub(super) fn begin_run(&mut self) {
        self.is_redefined = false;
    }

    pub(super) fn is_redefined(&self) -> bool {
        self.is_redefined
    }

    pub(super) fn take_added_or_removed(&mut self) -> BTreeSet<TableName> {
        std::mem::take(&mut self.added_or_removed)
    }
}
