//! Reads back the rows that an import has sent to a topic, and deletes those that the source no longer has.

use std::{collections::BTreeSet, hash::RandomState, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use oms_codec::DeleteMode;
use oms_core::{
    CopiedRow, CopiedRows, CopyReader, Failure, MessageProducer, Row, RowBuilder, TableName, TablePair,
    Value, codes,
};
use oms_verify::{ReadRateLimit, ReadThrottle, VerifyOptions};

use super::{
    comparison::{ComparisonInput, TopicComparison},
    decoder::SchemaCache,
    deletes::{DeleteSender, StaleMessages},
    fingerprint::TableFingerprints,
    fold::{FoldedRow, MessagePlace},
};
use crate::TopicSink;

/// Each call reads the partitions up to its last message.
const MAX_DELETES: usize = 200_000;
/// Several tables may be read back at a time.
const MEMORY_SHARE: usize = 4;

/// Reads back the tables without a key from a project's topics.
#[derive(Clone, Debug)]
pub struct TopicCopyReader {
    /// The topics.
    pub sink: Arc<TopicSink>,
    /// The source tables whose deletes a filter leaves out.
    pub without_deletes: BTreeSet<TableName>,
    /// The directory of temporary files.
    pub spill_dir: PathBuf,
}

fn not_comparable(detail: impl Into<String>) -> Failure {
    Failure::new(codes::verify::TOPIC_NOT_COMPARABLE, detail)
}

impl CopyReader for TopicCopyReader {
    fn open(&self, pair: &TablePair) -> Result<Box<dyn CopiedRows>, Failure> {
        if pair.source.row_key().is_some() {
            return Err(not_comparable(
                "its messages have a key, so later ones replace them",
            ));
        }
        let (publication, hasher) = (&self.sink.publication, RandomState::new());
        let published = publication.table(&pair.source.name, &pair.destination.name)?;
        let mut fingerprints = TableFingerprints::new(
            pair,
            &publication.settings,
            &published.key_columns,
            hasher.clone(),
        )?;
        fingerprints.replaces_invalid_values = publication.replaces_invalid_values;
        // A tombstone alone names no row of a table without a key.
        let flat = publication.settings.flat();
        let has_deletes = flat.is_none_or(|flat| flat.deletes != DeleteMode::Drop && flat.marks_deletes());
        Ok(Box::new(TopicRows {
            sink: self.sink.clone(),
            spill_dir: self.spill_dir.clone(),
            pair: pair.clone(),
            sends_deletes: has_deletes && !self.without_deletes.contains(&pair.source.name),
            hasher,
            fingerprints,
            schemas: SchemaCache::new(publication),
            topic: None,
        }))
    }
}

struct TopicRows {
    sink: Arc<TopicSink>,
    spill_dir: PathBuf,
    pair: TablePair,
    sends_deletes: bool,
    hasher: RandomState,
    fingerprints: TableFingerprints,
    schemas: SchemaCache,
    /// The topic's messages, once they are read.
    topic: Option<TopicComparison>,
}

impl TopicRows {
    async fn read_topic(&mut self) -> Result<TopicComparison, Failure> {
        let input = ComparisonInput {
            sink: &self.sink,
            source: None,
            tables: std::slice::from_ref(&self.pair),
            barrier: None,
            throttle: &ReadThrottle::new(ReadRateLimit::default(), Arc::default()),
            hasher: &self.hasher,
            spill_dir: &self.spill_dir,
            memory_bytes: VerifyOptions::default().memory_bytes / MEMORY_SHARE,
        };
        let mut topic = TopicComparison::new(&input)?;
        Box::pin(topic.read(&input)).await?;
        if topic.tables.iter().any(|table| !table.unreadable.is_empty()) {
            return Err(not_comparable(format!(
                "topic `{}` has messages that cannot be read",
                topic.topic
            )));
        }
        Ok(topic)
    }
}

/// A handle is the partition and offset of the row's last message.
fn handle(place: MessagePlace) -> Result<Row, Failure> {
    let values = [Value::UInt(place.partition.into()), Value::UInt(place.offset)];
    // A row from a builder holds a whole block.
    RowBuilder::build(values.into_iter())
        .and_then(|row| Row::from_bytes(Bytes::copy_from_slice(row.as_bytes())))
        .map_err(|error| Failure::new(codes::verify::INTERNAL, error.to_string()))
}

#[async_trait]
impl CopiedRows for TopicRows {
    fn checksum(&mut self, row: &Row) -> Result<u128, Failure> {
        Ok(self.fingerprints.of_row(row, &mut self.schemas)?.identity)
    }

    async fn next_batch(&mut self) -> Result<Option<Vec<CopiedRow>>, Failure> {
        let topic = match self.topic.take() {
            Some(topic) => topic,
            None => Box::pin(self.read_topic()).await?,
        };
        let rows = self.topic.insert(topic).next_differences().await?;
        let copied = |row: FoldedRow| {
            let last = row.last_messages().next().filter(|_| self.sends_deletes);
            Ok(CopiedRow {
                checksum: row.identity,
                count: row.topic_count(),
                handle: last.map(handle).transpose()?,
            })
        };
        rows.map(|rows| rows.into_iter().map(copied).collect())
            .transpose()
    }

    fn rewind(&mut self) {
        if let Some(topic) = &mut self.topic {
            topic.rewind();
        }
    }

    fn max_deletes(&self) -> usize {
        MAX_DELETES
    }
}

impl DeleteSender<'_> {
    /// Sends a delete for each handle that a [`TopicCopyReader`] has given.
    pub(crate) async fn send_for_handles(
        &self,
        producer: &mut dyn MessageProducer,
        pair: &TablePair,
        handles: &[Row],
    ) -> Result<(), Failure> {
        let mut stale = StaleMessages::new();
        for handle in handles {
            if let (Value::UInt(partition), Value::UInt(offset)) = (handle.get(0), handle.get(1))
                && let Ok(partition) = u32::try_from(partition)
            {
                stale
                    .entry(partition)
                    .or_default()
                    .entry(offset)
                    .or_default()
                    .rows += 1;
            }
        }
        match Box::pin(self.send(producer, pair, &stale)).await? == handles.len() as u64 {
            true => Ok(()),
            false => Err(not_comparable("the messages of deleted rows have expired")),
        }
    }
}
