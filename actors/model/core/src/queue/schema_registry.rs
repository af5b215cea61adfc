//! The trait for a registry of message schemas.

use async_trait::async_trait;

use crate::Failure;

/// A registry in which consumers look up message schemas. Each schema has a numeric id, which prefixes each message.
#[async_trait]
pub trait SchemaRegistry: Send + Sync + std::fmt::Debug {
    /// Registers a schema under a subject and returns its id. A schema that is already registered keeps its id.
    ///
    /// # Errors
    /// `OMS-MESSAGE-0010` when the registry rejects the schema, `OMS-MESSAGE-0011` while it does not respond.
    async fn register(&self, subject: &str, schema: &str) -> Result<u32, Failure>;

    /// Returns the schema with this id, or `None` if the registry does not have it.
    ///
    /// # Errors
    /// As [`SchemaRegistry::register`].
    async fn schema(&self, _id: u32) -> Result<Option<String>, Failure> {
        Ok(None)
    }
}
