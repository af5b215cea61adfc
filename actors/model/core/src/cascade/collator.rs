//! String comparison under a source's collations.

use async_trait::async_trait;

use crate::Failure;

/// Determines which strings are equal at a source, for a destination that lacks the source's collations.
#[async_trait]
pub trait Collator: Send + Sync + std::fmt::Debug {
    /// Returns one sort key per string, in order. Two strings are equal under the collation if and only if their keys
    /// are equal.
    ///
    /// # Errors
    /// A transient error while the source is unreachable.
    async fn sort_keys(&self, collation: &str, strings: &[String]) -> Result<Vec<Vec<u8>>, Failure>;
}
