//! Prepares a full import that copies tables again: fences incremental synchronization, then empties or repairs the
//! tables.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use oms_core::{Claim, ClaimToken, Failure, Sink, Source, TableName, TableNameMapping, TablePair, codes};
use oms_meta::MetaCommand;
use oms_proto::meta::ReportRecopy;
use oms_transform::MergedTables;

use super::FullImport;
use crate::{
    Behavior, Context, Metadata, RunCompletion,
    definitions::forget_definitions,
    destination::DestinationGuard,
    pairs::load_pairs,
    plural::counted,
    table_sync::{
        repair::{TableRepair, lane_state},
        stopped_sync::{StoppedSync, claim},
    },
};

/// Prepares the destination once, whoever owns the component, and then imports.
pub(crate) struct Recopy {
    pub(crate) import: FullImport,
    pub(crate) guard: Arc<DestinationGuard>,
    pub(crate) metadata: Metadata,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) emptied: Vec<TableNameMapping>,
    pub(crate) repaired: Vec<TableNameMapping>,
    /// A repair deletes nothing from these tables.
    pub(crate) with_own_rows: BTreeSet<TableName>,
    pub(crate) merged: MergedTables,
    /// `None` in a project without incremental synchronization.
    pub(crate) sync: Option<StoppedSync>,
    /// The preparation has ended, with this position to report.
    pub(crate) prepared: OnceLock<String>,
}

impl Recopy {
    async fn claim(&self, context: &Context, tables: Arc<Vec<TablePair>>) -> Result<Arc<dyn Claim>, Failure> {
        let token = ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        };
        claim(&*self.sink, token, tables).await
    }

    /// Gives the encoded position up to which the copy that follows holds all changes.
    async fn prepare(&self, context: &Context) -> Result<String, Failure> {
        // A former owner ends here, before it claims for another component.
        let own = self.claim(context, Arc::default()).await?;
        // The baseline of the earlier import may be of a log that the source has lost.
        forget_definitions(&*own.record_writer()?).await?;
        drop(own);
        let mut position = String::new();
        if let Some(sync) = &self.sync {
            // Only a former owner of this component can be in the way: that fences nobody for good.
            sync.stop(context, &*self.sink)
                .await
                .map_err(|failure| match failure.is_fenced() {
                    true => Failure::new(codes::dst::TRANSIENT, failure.to_string()),
                    false => failure,
                })?;
            // Before definitions are read, so that no DDL after them is passed over.
            position = self.source.current_position().await?.encode();
        }
        let pairs = load_pairs(&*self.source, &*self.sink, &self.emptied).await?;
        let claim = self.claim(context, pairs.clone()).await?;
        // For metadata that is restored from before this recopy.
        self.guard.mark(context, &*claim, None).await?;
        for (number, pair) in (0..).zip(pairs.iter()) {
            set_progress_detail(context, format!("emptying {}", pair.destination.name));
            claim.clear_table(number).await?;
        }
        for table in &self.repaired {
            set_progress_detail(context, format!("repairing {}", table.destination));
            // Nobody reads this component's checkpoint, but a commit needs one.
            let state = lane_state(0, self.source.current_position().await?);
            let repair = TableRepair {
                source: self.source.clone(),
                sink: self.sink.clone(),
                token: ClaimToken {
                    component: context.id.clone(),
                    epoch: context.epoch,
                },
                keeps_rows: self.with_own_rows.contains(&table.source),
                is_merged: self.merged.members(&table.source).is_some(),
            };
            let changes = repair.run(table, &state, &mut None).await?;
            context.log.info(format!(
                "{} is repaired by {}",
                table.destination,
                counted(changes, "change")
            ));
        }
        // A destination that goes back to before this has the former chunk receipts again.
        drop(claim);
        let claim = self.claim(context, Arc::default()).await?;
        self.guard.mark(context, &*claim, None).await?;
        Ok(position)
    }
}

/// Deleting or comparing a large table shows no progress for long, which is no stall.
fn set_progress_detail(context: &Context, detail: String) {
    context.log.info(detail.clone());
    context.progress.update(|p| (p.work, p.detail) = (None, detail));
}

#[async_trait]
impl Behavior for Recopy {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let project = context.id.project().to_string();
        // Not this node's copy: emptying again what is recorded as empty could, if interrupted, leave receipts without rows.
        let state = self.metadata.latest().await?;
        let recopy = state.project(&project).and_then(|record| record.recopy.as_ref());
        if recopy.is_some_and(|recopy| !recopy.prepared) {
            let position = match self.prepared.get() {
                Some(position) => position,
                None => match context.cancel.run_until_cancelled(self.prepare(context)).await {
                    Some(position) => {
                        let position = position?;
                        self.prepared.get_or_init(|| position)
                    }
                    None => return Ok(RunCompletion::Stopped),
                },
            };
            let report = ReportRecopy {
                project,
                epoch: context.epoch.0,
                position: position.clone(),
            };
            self.metadata.propose(MetaCommand::ReportRecopy(report)).await?;
        }
        self.import.run(context).await
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.import.remove(context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.import.keeps(context)
    }
}
