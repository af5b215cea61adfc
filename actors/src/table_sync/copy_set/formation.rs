//! Forms the next copy set from the waiting tables and those that cascades tie to them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, Position, Source, TableName, TableSchema, codes};
use oms_plan::{CascadeTie, DdlPolicy, cascade_ties};
use oms_schema::{AlterScope, ColumnHistory};

use super::{
    CopySets,
    plan::{Candidates, CopySetPlan, DestinationTables},
};
use crate::table_sync::{
    outcome::StateChange,
    state::{
        record::{CopySet, TableStateRecord, rebuilt_table},
        transitions::CopyMode,
    },
    topics::cascade_watch::replace_keys,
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

    // One missing table fails the whole query, so each is loaded alone.
    let mut present = Vec::new();
    for name in names {
        match source.load_tables(std::slice::from_ref(name)).await {
            Err(failure) if failure.code() == codes::src::TABLE_MISSING => {}
            loaded => present.extend(loaded.map_err(|failure| failure.of_table(name))?),
        }
    }
    Ok(present)
}

impl CopySets {
    /// Makes the waiting tables a copy set from the main stream's position, or first detaches tables that are tied to them.
    ///
    /// # Errors
    /// With [`Failure::table`] if one of them cannot be copied.
    pub(crate) async fn begin_copy_set(&self, from: &Position) -> Result<(), Failure> {
        let record = self.states.record();
        let source = (self.settings.source)(None)?;
        let names: Vec<TableName> = record.waiting_tables().map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return self.replace_views().await;
        }

        // If the source's definitions change any state, the next call begins with the new states.
        let schemas = present_tables(&*source, &names).await?;
        let ties = self.unlogged_ties(&*source, &schemas).await?;
        if self.follow_parents(&ties).await? == StateChange::Changed
            || self.merged.park_unequal_members(&schemas).await? == StateChange::Changed
        {
            return Ok(());
        }
        self.note_unlogged_keys(&*source, &schemas).await?;

        let candidates = Candidates {
            record: &record,
            at_source: key_presence(schemas),
            publishes: self.settings.publishes(),
            merges: self.settings.merges,
        };
        let with_own_rows = self.settings.with_project(oms_plan::tables_with_own_rows)?;
        candidates.check_own_rows(&with_own_rows)?;
        let destination = self.inspect_destination(&candidates).await?;
        let mut plan = candidates.plan(destination, ties)?;

        // A child needs its parent's changes. Either it is prefilled without them, or the parent joins the waiting tables.
        let parents = self.streaming_parents(&plan.ties)?;
        if !parents.is_empty() {
            let parent_names = parents.iter().map(|(name, _)| name.clone()).collect();
            match candidates.prefill(plan, parent_names) {
                Some(prefill) => plan = prefill,
                None => return self.states.detach_all(parents).await.map(drop),
            }
        }

        self.begin_planned_copy_set(plan, &record, from).await
    }

    /// The ties of the cascading foreign keys whose actions must be reproduced at the destination.
    async fn unlogged_ties(
        &self,
        source: &dyn Source,
        schemas: &[TableSchema],
    ) -> Result<Vec<CascadeTie>, Failure> {
        if self.settings.publishes() || source.logs_cascades().await? {
            return Ok(Vec::new());
        }
        Ok(cascade_ties(schemas))
    }

    /// For a queue: records the foreign keys of these tables, if the source does not log their actions.
    async fn note_unlogged_keys(&self, source: &dyn Source, schemas: &[TableSchema]) -> Result<(), Failure> {
        let has_cascades = schemas.iter().any(|table| !table.cascades.is_empty());
        if self.settings.publishes() && has_cascades && !source.logs_cascades().await? {
            self.states
                .update(|record| replace_keys(&mut record.unlogged_keys, schemas))
                .await?;
        }
        Ok(())
    }

    /// Finds the waiting tables that the destination lacks, and the added ones that keep their rows there.
    ///
    /// # Errors
    /// With [`Failure::table`] for a new one whose name is taken, or an added one that has rows there.
    async fn inspect_destination(&self, candidates: &Candidates<'_>) -> Result<DestinationTables, Failure> {
        let mut found = DestinationTables::default();
        if self.settings.publishes() {
            return Ok(found);
        }

        let sink = &self.settings.sink;
        let waiting = candidates.present();
        let destinations: Vec<TableName> = waiting
            .iter()
            .map(|(_, table)| table.destination.clone())
            .collect();
        let definitions = sink.load_tables(&destinations).await?;

        let mut new_names = BTreeSet::new();
        for ((name, table), existing) in waiting.into_iter().zip(definitions) {
            let to = &table.destination;
            if table.is_new() {
                let is_duplicate = !self.settings.merges && !new_names.insert(to.to_string().to_lowercase());
                if existing.is_some() || is_duplicate {
                    let message = format!("{name} is new, and its name at the destination, {to}, is taken");
                    return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message).of_table(name));
                }
            }

            if existing.is_none() {
                found.missing.insert(name.clone());
                continue;
            }
            if !table.is_added() {
                continue;
            }

            let copies_rows = table.mode != CopyMode::Changes;
            if copies_rows && sink.has_rows(to).await? {
                let mode = self.mode_beside_rows(name, to, candidates.has_key(name)).await?;
                found.kept.insert(name.clone(), mode);
            } else if !copies_rows || self.settings.conflicts.is_some() {
                found.kept.insert(name.clone(), table.mode);
            }
        }
        Ok(found)
    }

    /// Prepares the destination for a copy set that was planned from `record`, and stores the copy set.
    async fn begin_planned_copy_set(
        &self,
        plan: CopySetPlan,
        record: &TableStateRecord,
        from: &Position,
    ) -> Result<(), Failure> {
        self.report_gone(plan.absent.never_copied.clone()).await?;
        let members: Vec<TableName> = plan.modes.keys().cloned().collect();
        self.bad_values.forget_skipped(&members).await?;

        if self.settings.plan.ddl == DdlPolicy::FollowLog {
            let (context, claim) = self.states.owner()?;
            let tables = plan.with_missed_ddl(record);
            Box::pin(
                self.settings
                    .align(&context, &*claim, tables, AlterScope::Constraints),
            )
            .await?;
        }

        let mut copy_set = CopySet {
            number: record.last_copy_set + 1,
            from: from.clone(),
            ties: plan.ties.clone(),
            dropped: plan.absent.dropped.clone(),
            hidden: plan.hidden.clone(),
            swap: None,
            prefills: plan.prefills,
            definitions: Vec::new(),
            own_indexes: BTreeMap::new(),
        };
        let histories = plan
            .rebuilt()
            .into_iter()
            .map(|name| (name, ColumnHistory::default()))
            .collect();
        for table in self
            .settings
            .alterations(histories, AlterScope::Constraints)
            .await?
        {
            copy_set
                .definitions
                .push((table.names.destination, Some(table.wanted)));
            copy_set.own_indexes.insert(table.names.source, table.own_indexes);
        }

        let publishes = self.settings.publishes();
        self.states
            .update(|record| plan.begin(record, copy_set, publishes))
            .await?;
        Ok(())
    }

    /// Replaces the waiting views. They come last, when the tables that they read have their new definitions. A view that waits
    /// for a recopy is only released: with that request the user says that it is in place.
    async fn replace_views(&self) -> Result<(), Failure> {
        let record = self.states.record();
        let views: Vec<_> = record
            .waiting()
            .filter(|(_, view)| view.mode == CopyMode::Rebuild)
            .map(|(name, view)| rebuilt_table(name, view, view.may_be_gone))
            .collect();

        if !views.is_empty() && !self.settings.publishes() {
            let rebuilder = self.settings.rebuilder()?;
            let project = self.settings.with_project(Clone::clone)?;
            let (context, claim) = self.states.owner()?;

            let mut session = claim.definer(&rebuilder.settings().await?).await?;
            let replaced = rebuilder.replace_views(&project, &views, &mut *session).await;
            session.close().await;
            for warning in replaced? {
                context.log.warn(warning);
            }
        }

        self.states
            .update(|record| record.tables.retain(|_, view| !view.awaits_copy_set()))
            .await?;
        Ok(())
    }
}

/// For each table, whether a key identifies its rows.
fn key_presence(schemas: Vec<TableSchema>) -> BTreeMap<TableName, bool> {
    schemas
        .into_iter()
        .map(|table| (table.name.clone(), table.row_key().is_some()))
        .collect()
}
