//! Sends the upserts and deletes that make a topic fold to its table again.

use std::{
    collections::{BTreeMap, HashSet},
    hash::RandomState,
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use oms_codec::DeleteMode;
use oms_core::{
    ChunkRange, ChunkReceipt, ClaimToken, ExistingRows, Failure, LaneId, Message, MessageProducer, Sink as _,
    SinkOptions, Source, StoredMessage, TablePair, codes,
};
use oms_verify::{ReadRateLimit, ReadThrottle, VerifyOptions};

use super::{
    comparison::{ComparisonInput, TableScan, TopicComparison},
    decoder::SchemaCache,
    envelope::deletion,
    fingerprint::TableFingerprints,
    fold::EventKind,
    whole_messages::{WholeMessage, WholeMessages},
};
use crate::{
    OversizePolicy, TopicSink,
    claim_check::ClaimCheck,
    composer::{PART_HEADER, PARTS_OF_HEADER},
};

/// Differences that are held in memory. Each such portion costs a scan of the table.
const MAX_HELD_DIFFERENCES: usize = 1_000_000;
/// The most messages and bytes of one transaction of deletes.
const TRANSACTION_LIMITS: (usize, usize) = (2_000, 4 << 20);

/// By partition and offset, the last messages of rows that the source does not have. The value says whether the message
/// has the row's own key.
type StaleMessages = BTreeMap<u32, BTreeMap<u64, bool>>;

impl TopicSink {
    /// Compares a table that has a key with its topic, sends what differs under claims of `token`, and returns the number of
    /// rows. It may be repeated.
    ///
    /// Nothing else may send messages about the table meanwhile, and its changes since before the call must be sent afterwards.
    ///
    /// # Errors
    /// Those of the source and the queue; `OMS-VERIFY-0013` if the topic cannot be compared.
    pub async fn repair(
        &self,
        source: &dyn Source,
        pair: &TablePair,
        token: &ClaimToken,
        spill_dir: &Path,
    ) -> Result<u64, Failure> {
        let throttle = ReadThrottle::new(ReadRateLimit::default(), Arc::default());
        let hasher = RandomState::new();
        let input = ComparisonInput {
            sink: self,
            source,
            tables: std::slice::from_ref(pair),
            barrier: None,
            throttle: &throttle,
            hasher: &hasher,
            spill_dir,
            memory_bytes: VerifyOptions::default().memory_bytes,
        };
        let mut comparison = TopicComparison::new(&input)?;
        Box::pin(comparison.read(&input)).await?;
        if let Some(failure) = comparison
            .tables
            .iter_mut()
            .find_map(|table| table.failure.take())
        {
            return Err(failure);
        }
        let flat = self.publication.settings.flat();
        let sends_deletes = flat.is_none_or(|flat| flat.deletes != DeleteMode::Drop);
        let (mut sent, mut is_done) = (0, false);
        while !is_done {
            let (mut missing, mut stale, mut count) = (HashSet::new(), StaleMessages::new(), 0);
            while !is_done && count < MAX_HELD_DIFFERENCES {
                let rows = comparison.next_differences().await?;
                is_done = rows.is_none();
                for row in rows.unwrap_or_default() {
                    count += 1;
                    if row.source_count > 0 {
                        missing.insert(row.identity);
                    } else if let Some((kind, place)) = row.last
                        // Verification reports the others.
                        && comparison.tables.iter().all(|table| table.undeletable(&row).is_none())
                    {
                        let offsets = stale.entry(place.partition).or_default();
                        offsets.insert(place.offset, kind == EventKind::Upsert);
                    }
                }
            }
            // Deletes come first: a stale row may hold a value that is unique at the consumer.
            if sends_deletes && !stale.is_empty() {
                sent += Box::pin(self.send_deletes(pair, token, &stale)).await?;
            }
            if let Some(table) = comparison.tables.first().filter(|_| !missing.is_empty()) {
                sent +=
                    Box::pin(self.send_rows(source, pair, token, (&table.fingerprints, &missing))).await?;
            }
        }
        Ok(sent)
    }

    /// Sends the source's rows of these identities as snapshot rows.
    async fn send_rows(
        &self,
        source: &dyn Source,
        pair: &TablePair,
        token: &ClaimToken,
        (fingerprints, missing): (&TableFingerprints, &HashSet<u128>),
    ) -> Result<u64, Failure> {
        let options = SinkOptions {
            tables: Arc::new(vec![pair.clone()]),
            lanes: 1,
            conflicts: None,
        };
        let claim = self.claim(token.clone(), options).await?;
        let mut writer = claim.chunk_writer().await?;
        let receipt = ChunkReceipt {
            table: pair.source.name.clone(),
            number: 0,
            range: ChunkRange::default(),
            rows: 0,
            bytes: 0,
            snapshot: None,
        };
        let (mut schemas, mut sent) = (SchemaCache::new(&self.publication), 0);
        let mut scan = TableScan::open(source, pair.source.clone()).await?;
        while let Some(batch) = scan.next_batch().await? {
            let mut rows = Vec::new();
            for row in batch.rows {
                if missing.contains(&fingerprints.of_row(&row, &mut schemas)?.identity) {
                    rows.push(row);
                }
            }
            if !rows.is_empty() {
                writer.begin(0, ExistingRows::Replace).await?;
                writer.write(&rows).await?;
                writer.commit(&receipt).await?;
                sent += rows.len() as u64;
            }
        }
        drop(writer);
        // The receipt stands for no chunk of an import.
        claim.clear_table(0).await?;
        Ok(sent)
    }

    /// Sends a delete after each of these messages, with its key and into its partition.
    async fn send_deletes(
        &self,
        pair: &TablePair,
        token: &ClaimToken,
        stale: &StaleMessages,
    ) -> Result<u64, Failure> {
        let publication = &*self.publication;
        let published = publication.table(&pair.source.name, &pair.destination.name)?;
        let topic: Arc<str> = published.topic.as_str().into();
        let claim = self
            .queue
            .claim(token.clone(), publication.import_lanes.max(1) + 1)
            .await?;
        let run = format!("{}.{}.{}", token.component, token.epoch, claim.number());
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
        let mut producer = claim.producer(LaneId(0))?;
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
                let Some(&has_own_key) = offsets.get(&message.offset) else {
                    continue;
                };
                // Empty content has no parts.
                let content = match is_only_tombstone {
                    true => Bytes::new(),
                    false => self.delete_of(&message, &mut schemas).await?,
                };
                bytes += content.len();
                let tombstone = Message {
                    topic: topic.clone(),
                    partition,
                    key: message.key,
                    value: None,
                    headers: Vec::new(),
                };
                sent += 1;
                pending.extend(self.parts(&tombstone, &content, &format!("{run}.{sent}")));
                pending.extend((is_only_tombstone || has_tombstones && has_own_key).then_some(tombstone));
                if pending.len() >= TRANSACTION_LIMITS.0 || bytes >= TRANSACTION_LIMITS.1 {
                    commit(&mut *producer, aside.as_ref(), std::mem::take(&mut pending)).await?;
                    bytes = 0;
                }
            }
        }
        if !pending.is_empty() {
            commit(&mut *producer, aside.as_ref(), pending).await?;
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
