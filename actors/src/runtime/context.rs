//! The context passed to a running component.

use std::sync::Arc;

use oms_core::{ComponentId, Epoch};
use tokio_util::sync::CancellationToken;

use crate::{Clock, ComponentLog, ConnectionLimit, ProgressCell, Reporter};

/// The identity, cancellation token and services of a running component. Cheap to clone.
#[derive(Clone)]
pub struct Context {
    /// The component's id.
    pub id: ComponentId,
    /// The epoch under which it was assigned here.
    pub epoch: Epoch,
    /// Cancelled when it shall stop.
    pub cancel: CancellationToken,
    /// Records the component's facts durably.
    pub reporter: Arc<dyn Reporter>,
    /// The component's log, which users read.
    pub log: Arc<ComponentLog>,
    /// The component's progress, which users watch.
    pub progress: Arc<ProgressCell>,
    /// Whether servers have refused its connections lately.
    pub connection_limit: Arc<ConnectionLimit>,
    /// The time of day.
    pub clock: Arc<dyn Clock>,
}
