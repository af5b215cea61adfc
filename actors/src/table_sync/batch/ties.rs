//! Decides what becomes of the tables that cascades tie to one that is not streaming. Actions are reproduced from the parent's
//! changes, so a child gets them only in its parent's stream.

use oms_core::{Failure, TableName, codes};

use oms_plan::CascadeTie;

use crate::table_sync::{
    TableStates,
    schema_change::policy::edited_objects,
    state::transitions::{CopyMode, DetachedTable, ParkCause},
};

/// The reason of a table that gets only its changes during the repair of another.
pub(crate) const TIED_TO_REPAIR: &str = "a cascading foreign key ties it to a table that is repaired";

impl TableStates {
    /// The ties that count. The precheck of an addition has named those to older tables, which must not leave the stream for it.
    fn counted_ties(&self, mut ties: Vec<CascadeTie>) -> Result<Vec<CascadeTie>, Failure> {
        let added = self.being_added()?;
        ties.retain(|(child, parent)| added.contains(child) == added.contains(parent));
        Ok(ties)
    }

    /// Gives each child a state that follows its parent's. Says whether a state has changed.
    pub(crate) async fn follow_parents(&self, ties: &[CascadeTie]) -> Result<bool, Failure> {
        let (record, now_ms) = (self.record(), self.settings.metadata.now_ms());
        let (listed, ties) = (
            self.settings.selection()?.listed,
            self.counted_ties(ties.to_vec())?,
        );
        let children = self.settings.with_project(|project| {
            let edited = edited_objects(project);
            let follower = |(child, parent): &CascadeTie, leader: &DetachedTable| {
                let mode = match leader.mode {
                    CopyMode::Rebuild
                        if leader.requested_at.is_some()
                            || self.customization(project, &edited, child).is_none() =>
                    {
                        CopyMode::Rebuild
                    }
                    CopyMode::Rebuild | CopyMode::Recopy => CopyMode::Recopy,
                    _ => CopyMode::Changes,
                };
                let table = DetachedTable::waiting(
                    listed.get(child)?.clone(),
                    mode,
                    format!("a cascading foreign key ties it to {parent}"),
                    now_ms,
                );
                Some(match leader.is_streamed() {
                    true => table.queued(),
                    false => DetachedTable {
                        requested_at: leader.requested_at.clone(),
                        ..table
                    },
                })
            };
            let next_state = |tie: &CascadeTie| {
                let (child, parent) = tie;
                let (own, leader) = (record.tables.get(child), record.tables.get(parent)?);
                let table = match own {
                    _ if leader.is_parked() && !own.is_some_and(DetachedTable::is_parked) => {
                        let failure = Failure::new(
                            codes::apply::TABLE_NOT_STREAMING,
                            format!("its parent {parent} is parked"),
                        );
                        own.cloned().or_else(|| follower(tie, leader))?.parked(ParkCause {
                            parent: Some(parent.clone()),
                            ..ParkCause::from(&failure)
                        })
                    }
                    Some(own) if own.is_streamed() && !leader.is_streamed() => own.clone().left_out(),
                    Some(_) => return None,
                    None => follower(tie, leader)?,
                };
                Some((child.clone(), table))
            };
            ties.iter().filter_map(next_state).collect()
        })?;
        self.detach_all(children).await
    }

    /// The streaming parents of waiting tables, each with the state in which it gives a batch its changes and nothing else.
    pub(crate) fn streaming_parents(
        &self,
        ties: &[CascadeTie],
    ) -> Result<Vec<(TableName, DetachedTable)>, Failure> {
        let (record, listed) = (self.record(), self.settings.selection()?.listed);
        let queued = |(_, parent): CascadeTie| {
            let destination = listed
                .get(&parent)
                .filter(|_| !record.tables.contains_key(&parent))?
                .clone();
            Some((
                parent,
                DetachedTable::waiting(
                    destination,
                    CopyMode::Changes,
                    TIED_TO_REPAIR.to_owned(),
                    self.settings.metadata.now_ms(),
                )
                .queued(),
            ))
        };
        Ok(self
            .counted_ties(ties.to_vec())?
            .into_iter()
            .filter_map(queued)
            .collect())
    }
}
