//! Plain Kafka reads and writes, for baseline benchmarks and audits.

use std::time::{Duration, Instant};

use bytes::Bytes;
use oms_core::{Failure, codes};
use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseProducer, BaseRecord, Producer},
};

use super::connection::{connect, failure::failure};
use crate::KafkaSettings;

/// How long reading or writing may stand still.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// An owned copy of a consumed message, which can be produced again.
#[derive(Clone, Debug)]
pub struct ReadyMessage {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The key; empty: none.
    pub key: Bytes,
    /// The content; empty: none.
    pub value: Bytes,
    /// Names and contents of the headers.
    pub headers: Vec<(String, Bytes)>,
}

/// Reads and writes messages without claims, transactions and positions: what the brokers and librdkafka do by
/// themselves. For measurements and audits only; all calls block.
#[derive(Clone, Debug)]
pub struct BareKafka {
    settings: KafkaSettings,
}

impl BareKafka {
    /// The cluster of these settings. Connects when it is first used.
    pub fn new(settings: KafkaSettings) -> Self {
        Self { settings }
    }

    /// A look at where these topics end, to be repeated.
    ///
    /// # Errors
    /// Those of asking for the partitions.
    pub fn watch(&self, topics: &[&str]) -> Result<Watermarks, Failure> {
        let reader = self.reader()?;
        let mut all = Vec::new();
        for topic in topics {
            let partitions = partitions(&reader, topic)?.into_iter();
            all.extend(partitions.map(|partition| ((*topic).to_owned(), partition)));
        }
        Ok(Watermarks {
            reader,
            partitions: all,
        })
    }

    /// How many offsets the partitions of these topics have given out together, those of transactions' ends included.
    ///
    /// # Errors
    /// Those of asking.
    pub fn offsets(&self, topics: &[&str]) -> Result<u64, Failure> {
        self.watch(topics)?.sum()
    }

    /// Reads the committed messages of these topics from their beginnings to their present ends, partition by partition
    /// in order, and hands each to `see`.
    ///
    /// # Errors
    /// Those of reading; `OMS-DST-0007` when nothing comes for a minute.
    pub fn read(&self, topics: &[&str], mut see: impl FnMut(ReadyMessage)) -> Result<(), Failure> {
        let reader = self.reader()?;
        let failed = |e| failure("reading messages", e);
        for topic in topics {
            for partition in partitions(&reader, topic)? {
                let mut list = TopicPartitionList::new();
                list.add_partition_offset(topic, partition, Offset::Beginning)
                    .map_err(failed)?;
                reader.assign(&list).map_err(failed)?;
                let mut moved = Instant::now();
                loop {
                    match reader.poll(Duration::from_millis(200)) {
                        None if moved.elapsed() > STALL_TIMEOUT => {
                            return Err(Failure::new(codes::dst::TRANSIENT, "no end of a partition"));
                        }
                        None => {}
                        Some(Err(KafkaError::PartitionEOF(_))) => break,
                        Some(Err(error)) => return Err(failed(error)),
                        Some(Ok(message)) => {
                            moved = Instant::now();
                            see(to_ready_message(&message));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Writes the messages in order and each once (`acks=all`, `enable.idempotence`), with librdkafka's own settings otherwise, and returns
    /// when all are acknowledged.
    ///
    /// # Errors
    /// Those of writing.
    pub fn write(&self, messages: &[ReadyMessage]) -> Result<(), Failure> {
        let failed = |e| failure("writing messages", e);
        let producer = self.producer().map_err(failed)?;
        send(&producer, messages).map_err(failed)?;
        producer.flush(STALL_TIMEOUT).map_err(failed)
    }

    fn producer(&self) -> Result<BaseProducer, KafkaError> {
        let mut config = connect::base(&self.settings);
        config.set("acks", "all");
        // Without idempotence a message may come twice, or after later ones.
        config.set("enable.idempotence", "true");
        config.set("message.max.bytes", "60000000");
        config.create()
    }

    fn reader(&self) -> Result<BaseConsumer, Failure> {
        connect::reader(&self.settings)
            .create()
            .map_err(|e| failure("opening a reader", e))
    }
}

/// Fetches the watermarks of partitions. It stays connected, so that a query costs the brokers little.
#[derive(derive_more::Debug)]
#[debug("Watermarks({:?})", self.partitions)]
pub struct Watermarks {
    reader: BaseConsumer,
    partitions: Vec<(String, i32)>,
}

impl Watermarks {
    /// The result of [`BareKafka::offsets`], over the open connection.
    ///
    /// # Errors
    /// Those of asking.
    pub fn sum(&self) -> Result<u64, Failure> {
        let mut sum = 0;
        for (topic, partition) in &self.partitions {
            let (low, high) = self
                .reader
                .fetch_watermarks(topic, *partition, STALL_TIMEOUT)
                .map_err(|e| failure("asking for the end of a partition", e))?;
            sum += u64::try_from(high - low).unwrap_or_default();
        }
        Ok(sum)
    }
}

fn send(producer: &BaseProducer, messages: &[ReadyMessage]) -> Result<(), KafkaError> {
    for message in messages {
        let mut record = BaseRecord::<[u8], [u8]>::to(&message.topic).partition(message.partition);
        if !message.key.is_empty() {
            record = record.key(&message.key);
        }
        if !message.value.is_empty() {
            record = record.payload(&message.value);
        }
        loop {
            match producer.send(record) {
                Ok(()) => break,
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), again)) => {
                    record = again;
                    producer.poll(Duration::from_millis(10));
                }
                Err((error, _)) => return Err(error),
            }
        }
    }
    Ok(())
}

fn partitions(reader: &BaseConsumer, topic: &str) -> Result<Vec<i32>, Failure> {
    let found = reader
        .fetch_metadata(Some(topic), STALL_TIMEOUT)
        .map_err(|e| failure("looking for a topic", e))?;
    let topic = found.topics().first();
    Ok(topic.map_or_else(Vec::new, |t| t.partitions().iter().map(|p| p.id()).collect()))
}

fn to_ready_message(message: &rdkafka::message::BorrowedMessage<'_>) -> ReadyMessage {
    use rdkafka::message::Headers;
    let bytes = |content: Option<&[u8]>| content.map_or_else(Bytes::new, Bytes::copy_from_slice);
    let headers = message.headers().map_or_else(Vec::new, |all| {
        all.iter().map(|h| (h.key.to_owned(), bytes(h.value))).collect()
    });
    ReadyMessage {
        topic: message.topic().to_owned(),
        partition: message.partition(),
        key: bytes(message.key()),
        value: bytes(message.payload()),
        headers,
    }
}
