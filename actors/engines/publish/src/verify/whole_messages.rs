//! Reads the messages of a topic with their whole contents: parts are joined, and claim checks are followed.

use std::{
    collections::{HashMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use oms_core::{Failure, MessageReader, MessageSink, StoredMessage, TopicExtent};
use oms_plan::{OversizePolicy, Publication};
use serde_json::Value;

use crate::{
    claim_check::HEADER as CLAIM_CHECK_HEADER,
    composer::{PART_HEADER, PARTS_OF_HEADER},
};

/// Messages whose parts are collected at a time. Each writer has at most one open in a partition.
const OPEN_MESSAGES: usize = 64;

/// A message of a partition. One that came in parts has the offset of its last part.
pub(super) enum WholeMessage {
    Complete(StoredMessage),
    /// Parts of its content are gone.
    Incomplete(StoredMessage),
}

/// A reader of one topic.
pub(super) struct WholeMessages {
    queue: Arc<dyn MessageSink>,
    topic: String,
    reader: Box<dyn MessageReader>,
    partition: u32,
    read: VecDeque<StoredMessage>,
    /// By partition, key and id: the number of parts so far, and their content.
    open: HashMap<(u32, Bytes, String), (usize, Vec<u8>)>,
    /// The project's topic of large contents.
    aside_topic: Option<String>,
    aside_reader: Option<(Box<dyn MessageReader>, TopicExtent)>,
}

/// The number of a part, and how many there are.
fn part(message: &StoredMessage) -> Option<(usize, usize)> {
    let (number, count) = message.header(PART_HEADER)?.split_once('/')?;
    Some((number.parse().ok()?, count.parse().ok()?))
}

impl WholeMessages {
    pub(super) async fn open(
        queue: Arc<dyn MessageSink>,
        publication: &Publication,
        topic: &str,
    ) -> Result<Self, Failure> {
        Ok(Self {
            reader: queue.reader().await?,
            queue,
            topic: topic.to_owned(),
            partition: 0,
            read: VecDeque::new(),
            open: HashMap::new(),
            aside_topic: match &publication.oversized {
                OversizePolicy::PutAside { topic, .. } => Some(topic.clone()),
                _ => None,
            },
            aside_reader: None,
        })
    }

    pub(super) async fn extent(&mut self) -> Result<TopicExtent, Failure> {
        // The side topic's offsets must be read after the main topic's.
        self.aside_reader = None;
        self.reader.extent(&self.topic).await
    }

    /// Starts reading a range. Parts that an earlier range of the partition left open are continued.
    pub(super) async fn seek(&mut self, partition: u32, offsets: Range<u64>) -> Result<(), Failure> {
        self.partition = partition;
        self.read.clear();
        self.reader.seek(&self.topic, partition, offsets).await
    }

    /// The next message of the range.
    pub(super) async fn next_message(&mut self) -> Result<Option<WholeMessage>, Failure> {
        loop {
            let Some(mut message) = self.read.pop_front() else {
                match self.reader.next_batch().await? {
                    Some(batch) => self.read = batch.into(),
                    None => return Ok(None),
                }
                continue;
            };
            let content = if message.value.is_none() {
                return Ok(Some(WholeMessage::Complete(message)));
            } else if message.header(CLAIM_CHECK_HEADER).is_some() {
                self.claimed(&message).await?
            } else if let Some((number, count)) = part(&message) {
                let id = message.header(PARTS_OF_HEADER).unwrap_or_default().to_owned();
                let name = (self.partition, message.key.clone(), id);
                let (mut parts, mut content) = self.open.remove(&name).unwrap_or_default();
                parts += 1;
                content.extend_from_slice(message.value.as_deref().unwrap_or_default());
                if number < count {
                    // A message that is left out here is reported at its last part.
                    if self.open.len() < OPEN_MESSAGES {
                        self.open.insert(name, (parts, content));
                    }
                    continue;
                }
                (parts == count).then_some(content)
            } else {
                return Ok(Some(WholeMessage::Complete(message)));
            };
            message.value = content.map(Bytes::from);
            return Ok(Some(match message.value.is_some() {
                true => WholeMessage::Complete(message),
                false => WholeMessage::Incomplete(message),
            }));
        }
    }

    /// The content that a claim check refers to; `None` if it is gone.
    async fn claimed(&mut self, message: &StoredMessage) -> Result<Option<Vec<u8>>, Failure> {
        let ticket: Value =
            serde_json::from_slice(message.value.as_deref().unwrap_or_default()).unwrap_or_default();
        let number = |name: &str| ticket["claim_check"][name].as_u64();
        let partition = number("partition").and_then(|number| u32::try_from(number).ok());
        let topic = self.aside_topic.clone();
        let topic = topic.filter(|topic| ticket["claim_check"]["topic"].as_str() == Some(topic.as_str()));
        let (Some(topic), Some(partition), Some(offset)) = (topic, partition, number("offset")) else {
            return Ok(None);
        };
        let opened = match self.aside_reader.take() {
            Some(opened) => opened,
            None => {
                let mut reader = self.queue.reader().await?;
                let extent = reader.extent(&topic).await?;
                (reader, extent)
            }
        };
        let (reader, extent) = self.aside_reader.insert(opened);
        let offsets = extent.partitions.get(partition as usize);
        let Some(end) = offsets
            .filter(|offsets| offsets.contains(&offset))
            .map(|offsets| offsets.end)
        else {
            return Ok(None);
        };
        reader.seek(&topic, partition, offset..end).await?;
        let (id, mut content) = (message.header(CLAIM_CHECK_HEADER), Vec::new());
        while let Some(batch) = reader.next_batch().await? {
            for found in batch.iter().filter(|found| found.header(PARTS_OF_HEADER) == id) {
                content.extend_from_slice(found.value.as_deref().unwrap_or_default());
                if part(found).is_none_or(|(number, count)| number >= count) {
                    let is_whole = number("bytes") == Some(content.len() as u64);
                    return Ok(is_whole.then_some(content));
                }
            }
        }
        Ok(None)
    }
}
