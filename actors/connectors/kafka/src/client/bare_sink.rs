//! A sink without delivery guarantees, as a baseline for benchmarks.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    ApplyCheckpoint, ClaimNumber, ClaimToken, ComponentId, Failure, LaneId, LaneState, Message, MessageClaim,
    MessageProducer, MessageSink, ProjectId, TopicPlan, codes,
};

use super::{
    KafkaSink,
    connection::{clients::ClientFactory, connect, failure::failure, native::flush_and_wait},
    sink::{
        blocking,
        handover::hand_over,
        producer::{CALL_TIMEOUT, RdkafkaProducer},
    },
};
use crate::KafkaSettings;

/// Sends messages as [`KafkaSink`] does, but without transactions: nothing is fenced, no position is stored, and
/// notes are discarded. It measures the unavoidable cost of producing.
#[derive(Clone, Debug)]
pub struct BareSink {
    settings: KafkaSettings,
    topics: KafkaSink,
}

impl BareSink {
    /// The cluster of these settings. Connects when it is first used.
    pub fn new(settings: KafkaSettings) -> Self {
        Self {
            topics: KafkaSink::new(settings.clone()),
            settings,
        }
    }
}

#[async_trait]
impl MessageSink for BareSink {
    async fn partitions(&self, topic: &str) -> Result<Option<u32>, Failure> {
        self.topics.partitions(topic).await
    }

    async fn create_topic(&self, topic: &TopicPlan) -> Result<(), Failure> {
        self.topics.create_topic(topic).await
    }

    async fn claim(&self, _: ClaimToken, _: u32) -> Result<Arc<dyn MessageClaim>, Failure> {
        Ok(Arc::new(BareClaim {
            settings: self.settings.clone(),
            notes: BTreeMap::new(),
        }))
    }

    async fn applied(&self, _: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        Ok(None)
    }

    async fn notes(&self, _: &ComponentId) -> Result<BTreeMap<String, Bytes>, Failure> {
        Ok(BTreeMap::new())
    }

    async fn forget(&self, _: &ComponentId) -> Result<(), Failure> {
        Ok(())
    }

    async fn listed_partitions(&self, topics: &[&str]) -> Result<BTreeMap<String, u32>, Failure> {
        self.topics.listed_partitions(topics).await
    }

    async fn listed_end_offsets(&self, topics: &[&str]) -> Result<BTreeMap<String, u64>, Failure> {
        self.topics.listed_end_offsets(topics).await
    }

    async fn end_offsets(&self, topic: &str) -> Result<BTreeMap<String, u64>, Failure> {
        self.topics.end_offsets(topic).await
    }

    fn end_topic(&self, project: &ProjectId) -> String {
        self.topics.end_topic(project)
    }

    fn keeps(&self, _: &ComponentId) -> String {
        "nothing".to_owned()
    }
}

#[derive(Debug)]
struct BareClaim {
    settings: KafkaSettings,
    notes: BTreeMap<String, Bytes>,
}

impl MessageClaim for BareClaim {
    fn number(&self) -> ClaimNumber {
        ClaimNumber(1)
    }

    fn checkpoint(&self) -> Option<ApplyCheckpoint> {
        None
    }

    fn notes(&self) -> &BTreeMap<String, Bytes> {
        &self.notes
    }

    fn producer(&self, _: LaneId) -> Result<Box<dyn MessageProducer>, Failure> {
        let lane = ClientFactory::new(self.settings.clone()).producer(&connect::sender(&self.settings))?;
        Ok(Box::new(BareProducer(Arc::new(lane))))
    }
}

struct BareProducer(Arc<RdkafkaProducer>);

impl BareProducer {
    async fn settled(&self) -> Result<(), Failure> {
        let lane = self.0.clone();
        blocking(move || match flush_and_wait(&lane, CALL_TIMEOUT).is_zero() {
            true => Err(Failure::new(
                codes::dst::TRANSIENT,
                "messages are not answered for",
            )),
            false => Ok(()),
        })
        .await
    }
}

#[async_trait]
impl MessageProducer for BareProducer {
    async fn begin(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    async fn write(&mut self, messages: Vec<Message>) -> Result<(), Failure> {
        hand_over(&self.0, &messages)
            .await
            .map_err(|e| failure("sending messages", e))
    }

    async fn commit(&mut self, _: &LaneState) -> Result<(), Failure> {
        self.settled().await
    }

    async fn commit_notes(&mut self, _: &[(String, Option<Bytes>)]) -> Result<(), Failure> {
        self.settled().await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        Ok(())
    }
}
