//! Forms the next batch from the waiting tables and those that cascades tie to them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, Position, Source, TableName, TableSchema, codes};
use oms_plan::{CascadeTie, DdlPolicy, cascade_ties, tied_tables};
use oms_schema::{AlterScope, ColumnHistory};

use crate::table_sync::{
    TableStates,
    state::{
        record::{CopyBatch, rebuilt_table},
        transitions::{CopyMode, DetachedTable},
    },
};

/// The present definitions of those of the tables that exist.
pub(crate) async fn present_tables(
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
    /// The waiting tables that the destination lacks, and the modes of the added ones that keep their rows there.
    ///
    /// # Errors
    /// With [`Failure::table`] for a new one whose name is taken, or an added one that has rows there.
    async fn missing_tables(
        &self,
        waiting: &[(&TableName, &DetachedTable)],
        has_key: &BTreeMap<TableName, bool>,
    ) -> Result<(BTreeSet<TableName>, BTreeMap<TableName, CopyMode>), Failure> {
        let mut kept = BTreeMap::new();
        let (sink, mut missing, mut taken) = (&self.settings.sink, BTreeSet::new(), BTreeSet::new());
        if self.settings.publishes() {
            return Ok((missing, kept));
        }
        let destinations: Vec<TableName> = waiting
            .iter()
            .map(|(_, table)| table.destination.clone())
            .collect();
        for ((name, table), existing) in waiting.iter().zip(sink.load_tables(&destinations).await?) {
            let to = &table.destination;
            let is_twin =
                table.is_new() && !self.settings.merges && !taken.insert(to.to_string().to_lowercase());
            if table.is_new() && (existing.is_some() || is_twin) {
                let message = format!("{name} is new, and its name at the destination, {to}, is taken");
                return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message).of_table(name));
            } else if existing.is_none() {
                missing.insert(TableName::clone(name));
            } else if table.is_added() && table.mode != CopyMode::Changes && sink.has_rows(to).await? {
                kept.insert(
                    TableName::clone(name),
                    self.mode_beside_rows(name, to, has_key.get(name) == Some(&true))
                        .await?,
                );
            } else if table.is_added()
                && (table.mode == CopyMode::Changes || self.settings.conflicts.is_some())
            {
                kept.insert(TableName::clone(name), table.mode);
            }
        }
        Ok((missing, kept))
    }

    /// Makes the waiting tables a batch from the main stream's position, or first detaches tables that are tied to them.
    ///
    /// # Errors
    /// With [`Failure::table`] if one of them cannot be copied.
    pub(crate) async fn begin_batch(&self, from: &Position) -> Result<(), Failure> {
        let (record, source) = (self.record(), (self.settings.source)(None)?);
        let waiting = || record.waiting().filter(|(_, table)| !table.is_view);
        let names: Vec<TableName> = waiting().map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return self.replace_views().await;
        }
        let present = present_tables(&*source, &names).await?;
        let mut ties: Vec<CascadeTie> = Vec::new();
        if !self.settings.publishes() && !source.logs_cascades().await? {
            ties = cascade_ties(&present);
        }
        if self.follow_parents(&ties).await? || self.park_unequal_members(&present).await? {
            return Ok(());
        }
        let has_keys = self.settings.publishes() && present.iter().any(|table| !table.cascades.is_empty());
        if has_keys && !source.logs_cascades().await? {
            self.update(|record| {
                crate::table_sync::topics::cascade_watch::replace_keys(&mut record.unlogged_keys, &present)
            })
            .await?;
        }
        let has_key: BTreeMap<TableName, bool> = present
            .into_iter()
            .map(|t| (t.name.clone(), t.row_key().is_some()))
            .collect();
        let (present, absent): (Vec<_>, Vec<_>) = waiting().partition(|(name, _)| has_key.contains_key(name));
        let with_own_rows = self.settings.with_project(oms_plan::tables_with_own_rows)?;
        let would_lose_rows = |(name, table): &&(&TableName, &DetachedTable)| {
            let keeps_rows = with_own_rows.contains(*name) || record.kept.contains(*name);
            keeps_rows && record.needs_unrequested_repair(table) && has_key.get(*name) == Some(&false)
        };
        if let Some((name, _)) = present.iter().find(would_lose_rows) {
            let message = format!(
                "{name} has missed changes and has no key; only `project recopy` copies it, because that deletes the destination's own rows"
            );
            return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message).of_table(name));
        }
        let (created, kept) = self.missing_tables(&present, &has_key).await?;
        let (mut dropped, mut unborn, mut given_back) = (BTreeSet::new(), Vec::new(), Vec::new());
        for (name, table) in &absent {
            let name = TableName::clone(name);
            match (table.may_be_gone, table.is_new()) {
                // The main stream has yet to see what became of it.
                (false, _) if table.is_streamed() => given_back.push(name),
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
        let publishes = self.settings.publishes();
        let mut modes = BTreeMap::new();
        for (name, table) in
            waiting().filter(|(name, _)| has_key.contains_key(name) || dropped.contains(name))
        {
            let has_key = has_key.get(name) == Some(&true);
            // Consumers can match rows only by a key, and only if they have got all changes. Of an added table they have none.
            let has_stale_rows = publishes && !(table.is_added() || has_key && table.is_streamed());
            let mode = match *kept.get(name).unwrap_or(&table.mode) {
                _ if dropped.contains(name) || created.contains(name) || has_stale_rows => CopyMode::Rebuild,
                CopyMode::Changes if !record.needs_unrequested_repair(table) => CopyMode::Changes,
                mode if !has_key => mode.max(CopyMode::Recopy),
                CopyMode::Changes => CopyMode::Repair,
                CopyMode::Import | CopyMode::Recopy if record.kept.contains(name) => CopyMode::Repair,
                mode => mode,
            };
            modes.insert(name.clone(), mode);
        }
        let parents = self.streaming_parents(&ties)?;
        let prefills = !parents.is_empty();
        if prefills {
            // The long copy needs no parent, if a comparison by key can make up for the actions meanwhile.
            let tied = tied_tables(parents.iter().map(|(name, _)| name.clone()).collect(), &ties);
            let is_unfilled =
                |name: &TableName| record.tables.get(name).is_some_and(|table| !table.is_prefilled);
            modes.retain(|name, mode| {
                *mode >= CopyMode::Recopy
                    && tied.contains(name)
                    && has_key.get(name) == Some(&true)
                    && is_unfilled(name)
            });
            if modes.is_empty()
                || !dropped.is_empty()
                || !hidden.is_empty()
                || !self.settings.has_level_9()?
            {
                return self.detach_all(parents).await.map(drop);
            }
            ties.clear();
        }
        self.report_gone(unborn.clone()).await?;
        self.forget_skipped(&Vec::from_iter(modes.keys().cloned()))
            .await?;
        let (rebuilt, others): (Vec<_>, Vec<_>) = modes
            .keys()
            .cloned()
            .partition(|name| modes.get(name) == Some(&CopyMode::Rebuild));
        if self.settings.plan.ddl == DdlPolicy::FollowLog {
            let (context, claim) = self.owner()?;
            let have_missed_ddl = others.into_iter().filter(|name| {
                record
                    .tables
                    .get(name)
                    .is_some_and(|table| !table.is_streamed() && !table.is_added())
            });
            Box::pin(self.settings.align(
                &context,
                &*claim,
                have_missed_ddl.collect(),
                AlterScope::Constraints,
            ))
            .await?;
        }
        let rebuilt = rebuilt
            .into_iter()
            .filter(|name| !dropped.contains(name))
            .map(|name| (name, ColumnHistory::default()));
        let (definitions, own_indexes) = self
            .settings
            .alterations(rebuilt.collect(), AlterScope::Constraints)
            .await?
            .into_iter()
            .map(|t| {
                (
                    (t.names.destination, Some(t.wanted)),
                    (t.names.source, t.own_indexes),
                )
            })
            .unzip();
        let batch = CopyBatch {
            definitions,
            own_indexes,
            number: record.last_batch + 1,
            from: from.clone(),
            ties,
            dropped,
            hidden,
            swap: None,
            prefills,
        };
        self.update(|record| {
            record
                .tables
                .retain(|name, _| !unborn.contains(name) && !given_back.contains(name));
            record
                .kept
                .extend(kept.into_keys().filter(|name| modes.contains_key(name)));

            record.begin_batch(batch, &modes, publishes);
        })
        .await
        .map(drop)
    }

    /// Views come last, when the tables that they read have their new definitions. A recopy of one says that the user has made it.
    async fn replace_views(&self) -> Result<(), Failure> {
        let record = self.record();
        let rebuilt = record
            .waiting()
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
        self.update(|record| record.tables.retain(|_, view| !view.awaits_batch()))
            .await
            .map(drop)
    }
}
