//! The producer of one apply worker: queues messages, and sends them in batches under a claim.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use oms_core::{ComponentId, Failure, LaneId, LaneState, Message, MessageProducer, codes};
use oms_publish::journal::{ClaimStamp, JournalWriter, lane_entry, note_entry};
use tokio::sync::RwLock;

use super::layout::QueueLayouts;
use crate::connection::{
    cluster::Cluster,
    message::{OutgoingMessage, Properties, size_in_batch},
    route::Queue,
};

/// Bytes of messages that wait in a producer before they are sent.
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Bytes and messages of one request.
const MAX_REQUEST_BYTES: usize = 512 << 10;
const MAX_REQUEST_MESSAGES: usize = 1_000;
/// Queues that are written to at a time by a producer.
const MAX_CONCURRENT_QUEUES: usize = 16;
/// Brokers take no more bytes of properties.
const MAX_PROPERTY_BYTES: usize = 32_767;

/// The properties that name the sending component and its claim: `epoch.number`, which rises.
const WRITER_PROPERTY: &str = "oms-writer";
const CLAIM_PROPERTY: &str = "oms-claim";

/// The state that a claim's producers share.
#[derive(Debug)]
pub(crate) struct ClaimContext {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) book: Arc<JournalWriter>,
    pub(crate) layouts: Arc<QueueLayouts>,
    pub(crate) component: ComponentId,
    pub(crate) tag: String,
    /// Read while something is under way, so that a later claim of this process waits for its end.
    pub(crate) under_way: Arc<RwLock<()>>,
}

impl ClaimContext {
    pub(crate) fn claim_stamp(&self) -> ClaimStamp {
        self.book.by()
    }

    fn outgoing(&self, message: &Message) -> Result<OutgoingMessage, Failure> {
        let body = message.value.clone().ok_or_else(|| {
            Failure::new(codes::apply::INTERNAL, "RocketMQ has no messages without content")
        })?;
        let mut properties = Properties::default();
        properties.push_key(&message.key);
        properties.push("TAGS", &self.tag);
        properties.push(WRITER_PROPERTY, &self.component.to_string());
        properties.push(CLAIM_PROPERTY, &self.claim_stamp().to_string());
        for (name, value) in &message.headers {
            properties.push(name, &String::from_utf8_lossy(value));
        }
        let properties = properties.finish();
        if properties.len() > MAX_PROPERTY_BYTES {
            let what = format!("a message to topic `{}` has too many properties", message.topic);
            return Err(Failure::new(codes::message::TOO_LARGE, what));
        }
        Ok(OutgoingMessage { body, properties })
    }

    /// Sends messages to a queue, one request after the other.
    async fn send(&self, topic: &str, queue: &Queue, messages: &[OutgoingMessage]) -> Result<(), Failure> {
        let mut rest = messages;
        while !rest.is_empty() {
            let mut size = 0;
            let fit = rest.iter().take(MAX_REQUEST_MESSAGES).take_while(|m| {
                size += size_in_batch(m);
                size <= MAX_REQUEST_BYTES
            });
            let mut count = fit.count().max(1);
            loop {
                let (some, _) = rest.split_at(count.min(rest.len()));
                match self.cluster.send(topic, queue, some).await {
                    Ok(_) => break,
                    // The bound may be lower than ours, and counts for all messages of a request together.
                    Err(f) if f.code() == codes::message::TOO_LARGE && count > 1 => count /= 2,
                    Err(failure) => return Err(failure),
                }
            }
            rest = rest.get(count..).unwrap_or_default();
        }
        Ok(())
    }
}

/// Messages by topic and partition, in order.
type QueuedMessages = BTreeMap<(Arc<str>, u32), Vec<OutgoingMessage>>;

/// The producer of one apply worker. Its transactions give no isolation: consumers see messages as soon as they are
/// sent.
#[derive(Debug)]
pub(crate) struct LaneProducer {
    post: Arc<ClaimContext>,
    id: LaneId,
    waiting: QueuedMessages,
    bytes: usize,
    void: bool,
    _lane: Arc<()>,
}

impl LaneProducer {
    pub(crate) fn new(post: Arc<ClaimContext>, lane: Arc<()>, id: LaneId) -> Self {
        Self {
            post,
            id,
            waiting: QueuedMessages::new(),
            bytes: 0,
            void: false,
            _lane: lane,
        }
    }

    /// Sends what waits, and returns when all of it is acknowledged.
    async fn flush(&mut self) -> Result<(), Failure> {
        let waiting = std::mem::take(&mut self.waiting);
        self.bytes = 0;
        if waiting.is_empty() {
            return Ok(());
        }
        self.post.book.confirm().await?;
        let mut queues = Vec::with_capacity(waiting.len());
        for ((topic, partition), messages) in waiting {
            let queue = self
                .post
                .layouts
                .queue(&self.post.cluster, &self.post.book, &topic, partition)
                .await?;
            queues.push((topic, queue, messages));
        }
        let post = self.post.clone();
        let under_way = post.under_way.clone().read_owned().await;
        // Continues when the component is stopped: what is sent then ends before the next claim begins.
        let sent = tokio::spawn(async move {
            let _under_way = under_way;
            let post = &*post;
            stream::iter(queues)
                .map(|(topic, queue, messages)| async move { post.send(&topic, &queue, &messages).await })
                .buffer_unordered(MAX_CONCURRENT_QUEUES)
                .collect::<Vec<_>>()
                .await
        });
        let all = sent
            .await
            .map_err(|e| Failure::new(codes::apply::INTERNAL, "sending messages").with_source(e))?;
        all.into_iter().collect()
    }

    async fn write_now(&mut self, messages: &[Message]) -> Result<(), Failure> {
        for message in messages {
            let outgoing = self.post.outgoing(message)?;
            self.bytes += size_in_batch(&outgoing);
            let place = (message.topic.clone(), message.partition);
            self.waiting.entry(place).or_default().push(outgoing);
            if self.bytes >= MAX_QUEUED_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    async fn end(&mut self, entries: Vec<(String, Option<String>)>) -> Result<(), Failure> {
        self.flush().await?;
        self.post.book.write(entries).await
    }

    /// After an error the producer is unusable.
    fn void_on_error(&mut self, done: Result<(), Failure>) -> Result<(), Failure> {
        self.void = done.is_err();
        done
    }

    fn check_usable(&self) -> Result<(), Failure> {
        if self.void {
            let what = format!("lane {} was used after an error", self.id.0);
            return Err(Failure::new(codes::apply::INTERNAL, what));
        }
        Ok(())
    }
}

#[async_trait]
impl MessageProducer for LaneProducer {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.check_usable()
    }

    async fn write(&mut self, messages: Vec<Message>) -> Result<(), Failure> {
        self.check_usable()?;
        let done = self.write_now(&messages).await;
        self.void_on_error(done)
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.check_usable()?;
        let entry = lane_entry(self.id, state)?;
        let done = self.end(vec![entry]).await;
        self.void_on_error(done)
    }

    async fn commit_notes(&mut self, notes: &[(String, Option<Bytes>)]) -> Result<(), Failure> {
        self.check_usable()?;
        let entries = notes
            .iter()
            .map(|(n, note)| note_entry(n, note.as_ref()))
            .collect();
        let done = self.end(entries).await;
        self.void_on_error(done)
    }

    /// Drops queued messages; sent ones stay visible to readers.
    async fn rollback(&mut self) -> Result<(), Failure> {
        self.check_usable()?;
        self.waiting.clear();
        self.bytes = 0;
        Ok(())
    }
}
