//! Records the schema changes of a source that logs no DDL, and what was decided about them.

use std::sync::Arc;

use oms_connector::SchemaChange;
use oms_core::Failure;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    definitions::{Decision, SchemaHistory},
    table_sync::TableStates,
};

/// The schema history of a source that logs no DDL, opened on first use.
pub(crate) struct CatalogHistory {
    states: Arc<TableStates>,
    opened: Mutex<Option<Arc<SchemaHistory>>>,
    /// Notified after each schema change, of any source.
    pub(crate) schema_changed: Notify,
}

impl CatalogHistory {
    pub(crate) fn new(states: Arc<TableStates>) -> Self {
        Self {
            states,
            opened: Mutex::default(),
            schema_changed: Notify::new(),
        }
    }

    /// The history under the present claim. `None` for a source that logs DDL, whose history has each statement already.
    pub(crate) async fn open(&self) -> Result<Option<Arc<SchemaHistory>>, Failure> {
        let (context, claim) = self.states.owner()?;
        let settings = &self.states.settings;
        let Some(records) = settings.sink.records(&context.id) else {
            return Ok(None);
        };
        let Some(start) = &settings.plan.positions.start else {
            return Ok(None);
        };
        if settings.catalog.is_none() {
            return Ok(None);
        }

        let known = self.opened.lock().clone();
        let history = match known {
            Some(history) => history,
            None => Arc::new(SchemaHistory::open(records, claim.clone(), context.clock, start).await?),
        };
        history.renew(claim);
        Ok(Some(self.opened.lock().insert(history).clone()))
    }

    /// Makes the next use read the history from the destination again.
    pub(crate) fn close(&self) {
        *self.opened.lock() = None;
    }

    /// Adds a change to the history.
    pub(crate) async fn record_event(
        &self,
        change: &SchemaChange,
        decision: Decision,
    ) -> Result<(), Failure> {
        self.schema_changed.notify_one();
        match Box::pin(self.open()).await? {
            Some(history) => Box::pin(history.record(change, decision, &[], Vec::new())).await,
            None => Ok(()),
        }
    }
}
