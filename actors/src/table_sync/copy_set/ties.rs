//! Decides what becomes of the tables that cascades tie to one that is not streaming. Actions are reproduced from the parent's
//! changes, so a child gets them only in its parent's stream.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes};
use oms_plan::CascadeTie;

use super::CopySets;
use crate::table_sync::{
    outcome::StateChange,
    schema_change::policy::edited_objects,
    state::{
        record::TableStateRecord,
        transitions::{CopyMode, DetachedTable, ParkCause},
    },
};

/// The reason of a table that gets only its changes during the repair of another.
pub(crate) const TIED_TO_REPAIR: &str = "a cascading foreign key ties it to a table that is repaired";

impl CopySets {
    /// The ties without those between a table that is being added and an older one. An older table must not leave the main
    /// stream for an addition, whose precheck has named these ties.
    fn counted_ties(&self, ties: &[CascadeTie]) -> Result<Vec<CascadeTie>, Failure> {
        let added = self.settings.being_added()?;
        let counted = ties
            .iter()
            .filter(|(child, parent)| added.contains(child) == added.contains(parent));
        Ok(counted.cloned().collect())
    }

    /// Gives each child a state that follows its parent's.
    pub(crate) async fn follow_parents(&self, ties: &[CascadeTie]) -> Result<StateChange, Failure> {
        let record = self.states.record();
        let now_ms = self.settings.metadata.now_ms();
        let listed = self.settings.selection()?.listed;
        let ties = self.counted_ties(ties)?;

        let children = self.settings.with_project(|project| {
            let edited = edited_objects(project);
            let rules = ChildRules {
                record: &record,
                listed: &listed,
                is_customized: &|child| self.policy.customization(project, &edited, child).is_some(),
                now_ms,
            };
            ties.iter()
                .filter_map(|(child, parent)| Some((child.clone(), rules.next_state(child, parent)?)))
                .collect()
        })?;
        self.states.detach_all(children).await
    }

    /// The streaming parents of waiting tables, each with the state in which it gives a copy set its changes and nothing else.
    pub(crate) fn streaming_parents(
        &self,
        ties: &[CascadeTie],
    ) -> Result<Vec<(TableName, DetachedTable)>, Failure> {
        let record = self.states.record();
        let listed = self.settings.selection()?.listed;

        let mut parents = Vec::new();
        for (_, parent) in self.counted_ties(ties)? {
            if let Some(destination) = listed.get(&parent)
                && !record.tables.contains_key(&parent)
            {
                let reason = TIED_TO_REPAIR.to_owned();
                let now_ms = self.settings.metadata.now_ms();
                let table = DetachedTable::waiting(destination.clone(), CopyMode::Changes, reason, now_ms);
                parents.push((parent, table.queued()));
            }
        }
        Ok(parents)
    }
}

/// Derives the state of a child from that of its parent.
struct ChildRules<'a> {
    record: &'a TableStateRecord,
    /// The selected tables, with their destinations.
    listed: &'a BTreeMap<TableName, TableName>,
    /// Whether a rebuild would lose something that the user has made of a table.
    is_customized: &'a dyn Fn(&TableName) -> bool,
    now_ms: i64,
}

impl ChildRules<'_> {
    /// The child's new state; `None` if it stays as it is.
    fn next_state(&self, child: &TableName, parent: &TableName) -> Option<DetachedTable> {
        let parent_state = self.record.tables.get(parent)?;
        let child_state = self.record.tables.get(child);

        if parent_state.is_parked() && !child_state.is_some_and(DetachedTable::is_parked) {
            let table = match child_state {
                Some(table) => table.clone(),
                None => self.first_state(child, parent, parent_state)?,
            };
            return Some(table.parked(parked_with(parent)));
        }

        match child_state {
            Some(table) if table.is_streamed() && !parent_state.is_streamed() => {
                Some(table.clone().left_out())
            }
            Some(_) => None,
            None => self.first_state(child, parent, parent_state),
        }
    }

    /// The state of a child that was streaming so far; `None` if it is not selected.
    fn first_state(
        &self,
        child: &TableName,
        parent: &TableName,
        parent_state: &DetachedTable,
    ) -> Option<DetachedTable> {
        let is_requested = parent_state.requested_at.is_some();
        let mode = match parent_state.mode {
            CopyMode::Rebuild if is_requested || !(self.is_customized)(child) => CopyMode::Rebuild,
            CopyMode::Rebuild | CopyMode::Recopy => CopyMode::Recopy,
            CopyMode::Changes | CopyMode::Repair | CopyMode::Import => CopyMode::Changes,
        };
        let destination = self.listed.get(child)?.clone();
        let reason = format!("a cascading foreign key ties it to {parent}");
        let table = DetachedTable::waiting(destination, mode, reason, self.now_ms);

        if parent_state.is_streamed() {
            return Some(table.queued());
        }
        Some(DetachedTable {
            requested_at: parent_state.requested_at.clone(),
            ..table
        })
    }
}

/// The cause of a child that is parked only because this parent is.
fn parked_with(parent: &TableName) -> ParkCause {
    let failure = Failure::new(
        codes::apply::TABLE_NOT_STREAMING,
        format!("its parent {parent} is parked"),
    );
    ParkCause {
        parent: Some(parent.clone()),
        ..ParkCause::from(&failure)
    }
}
