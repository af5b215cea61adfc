//! Forms the next batch from the waiting tables and those that cascades tie to them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, Position, Source, TableName, TableSchema, codes};
use oms_plan::all_mappings;

use super::{
    TableStates,
    record::{CascadeTie, CopyBatch, CopyMode, DetachedTable, ParkCause, TablePhase, rebuilt_table},
};

/// The present definitions of those of the tables that exist.
pub(super) async fn present_tables(
    source: &dyn Source,
    names: &[TableName],
) -> Result<Vec<TableSchema>, Failure> {
    match source.load_tables(names).await {
        Err(failure) if !failure.is_transient() => {}
        loaded => return loaded,
    }
    let mut present = Vec::new();
    for name in names {
        match source.load_tables(std::slice::from_ref(name)).await {
            Err(failure) if failure.code() == codes::src::TABLE_MISSING => {}
            loaded => present.extend(loaded.map_err(|failure| failure.of_table(name))?),
        }
    }
    Ok(present)
}

impl TableStates {
    /// Detaches both ends of each tie together: actions are reproduced from the parent's changes. A parent needs no parked child.
    /// Says whether a state has changed.
    pub(super) async fn detach_tied(&self, ties: &[CascadeTie]) -> Result<bool, Failure> {
        let (record, now_ms) = (self.record(), self.settings.metadata.now_ms());
        let tied = self.settings.with_project(|project| {
            let listed: BTreeMap<TableName, TableName> = all_mappings(project)
                .into_iter()
                .map(|m| (m.source, m.destination))
                .collect();
            let follower = |name: &TableName, (other, leader): (&TableName, &DetachedTable)| {
                let rebuilds = leader.mode == CopyMode::Rebuild
                    && (leader.requested_at.is_some() || self.customization(project, name).is_none());
                let mode = if rebuilds {
                    CopyMode::Rebuild
                } else {
                    CopyMode::Recopy
                };
                let reason = format!("a cascading foreign key ties it to {other}");
                Some(DetachedTable {
                    requested_at: leader.requested_at.clone(),
                    ..DetachedTable::waiting(listed.get(name)?.clone(), mode, reason, now_ms)
                })
            };
            let tied =
                |(child, parent): &CascadeTie| match (record.tables.get(child), record.tables.get(parent)) {
                    (own, Some(leader))
                        if leader.is_parked() && !own.is_some_and(DetachedTable::is_parked) =>
                    {
                        let words = format!("its parent {parent} is parked");
                        let cause = ParkCause {
                            parent: Some(parent.clone()),
                            ..ParkCause::from(&Failure::new(codes::apply::TABLE_NOT_STREAMING, words))
                        };
                        let table = own.cloned().or_else(|| follower(child, (parent, leader)))?;
                        let phase = TablePhase::Parked(cause);
                        Some((child.clone(), DetachedTable { phase, ..table }))
                    }
                    (None, Some(leader)) => Some((child.clone(), follower(child, (parent, leader))?)),
                    (Some(leader), None) if !leader.is_parked() => {
                        Some((parent.clone(), follower(parent, (child, leader))?))
                    }
                    _ => None,
                };
            ties.iter().filter_map(tied).collect::<Vec<_>>()
        })?;
        self.update(|record| {
            tied.into_iter()
                .for_each(|(name, table)| record.detach(&name, table))
        })
        .await
    }

    /// Makes the waiting tables a batch from the main stream's position, or first detaches tables that are tied to them.
    ///
    /// # Errors
    /// With [`Failure::table`] if one of them cannot be copied.
    pub(super) async fn begin_batch(&self, from: &Position) -> Result<(), Failure> {
        let (record, source) = (self.record(), (self.settings.source)(None)?);
        let waiting = || {
            record
                .in_phase(TablePhase::Waiting)
                .filter(|(_, table)| !table.is_view)
        };
        let names: Vec<TableName> = waiting().map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return self.replace_views().await;
        }
        let present = present_tables(&*source, &names).await?;
        let mut ties: Vec<CascadeTie> = Vec::new();
        if !source.logs_cascades().await? {
            for table in &present {
                ties.extend(
                    table
                        .cascades
                        .iter()
                        .map(|key| (table.name.clone(), key.parent.clone())),
                );
            }
        }
        if self.detach_tied(&ties).await? {
            return Ok(());
        }
        let present: BTreeSet<TableName> = present.into_iter().map(|table| table.name).collect();
        let destinations: Vec<TableName> = waiting().map(|(_, table)| table.destination.clone()).collect();
        let existing = self.settings.sink.load_tables(&destinations).await?;
        let (mut dropped, mut created, mut unborn) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let mut taken = BTreeSet::new();
        for ((name, table), existing) in waiting().zip(existing) {
            let refuse = |code, words: String| Err(Failure::new(code, words).of_table(name));
            let is_twin = table.is_new && !taken.insert(table.destination.to_string().to_lowercase());
            if !present.contains(name) && !table.may_be_gone {
                return refuse(codes::src::TABLE_MISSING, name.to_string());
            } else if !present.contains(name) && table.is_new {
                unborn.push(name.clone());
            } else if !present.contains(name) {
                dropped.insert(name.clone());
            } else if table.is_new && (existing.is_some() || is_twin) {
                let words = format!(
                    "{name} is new, and its name at the destination, {}, is taken",
                    table.destination
                );
                return refuse(codes::apply::TABLE_NOT_STREAMING, words);
            } else if existing.is_none() {
                created.insert(name.clone());
            }
        }
        self.report_gone(unborn.clone()).await?;
        self.update(|record| {
            record.tables.retain(|name, _| !unborn.contains(name));
            for (name, table) in record
                .tables
                .iter_mut()
                .filter(|(name, _)| present.contains(name) || dropped.contains(name))
            {
                table.phase = TablePhase::Copying;
                if dropped.contains(name) || created.contains(name) {
                    table.mode = CopyMode::Rebuild;
                }
            }
            if !present.is_empty() || !dropped.is_empty() {
                record.last_batch += 1;
                record.batch = Some(CopyBatch {
                    number: record.last_batch,
                    from: from.clone(),
                    ties,
                    dropped,
                    swap: None,
                });
            }
        })
        .await
        .map(drop)
    }

    /// Views come last, when the tables that they read have their new definitions. A recopy of one says that the user has made it.
    async fn replace_views(&self) -> Result<(), Failure> {
        let record = self.record();
        let rebuilt = record
            .in_phase(TablePhase::Waiting)
            .filter(|(_, view)| view.mode == CopyMode::Rebuild);
        let views: Vec<_> = rebuilt
            .map(|(name, view)| rebuilt_table(name, view, view.may_be_gone))
            .collect();
        if !views.is_empty() {
            let (rebuilder, project) = (
                self.settings.rebuilder()?,
                self.settings.with_project(Clone::clone)?,
            );
            let mut session = self.owner()?.1.definer(&rebuilder.settings().await?).await?;
            let replaced = rebuilder.replace_views(&project, &views, &mut *session).await;
            session.close().await;
            replaced?;
        }
        self.update(|record| record.tables.retain(|_, view| view.phase != TablePhase::Waiting))
            .await
            .map(drop)
    }
}
