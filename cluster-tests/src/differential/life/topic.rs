//! The Kafka topics of the life-cycle test, and the format that a life writes to them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::ensure;
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, DebeziumOptions, DecimalHandling, KafkaOptions,
    MessageDialect, MessageEncoding, MessageFormat,
};
use oms_testbed::{KafkaCluster, Listener, OmsNode, SchemaRegistry};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
};
use tokio::task::spawn_blocking;

use super::{
    LifeCyclePlan, NAME,
    message::{Message, MessageDecoder, RawMessage},
};

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
const PARTITIONS: u32 = 3;

/// The broker and the schema registry, which all jobs share.
pub(super) struct KafkaServers {
    broker: KafkaCluster,
    registry: Arc<SchemaRegistry>,
}

impl KafkaServers {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let (broker, registry) = tokio::try_join!(
            Box::pin(KafkaCluster::shared()),
            Box::pin(SchemaRegistry::start())
        )?;
        Ok(Self {
            broker,
            registry: Arc::new(registry),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicFormat {
    /// With DDL messages. All tables are in one topic, unless the life names no option.
    Default,
    /// With a topic for each table.
    Debezium3,
    Debezium3Avro,
}

impl TopicFormat {
    fn of(plan: &LifeCyclePlan) -> Self {
        match plan.seed % 3 {
            _ if plan.has_defaults => Self::Default,
            0 => Self::Default,
            1 => Self::Debezium3,
            _ => Self::Debezium3Avro,
        }
    }
}

/// The topics that a life's project creates. Their names have one prefix, after that of the default names.
#[derive(Clone)]
pub(super) struct Topics {
    bootstrap: String,
    registry: Arc<SchemaRegistry>,
    pub(super) prefix: String,
    pub(super) format: TopicFormat,
}

fn new_prefix() -> String {
    format!("{NAME}{:016x}", rand::random::<u64>())
}

impl Topics {
    pub(super) fn new(servers: &KafkaServers) -> Self {
        Self {
            bootstrap: servers.broker.bootstrap(Listener::Plain),
            registry: servers.registry.clone(),
            prefix: new_prefix(),
            format: TopicFormat::Default,
        }
    }

    /// Deletes the last life's topics, and chooses the next one's names and format.
    pub(super) async fn reset(&mut self, plan: &LifeCyclePlan) -> anyhow::Result<()> {
        let topics = self.clone();
        let partitions =
            spawn_blocking(move || topics.partitions(&topics.consumer("read_committed")?)).await??;
        let names: BTreeSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();

        if !names.is_empty() {
            let admin: AdminClient<DefaultClientContext> = self.client_config().create()?;
            admin
                .delete_topics(&Vec::from_iter(names), &AdminOptions::new())
                .await?;
        }
        self.prefix = new_prefix();
        self.format = TopicFormat::of(plan);
        Ok(())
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
        let debezium = KafkaOptions {
            format: MessageFormat::Debezium as i32,
            dialect: MessageDialect::Debezium3 as i32,
            topic: format!("{}.${{table}}", self.prefix),
            partitions: PARTITIONS,
            debezium: Some(DebeziumOptions {
                send_truncates: true,
                keep_nulls: true,
                decimal_handling: DecimalHandling::String as i32,
                ..Default::default()
            }),
            ..Default::default()
        };

        match self.format {
            TopicFormat::Default => KafkaOptions {
                format: MessageFormat::Default as i32,
                topic: self.prefix.clone(),
                partitions: PARTITIONS,
                ..Default::default()
            },
            TopicFormat::Debezium3 => debezium,
            TopicFormat::Debezium3Avro => KafkaOptions {
                encoding: MessageEncoding::Avro as i32,
                registry: self.registry.address(),
                ..debezium
            },
        }
    }

    /// The committed messages up to the first open transaction. Those of one partition are in order.
    pub(super) async fn messages(&self) -> anyhow::Result<Vec<Message>> {
        let topics = self.clone();
        let raw = spawn_blocking(move || topics.read(&topics.consumer("read_committed")?)).await??;
        self.decode(raw).await
    }

    /// The committed messages, once the transactions that are open now have ended. A broker acknowledges a commit before
    /// consumers can see it.
    pub(super) async fn settled_messages(&self) -> anyhow::Result<Vec<Message>> {
        let topics = self.clone();
        let raw = spawn_blocking(move || topics.settle_and_read()).await??;
        self.decode(raw).await
    }

    async fn decode(&self, raw: Vec<RawMessage>) -> anyhow::Result<Vec<Message>> {
        let mut decoder = MessageDecoder::new(self.format, &self.registry);
        let mut messages = Vec::new();

        for message in &raw {
            messages.push(decoder.decode(message).await?);
        }
        Ok(messages)
    }

    fn settle_and_read(&self) -> anyhow::Result<Vec<RawMessage>> {
        let uncommitted = self.consumer("read_uncommitted")?;
        let committed = self.consumer("read_committed")?;
        let deadline = Instant::now() + TIMEOUT;

        for (topic, partition) in self.partitions(&committed)? {
            let (_, written) = uncommitted.fetch_watermarks(&topic, partition, TIMEOUT)?;
            while committed.fetch_watermarks(&topic, partition, TIMEOUT)?.1 < written {
                ensure!(
                    Instant::now() < deadline,
                    "stuck: an open transaction keeps consumers from offset {written} of {topic}"
                );
                std::thread::sleep(POLL);
            }
        }
        self.read(&committed)
    }

    fn client_config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.bootstrap.as_str());
        config
    }

    fn consumer(&self, isolation: &str) -> anyhow::Result<BaseConsumer> {
        let consumer: BaseConsumer = self
            .client_config()
            .set("group.id", "judge")
            .set("isolation.level", isolation)
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("fetch.wait.max.ms", "10")
            .create()?;
        Ok(consumer)
    }

    fn partitions(&self, consumer: &BaseConsumer) -> anyhow::Result<Vec<(String, i32)>> {
        let metadata = consumer.fetch_metadata(None, TIMEOUT)?;
        let mut partitions = Vec::new();

        for topic in metadata.topics().iter().filter(|topic| {
            topic
                .name()
                .trim_start_matches("Topic_")
                .starts_with(&self.prefix)
        }) {
            let numbers = topic.partitions().iter().map(|partition| partition.id());
            partitions.extend(numbers.map(|number| (topic.name().to_owned(), number)));
        }
        Ok(partitions)
    }

    /// Leaves tombstones out: each follows its delete.
    fn read(&self, consumer: &BaseConsumer) -> anyhow::Result<Vec<RawMessage>> {
        let mut by_topic: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for (topic, partition) in self.partitions(consumer)? {
            by_topic.entry(topic).or_default().insert(partition);
        }

        let mut messages = Vec::new();
        let deadline = Instant::now() + TIMEOUT;
        // The end of a partition does not name its topic, so each topic is read by itself.
        for (topic, mut open) in by_topic {
            let mut of_topic = TopicPartitionList::new();
            for partition in &open {
                of_topic.add_partition_offset(&topic, *partition, Offset::Beginning)?;
            }
            consumer.assign(&of_topic)?;

            while !open.is_empty() {
                ensure!(
                    Instant::now() < deadline,
                    "stuck: the end of {topic} is not reached"
                );
                match consumer.poll(POLL) {
                    None => {}
                    Some(Err(KafkaError::PartitionEOF(partition))) => {
                        open.retain(|other| *other != partition)
                    }
                    Some(Err(error)) => return Err(error.into()),
                    Some(Ok(message)) => {
                        messages.extend(message.payload().map(|value| RawMessage {
                            partition: message.partition(),
                            key: message.key().unwrap_or_default().to_vec(),
                            value: value.to_vec(),
                        }));
                    }
                }
            }
        }
        Ok(messages)
    }
}
