//! The traits for writing to a message queue, with fencing against former owners.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oms_types::codes;

use crate::{ApplyCheckpoint, ClaimNumber, ClaimToken, ComponentId, Failure, LaneId, LaneState, ProjectId};

/// Topics that are asked for at the same time, where one request cannot cover many.
const TOPICS_AT_ONCE: usize = 8;

/// A queue that messages are written to. Cheap to share.
///
/// The counterpart of [`crate::Sink`] for queues. A transactional destination stores each lane's [`LaneState`] and
/// commits it atomically with the messages, so a consumer of committed messages sees the effects of exactly the source
/// transactions in the checkpoint. A producer can only be obtained from a claim, which fences all earlier claims.
#[async_trait]
pub trait MessageSink: Send + Sync + std::fmt::Debug {
    /// Returns the number of partitions of a topic, or `None` if there is no such topic.
    async fn partitions(&self, topic: &str) -> Result<Option<u32>, Failure>;

    /// Returns [`Self::partitions`] of as many of these topics as a few requests show. It proves nothing about the others.
    async fn listed_partitions(&self, _topics: &[&str]) -> Result<BTreeMap<String, u32>, Failure> {
        Ok(BTreeMap::new())
    }

    /// Whether a topic has at least so many partitions, counting those that take no writes at present.
    async fn has_partitions(&self, topic: &str, count: u32) -> Result<bool, Failure> {
        Ok(self.partitions(topic).await? >= Some(count))
    }

    /// Deletes a topic with all its messages. It need not exist.
    ///
    /// # Errors
    /// `OMS-MESSAGE-0006` if topics of this queue cannot be deleted.
    async fn delete_topic(&self, topic: &str) -> Result<(), Failure> {
        let message = format!("topic `{topic}` cannot be deleted through these brokers");
        Err(Failure::new(codes::message::BROKER_REFUSED, message))
    }

    /// Creates a topic. One that exists already is left as it is.
    async fn create_topic(&self, topic: &TopicPlan) -> Result<(), Failure>;

    /// Takes over writing for a component. Ends the open transactions of earlier claims' producers, and prevents those
    /// producers from ever committing again.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when a higher epoch has already claimed. The failed attempt may abort that owner's open
    /// transactions, but it writes nothing and can never commit.
    async fn claim(&self, token: ClaimToken, lanes: u32) -> Result<Arc<dyn MessageClaim>, Failure>;

    /// Reads a component's currently committed checkpoint without claiming. The owner may commit more at any time.
    /// `None` if nothing was ever written.
    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure>;

    /// Reads the component's currently committed notes (named state entries) without claiming. Empty if none was ever
    /// stored.
    async fn notes(&self, component: &ComponentId) -> Result<BTreeMap<String, Bytes>, Failure>;

    /// Returns the sum of a topic's end offsets, which decreases only when messages are lost. If partitions belong to
    /// brokers, there is one sum per broker, omitting unavailable brokers; otherwise there is one sum under the empty
    /// name. The map is empty if the topic does not exist.
    async fn end_offsets(&self, topic: &str) -> Result<BTreeMap<String, u64>, Failure>;

    /// Returns [`Self::end_offsets`] of as many of these topics as a few requests show. It proves nothing about the others.
    async fn listed_end_offsets(&self, _topics: &[&str]) -> Result<BTreeMap<String, u64>, Failure> {
        Ok(BTreeMap::new())
    }

    /// Returns [`Self::end_offsets`] of each of these topics.
    async fn all_end_offsets(
        &self,
        topics: Vec<String>,
    ) -> Result<BTreeMap<String, BTreeMap<String, u64>>, Failure> {
        let listed = self
            .listed_end_offsets(&Vec::from_iter(topics.iter().map(String::as_str)))
            .await?;
        let listed = &listed;
        let read = |topic: String| async move {
            let ends = match listed.get(&topic) {
                Some(sum) => BTreeMap::from([(String::new(), *sum)]),
                None => self.end_offsets(&topic).await?,
            };
            Ok((topic, ends))
        };
        stream::iter(topics)
            .map(read)
            .buffered(TOPICS_AT_ONCE)
            .try_collect()
            .await
    }

    /// Opens a reader of committed messages, for verification.
    ///
    /// # Errors
    /// `OMS-VERIFY-0014` if this kind of queue is not read back.
    async fn reader(&self) -> Result<Box<dyn crate::MessageReader>, Failure> {
        let message = "its topics are not read back";
        Err(Failure::new(codes::verify::QUEUE_NOT_VERIFIED, message))
    }

    /// The name of the empty topic whose existence marks a project as ended. A topic is used because a record in a
    /// topic could expire.
    fn end_topic(&self, project: &ProjectId) -> String;

    /// Removes the state that the queue stores for a component, but no messages. Idempotent.
    async fn forget(&self, component: &ComponentId) -> Result<(), Failure>;

    /// Describes for the user what [`MessageSink::forget`] would remove and where it is stored.
    fn keeps(&self, component: &ComponentId) -> String;
}

/// The name prefix of the notes that record how messages are spread over the partitions of topics. The next writer of
/// these topics takes such notes over, also those that the queue itself has made.
pub const PARTITION_NOTES: &str = "partitions/";

/// The settings with which a topic is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPlan {
    /// The topic's name.
    pub name: String,
    /// Number of partitions, at least 1.
    pub partitions: u32,
    /// Number of copies; `None`: as the brokers are set.
    pub replication: Option<u32>,
    /// The topic's own settings, as the destination names them.
    pub config: BTreeMap<String, String>,
}

/// The right to write messages for a component, valid until a later claim is made.
#[async_trait]
pub trait MessageClaim: Send + Sync + std::fmt::Debug {
    /// The number of this claim within the epoch.
    fn number(&self) -> ClaimNumber;

    /// Returns the checkpoint as of this claim, or `None` if nothing was ever written.
    fn checkpoint(&self) -> Option<ApplyCheckpoint>;

    /// The component's notes as of this claim, by name.
    fn notes(&self) -> &BTreeMap<String, Bytes>;

    /// Returns the producer of a lane. At most one per lane may exist at a time: a second is refused while the first
    /// exists.
    fn producer(&self, lane: LaneId) -> Result<Box<dyn MessageProducer>, Failure>;
}

/// A message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition, from 0.
    pub partition: u32,
    /// The key; empty: there is none.
    pub key: Bytes,
    /// The content; `None` marks the key as deleted in a compacted topic.
    pub value: Option<Bytes>,
    /// Names and contents of the headers.
    pub headers: Vec<(&'static str, Bytes)>,
}

/// Writes the transactions of one lane. The call sequence is `begin`, any number of `write`, then `commit` or
/// `rollback`.
///
/// After an error the transaction is aborted or, with `OMS-APPLY-0005`, its outcome is unknown. The producer must be
/// dropped and the component claims again, which resolves the outcome.
#[async_trait]
pub trait MessageProducer: Send {
    /// Begins a transaction.
    async fn begin(&mut self) -> Result<(), Failure>;

    /// Writes messages. Those of one partition keep their order. Returns when they are accepted, not when they are
    /// durable; memory is bounded by the producer.
    async fn write(&mut self, messages: Vec<Message>) -> Result<(), Failure>;

    /// Writes messages to one partition and waits until they are stored, though not yet committed. Returns the offset
    /// of the first.
    async fn place(&mut self, _messages: &[Message]) -> Result<u64, Failure> {
        Err(Failure::new(
            codes::apply::INTERNAL,
            "this queue does not tell where messages are",
        ))
    }

    /// Writes the lane's state and commits it atomically with the messages.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when this claim is no longer the latest.
    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure>;

    /// Writes notes of the component and commits them atomically with the messages. A note replaces the one with the
    /// same name; `None` removes it.
    ///
    /// # Errors
    /// As [`MessageProducer::commit`].
    async fn commit_notes(&mut self, notes: &[(String, Option<Bytes>)]) -> Result<(), Failure>;

    /// Rolls the transaction back.
    async fn rollback(&mut self) -> Result<(), Failure>;
}
