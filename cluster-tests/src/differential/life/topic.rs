//! The Kafka topic of the life-cycle test. It has one partition, so all messages have one order.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, KafkaOptions, MessageFormat, MessagePartition,
};
use oms_testbed::{KafkaCluster, Listener, OmsNode};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
};
use serde_json::Value;
use tokio::task::spawn_blocking;

use super::NAME;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// A topic that the project creates.
#[derive(Clone)]
pub(super) struct Topic {
    bootstrap: String,
    name: String,
}

fn new_name() -> String {
    format!("{NAME}-{:016x}", rand::random::<u64>())
}

impl Topic {
    pub(super) fn new(broker: &KafkaCluster) -> Self {
        Self {
            bootstrap: broker.bootstrap(Listener::Plain),
            name: new_name(),
        }
    }

    pub(super) fn take_new_name(&mut self) {
        self.name = new_name();
    }

    pub(super) async fn register_broker(&self, node: &OmsNode, name: &str) -> anyhow::Result<()> {
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(Connection {
                kind: DataSourceKind::Kafka as i32,
                host: self.bootstrap.clone(),
                port: 9092,
                ..Default::default()
            }),
            ..Default::default()
        };
        node.data_sources().await?.create_data_source(request).await?;
        Ok(())
    }

    /// The project's options that send all tables here.
    pub(super) fn options(&self) -> KafkaOptions {
        KafkaOptions {
            format: MessageFormat::Default as i32,
            topic: self.name.clone(),
            partition: MessagePartition::One as i32,
            partitions: 1,
            split_key_change: true,
            ..Default::default()
        }
    }

    /// The committed messages up to the first open transaction.
    pub(super) async fn messages(&self) -> anyhow::Result<Vec<Value>> {
        let topic = self.clone();
        spawn_blocking(move || topic.read(&topic.consumer("read_committed")?)).await?
    }

    /// The committed messages, once the transactions that are open now have ended. A broker acknowledges a commit before
    /// consumers can see it.
    pub(super) async fn settled_messages(&self) -> anyhow::Result<Vec<Value>> {
        let topic = self.clone();
        spawn_blocking(move || topic.settle_and_read()).await?
    }

    fn settle_and_read(&self) -> anyhow::Result<Vec<Value>> {
        let written = self.end(&self.consumer("read_uncommitted")?)?;
        let consumer = self.consumer("read_committed")?;
        let deadline = Instant::now() + TIMEOUT;
        while self.end(&consumer)? < written {
            ensure!(
                Instant::now() < deadline,
                "stuck: an open transaction keeps consumers from offset {written}"
            );
            std::thread::sleep(POLL);
        }
        self.read(&consumer)
    }

    fn consumer(&self, isolation: &str) -> anyhow::Result<BaseConsumer> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.bootstrap.as_str())
            .set("group.id", "judge")
            .set("isolation.level", isolation)
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("fetch.wait.max.ms", "10")
            .create()?;
        Ok(consumer)
    }

    /// The offset up to which the consumer may read.
    fn end(&self, consumer: &BaseConsumer) -> anyhow::Result<i64> {
        Ok(consumer.fetch_watermarks(&self.name, 0, TIMEOUT)?.1)
    }

    fn read(&self, consumer: &BaseConsumer) -> anyhow::Result<Vec<Value>> {
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_offset(&self.name, 0, Offset::Beginning)?;
        consumer.assign(&partitions)?;
        let mut messages: Vec<Value> = Vec::new();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            ensure!(Instant::now() < deadline, "stuck: the topic's end is not reached");
            match consumer.poll(POLL) {
                None => {}
                Some(Err(KafkaError::PartitionEOF(_))) => return Ok(messages),
                Some(Err(error)) => return Err(error.into()),
                Some(Ok(message)) => {
                    let value = message.payload().context("a message has no value")?;
                    messages.push(serde_json::from_slice(value)?);
                }
            }
        }
    }
}
