//! Keeps a change log readable between a Store's attempts to reach its source.

use std::sync::Arc;

use oms_changelog::{ChangeLog, SegmentLog};
use oms_core::{Failure, Position, Source};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::DropGuard;

use super::{StoreSettings, store_log};
use crate::{
    Context,
    change_log::{
        failure_of,
        log_registry::{LogRegistry, OpenLog},
    },
};

/// A log that is open for readers only. It is closed when this is dropped or the component stops.
#[derive(Default)]
pub(super) struct IdleLog(Mutex<Option<(DropGuard, JoinHandle<()>)>>);

impl IdleLog {
    /// Opens the log on this node, if there is one and it holds what follows the `needed` positions.
    pub(crate) async fn open(
        &self,
        context: &Context,
        registry: &Arc<LogRegistry>,
        settings: &StoreSettings,
        source: &dyn Source,
        needed: &[Position],
    ) -> Result<(), Failure> {
        let is_open = self.0.lock().is_some();
        if is_open
            || needed.is_empty()
            || SegmentLog::identity(&settings.dir)
                .await
                .map_err(failure_of)?
                .is_none()
        {
            return Ok(());
        }
        let (log, log_id) = store_log::open(settings, needed, source, &context.log).await?;
        let log: Arc<dyn ChangeLog> = Arc::new(log);
        let registration = registry.put(context.id.project().clone(), OpenLog::new(log.clone(), log_id));
        let end = context.cancel.child_token();
        let guard = end.clone().drop_guard();
        let task = tokio::spawn(async move {
            end.cancelled().await;
            drop(registration);
            if let Err(error) = log.close().await {
                tracing::warn!(%error, "closing an idle change log");
            }
        });
        *self.0.lock() = Some((guard, task));
        Ok(())
    }

    /// Returns once the log can be opened again.
    pub(crate) async fn close(&self) {
        let Some((guard, task)) = self.0.lock().take() else {
            return;
        };
        drop(guard);
        if let Err(error) = task.await {
            tracing::warn!(%error, "closing an idle change log");
        }
    }
}
