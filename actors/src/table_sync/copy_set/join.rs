//! Ends a copy set: swaps its tables in and hands them back to the main stream, or removes what it has left.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::RebuiltTable;
use oms_core::{Claim, DdlExecutor, Epoch, Failure, TableName, counted};

use super::CopySets;
use crate::{
    Context, ReportedFact,
    definitions::applied::save_applied,
    table_sync::state::record::{CopySet, TableStateRecord, rebuilt_table},
};

impl CopySets {
    /// A DDL session. With `settles` it waits until no interrupted statement on these tables is running.
    pub(crate) async fn ddl_session(
        &self,
        claim: &dyn Claim,
        tables: &[RebuiltTable],
        settles: bool,
    ) -> Result<Box<dyn DdlExecutor>, Failure> {
        let mut session = claim
            .definer(&self.settings.rebuilder()?.settings().await?)
            .await?;
        if settles {
            let databases: BTreeSet<&str> = tables
                .iter()
                .map(|t| t.names.destination.database.as_str())
                .collect();
            session.settle(&Vec::from_iter(databases)).await?;
        }
        Ok(session)
    }

    pub(crate) async fn report_gone(&self, gone: Vec<TableName>) -> Result<(), Failure> {
        if gone.is_empty() {
            return Ok(());
        }

        // With DDL in the log, only the schema history knows whether the name is still needed.
        let fact = match self.settings.catalog {
            Some(_) => ReportedFact::TablesDropped(gone),
            None => ReportedFact::Tables {
                added: Vec::new(),
                gone,
            },
        };
        self.states.owner()?.0.reporter.facts(fact).await
    }

    /// Hands the copy set's tables back. Their copies must be exactly at the main stream's checkpoint.
    pub(crate) async fn join(&self) -> Result<(), Failure> {
        let record = self.states.record();
        let (context, claim) = self.states.owner()?;
        let Some(copy_set) = &record.copy_set else {
            return Ok(());
        };

        let rebuilt = record.rebuilt();
        if !rebuilt.is_empty() && !self.settings.publishes() {
            self.swap_in(&context, &*claim, &record, copy_set, &rebuilt)
                .await?;
        }

        let joined: Vec<TableName> = record
            .members()
            .filter(|(_, table)| table.next_copy.is_none())
            .map(|(name, _)| name.clone())
            .collect();
        let gone = joined.iter().filter(|name| copy_set.dropped.contains(name));
        self.report_gone(gone.cloned().collect()).await?;

        self.states.update(TableStateRecord::end_copy_set).await?;
        if let Some(history) = self.history.open().await? {
            history.end_stop().await?;
        }

        if !joined.is_empty() {
            let tables = counted(joined.len(), "table");
            let names: Vec<String> = joined.iter().map(ToString::to_string).collect();
            let names = oms_core::listed(&names);
            context.log.info(format!("{tables} up to date again: {names}"));
        }
        Ok(())
    }

    /// Replaces the rebuilt tables with their shadow tables, and stores their new baselines.
    async fn swap_in(
        &self,
        context: &Context,
        claim: &dyn Claim,
        record: &TableStateRecord,
        copy_set: &CopySet,
        rebuilt: &[RebuiltTable],
    ) -> Result<(), Failure> {
        let rebuilder = self.settings.rebuilder()?;
        let project = self.settings.with_project(Clone::clone)?;

        // The swap drops the foreign keys that refer to the tables. They are stored first, so that a later owner can restore them.
        let keys = match &copy_set.swap {
            Some(keys) => keys.clone(),
            None => rebuilder.referring_keys(rebuilt).await?,
        };
        self.states
            .update(|record| {
                if let Some(copy_set) = &mut record.copy_set {
                    copy_set.swap = Some(keys.clone());
                }
            })
            .await?;

        let was_interrupted = copy_set.swap.is_some();
        let mut session = self.ddl_session(claim, rebuilt, was_interrupted).await?;
        let swapped = rebuilder.swap(&project, rebuilt, &keys, &mut *session).await;
        session.close().await;
        for warning in swapped? {
            context.log.warn(warning);
        }

        let mut definitions = copy_set.definitions.clone();
        definitions.retain(|(name, _)| rebuilt.iter().any(|table| table.names.destination == *name));
        if !self.settings.merges {
            for (name, table) in record.members() {
                if copy_set.dropped.contains(name) {
                    definitions.push((table.destination.clone(), None));
                }
            }
        }
        save_applied(&*claim.record_writer()?, &definitions).await
    }

    /// Drops the shadow tables of tables that have left a copy set for good. What the destination refuses is only a warning.
    pub(crate) async fn drop_shadows(
        &self,
        context: &Context,
        claim: &dyn Claim,
        tables: &[RebuiltTable],
    ) -> Result<(), Failure> {
        let Some(rebuilder) = self.settings.rebuilder.as_deref() else {
            return Ok(());
        };
        if tables.is_empty() {
            return Ok(());
        }

        let mut session = self.ddl_session(claim, tables, false).await?;
        let dropped = rebuilder.drop_shadows(tables, &mut *session).await;
        session.close().await;

        match dropped {
            Err(failure) if !failure.is_transient() && !failure.is_fenced() => {
                context.log.warn(format!(
                    "a table `_omsnode_new_…` is left at the destination: {failure}"
                ));
                Ok(())
            }
            dropped => dropped,
        }
    }

    /// Forgets the tables that the user has removed from the project.
    pub(crate) async fn forget_removed(&self) -> Result<(), Failure> {
        let record = self.states.record();
        let selection = self.settings.selection()?;

        let removed: Vec<RebuiltTable> = record
            .tables
            .iter()
            .filter(|(name, _)| !selection.selects(name))
            .map(|(name, table)| rebuilt_table(name, table, false))
            .collect();
        let (context, claim) = self.states.owner()?;
        self.drop_shadows(&context, &*claim, &removed).await?;
        if !removed.is_empty() {
            self.end_open_messages().await?;
        }

        let names = record.tables.keys().chain(record.incomplete.keys());
        let unselected: Vec<TableName> = names.filter(|name| !selection.selects(name)).cloned().collect();
        self.bad_values.forget_skipped(&unselected).await?;
        self.states
            .update(|record| {
                for name in &unselected {
                    record.remove(name);
                }
            })
            .await?;
        Ok(())
    }

    /// Aborts the transactions that an ended worker has left open at a queue, where they would hold up consumers.
    pub(crate) async fn end_open_messages(&self) -> Result<(), Failure> {
        if self.settings.publishes() {
            self.settings
                .claim(self.states.owner()?.0.epoch, Arc::default(), 1)
                .await?;
        }
        Ok(())
    }

    /// Fences the copies for good, and removes their shadow tables and checkpoints. The states must be loaded.
    pub(crate) async fn remove(&self, context: &Context) -> Result<(), Failure> {
        let record = self.states.record();
        if record.last_copy_set == 0 {
            return Ok(());
        }

        // The end of a project that writes to a queue is recorded elsewhere.
        let epoch = if self.settings.publishes() {
            context.epoch
        } else {
            Epoch::ENDED
        };
        let claim = self.settings.claim(epoch, Arc::default(), 0).await?;

        // An interrupted swap has dropped foreign keys, and may have left old tables.
        if let Some(keys) = record
            .copy_set
            .as_ref()
            .and_then(|copy_set| copy_set.swap.as_ref())
        {
            let rebuilt = record.rebuilt();
            let project = self.settings.with_project(Clone::clone)?;
            let mut session = self.ddl_session(&*claim, &rebuilt, true).await?;
            let rebuilder = self.settings.rebuilder()?;
            let swapped = rebuilder.swap(&project, &rebuilt, keys, &mut *session).await;
            session.close().await;
            for warning in swapped? {
                context.log.warn(warning);
            }
        }

        let shadowed: Vec<RebuiltTable> = record
            .tables
            .iter()
            .filter(|(_, table)| table.may_have_shadow())
            .map(|(name, table)| rebuilt_table(name, table, false))
            .collect();
        self.drop_shadows(context, &*claim, &shadowed).await?;

        self.settings.copy_sink.forget(&self.settings.claimant).await
    }
}
