//! The interface through which components read and change the replicated metadata.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_connector::DataSource;
use oms_core::Failure;
use oms_meta::{MetaCommand, MetaState};

/// Gives components access to the replicated metadata.
#[async_trait]
pub trait MetadataStore: Send + Sync {
    /// Returns this node's copy of the state, which may be stale. Does not block.
    fn state(&self) -> Result<Arc<MetaState>, Failure>;

    /// Returns a state that includes everything committed before the call.
    async fn latest(&self) -> Result<Arc<MetaState>, Failure>;

    /// Proposes a command, and returns when it is committed and applied on this node.
    ///
    /// # Errors
    /// The state machine's rejection of the command; a transient error if there is no leader.
    async fn propose(&self, command: MetaCommand) -> Result<(), Failure>;

    /// Resolves at the first change after this call, or with `false` when the node shuts down.
    fn next_change(&self) -> BoxFuture<'static, bool>;

    /// Opens the stored data source with this name or id.
    ///
    /// # Errors
    /// If it does not exist, or this node cannot open it.
    fn data_source(&self, state: &MetaState, id: &str) -> Result<DataSource, Failure>;

    /// Where a person finds this node's state: its machine and its data directory.
    fn location(&self) -> String;

    /// Milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;
}

/// A shared handle to the [`MetadataStore`].
pub type Metadata = Arc<dyn MetadataStore>;
