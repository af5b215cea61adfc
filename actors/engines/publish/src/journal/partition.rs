//! The storage interface of a journal: one partition of a topic.

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::Failure;

use super::ClaimStamp;

/// The partition that stores a journal. Its records have consecutive offsets, and old ones may be removed.
#[async_trait]
pub trait Partition: Send + Sync + std::fmt::Debug {
    /// Returns the name of the partition's topic.
    fn topic(&self) -> &str;

    /// Returns the offset of the oldest record, and [`Partition::end`].
    async fn bounds(&self) -> Result<(i64, i64), Failure>;

    /// Returns the offset after the last record. It may lag behind the writes, but is never ahead of them.
    async fn end(&self) -> Result<i64, Failure>;

    /// Reads some records starting at `from`. Returns them with their offsets, and the offset to read next; returns
    /// `None` at the end of the partition.
    async fn read(&self, from: i64) -> Result<Option<(Vec<(i64, Bytes)>, i64)>, Failure>;

    /// Appends a record that the writer `by` intends for offset `at`. Returns its actual offset once it is durable.
    async fn append(&self, by: ClaimStamp, at: i64, record: Bytes) -> Result<i64, Failure>;
}
