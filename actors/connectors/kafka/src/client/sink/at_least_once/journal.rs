//! Stores a component's journal in a Kafka partition.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Failure, Message};
use oms_proto::v1::MessageCompression;
use oms_publish::journal::{ClaimStamp, Partition};
use rdkafka::{Message as _, producer::Producer as _};

use crate::client::{
    connection::{clients::ClientFactory, connect, failure::failure},
    sink::{
        blocking,
        positions::scan,
        producer::{CALL_TIMEOUT, RdkafkaProducer, place},
    },
};

/// The first partition of a component's topic.
#[derive(derive_more::Debug)]
#[debug("Journal({})", self.topic)]
pub(super) struct PartitionJournal {
    clients: ClientFactory,
    topic: Arc<str>,
    writer: Arc<RdkafkaProducer>,
}

impl PartitionJournal {
    /// Opens the journal in an existing topic.
    pub(super) async fn open(clients: ClientFactory, topic: &str) -> Result<Self, Failure> {
        let topic = Arc::from(topic);
        blocking(move || {
            let mut config = connect::plain_producer(&clients.settings);
            // Whatever the project's messages are compressed with, any reader can read these.
            config.set("compression.type", MessageCompression::None.name());
            let writer = Arc::new(clients.producer(&config)?);
            Ok(Self {
                clients,
                topic,
                writer,
            })
        })
        .await
    }
}

#[async_trait]
impl Partition for PartitionJournal {
    fn topic(&self) -> &str {
        &self.topic
    }

    async fn bounds(&self) -> Result<(i64, i64), Failure> {
        let (writer, topic) = (self.writer.clone(), self.topic.clone());
        blocking(move || {
            let marks = writer.client().fetch_watermarks(&topic, 0, CALL_TIMEOUT);
            marks.map_err(|e| failure(&format!("looking for the end of topic `{topic}`"), e))
        })
        .await
    }

    async fn end(&self) -> Result<i64, Failure> {
        Ok(self.bounds().await?.1)
    }

    async fn read(&self, from: i64) -> Result<Option<(Vec<(i64, Bytes)>, i64)>, Failure> {
        if from >= self.end().await? {
            return Ok(None);
        }
        let (clients, topic) = (self.clients.clone(), self.topic.clone());
        blocking(move || {
            let mut records = Vec::new();
            scan(&clients, &topic, Some(from), |message| {
                records.push((
                    message.offset(),
                    Bytes::copy_from_slice(message.payload().unwrap_or_default()),
                ));
                Ok(())
            })?;
            let next = records.last().map(|(offset, _)| offset + 1);
            Ok(next.map(|next| (records, next)))
        })
        .await
    }

    async fn append(&self, by: ClaimStamp, at: i64, record: Bytes) -> Result<i64, Failure> {
        let message = Message {
            topic: self.topic.clone(),
            partition: 0,
            // Brokers that compact by default want a key, and must remove nothing by it.
            key: format!("{by}.{at}").into(),
            value: Some(record),
            headers: Vec::new(),
        };
        let writer = self.writer.clone();
        blocking(move || {
            let placed = place(&writer, &[message]);
            writer.context().all_stored("writing a checkpoint")?;
            let offset = placed.map_err(|e| failure("writing a checkpoint", e))?;
            Ok(i64::try_from(offset).unwrap_or(i64::MAX))
        })
        .await
    }
}
