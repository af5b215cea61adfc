//! Forms the next batch from the waiting tables and those that cascades tie to them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, Position, Source, TableName, TableSchema, codes};
use oms_transform::merge_problems;

use super::{
    TableStates, edited_objects,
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
        let listed = self.settings.selection()?.listed;
        let tied = self.settings.with_project(|project| {
            let edited = edited_objects(project);
            let follower = |name: &TableName, (other, leader): (&TableName, &DetachedTable)| {
                let rebuilds = leader.mode == CopyMode::Rebuild
                    && (leader.requested_at.is_some()
                        || self.customization(project, &edited, name).is_none());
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
        self.detach_all(tied).await
    }

    /// Parks the merged tables whose definitions differ: a schema change has not reached all of them. Says whether there are any.
    async fn park_unequal_shards(&self, present: &[TableSchema]) -> Result<bool, Failure> {
        let record = self.record();
        let mut groups: BTreeMap<&TableName, Vec<TableSchema>> = BTreeMap::new();
        for schema in present.iter().filter(|_| self.settings.merges) {
            if let Some(table) = record.tables.get(&schema.name) {
                groups.entry(&table.destination).or_default().push(schema.clone());
            }
        }
        let parked = groups
            .values()
            .filter(|shards| shards.len() > 1)
            .filter_map(|shards| {
                let (problem, name) = (merge_problems(shards).into_iter().next()?, &shards.first()?.name);
                let words =
                    format!("the merged tables are copied once all have the same definition: {problem}");
                let table = DetachedTable {
                    phase: TablePhase::Parked(ParkCause::from(&Failure::new(
                        codes::schema::DEFINITION_DIFFERS,
                        words,
                    ))),
                    ..record.tables.get(name)?.clone()
                };
                Some((name.clone(), table))
            });
        self.detach_all(parked.collect()).await
    }

    /// Those of the waiting tables that the destination lacks.
    ///
    /// # Errors
    /// With [`Failure::table`] for a new one whose name is taken, or an added one that has rows there.
    async fn missing_tables(
        &self,
        waiting: &[(&TableName, &DetachedTable)],
    ) -> Result<BTreeSet<TableName>, Failure> {
        let (sink, mut missing, mut taken) = (&self.settings.sink, BTreeSet::new(), BTreeSet::new());
        if self.settings.publishes() {
            return Ok(missing);
        }
        let destinations: Vec<TableName> = waiting
            .iter()
            .map(|(_, table)| table.destination.clone())
            .collect();
        for ((name, table), existing) in waiting.iter().zip(sink.load_tables(&destinations).await?) {
            let to = &table.destination;
            let refuse =
                |words: String| Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, words).of_table(name));
            let is_twin =
                table.is_new && !self.settings.merges && !taken.insert(to.to_string().to_lowercase());
            if table.is_new && (existing.is_some() || is_twin) {
                return refuse(format!(
                    "{name} is new, and its name at the destination, {to}, is taken"
                ));
            } else if existing.is_none() {
                missing.insert(TableName::clone(name));
            } else if table.must_be_empty && sink.has_rows(to).await? {
                return refuse(format!(
                    "{name} is copied for the first time, and {to} has rows already"
                ));
            }
        }
        Ok(missing)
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
        if !self.settings.publishes() && !source.logs_cascades().await? {
            for table in &present {
                ties.extend(
                    table
                        .cascades
                        .iter()
                        .map(|key| (table.name.clone(), key.parent.clone())),
                );
            }
        }
        if self.detach_tied(&ties).await? || self.park_unequal_shards(&present).await? {
            return Ok(());
        }
        let has_key: BTreeMap<TableName, bool> = present
            .into_iter()
            .map(|t| (t.name.clone(), t.row_key().is_some()))
            .collect();
        let (present, absent): (Vec<_>, Vec<_>) = waiting().partition(|(name, _)| has_key.contains_key(name));
        let created = self.missing_tables(&present).await?;
        let (mut dropped, mut unborn, mut given_back) = (BTreeSet::new(), Vec::new(), Vec::new());
        for (name, table) in &absent {
            let name = TableName::clone(name);
            match (table.may_be_gone, table.is_new) {
                // The main stream has yet to see what became of it.
                (false, _) if table.is_streamed => given_back.push(name),
                (false, _) => {
                    return Err(Failure::new(codes::src::TABLE_MISSING, name.to_string()).of_table(&name));
                }
                (true, true) => unborn.push(name),
                (true, false) => drop(dropped.insert(name)),
            }
        }
        let (mut leaders, mut hidden) = (BTreeMap::new(), BTreeSet::new());
        let members = present
            .iter()
            .chain(absent.iter().filter(|(name, _)| dropped.contains(name)));
        for (name, table) in members.filter(|_| self.settings.merges) {
            let leader = *leaders.entry(&table.destination).or_insert(*name);
            if leader != *name {
                hidden.insert(TableName::clone(name));
                ties.push((TableName::clone(name), leader.clone()));
            }
        }
        self.report_gone(unborn.clone()).await?;
        let publishes = self.settings.publishes();
        self.update(|record| {
            record
                .tables
                .retain(|name, _| !unborn.contains(name) && !given_back.contains(name));
            let is_member = |name: &TableName| has_key.contains_key(name) || dropped.contains(name);
            for (name, table) in record.tables.iter_mut().filter(|(name, _)| is_member(name)) {
                let has_key = has_key.get(name) == Some(&true);
                // Consumers can match rows only by a key, and only if they have got all changes.
                let needs_truncate = publishes && !(has_key && table.is_streamed);
                if dropped.contains(name) || created.contains(name) || needs_truncate {
                    table.mode = CopyMode::Rebuild;
                } else if !has_key {
                    table.mode = table.mode.max(CopyMode::Recopy);
                }
                (table.phase, table.is_streamed, table.must_be_empty) = (TablePhase::Copying, false, false);
            }
            if !has_key.is_empty() || !dropped.is_empty() {
                record.last_batch += 1;
                record.batch = Some(CopyBatch {
                    number: record.last_batch,
                    from: from.clone(),
                    ties,
                    dropped,
                    hidden,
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
        if !views.is_empty() && !self.settings.publishes() {
            let (rebuilder, project) = (
                self.settings.rebuilder()?,
                self.settings.with_project(Clone::clone)?,
            );
            let (context, claim) = self.owner()?;
            let mut session = claim.definer(&rebuilder.settings().await?).await?;
            let replaced = rebuilder.replace_views(&project, &views, &mut *session).await;
            session.close().await;
            replaced?
                .into_iter()
                .for_each(|warning| context.log.warn(warning));
        }
        self.update(|record| record.tables.retain(|_, view| view.phase != TablePhase::Waiting))
            .await
            .map(drop)
    }
}
