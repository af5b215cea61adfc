//! Fences incremental synchronization before its tables are copied again.

use std::sync::Arc;

use oms_core::{
    Claim, ClaimToken, ComponentId, ComponentKind, Epoch, Failure, Position, Sink, SinkOptions, TablePair,
};
use oms_schema::AlterScope;

use crate::{
    Context,
    definitions::forget_definitions,
    table_sync::{repair::table::move_checkpoint, restart_table_copies, settings::TableSyncSettings},
};

/// The project's incremental synchronization, which waits for the import.
pub(crate) struct StoppedSync {
    /// Higher than that of all its owners so far; `None` if it had none.
    pub(crate) epoch: Option<Epoch>,
    /// The position at which capture restarted, if it did.
    pub(crate) restart: Option<Position>,
    /// Otherwise only capture restarts.
    pub(crate) recopies_all: bool,
}

impl StoppedSync {
    /// Under `ddl: follow`, after capture has begun again: gives the tables the schema changes of the log that was lost.
    pub(crate) async fn align(&self, context: &Context, settings: &TableSyncSettings) -> Result<(), Failure> {
        let Some(epoch) = self.epoch else { return Ok(()) };
        if self.restart.is_none() || !settings.plan.follows_ddl() || settings.publishes() {
            return Ok(());
        }

        let component = ComponentId::new(settings.project.clone(), ComponentKind::IncrSync);
        let claim = claim(&*settings.sink, ClaimToken { component, epoch }, Arc::default()).await?;

        let is_emptied = settings
            .with_project(|project| project.recopy.as_ref().is_some_and(|recopy| !recopy.capture_only))?;
        let tables = settings
            .selection()?
            .listed
            .into_keys()
            .filter(|name| is_emptied && !settings.filtered.contains(name))
            .collect();
        settings
            .align(context, &*claim, tables, AlterScope::Emptied)
            .await
    }

    /// Fences its owners, and moves its checkpoint to where capture has begun again.
    pub(crate) async fn stop(&self, context: &Context, sink: &dyn Sink) -> Result<(), Failure> {
        let Some(epoch) = self.epoch else { return Ok(()) };

        let component = ComponentId::new(context.id.project().clone(), ComponentKind::IncrSync);
        let records = sink.records(&component);
        let claim = claim(sink, ClaimToken { component, epoch }, Arc::default()).await?;

        let Some(start) = &self.restart else {
            return Ok(());
        };

        if let Some(records) = records {
            let writer = claim.record_writer()?;
            forget_definitions(&*writer).await?;
            restart_table_copies(&*records, &*writer, self.recopies_all).await?;
        }
        claim.forget_announcements().await?;
        if claim.checkpoint().await?.is_some() {
            move_checkpoint(&*claim, start, 0).await?;
        }
        Ok(())
    }
}

/// Claims the destination for one writer.
pub(crate) async fn claim(
    sink: &dyn Sink,
    token: ClaimToken,
    tables: Arc<Vec<TablePair>>,
) -> Result<Arc<dyn Claim>, Failure> {
    let options = SinkOptions { tables, lanes: 1 };
    sink.claim(token, options).await
}
