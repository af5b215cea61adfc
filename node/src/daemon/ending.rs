//! Signals a fatal error that forces the node to shut down.

use std::sync::Arc;

use oms_core::{ErrorCode, Failure};
use tokio::sync::watch;

/// Holds the first error that forces this node to shut down. Cheap to clone.
#[derive(Clone)]
pub(crate) struct FatalErrorSignal(Arc<watch::Sender<Option<(ErrorCode, String)>>>);

impl Default for FatalErrorSignal {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(None)))
    }
}

impl FatalErrorSignal {
    /// Records a fatal error; later ones are ignored.
    pub(crate) fn raise(&self, failure: &Failure) {
        self.0.send_if_modified(|reason| {
            let first = reason.is_none();
            if first {
                *reason = Some((failure.code(), failure.detail().to_owned()));
            }
            first
        });
    }

    /// Waits for the reason. Cancel safe.
    pub(crate) async fn reason(&self) -> (ErrorCode, String) {
        let mut watch = self.0.subscribe();
        loop {
            if let Some(reason) = watch.borrow_and_update().clone() {
                return reason;
            }
            if watch.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
