//! Opens the origin of table definitions: the source's catalog or the schema history.

use std::sync::Arc;

use oms_core::{Failure, RecordReader, Watermark, codes};

use super::{IncrSync, tables::RunStart};
use crate::{
    Context,
    definitions::{
        DdlReplicator, DdlReplicatorDeps, SchemaHistory, StopPolicy, StopPolicyDeps, TableList,
        manual_ddl::ManualDdl, settings::DdlReplicationSettings,
    },
    table_sync::TableCoordinator,
};

/// The origin of table definitions.
#[derive(Clone)]
pub(super) enum SchemaOrigin {
    /// The source's catalog: its log has no DDL, and describes its rows itself.
    Catalog,
    /// The schema history under `incremental.ddl: stop`.
    Manual(Arc<StopPolicy>),
    /// The schema history under `incremental.ddl: follow`.
    Replicated(Arc<DdlReplicator>, Arc<TableList>),
}

impl SchemaOrigin {
    /// The history that tracks the definitions.
    pub(super) fn history(&self) -> Option<&SchemaHistory> {
        match self {
            Self::Catalog => None,
            Self::Manual(policy) => Some(&policy.history),
            Self::Replicated(replicator, _) => Some(&replicator.history),
        }
    }

    /// The project's list of tables, if replicated DDL changes it.
    pub(super) fn table_list(&self) -> Option<&TableList> {
        match self {
            Self::Catalog | Self::Manual(_) => None,
            Self::Replicated(_, list) => Some(list),
        }
    }

    /// Whether decoders must give the DDL of all tables.
    pub(super) fn tracks_ddl(&self) -> bool {
        !matches!(self, Self::Catalog)
    }
}

impl IncrSync {
    /// Opens the table states and the schema history, and returns the start of the first run.
    ///
    /// Both are opened under a claim without tables, so that no earlier owner adds to them or to the checkpoint.
    pub(super) async fn open_definitions(
        &self,
        context: &Context,
        manual: &Arc<ManualDdl>,
        coordinator: &mut Option<TableCoordinator>,
    ) -> Result<(SchemaOrigin, RunStart), Failure> {
        let mut claimed = None;
        if coordinator.is_none()
            && let Some(table_sync) = self.table_sync.clone()
        {
            claimed = Some(self.claim(context, Arc::default()).await?);
            *coordinator = Some(Box::pin(TableCoordinator::open(table_sync, context)).await?);
            self.renew_topics().await?;
            self.restore_topics().await?;
        }

        let Some(deps) = self.stop_policy_deps(context, manual) else {
            let watermark = self.stored_watermark(context).await?;
            return Ok((SchemaOrigin::Catalog, RunStart::at_checkpoint(watermark)));
        };

        let input = match claimed {
            Some(input) => input,
            None => self.claim(context, Arc::default()).await?,
        };
        let watermark = input.checkpoint.watermark;
        let records = self.records(context)?;
        let history =
            SchemaHistory::open(records, input.claim, context.clock.clone(), &watermark.position).await?;

        let origin = self
            .open_ddl_policy(context, deps, Arc::new(history), &watermark)
            .await?;
        Ok((origin, RunStart::at_checkpoint(watermark)))
    }

    /// What the stop policy needs; `None` if the project keeps no schema history.
    fn stop_policy_deps(&self, context: &Context, manual: &Arc<ManualDdl>) -> Option<StopPolicyDeps> {
        let settings = self.schema.history.as_ref()?;
        let reader = settings.reader.clone()?;

        Some(StopPolicyDeps {
            settings: settings.clone(),
            reader,
            sink: self.sink.clone(),
            stops: manual.clone(),
            context: context.clone(),
        })
    }

    /// The destination's watermark, read without a claim. It is the project's start if there is no checkpoint yet.
    async fn stored_watermark(&self, context: &Context) -> Result<Watermark, Failure> {
        match self.sink.applied(&context.id).await? {
            Some(checkpoint) => Ok(checkpoint.watermark),
            None => Ok(Watermark {
                applied: 0,
                position: self.settings.start.clone(),
            }),
        }
    }

    /// Opens the stop policy or DDL replication. If that was turned on late, the stop policy holds until it hands over.
    async fn open_ddl_policy(
        &self,
        context: &Context,
        deps: StopPolicyDeps,
        history: Arc<SchemaHistory>,
        checkpoint: &Watermark,
    ) -> Result<SchemaOrigin, Failure> {
        let replicates = self.schema.replication.is_some();
        let replicates_from_start = replicates && !self.recovery.interventions.follows_late;

        if !replicates_from_start
            && let Some(policy) = StopPolicy::open(deps, history.clone(), checkpoint, replicates).await?
        {
            return Ok(SchemaOrigin::Manual(Arc::new(policy)));
        }

        match &self.schema.replication {
            Some(replication) => {
                self.open_replicator(context, replication, history, checkpoint)
                    .await
            }
            None => Err(Failure::new(codes::apply::INTERNAL, "there is no schema history")),
        }
    }

    /// Begins DDL replication at the checkpoint.
    pub(super) async fn open_replicator(
        &self,
        context: &Context,
        replication: &DdlReplicationSettings,
        history: Arc<SchemaHistory>,
        checkpoint: &Watermark,
    ) -> Result<SchemaOrigin, Failure> {
        let source = self.source.clone();
        let deps = DdlReplicatorDeps {
            ports: replication.ports.clone(),
            seen: Arc::new(move |table| {
                let source = source.clone();
                Box::pin(async move { source.seen(table).await })
            }),
            sink: self.sink.clone(),

            merged: replication.merged.clone(),
            selection: replication.selection.clone(),
            decisions: replication.decisions.clone(),
            start_rows: replication.start_rows.clone(),
            table_states: self.table_sync.clone().map(|table_sync| table_sync as _),
            group: replication.group.clone(),

            log: context.log.clone(),
        };
        let replicator = Box::pin(DdlReplicator::open(
            deps,
            history,
            &self.ddl_log(context),
            checkpoint,
        ))
        .await?;
        let replicator = Arc::new(replicator);

        if let Some(settings) = &self.schema.history {
            settings.source.set_logs_cascades(replicator.logs_cascades());
        }

        let listed = match &self.schema.history {
            Some(settings) => &settings.tables,
            None => &self.settings.tables,
        };
        let list = TableList::new(replicator.clone(), context.reporter.clone(), listed);
        Ok(SchemaOrigin::Replicated(replicator, Arc::new(list)))
    }

    /// The component's records at the destination, in which definitions are stored.
    pub(super) fn records(&self, context: &Context) -> Result<Arc<dyn RecordReader>, Failure> {
        let message = "this destination keeps no records, which the schema history needs";
        self.sink
            .records(&context.id)
            .ok_or_else(|| Failure::new(codes::apply::INTERNAL, message))
    }
}
