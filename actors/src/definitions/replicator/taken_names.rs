//! Handles a table of the destination's own that has the name which a statement gives to a new or renamed table.
//!
//! A step counts as done if its table exists, so the project would adopt such a table, and later overwrite or drop its rows.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName, table_rules::folded};
use oms_schema::{DdlPart, DdlStep};

use super::DdlReplicator;
use crate::definitions::entry::{DdlEntry, EntryState};

/// What the destination has under the names that a statement introduces.
pub(super) enum NewNames {
    Free,
    /// A table that loses nothing if the project adopts it.
    Adoptable,
    /// This table has rows that the source never had.
    Taken(TableName),
}

/// The tables that must exist after a step, or those that must not.
fn tables_after(step: &DdlStep, exist: bool) -> Vec<TableName> {
    let facts = step.facts.iter();
    facts
        .filter(|fact| fact.part == DdlPart::Table && fact.there == exist)
        .map(|fact| fact.table.clone())
        .collect()
}

impl DdlReplicator {
    /// Looks for the tables that the entry's remaining `steps` would create, or give a new name.
    pub(super) async fn new_names(
        &self,
        entry: &DdlEntry,
        steps: &[DdlStep],
        concerned: &BTreeSet<TableName>,
    ) -> Result<NewNames, Failure> {
        // The project's own tables may pass their names on, as in a swap or CREATE OR REPLACE.
        let key = |name: &TableName| folded(name, self.planner.destination.lower_case_names);
        let own: BTreeSet<TableName> = self.tables_among(concerned).values().map(key).collect();

        // A step that was begun may have created its table.
        let remaining = steps
            .get(entry.done + usize::from(entry.begun)..)
            .unwrap_or_default();

        let mut found = NewNames::Free;
        for step in remaining {
            for table in &tables_after(step, true) {
                if own.contains(&key(table)) || !self.is_in_the_way(step, table).await? {
                    continue;
                }
                if self.deps.sink.has_rows(table).await? && !self.was_run_at_destination(entry).await? {
                    return Ok(NewNames::Taken(table.clone()));
                }
                found = NewNames::Adoptable;
            }
        }
        Ok(found)
    }

    /// Whether the table exists, other than because the user has done the step's renaming by hand.
    async fn is_in_the_way(&self, step: &DdlStep, table: &TableName) -> Result<bool, Failure> {
        let mut needed = tables_after(step, false);
        needed.push(table.clone());

        let found = self.deps.ports.look_up(&needed).await?;
        Ok(found.values().all(Option::is_some))
    }

    /// In a group: the steps that tell the links from the destination about the tables that the entry adopts. They leave out a
    /// site's own tables until they read a link's statement about them.
    pub(super) fn adoption_notices(
        &self,
        entry: &DdlEntry,
        concerned: &BTreeSet<TableName>,
    ) -> Result<Vec<DdlStep>, Failure> {
        if self.deps.group.is_none() {
            return Ok(Vec::new());
        }

        let before = self.tables_among(concerned);
        let after = self.history_after(entry, EntryState::Done)?;

        let mut notices = Vec::new();
        for (from, to) in after.tables_among(&self.deps.selection, concerned.iter().cloned()) {
            if !before.contains_key(&from)
                && let Some(table) = after.tracker().table(&from)
            {
                notices.push(DdlStep::set_comment(&to, &table.options.comment));
            }
        }
        Ok(notices)
    }
}
