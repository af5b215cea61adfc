//! Where a journal lies.

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::Failure;

use super::Stamp;

/// The partition of a journal. Its records have consecutive offsets, and old ones may be removed.
#[async_trait]
pub trait Partition: Send + Sync + std::fmt::Debug {
    /// The name of its topic.
    fn topic(&self) -> &str;

    /// The offset of the oldest record, and [`Partition::end`].
    async fn bounds(&self) -> Result<(i64, i64), Failure>;

    /// The offset behind the last record. It may lag behind what was written, and is never ahead.
    async fn end(&self) -> Result<i64, Failure>;

    /// Some records from an offset on, each with its own, and where to go on. `None`: the end is reached.
    async fn read(&self, from: i64) -> Result<Option<(Vec<(i64, Bytes)>, i64)>, Failure>;

    /// Appends a record that `by` means for the offset `at`, and answers with the offset it got, once it is durable.
    async fn append(&self, by: Stamp, at: i64, record: Bytes) -> Result<i64, Failure>;
}
