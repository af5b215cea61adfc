//! The check that a connector applies to the server behind each new connection.

use std::fmt::Debug;

use async_trait::async_trait;

use crate::Failure;

/// Decides whether a connection may be used, because an address can lead to another server at any time.
#[async_trait]
pub trait IdentityCheck: Debug + Send + Sync {
    /// Called with the identity that the server reports on the new connection, before any table is read or written there.
    ///
    /// # Errors
    /// The reason why the connector must close the connection.
    async fn admit(&self, identity: &str) -> Result<(), Failure>;
}
