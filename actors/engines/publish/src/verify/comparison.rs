//! Reads the source tables of one topic and then the topic, and yields the rows that differ.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher as _, RandomState},
    ops::Range,
    path::Path,
    sync::Arc,
};

use oms_codec::{Encoder, Format, MessageSettings};
use oms_core::{
    ChunkRange, Failure, KeyOrder, RowBatch, SnapshotReader, Source, StoredMessage, TablePair, TableSchema,
    codes,
};
use oms_verify::{ReadThrottle, ReplicationBarrier};

use super::{
    avro::AvroSchema,
    column_history::{ColumnHistory, may_move_rows},
    decoder::{SchemaCache, json_text},
    envelope::{MessageEffect, MessageEnvelope},
    fingerprint::{RowFingerprint, TableFingerprints},
    fold::{EventKind, FoldedRow, MessagePlace, RowEvent, RowFold},
    former_columns::FormerColumns,
    spill::{BUCKETS, EventSpill, TOMBSTONE_BUCKET},
    whole_messages::{WholeMessage, WholeMessages},
};
use crate::TopicSink;

/// Rows of one query, so that none keeps a snapshot for long.
const CHUNK_ROWS: u64 = 50_000;
const BATCH_BYTES: usize = 1 << 20;
/// Messages that are counted for the rate limit together.
const COUNTED_TOGETHER: u64 = 500;
/// Reads of both sides until the topic's statements are known. Two suffice, unless more arrive.
const MAX_READS: usize = 4;

/// Whether messages are bare rows.
fn names_no_table(settings: &MessageSettings) -> bool {
    settings.format == Format::DebeziumSmt || settings.flat().is_some()
}

/// Reads all rows of a source table.
pub(super) struct TableScan {
    reader: Box<dyn SnapshotReader>,
    table: Arc<TableSchema>,
    /// The chunk that is being read.
    chunk: Option<ChunkRange>,
}

impl TableScan {
    pub(super) async fn open(source: &dyn Source, table: Arc<TableSchema>) -> Result<Self, Failure> {
        Ok(Self {
            reader: source.open_snapshot().await?,
            table,
            chunk: None,
        })
    }

    pub(super) async fn next_batch(&mut self) -> Result<Option<RowBatch>, Failure> {
        loop {
            let mut range = ChunkRange::default();
            if let Some(chunk) = &self.chunk {
                let batch = self.reader.next_batch(BATCH_BYTES).await?;
                if batch.is_some() || chunk.through.is_none() {
                    return Ok(batch);
                }
                range.after = chunk.through.clone();
            }
            if self.table.row_key().is_some() {
                range.through = self
                    .reader
                    .chunk_end(&self.table, range.after.as_ref(), CHUNK_ROWS)
                    .await?;
                self.reader
                    .read_chunk(self.table.clone(), &range, KeyOrder::Any)
                    .await?;
            } else {
                self.reader.read_all(self.table.clone()).await?;
            }
            self.chunk = Some(range);
        }
    }
}

/// A table of a comparison.
pub(super) struct ComparedTable {
    pub(super) fingerprints: TableFingerprints,
    /// The source's rows.
    pub(super) rows: u64,
    /// The source's rows with a NULL that messages show as the column's default, and one such column.
    pub(super) hidden_nulls: Option<(u64, String)>,
    /// Why the source could not be read. Its differences mean nothing then.
    pub(super) failure: Option<Failure>,
    /// By partition: the first message since the last truncation that may be about a row of it, but cannot be folded.
    pub(super) unreadable: BTreeMap<u32, u64>,
    /// A DDL message may have given consumers rows of it whose messages name another table.
    pub(super) has_moved_rows: bool,
    pub(super) former_columns: FormerColumns,
    /// Each message has the key of its row, so that consumers and compaction tell rows apart by that.
    is_keyed_by_row: bool,
    /// The statements by which messages are read.
    history: ColumnHistory,
    /// The statements that this read has met.
    met: ColumnHistory,
}

impl ComparedTable {
    /// Whether the table's messages were read with all of the topic's statements that change them.
    fn knows_history(&self) -> bool {
        self.met == self.history || !(self.met.changes_rows() || self.history.changes_rows())
    }

    /// The last message of a row that only the topic has, if a column of the key was renamed since. A delete that is made
    /// from it would name a key that consumers no longer know.
    pub(super) fn undeletable(&self, row: &FoldedRow) -> Option<MessagePlace> {
        let live = row.live_messages().filter(|_| row.source_count() == 0);
        live.map(|(place, _)| place)
            .find(|place| self.history.renames_to(*place, &self.fingerprints.key_names()))
    }
}

/// The sides and limits of a comparison.
pub(super) struct ComparisonInput<'a> {
    pub(super) sink: &'a TopicSink,
    /// `None`: only the topic is read, so each of its rows differs.
    pub(super) source: Option<&'a dyn Source>,
    /// Tables of one topic.
    pub(super) tables: &'a [TablePair],
    /// `None` if their changes are not being sent.
    pub(super) barrier: Option<&'a dyn ReplicationBarrier>,
    pub(super) throttle: &'a ReadThrottle,
    pub(super) hasher: &'a RandomState,
    pub(super) spill_dir: &'a Path,
    pub(super) memory_bytes: usize,
}

/// One comparison of a topic with its tables.
pub(super) struct TopicComparison {
    pub(super) topic: String,
    pub(super) tables: Vec<ComparedTable>,
    /// Retention has removed messages.
    pub(super) has_expired_messages: bool,
    settings: MessageSettings,
    /// Tables by their names in messages.
    names: HashMap<String, usize>,
    hasher: RandomState,
    schemas: SchemaCache,
    spill: EventSpill,
    /// The bytes of events that are folded at a time.
    slice_bytes: usize,
    /// The next bucket, and the slice of it.
    next: (usize, usize),
}

impl TopicComparison {
    /// Prepares the tables, and reads nothing.
    pub(super) fn new(input: &ComparisonInput<'_>) -> Result<Self, Failure> {
        let publication = &input.sink.publication;
        let settings = &publication.settings;
        let (mut topic, mut tables, mut names) = (String::new(), Vec::new(), HashMap::new());
        for (number, pair) in input.tables.iter().enumerate() {
            let name = &pair.destination.name;
            let published = publication.table(&pair.source.name, name)?;
            topic.clone_from(&published.topic);
            let plain = format!("{}.{}", name.database, name.table);
            names.extend(
                settings
                    .tenant
                    .iter()
                    .map(|tenant| (format!("{tenant}.{plain}"), number)),
            );
            names.insert(plain, number);
            let mut fingerprints =
                TableFingerprints::new(pair, settings, &published.key_columns, input.hasher.clone())?;
            fingerprints.replaces_invalid_values = publication.replaces_invalid_values;
            tables.push(ComparedTable {
                is_keyed_by_row: fingerprints.has_key()
                    && published.key_columns.is_empty()
                    && (settings.follows_debezium()
                        || publication.split_key_change
                            && publication.rule != oms_codec::PartitionRule::Table),
                fingerprints,
                rows: 0,
                has_moved_rows: false,
                hidden_nulls: None,
                failure: None,
                unreadable: BTreeMap::new(),
                former_columns: FormerColumns::default(),
                history: ColumnHistory::default(),
                met: ColumnHistory::default(),
            });
        }
        let sharing = publication.tables.iter().filter(|table| table.topic == topic);
        if names_no_table(settings) && sharing.count().max(tables.len()) > 1 {
            let detail = format!(
                "topic `{topic}` has several tables, and flat messages name none; only a project with a topic for each table can be verified"
            );
            return Err(Failure::new(codes::verify::TOPIC_NOT_COMPARABLE, detail));
        }
        Ok(Self {
            topic,
            tables,
            has_expired_messages: false,
            settings: settings.clone(),
            names,
            hasher: input.hasher.clone(),
            schemas: SchemaCache::new(publication),
            spill: EventSpill::new(input.spill_dir.to_owned(), input.memory_bytes / 4),
            // A folded row takes several times the bytes of its events.
            slice_bytes: (input.memory_bytes / 8).max(1),
            next: (0, 0),
        })
    }

    /// Reads both sides. A statement follows the messages that it changes, so both are read again if the topic has one.
    pub(super) async fn read(&mut self, input: &ComparisonInput<'_>) -> Result<(), Failure> {
        for _ in 0..MAX_READS {
            Box::pin(self.read_once(input)).await?;
            if self.tables.iter().all(ComparedTable::knows_history) {
                return Ok(());
            }
            let earlier = std::mem::replace(self, Self::new(input)?);
            for (table, before) in self.tables.iter_mut().zip(earlier.tables) {
                table.history = before.met;
                table
                    .fingerprints
                    .learn_defaults(&table.history, &mut self.schemas);
            }
        }
        let detail = format!(
            "the columns of topic `{}` kept changing while it was compared; verify again",
            self.topic
        );
        Err(Failure::new(codes::verify::TOPIC_NOT_COMPARABLE, detail))
    }

    async fn read_once(&mut self, input: &ComparisonInput<'_>) -> Result<(), Failure> {
        let (queue, publication) = (input.sink.queue.clone(), &input.sink.publication);
        let mut messages = WholeMessages::open(queue, publication, &self.topic).await?;
        if let Some(barrier) = input.barrier {
            barrier.settled().await?;
        }
        let before = messages.extent().await?;
        for number in 0..self.tables.len() {
            match self.read_source(input, number).await {
                Err(failure) if failure.is_transient() => return Err(failure),
                outcome => self.tables[number].failure = outcome.err(),
            }
        }
        if let Some(barrier) = input.barrier {
            barrier.settled().await?;
        }
        let after = messages.extent().await?;
        self.has_expired_messages = !after.is_only_compacted && after.partitions.iter().any(|p| p.start > 0);
        for is_recent in [false, true] {
            for (partition, offsets) in (0u32..).zip(&after.partitions) {
                let mark = before.partitions.get(partition as usize).map_or(0, |p| p.end);
                let mark = mark.min(offsets.end).max(offsets.start);
                let range = match is_recent {
                    false => offsets.start..mark,
                    true => mark..offsets.end,
                };
                self.read_partition(&mut messages, partition, range, is_recent, input.throttle)
                    .await?;
            }
        }
        Ok(())
    }

    async fn read_source(&mut self, input: &ComparisonInput<'_>, number: usize) -> Result<(), Failure> {
        let Some(source) = input.source else {
            return Ok(());
        };
        let table = &mut self.tables[number];
        let schema = table.fingerprints.source.clone();
        let mut scan = TableScan::open(source, schema).await?;
        while let Some(batch) = scan.next_batch().await? {
            for row in &batch.rows {
                if let Some(column) = table.fingerprints.hidden_null(row) {
                    table.hidden_nulls.get_or_insert_with(|| (0, column.to_owned())).0 += 1;
                }
                let event = RowEvent {
                    kind: EventKind::Source,
                    is_recent: false,
                    table: number as u32,
                    place: MessagePlace::default(),
                    row: table.fingerprints.of_row(row, &mut self.schemas)?,
                };
                self.spill.push(&event).await?;
            }
            table.rows += batch.rows.len() as u64;
            input.throttle.took(batch.rows.len() as u64, batch.bytes).await;
        }
        Ok(())
    }

    async fn read_partition(
        &mut self,
        messages: &mut WholeMessages,
        partition: u32,
        offsets: Range<u64>,
        is_recent: bool,
        throttle: &ReadThrottle,
    ) -> Result<(), Failure> {
        messages.seek(partition, offsets).await?;
        let (mut count, mut bytes, mut deleted) = (0u64, 0u64, None::<u64>);
        while let Some(message) = messages.next_message().await? {
            let message = match message {
                WholeMessage::Complete(message) => message,
                WholeMessage::Incomplete(message) => {
                    self.note_unreadable(partition, message.offset);
                    continue;
                }
            };
            let content = message.value.as_deref().unwrap_or_default();
            let avro = self.schemas.avro(content).await?;
            let events = self.events(partition, &message, avro.as_deref(), is_recent);
            for event in &events {
                // The tombstone that follows a delete adds nothing.
                if event.kind != EventKind::Tombstone || deleted != Some(event.place.key_hash) {
                    self.spill.push(event).await?;
                }
            }
            deleted = events
                .last()
                .filter(|e| e.kind == EventKind::Delete)
                .map(|e| e.place.key_hash);
            (count, bytes) = (count + 1, bytes + content.len() as u64);
            if count == COUNTED_TOGETHER {
                throttle.took(count, bytes).await;
                (count, bytes) = (0, 0);
            }
        }
        throttle.took(count, bytes).await;
        Ok(())
    }

    fn note_unreadable(&mut self, partition: u32, offset: u64) {
        for table in &mut self.tables {
            table.unreadable.entry(partition).or_insert(offset);
        }
    }

    /// The effects of a message on the tables' rows.
    fn events(
        &mut self,
        partition: u32,
        message: &StoredMessage,
        avro: Option<&AvroSchema>,
        is_recent: bool,
    ) -> Vec<RowEvent> {
        let place = MessagePlace {
            partition,
            offset: message.offset,
            key_hash: self.hasher.hash_one((partition, &message.key)),
        };
        let event = |kind: EventKind, table: usize, row: RowFingerprint| RowEvent {
            kind,
            is_recent,
            table: table as u32,
            place,
            row,
        };
        let Some(content) = &message.value else {
            let tombstone = event(EventKind::Tombstone, 0, RowFingerprint::default());
            return Vec::from_iter((!message.key.is_empty()).then_some(tombstone));
        };
        let text = json_text(content, avro);
        let Some(envelope) = text
            .as_deref()
            .and_then(|text| MessageEnvelope::read(&self.settings, text))
        else {
            self.note_unreadable(partition, message.offset);
            return Vec::new();
        };
        if let MessageEffect::Statement(statement) = &envelope.effect {
            for table in &mut self.tables {
                table.has_moved_rows |= may_move_rows(&table.fingerprints.source.name.table, statement);
            }
        }

        let number = match &envelope.table {
            Some(name) => self.names.get(name).copied(),
            None => names_no_table(&self.settings).then_some(0),
        };
        // Another table's, perhaps of another project.
        let Some(number) = number else {
            return Vec::new();
        };
        let table = &mut self.tables[number];
        let (before, after) = match &envelope.effect {
            MessageEffect::Nothing => return Vec::new(),
            MessageEffect::Statement(statement) => {
                // The tables' definitions are older than a recent statement.
                if !is_recent {
                    let name = &table.fingerprints.source.name;
                    table.met.record(place, &name.table, statement);
                }
                return Vec::new();
            }
            MessageEffect::Null => {
                let tombstone = event(EventKind::Tombstone, 0, RowFingerprint::default());
                return Vec::from_iter((!message.key.is_empty()).then_some(tombstone));
            }
            MessageEffect::Truncate => {
                table.unreadable.remove(&partition);
                return vec![event(EventKind::Truncate, number, RowFingerprint::default())];
            }
            MessageEffect::Row { before, after } => (before.as_ref(), after.as_ref()),
        };
        let units = self.schemas.units(envelope.schema);
        let unchanged = message.header(Encoder::UNCHANGED_HEADER);
        let unchanged = unchanged.map(|names| table.history.present_names(place, names));
        let before = before.map(|image| table.history.present_image(place, image));
        let after = after.map(|image| table.history.present_image(place, image));
        if let Some(image) = after.as_deref()
            && let Some((names, lacking)) = table.fingerprints.other_columns(image)
        {
            table.former_columns.record(place, &names, &lacking);
        }
        let old = before.and_then(|image| table.fingerprints.of_image(&image, &units, place, None));
        let new = after.map(|image| {
            table
                .fingerprints
                .of_image(&image, &units, place, unchanged.as_deref())
        });
        match (old, new) {
            (Some(old), None) => vec![event(EventKind::Delete, number, old)],
            (Some(old), Some(Some(new))) if old.identity != new.identity => {
                vec![
                    event(EventKind::Delete, number, old),
                    event(EventKind::Moved, number, new),
                ]
            }
            (Some(_), Some(Some(_))) if !table.fingerprints.has_key() => Vec::new(),
            (_, Some(Some(new))) => vec![event(EventKind::Upsert, number, new)],
            // The message was sent before the table got a column of its key.
            _ => {
                table.unreadable.entry(partition).or_insert(message.offset);
                Vec::new()
            }
        }
    }

    /// Makes [`Self::next_differences`] begin again.
    pub(super) fn rewind(&mut self) {
        self.next = (0, 0);
    }

    /// The differences among the next part of the keys; `None` after the last part.
    pub(super) async fn next_differences(&mut self) -> Result<Option<Vec<FoldedRow>>, Failure> {
        let (bucket, slice) = self.next;
        if bucket >= BUCKETS {
            return Ok(None);
        }
        let slices = self.spill.size(bucket).div_ceil(self.slice_bytes).max(1);
        self.next = match slice + 1 < slices {
            true => (bucket, slice + 1),
            false => (bucket + 1, 0),
        };
        let mut fold = RowFold::new(self.tables.iter().map(|table| table.is_keyed_by_row).collect());
        let add = |event: RowEvent| {
            if event.kind == EventKind::Truncate || (event.row.identity >> 64) as usize % slices == slice {
                fold.add(&event);
            }
        };
        self.spill.read(bucket, add).await?;
        self.spill
            .read(TOMBSTONE_BUCKET, |event| fold.add(&event))
            .await?;
        tokio::task::yield_now().await;
        Ok(Some(fold.differences()))
    }
}
