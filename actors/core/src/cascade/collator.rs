//! String comparison under a source's collations.

use async_trait::async_trait;

use crate::Failure;

/// Tells which strings are equal at a source, for a destination that lacks its collations.
#[async_trait]
pub trait Collator: Send + Sync + std::fmt::Debug {
    /// One sort key for each string, in order. Two strings are equal under the collation exactly if their keys are.
    ///
    /// # Errors
    /// A transient one while the source cannot be reached.
    async fn sort_keys(&self, collation: &str, strings: &[String]) -> Result<Vec<Vec<u8>>, Failure>;
}
