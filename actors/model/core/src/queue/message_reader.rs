//! The trait for reading back the committed messages of a queue.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use crate::Failure;

/// The offsets that a topic holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicExtent {
    /// By partition. Every transaction that wrote in these ranges is decided.
    pub partitions: Vec<Range<u64>>,
    /// Messages are removed only when a later one has their key.
    pub is_only_compacted: bool,
}

/// A committed message of a partition.
#[derive(Clone, Debug, Default)]
pub struct StoredMessage {
    /// The message's offset.
    pub offset: u64,
    /// The message's timestamp in milliseconds; 0 if it has none.
    pub time_ms: i64,
    /// The key; empty if there is none.
    pub key: Bytes,
    /// The content; `None` in a tombstone.
    pub value: Option<Bytes>,
    /// Names and contents of the headers.
    pub headers: Vec<(String, Bytes)>,
}

impl StoredMessage {
    /// The text of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let (_, content) = self.headers.iter().find(|(known, _)| known == name)?;
        std::str::from_utf8(content).ok()
    }
}

/// Reads committed messages, one partition at a time.
#[async_trait]
pub trait MessageReader: Send {
    /// Returns the offsets of a topic. They cover everything that was committed before the call.
    async fn extent(&mut self, topic: &str) -> Result<TopicExtent, Failure>;

    /// Starts reading a range within a partition's [extent](Self::extent), and ends the previous read.
    async fn seek(&mut self, topic: &str, partition: u32, offsets: Range<u64>) -> Result<(), Failure>;

    /// Returns the next messages in offset order, or `None` at the end of the range.
    ///
    /// # Errors
    /// A transient one if retention has removed a part of the range.
    async fn next_batch(&mut self) -> Result<Option<Vec<StoredMessage>>, Failure>;
}
