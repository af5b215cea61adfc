//! Small state records that a component stores at the destination.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use crate::Failure;

/// A small piece of state that a component must be able to read on whichever node it runs next.
///
/// Records are numbered within named lists. A list does not have to be created. Its name is ASCII, at most 64 bytes; if
/// it contains a `/`, the part before that names a group of lists that can be removed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The list.
    pub list: String,
    /// Number in the list.
    pub number: u64,
    /// Content: some 64 KiB at most, so that it fits into a statement of any server.
    pub content: Bytes,
}

/// Reads a component's records, from any node and without a claim.
#[async_trait]
pub trait RecordReader: Send + Sync + std::fmt::Debug {
    /// Returns at most `limit` committed records of a list, in ascending order starting at number `from`.
    async fn read(&self, list: &str, from: u64, limit: u32) -> Result<Vec<Record>, Failure>;
}

/// Writes a component's records under a claim ([`crate::Claim::record_writer`]). Concurrent calls are serialized.
///
/// After an error or a dropped call it is unknown whether the call took effect; every call may be repeated.
///
/// # Errors
/// `OMS-APPLY-0004` when the claim is no longer the latest; nothing is changed in that case.
#[async_trait]
pub trait RecordWriter: Send + Sync + std::fmt::Debug {
    /// Writes the records in one transaction, replacing existing ones.
    async fn put(&self, records: &[Record]) -> Result<(), Failure>;

    /// Removes the records of a list with these numbers, lowest first, in transactions of bounded size.
    async fn remove_range(&self, list: &str, numbers: Range<u64>) -> Result<(), Failure>;

    /// Removes the records of a list with numbers below `below`, as [`Self::remove_range`] does.
    async fn remove_below(&self, list: &str, below: u64) -> Result<(), Failure> {
        self.remove_range(list, 0..below).await
    }

    /// Removes all lists whose name is `<group>/…`, in transactions of bounded size.
    async fn remove_lists(&self, group: &str) -> Result<(), Failure>;
}
