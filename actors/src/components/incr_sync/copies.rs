//! Begins and ends the copies of single tables between two runs of the apply engine.

use oms_core::{Failure, Position, TableName};

use super::{IncrSync, schema_origin::SchemaOrigin};
use crate::{
    Context, ReportedFact,
    table_sync::{
        TableCoordinator,
        copy::run_input::ApplyRunInput,
        outcome::{Formation, PreparedTables},
    },
};

impl IncrSync {
    /// Begins or ends a copy set at the checkpoint of a new claim.
    pub(super) async fn advance_copies(
        &self,
        context: &Context,
        coordinator: &mut TableCoordinator,
        origin: &SchemaOrigin,
        input: &ApplyRunInput,
    ) -> Result<PreparedTables, Failure> {
        let checkpoint = &input.checkpoint;

        let formation = coordinator.start(context, checkpoint).await?;
        let holds_log = coordinator.needs_log_after().is_some();
        context.progress.update(|progress| progress.holds_log = holds_log);
        if formation == Formation::Attempted {
            return Ok(PreparedTables::Outdated);
        }

        let Some(copied) = coordinator.finish(checkpoint).await? else {
            return Ok(PreparedTables::Current);
        };
        if copied.is_empty() {
            return Ok(PreparedTables::Outdated);
        }

        let at = &checkpoint.watermark.position;
        let changed = self
            .take_back_definitions(context, coordinator, origin, &copied, at)
            .await?;
        if changed.is_empty() {
            Box::pin(self.note_added(context, input, &copied)).await?;
            coordinator.join().await?;
        } else {
            coordinator.restart(&changed).await?;
        }
        Ok(PreparedTables::Outdated)
    }

    /// Makes the schema history track copied tables again. Returns those that have changed and must be copied again.
    async fn take_back_definitions(
        &self,
        context: &Context,
        coordinator: &TableCoordinator,
        origin: &SchemaOrigin,
        copied: &[TableName],
        at: &Position,
    ) -> Result<Vec<TableName>, Failure> {
        match origin {
            SchemaOrigin::Replicated(replicator, _) => {
                let requested = coordinator.requested(copied);
                let log = self.ddl_log(context);
                replicator.take_back(copied, &requested, &log, at).await
            }
            SchemaOrigin::Manual(policy) => {
                policy.take_back(copied).await?;
                Ok(Vec::new())
            }
            SchemaOrigin::Catalog => Ok(Vec::new()),
        }
    }

    /// Records that added tables are about to join, and where. With an idle source the checkpoint would not show that the
    /// destination went back to before their copy.
    async fn note_added(
        &self,
        context: &Context,
        input: &ApplyRunInput,
        tables: &[TableName],
    ) -> Result<(), Failure> {
        let Some(table_sync) = &self.table_sync else {
            return Ok(());
        };
        let added = table_sync.settings.being_added()?;
        if !tables.iter().any(|name| added.contains(name)) {
            return Ok(());
        }

        if let Some(guard) = &self.guard {
            guard.mark(context, &*input.claim, None).await?;
        }
        let at = input.checkpoint.watermark.position.clone();
        context.reporter.facts(ReportedFact::Settled(at)).await
    }
}
