//! The replicated metadata, as components see it.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_connector::DataSource;
use oms_core::Failure;
use oms_meta::{MetaCommand, MetaState};

/// The replicated metadata, as components see it.
#[async_trait]
pub trait MetadataStore: Send + Sync {
    /// This node's copy, which may be late. Does not block.
    fn state(&self) -> Result<Arc<MetaState>, Failure>;

    /// The state with everything that was committed before the call.
    async fn latest(&self) -> Result<Arc<MetaState>, Failure>;

    /// Returns when the command is committed and applied here.
    ///
    /// # Errors
    /// The state machine's refusal; a transient one without a leader.
    async fn propose(&self, command: MetaCommand) -> Result<(), Failure>;

    /// Resolves at the first change after this call; with `false` when the node ends.
    fn next_change(&self) -> BoxFuture<'static, bool>;

    /// The stored data source of this name or id.
    ///
    /// # Errors
    /// When there is none, or this node cannot open it.
    fn data_source(&self, state: &MetaState, id: &str) -> Result<DataSource, Failure>;

    /// Milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;
}

/// The metadata, shared.
pub type Metadata = Arc<dyn MetadataStore>;
