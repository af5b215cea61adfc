//! Consumes a topic that another system writes.

use std::time::Duration;

use oms_connector::DataSourceLogin;
use oms_core::{ErrorCode, Failure, codes};
use oms_proto::v1::DataSourceKind;
use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode as Code},
};

use super::{
    KafkaSink,
    connection::{
        clients::{ClientFactory, QuietConsumerContext},
        connect,
        failure::failure,
    },
    connector,
};

/// How long a question to the brokers may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A topic of a Kafka data source. Failures have the codes of a source; a topic that does not exist is `OMS-SRC-0011`.
#[derive(Clone, Debug)]
pub struct Topic {
    clients: ClientFactory,
    name: String,
}

impl Topic {
    /// Connects to nothing.
    ///
    /// # Errors
    /// `OMS-API-0001` for a data source of another kind, and for a name that no topic can have.
    pub fn new(login: &DataSourceLogin, name: &str) -> Result<Self, Failure> {
        let invalid = |detail: String| Err(Failure::new(codes::api::INVALID_ARGUMENT, detail));
        if login.connection.kind() != DataSourceKind::Kafka {
            let kind = login.connection.kind().name();
            return invalid(format!("the data source is {kind}, not kafka"));
        }
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if !(1..=249).contains(&name.len()) || !name.chars().all(is_allowed) {
            return invalid(format!(
                "{name:?} is not a topic: 1 to 249 letters, digits, `.`, `_` and `-`"
            ));
        }
        Ok(Self {
            clients: ClientFactory::new(connector::settings(&login.connection, &login.credentials)?),
            name: name.to_owned(),
        })
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The topic's `retention.ms`; `None` without a limit, or where the brokers do not report it.
    ///
    /// # Errors
    /// When its settings cannot be read.
    pub async fn retention(&self) -> Result<Option<Duration>, Failure> {
        let sink = KafkaSink::new((*self.clients.settings).clone());
        let entries = sink.topic_settings(&self.name).await.map_err(of_source)?;
        let found = entries.iter().find(|entry| entry.name == "retention.ms");
        Ok(found
            .and_then(|entry| entry.value.as_ref()?.parse().ok())
            .map(Duration::from_millis))
    }

    /// A reader that reads nothing yet. Blocks.
    ///
    /// # Errors
    /// Those of logging in.
    pub fn reader(&self) -> Result<TopicReader, Failure> {
        let mut config = connect::reader(&self.clients.settings);
        config.set("enable.partition.eof", "false");
        // Messages that are gone are an error, never passed over.
        config.set("auto.offset.reset", "error");
        // A broker answers one request of a connection after the other, so requests wait this long behind a fetch.
        config.set("fetch.wait.max.ms", "100");
        config.set("queued.max.messages.kbytes", "16384");
        config.set("fetch.queue.backoff.ms", "10");
        let consumer: BaseConsumer<QuietConsumerContext> = config
            .create_with_context(QuietConsumerContext(self.clients.clone()))
            .map_err(|e| self.failed(e))?;
        self.clients.authorize(consumer.client()).map_err(of_source)?;
        Ok(TopicReader {
            topic: self.clone(),
            consumer,
        })
    }

    fn failed(&self, error: KafkaError) -> Failure {
        let doing = format!("reading topic `{}` of Kafka", self.name);
        match error.rdkafka_error_code() {
            Some(Code::AutoOffsetReset | Code::OffsetOutOfRange) => Failure::new(
                codes::src::LOG_PURGED,
                format!("{doing}: the next messages were removed"),
            ),
            _ => of_source(failure(&doing, error)),
        }
    }
}

/// Converts a failure's code to its counterpart for a source.
fn of_source(failure: Failure) -> Failure {
    const SOURCE_CODES: [(ErrorCode, ErrorCode); 6] = [
        (codes::message::TOPIC_MISSING, codes::src::TABLE_MISSING),
        (codes::dst::ACCESS_DENIED, codes::src::ACCESS_DENIED),
        (codes::dst::PRIVILEGE_MISSING, codes::src::PRIVILEGE_MISSING),
        (codes::dst::TLS_REQUIRED, codes::src::TLS_REQUIRED),
        (codes::dst::UNREACHABLE, codes::src::UNREACHABLE),
        (codes::dst::TRANSIENT, codes::src::TRANSIENT),
    ];
    let found = SOURCE_CODES.iter().find(|(code, _)| *code == failure.code());
    let code = found.map_or(codes::src::STATEMENT_FAILED, |(_, code)| *code);
    match std::error::Error::source(&failure) {
        Some(cause) => Failure::new(code, format!("{}: {cause}", failure.detail())),
        None => Failure::new(code, failure.detail()),
    }
}

/// A message of a topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicMessage<'m> {
    /// The message's partition.
    pub partition: usize,
    /// The message's offset.
    pub offset: i64,
    /// When the message was written, in milliseconds since 1970, if it says so.
    pub time_ms: Option<i64>,
    /// The message's key; empty: none.
    pub key: &'m [u8],
    /// The message's content; empty: none.
    pub value: &'m [u8],
}

/// Reads all partitions of a topic, each in order, without a consumer group. All calls block, and so does dropping it.
#[derive(derive_more::Debug)]
#[debug("TopicReader({})", self.topic.name)]
pub struct TopicReader {
    topic: Topic,
    consumer: BaseConsumer<QuietConsumerContext>,
}

impl TopicReader {
    /// How many partitions the topic has now.
    ///
    /// # Errors
    /// Those of asking.
    pub fn partitions(&self) -> Result<usize, Failure> {
        let found = self
            .consumer
            .fetch_metadata(Some(&self.topic.name), REQUEST_TIMEOUT);
        let found = found.map_err(|e| self.topic.failed(e))?;
        let code = match found.topics().first().map(|t| (t.error(), t.partitions().len())) {
            Some((None, count @ 1..)) => return Ok(count),
            Some((Some(code), _)) => code.into(),
            _ => Code::UnknownTopicOrPartition,
        };
        Err(self.topic.failed(KafkaError::MetadataFetch(code)))
    }

    /// For each partition its oldest offset, and the one that its next message will have.
    ///
    /// # Errors
    /// Those of asking.
    pub fn watermarks(&self) -> Result<Vec<(i64, i64)>, Failure> {
        let count = self.partitions()?;
        let ends = |end| {
            let list = self.list((0..count).map(|partition| (partition, end)))?;
            let found = self.consumer.offsets_for_times(list, REQUEST_TIMEOUT)?;
            let offset = |partition| {
                let element = found.find_partition(&self.topic.name, number(partition));
                match element.map(|e| e.error().map(|()| e.offset())).transpose()? {
                    Some(Offset::Offset(offset)) => Ok(offset),
                    _ => Err(KafkaError::MetadataFetch(Code::LeaderNotAvailable)),
                }
            };
            (0..count).map(offset).collect::<Result<Vec<i64>, _>>()
        };
        let low = ends(Offset::Beginning).map_err(|e| self.topic.failed(e))?;
        let high = ends(Offset::End).map_err(|e| self.topic.failed(e))?;
        Ok(low.into_iter().zip(high).collect())
    }

    /// Begins to read each partition at its offset.
    ///
    /// # Errors
    /// When the client refuses.
    pub fn start(&self, offsets: &[i64]) -> Result<(), Failure> {
        let list = self.list(offsets.iter().copied().map(Offset::Offset).enumerate());
        list.and_then(|list| self.consumer.assign(&list))
            .map_err(|e| self.topic.failed(e))
    }

    /// Begins to read one partition at an offset, and no other.
    ///
    /// # Errors
    /// When the client refuses.
    pub fn start_one(&self, partition: usize, offset: i64) -> Result<(), Failure> {
        let list = self.list([(partition, Offset::Offset(offset))].into_iter());
        list.and_then(|list| self.consumer.assign(&list))
            .map_err(|e| self.topic.failed(e))
    }

    /// Stops reading a partition, or resumes after its last delivered message.
    ///
    /// # Errors
    /// When the client refuses.
    pub fn pause(&self, partition: usize, paused: bool) -> Result<(), Failure> {
        let list = self.list([(partition, Offset::Invalid)].into_iter());
        list.and_then(|list| match paused {
            true => self.consumer.pause(&list),
            false => self.consumer.resume(&list),
        })
        .map_err(|e| self.topic.failed(e))
    }

    /// Applies `see` to the next message; `None` if none comes within the time.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when the next message of a partition was removed; those of reading.
    pub fn poll<T>(
        &self,
        wait: Duration,
        see: impl FnOnce(TopicMessage<'_>) -> T,
    ) -> Result<Option<T>, Failure> {
        match self.consumer.poll(wait) {
            None => Ok(None),
            Some(Ok(message)) => Ok(Some(see(TopicMessage {
                partition: usize::try_from(message.partition()).unwrap_or_default(),
                offset: message.offset(),
                time_ms: message.timestamp().to_millis(),
                key: message.key().unwrap_or_default(),
                value: message.payload().unwrap_or_default(),
            }))),
            Some(Err(error)) => match error.rdkafka_error_code() {
                // No group is needed, and the client finds a partition's next leader by itself.
                Some(Code::GroupAuthorizationFailed | Code::BrokerTransportFailure | Code::Resolve) => {
                    Ok(None)
                }
                _ => Err(self.topic.failed(error)),
            },
        }
    }

    fn list(&self, offsets: impl Iterator<Item = (usize, Offset)>) -> Result<TopicPartitionList, KafkaError> {
        let mut list = TopicPartitionList::new();
        for (partition, offset) in offsets {
            list.add_partition_offset(&self.topic.name, number(partition), offset)?;
        }
        Ok(list)
    }
}

fn number(partition: usize) -> i32 {
    i32::try_from(partition).unwrap_or(i32::MAX)
}
