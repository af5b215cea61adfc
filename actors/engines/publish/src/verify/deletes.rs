//! Sends deletes of rows that only a topic has. Each is made from the row's last message.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use oms_core::{Failure, Message, MessageProducer, MessageSink, StoredMessage, TablePair, codes};
use oms_plan::{OversizePolicy, Publication};

use super::{
    decoder::SchemaCache,
    envelope::deletion,
    whole_messages::{WholeMessage, WholeMessages},
};
use crate::{
    Clock,
    claim_check::ClaimCheck,
    composer::{PART_HEADER, PARTS_OF_HEADER},
};

/// The most messages and bytes of one transaction of deletes.
const TRANSACTION_LIMITS: (usize, usize) = (2_000, 4 << 20);

/// The last message of a row that the source does not have.
#[derive(Clone, Copy, Default)]
pub(super) struct StaleMessage {
    /// The message's key is the row's own.
    pub(super) has_own_key: bool,
    /// The equal rows to delete: more than one only in a table without a key.
    pub(super) rows: u64,
}

/// By partition and offset.
pub(super) type StaleMessages = BTreeMap<u32, BTreeMap<u64, StaleMessage>>;

/// Sends deletes to a project's topics.
pub(crate) struct DeleteSender<'a> {
    pub(crate) queue: &'a Arc<dyn MessageSink>,
    pub(crate) publication: &'a Publication,
    pub(crate) clock: &'a Clock,
    /// A name that no other sender has, for the ids of large messages.
    pub(crate) run: String,
}

impl DeleteSender<'_> {
    /// Sends the deletes of each of these messages, with its key and into its partition. Returns their number.
    pub(super) async fn send(
        &self,
        producer: &mut dyn MessageProducer,
        pair: &TablePair,
        stale: &StaleMessages,
    ) -> Result<u64, Failure> {
        let (publication, run) = (self.publication, &self.run);
        let published = publication.table(&pair.source.name, &pair.destination.name)?;
        let topic: Arc<str> = published.topic.as_str().into();
        let aside = match &publication.oversized {
            OversizePolicy::PutAside { most, topic } => {
                let partitions = self.queue.partitions(topic).await?.unwrap_or(1);
                Some(ClaimCheck::new(topic, partitions, *most, run.clone()))
            }
            _ => None,
        };
        // A tombstone must not remove other rows that share the message's key.
        let has_tombstones = publication.settings.sends_tombstones()
            && published.key_columns.is_empty()
            && publication.rule != oms_codec::PartitionRule::Table;
        let is_only_tombstone = publication
            .settings
            .flat()
            .is_some_and(|flat| !flat.marks_deletes());
        let mut reader = WholeMessages::open(self.queue.clone(), publication, &topic).await?;
        let (mut schemas, mut sent) = (SchemaCache::new(publication), 0);
        let (mut pending, mut bytes) = (Vec::<Message>::new(), 0usize);
        let extent = reader.extent().await?;
        for (&partition, offsets) in stale {
            // From the start, because the first parts of a message lie before its offset.
            let start = extent.partitions.get(partition as usize).map_or(0, |p| p.start);
            let end = offsets.last_key_value().map_or(0, |(offset, _)| offset + 1);
            reader.seek(partition, start..end).await?;
            while let Some(message) = reader.next_message().await? {
                let WholeMessage::Complete(message) = message else {
                    continue;
                };
                let Some(&StaleMessage { has_own_key, rows }) = offsets.get(&message.offset) else {
                    continue;
                };
                // Empty content has no parts.
                let content = match is_only_tombstone {
                    true => Bytes::new(),
                    false => self.delete_of(&message, &mut schemas).await?,
                };
                let tombstone = Message {
                    topic: topic.clone(),
                    partition,
                    key: message.key,
                    value: None,
                    headers: Vec::new(),
                };
                for _ in 0..rows {
                    (sent, bytes) = (sent + 1, bytes + content.len());
                    pending.extend(self.parts(&tombstone, &content, &format!("{run}.{sent}")));
                    if is_only_tombstone || has_tombstones && has_own_key {
                        pending.push(tombstone.clone());
                    }
                    if pending.len() >= TRANSACTION_LIMITS.0 || bytes >= TRANSACTION_LIMITS.1 {
                        commit(producer, aside.as_ref(), std::mem::take(&mut pending)).await?;
                        bytes = 0;
                    }
                }
            }
        }
        if !pending.is_empty() {
            commit(producer, aside.as_ref(), pending).await?;
        }
        Ok(sent)
    }

    /// The content that deletes the row of a message.
    async fn delete_of(&self, message: &StoredMessage, schemas: &mut SchemaCache) -> Result<Bytes, Failure> {
        let content = message.value.as_deref().unwrap_or_default();
        let delete = match schemas.avro(content).await? {
            Some(schema) => schema
                .deletion(content, self.publication.settings.flat())
                .map(Bytes::from),
            None => std::str::from_utf8(content)
                .ok()
                .and_then(|text| deletion(&self.publication.settings, text, (self.clock)()))
                .map(Bytes::from),
        };
        delete.ok_or_else(|| {
            let detail = format!("the message at offset {} has no row to delete", message.offset);
            Failure::new(codes::verify::INTERNAL, detail)
        })
    }

    /// The messages that carry a content to the place of `template`: several if it is split.
    fn parts(&self, template: &Message, content: &Bytes, id: &str) -> Vec<Message> {
        let most = match &self.publication.oversized {
            OversizePolicy::Split(most) => most.get(),
            _ => usize::MAX,
        };
        let count = content.len().div_ceil(most);
        let part = |(index, part): (usize, &[u8])| {
            let mut message = template.clone();
            message.value = Some(content.slice_ref(part));
            if count > 1 {
                message.headers = vec![
                    (PART_HEADER, Bytes::from(format!("{}/{count}", index + 1))),
                    (PARTS_OF_HEADER, Bytes::from(id.to_owned())),
                ];
            }
            message
        };
        content.chunks(most).enumerate().map(part).collect()
    }
}

async fn commit(
    producer: &mut dyn MessageProducer,
    aside: Option<&ClaimCheck>,
    messages: Vec<Message>,
) -> Result<(), Failure> {
    producer.begin().await?;
    let messages = match aside {
        Some(aside) => aside.put(messages, producer).await?,
        None => messages,
    };
    producer.write(messages).await?;
    producer.commit_notes(&[]).await
}
