//! Reads the committed messages of a table's topic, for verification and repair.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Failure, MessageReader, MessageSink as _, StoredMessage, TopicExtent, codes};
use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode},
    message::{BorrowedMessage, Headers as _},
};

use super::{
    connection::{
        clients::{ClientFactory, QuietConsumerContext},
        connect,
        failure::failure,
    },
    sink::{KafkaSink, blocking, producer::CALL_TIMEOUT},
};

/// How long a partition may yield nothing, or a transaction in it stay open.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_TIMEOUT: Duration = Duration::from_millis(50);
/// The most messages and bytes of a batch, apart from its last message.
const BATCH_LIMITS: (usize, usize) = (2_000, 1 << 20);

type SharedConsumer = Arc<BaseConsumer<QuietConsumerContext>>;

/// A reader that is in no consumer group and stores no offsets.
pub(super) struct CommittedReader {
    sink: KafkaSink,
    /// The consumer of committed messages, whose offsets end at the first open transaction, and one that is only asked for
    /// offsets. `None` only while the reader is dropped.
    consumers: Option<(SharedConsumer, SharedConsumer)>,
    doing: String,
    /// The end of the range, until it is reached.
    end: Option<u64>,
}

fn consumer(clients: &ClientFactory, isolation: &str) -> Result<SharedConsumer, Failure> {
    let consumer: BaseConsumer<QuietConsumerContext> = connect::reader(&clients.settings)
        .set("isolation.level", isolation)
        // Skipping what retention removes during a read would pass for missing rows.
        .set("auto.offset.reset", "error")
        .set("queued.max.messages.kbytes", "16384")
        .set("fetch.queue.backoff.ms", "10")
        .create_with_context(QuietConsumerContext(clients.clone()))
        .map_err(|e| failure("opening a reader", e))?;
    clients.authorize(consumer.client())?;
    Ok(Arc::new(consumer))
}

impl CommittedReader {
    pub(super) async fn open(sink: KafkaSink) -> Result<Self, Failure> {
        blocking(move || {
            let committed = consumer(&sink.clients, "read_committed")?;
            Ok(Self {
                consumers: Some((committed, consumer(&sink.clients, "read_uncommitted")?)),
                sink,
                doing: String::new(),
                end: None,
            })
        })
        .await
    }

    fn consumers(&self) -> Result<(SharedConsumer, SharedConsumer), Failure> {
        let closed = || Failure::new(codes::verify::INTERNAL, "the reader is closed");
        self.consumers.clone().ok_or_else(closed)
    }
}

impl Drop for CommittedReader {
    fn drop(&mut self) {
        // Closing a consumer blocks.
        let consumers = self.consumers.take();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            drop(runtime.spawn_blocking(move || drop(consumers)));
        }
    }
}

fn to_stored_message(message: &BorrowedMessage<'_>) -> StoredMessage {
    let copied = |bytes: Option<&[u8]>| Bytes::copy_from_slice(bytes.unwrap_or_default());
    let mut headers = Vec::new();
    if let Some(all) = message.headers() {
        headers.extend(all.iter().map(|h| (h.key.to_owned(), copied(h.value))));
    }
    StoredMessage {
        offset: u64::try_from(message.offset()).unwrap_or_default(),
        time_ms: message.timestamp().to_millis().unwrap_or_default(),
        key: copied(message.key()),
        value: message.payload().map(Bytes::copy_from_slice),
        headers,
    }
}

/// The next messages before `end`, and whether they are the last. Blocks.
fn poll(consumer: &SharedConsumer, end: u64, doing: &str) -> Result<(Vec<StoredMessage>, bool), Failure> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    let deadline = Instant::now() + STALL_TIMEOUT;
    while messages.len() < BATCH_LIMITS.0 && bytes < BATCH_LIMITS.1 {
        let message = match consumer.poll(POLL_TIMEOUT) {
            Some(Ok(message)) => to_stored_message(&message),
            // No transaction before `end` is open, so the end of the committed messages is not before it.
            Some(Err(KafkaError::PartitionEOF(_))) => return Ok((messages, true)),
            // The client looks for its group's coordinator, which it does not need.
            Some(Err(error))
                if error.rdkafka_error_code() == Some(RDKafkaErrorCode::GroupAuthorizationFailed) =>
            {
                continue;
            }
            Some(Err(error)) => return Err(failure(doing, error)),
            None if !messages.is_empty() => break,
            None if Instant::now() < deadline => continue,
            None => {
                let detail = format!("{doing}: nothing came within {STALL_TIMEOUT:?}");
                return Err(Failure::new(codes::dst::TRANSIENT, detail));
            }
        };
        if message.offset >= end {
            return Ok((messages, true));
        }
        bytes += message.key.len() + message.value.as_ref().map_or(0, Bytes::len);
        messages.push(message);
    }
    Ok((messages, false))
}

#[async_trait]
impl MessageReader for CommittedReader {
    async fn extent(&mut self, topic: &str) -> Result<TopicExtent, Failure> {
        let Some(count) = self.sink.partitions(topic).await? else {
            let detail = format!("topic `{topic}`");
            return Err(Failure::new(codes::message::TOPIC_MISSING, detail));
        };
        let consumers = self.consumers()?;
        let (name, clients) = (topic.to_owned(), self.sink.clients.clone());
        let partitions: Vec<Range<u64>> = blocking(move || {
            let doing = format!("reading the offsets of topic `{name}`");
            let offsets = |consumer: &SharedConsumer, partition: i32| {
                let found = consumer.fetch_watermarks(&name, partition, CALL_TIMEOUT);
                // The topic existed just before: its leader is not known yet, or is unavailable.
                let (first, end) =
                    found.map_err(|e| Failure::new(codes::dst::TRANSIENT, doing.clone()).with_source(e))?;
                let number = |offset: i64| u64::try_from(offset).unwrap_or_default();
                Ok::<_, Failure>(number(first)..number(end))
            };
            // Only a client that is polled renews its token.
            clients.authorize(consumers.0.client())?;
            clients.authorize(consumers.1.client())?;
            let (mut all, deadline) = (Vec::new(), Instant::now() + STALL_TIMEOUT);
            for partition in 0..i32::try_from(count).unwrap_or(i32::MAX) {
                let written = offsets(&consumers.1, partition)?;
                while offsets(&consumers.0, partition)?.end < written.end {
                    if Instant::now() > deadline {
                        let detail = format!("{doing}: a transaction stays open in partition {partition}");
                        return Err(Failure::new(codes::dst::TRANSIENT, detail));
                    }
                    std::thread::sleep(POLL_TIMEOUT);
                }
                all.push(written);
            }
            Ok(all)
        })
        .await?;
        let mut is_only_compacted = false;
        if partitions.iter().any(|offsets| offsets.start > 0) {
            let settings = match self.sink.topic_settings(topic).await {
                Err(failure) if failure.is_transient() => return Err(failure),
                // Without the right to read them, messages may have expired.
                settings => settings.unwrap_or_default(),
            };
            is_only_compacted = settings
                .iter()
                .any(|entry| entry.name == "cleanup.policy" && entry.value.as_deref() == Some("compact"));
        }
        Ok(TopicExtent {
            partitions,
            is_only_compacted,
        })
    }

    async fn seek(&mut self, topic: &str, partition: u32, offsets: Range<u64>) -> Result<(), Failure> {
        self.end = None;
        if offsets.is_empty() {
            return Ok(());
        }
        self.doing = format!("reading partition {partition} of topic `{topic}`");
        let (consumer, topic, doing) = (self.consumers()?.0, topic.to_owned(), self.doing.clone());
        let first = Offset::Offset(i64::try_from(offsets.start).unwrap_or(i64::MAX));
        blocking(move || {
            let mut list = TopicPartitionList::new();
            list.add_partition_offset(&topic, i32::try_from(partition).unwrap_or(i32::MAX), first)
                .and_then(|()| consumer.assign(&list))
                .map_err(|e| failure(&doing, e))
        })
        .await?;
        self.end = Some(offsets.end);
        Ok(())
    }

    async fn next_batch(&mut self) -> Result<Option<Vec<StoredMessage>>, Failure> {
        let Some(end) = self.end else {
            return Ok(None);
        };
        let (consumer, doing) = (self.consumers()?.0, self.doing.clone());
        let (messages, is_last) = blocking(move || poll(&consumer, end, &doing)).await?;
        if is_last {
            self.end = None;
        }
        Ok(Some(messages).filter(|messages| !messages.is_empty()))
    }
}
