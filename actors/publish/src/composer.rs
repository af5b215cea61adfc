//! Builds routed messages from changes and snapshot rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroUsize,
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use oms_codec::{
    Change, ChangeMetadata, Ddl, DdlKind, EncodeOutcome, Encoder, PartitionRule, PartitionTarget, Router,
    Sequence, SnapshotMarker, TablePlan,
};
use oms_core::{
    DdlAnnouncement, DdlStatementKind, Failure, LaneState, Message, MessageProducer, Position, Row, RowOp,
    SchemaRegistry, TableName, TablePair, TransactionOrigin, codes,
};
use parking_lot::Mutex;

use crate::{
    OversizePolicy, Publication, claim_check::ClaimCheck, envelope::DebeziumEnvelope,
    largest_row::LargestRow, registration::register, topic_sink::Clock, transactions::TransactionTracker,
};

/// Bytes of keys and contents after which messages are handed on: the rest of a call follows in another portion. They
/// are still in the processor's cache when the queue takes them.
const PORTION: usize = 256 << 10;

/// The header of a part: its number, from 1, and how many there are, as `2/5`.
pub(crate) const PART_HEADER: &str = "oms-part";
/// The header that all parts of one message have in common, and no part of another.
pub(crate) const PARTS_OF_HEADER: &str = "oms-parts-of";

/// A table's encoding plan, topic and partition count.
#[derive(Debug)]
pub(crate) struct PreparedTable {
    /// Its name in transaction messages.
    collection: Arc<str>,
    /// Its name at the source.
    source: TableName,
    plan: TablePlan,
    key_columns: Vec<String>,
    topic: Arc<str>,
    partitions: u32,
}

impl PreparedTable {
    fn place(&self) -> (&Arc<str>, u32) {
        (&self.topic, self.partitions)
    }
}

/// The encoder, router and prepared tables that all composers of a claim share.
#[derive(Debug)]
pub(crate) struct ComposerContext {
    encoder: Encoder,
    /// In the dialect `debezium_3`.
    pub(crate) envelope: Option<DebeziumEnvelope>,
    router: Router,
    tables: Vec<PreparedTable>,
    /// What messages name as the stream they came by.
    stream: String,
    /// The last sequence number: a millisecond and a counter within it.
    last: Mutex<(i64, u32)>,
    split_bytes: Option<NonZeroUsize>,
    aside: Option<ClaimCheck>,
    replaces_invalid_values: bool,
    /// The names of the headers that flat messages get from their envelope.
    added_headers: Vec<&'static str>,
}

impl ComposerContext {
    /// Prepares the tables of a claim, in their order. `partitions` tells how many the topic of a table has.
    ///
    /// # Errors
    /// `OMS-MESSAGE-0002` for a table that the format cannot take, `OMS-MESSAGE-0004` for a partition that the topic does
    /// not have.
    pub(crate) fn new(
        publication: &Publication,
        pairs: &[TablePair],
        stream: String,
        partitions: impl Fn(&str) -> Option<u32>,
    ) -> Result<Self, Failure> {
        let mut tables = Vec::with_capacity(pairs.len());
        for pair in pairs {
            let name = &pair.destination.name;
            let table = publication.table(&pair.source.name, name)?;
            // Rows come in the source's columns, under the table's name in messages.
            let mut schema = oms_core::TableSchema::clone(&pair.source);
            schema.name = name.clone();
            let plan = TablePlan::new(Arc::new(schema), &publication.settings, None, &table.key_columns)
                .map_err(|error| Failure::from(error).of_table(&pair.source.name))?;
            let missing = |what: String| Failure::new(codes::message::TOPIC_MISSING, what);
            let count = partitions(&table.topic)
                .ok_or_else(|| missing(format!("topic `{}` of table {name}", table.topic)))?;
            if let PartitionRule::One { partition } = publication.rule
                && partition >= count
            {
                let what = format!(
                    "topic `{}` has {count} partitions, not number {partition}",
                    table.topic
                );
                return Err(missing(what));
            }
            tables.push(PreparedTable {
                collection: collection(name).into(),
                source: pair.source.name.clone(),
                plan,
                key_columns: table.key_columns.clone(),
                topic: table.topic.as_str().into(),
                partitions: count,
            });
        }
        let added = publication
            .settings
            .flat()
            .into_iter()
            .flat_map(|flat| &flat.headers);
        Ok(Self {
            added_headers: added
                .map(|added| crate::header_names::interned(&added.name))
                .collect(),
            encoder: Encoder::new(publication.settings.clone())?,
            envelope: DebeziumEnvelope::new(&publication.settings),
            router: Router::new(publication.rule, publication.split_key_change),
            tables,
            stream,
            last: Mutex::default(),
            split_bytes: match publication.oversized {
                OversizePolicy::Split(bytes) => Some(bytes),
                OversizePolicy::Whole | OversizePolicy::PutAside { .. } => None,
            },
            aside: None,
            replaces_invalid_values: publication.replaces_invalid_values,
        })
    }

    /// From now on large contents of changes and rows are put aside.
    pub(crate) fn put_aside_by(&mut self, aside: ClaimCheck) {
        self.aside = Some(aside);
    }

    /// Registers the schemas of all messages, before the first of them is written.
    ///
    /// # Errors
    /// Those of the registry, naming the table.
    pub(crate) async fn register(&mut self, registry: &dyn SchemaRegistry) -> Result<(), Failure> {
        for subject in &mut self.tables {
            let settings = self.encoder.settings();
            let registering = register(
                registry,
                &subject.topic,
                &mut subject.plan,
                &subject.key_columns,
                settings,
            );
            if let Err(failure) = registering.await {
                let table = &subject.plan.schema().name;
                return Err(failure
                    .context(format_args!("table {table}"))
                    .of_table(&subject.source));
            }
        }
        Ok(())
    }

    /// A number above all that were given before.
    fn sequence(&self, now_ms: i64) -> Option<Sequence> {
        let mut last = self.last.lock();
        let (ms, counter) = *last;
        *last = if now_ms > ms {
            (now_ms, 0)
        } else if counter >= 99_999 {
            (ms.saturating_add(1), 0)
        } else {
            (ms, counter + 1)
        };
        Sequence::new(u64::try_from(last.0).ok()?, last.1)
    }

    /// The messages about a statement to a topic of so many partitions, naming one of its tables. None in formats that have
    /// none.
    pub(crate) fn statement(
        &self,
        announcement: &DdlAnnouncement,
        (topic, partitions): (&str, u32),
        table: &TableName,
        now_ms: i64,
    ) -> Result<Vec<Message>, Failure> {
        let number = announcement.number.0.to_string();
        let settings = self.encoder.settings();
        let is_asked_for = announcement.kind == DdlStatementKind::TruncateTable && settings.sends_truncates();
        let truncates = (announcement.is_rebuild || is_asked_for) && settings.has_truncate_event();
        // Debezium's event has the table's schema. In Avro no other is registered.
        let mut plans = self.tables.iter().map(|known| &known.plan);
        let known = plans.find(|plan| truncates && self.envelope.is_some() && plan.schema().name == *table);
        let bare = (truncates && known.is_none() && settings.encoding == oms_codec::Encoding::Json)
            .then(|| TablePlan::without_columns(table, settings))
            .transpose()?;
        let truncated = known.or(bare.as_ref());
        let mut id = String::new();
        let (source, boundaries) = self
            .envelope
            .as_ref()
            .filter(|_| truncated.is_some())
            .map(|envelope| envelope.truncation(announcement, &collection(table), &mut id))
            .unzip();
        let change = match truncated {
            Some(table) => Change::Truncate { table },
            None => Change::Ddl(Ddl {
                database: &table.database,
                table: Some(&table.table),
                kind: kind(announcement.kind),
                statement: &announcement.statement,
            }),
        };
        let seconds = announcement.source_time_us.div_euclid(1_000_000);
        let moment = ChangeMetadata {
            event_seconds: seconds,
            processed_ms: now_ms,
            checkpoint_seconds: seconds,
            sequence: self.sequence(now_ms),
            unique_id: Some(&number),
            stream: Some(&self.stream),
            ordinal: 1,
            offset: offset(&announcement.position),
            file: file(&announcement.position),
            message_id: (u128::from(announcement.number.0) << 64) | u128::from(announcement.number.1) << 48,
            source,
            ..ChangeMetadata::default()
        };
        let mut draft = Draft::default();
        append(
            self,
            (&topic.into(), partitions),
            (&change, None),
            &moment,
            &mut draft,
        )?;
        let mut messages = draft.finish();
        messages.extend(boundaries.into_iter().flatten());
        Ok(messages)
    }

    /// Writes messages; large contents are put aside where that is wanted.
    pub(crate) async fn write(
        &self,
        messages: Vec<Message>,
        producer: &mut dyn MessageProducer,
    ) -> Result<(), Failure> {
        let messages = match &self.aside {
            Some(aside) => aside.put(messages, producer).await?,
            None => messages,
        };
        producer.write(messages).await
    }

    fn table(&self, number: u32) -> Result<&PreparedTable, Failure> {
        self.tables.get(number as usize).ok_or_else(|| {
            Failure::new(
                codes::apply::INTERNAL,
                format!("a change of table number {number}"),
            )
        })
    }
}

fn kind(kind: DdlStatementKind) -> DdlKind {
    match kind {
        DdlStatementKind::CreateTable => DdlKind::CreateTable,
        DdlStatementKind::AlterTable => DdlKind::AlterTable,
        DdlStatementKind::DropTable => DdlKind::DropTable,
        DdlStatementKind::TruncateTable => DdlKind::TruncateTable,
        DdlStatementKind::RenameTable => DdlKind::RenameTable,
        DdlStatementKind::CreateIndex => DdlKind::CreateIndex,
        DdlStatementKind::DropIndex => DdlKind::DropIndex,
        DdlStatementKind::TruncatePartition => DdlKind::TruncatePartition,
        DdlStatementKind::Other => DdlKind::Other,
    }
}

fn collection(table: &TableName) -> String {
    format!("{}.{}", table.database, table.table)
}

pub(crate) fn offset(position: &Position) -> u64 {
    match position {
        Position::Binlog(at) => at.offset,
        Position::Lsn(at) => at.lsn,
        Position::Tso(at) => at.tso,
        _ => 0,
    }
}

pub(crate) fn file(position: &Position) -> Option<&str> {
    match position {
        Position::Binlog(at) => Some(&at.file),
        _ => None,
    }
}

/// Builds the messages of one apply worker.
pub(crate) struct MessageComposer {
    subjects: Arc<ComposerContext>,
    clock: Clock,
    /// The transaction of the last change, and that change's place in it.
    place: Option<(u64, u32)>,
    transaction: TransactionTracker,
    /// That transaction's number and the source's name of it, where messages tell them.
    number: String,
    id: Option<String>,
    /// Bytes that a change took last time.
    usual: usize,
    /// The largest change of each table in this transaction of the queue.
    largest: BTreeMap<u32, LargestRow>,
}

/// Messages in the making: their bytes in one buffer.
#[derive(Default)]
struct Draft {
    bytes: Vec<u8>,
    pieces: Vec<Piece>,
}

struct Piece {
    topic: Arc<str>,
    partition: u32,
    key: Range<usize>,
    /// None or empty: the key is forgotten.
    value: Option<Range<usize>>,
    headers: Vec<(&'static str, Bytes)>,
}

impl Draft {
    /// With room for so many changes of about so many bytes, as far as they go into one portion.
    fn with_room(changes: usize, usual: usize) -> Self {
        let all = changes.saturating_mul(usual);
        Self {
            bytes: Vec::with_capacity(all.saturating_add(all / 8).min(PORTION + PORTION / 8)),
            pieces: Vec::with_capacity(changes.min(PORTION / usual.max(64))),
        }
    }

    fn finish(self) -> Vec<Message> {
        let bytes = Bytes::from(self.bytes);
        self.pieces
            .into_iter()
            .map(|p| Message {
                topic: p.topic,
                partition: p.partition,
                key: bytes.slice(p.key),
                value: p
                    .value
                    .filter(|value| !value.is_empty())
                    .map(|value| bytes.slice(value)),
                headers: p.headers,
            })
            .collect()
    }
}

impl MessageComposer {
    pub(crate) fn new(subjects: Arc<ComposerContext>, clock: Clock) -> Self {
        Self {
            subjects,
            clock,
            place: None,
            transaction: TransactionTracker::default(),
            number: "0".to_owned(),
            id: None,
            usual: 0,
            largest: BTreeMap::new(),
        }
    }

    /// Forgets the last transaction: one that the source aborted has the number of the one behind it.
    pub(crate) fn forget(&mut self) {
        self.place = None;
        self.transaction = TransactionTracker::default();
        self.largest.clear();
    }

    /// Names the table of a message that was too large, so that it can be parked. Brokers name at most the topic, and the
    /// largest change sent there is taken for it.
    pub(crate) fn with_table(&self, failure: Failure) -> Failure {
        if failure.code() != codes::message::TOO_LARGE {
            return failure;
        }
        let written = self.largest.iter();
        let largest = written
            .filter_map(|(number, row)| Some((self.subjects.table(*number).ok()?, row)))
            .max_by_key(|(table, row)| {
                (
                    failure.detail().contains(&format!("`{}`", table.topic)),
                    row.bytes,
                )
            });
        match largest {
            Some((table, row)) => failure
                .context(format_args!("a row of {}: {row}", table.source))
                .of_table(&table.source),
            None => failure,
        }
    }

    /// Returns the END message of the last source transaction, which must be sent before the lane commits this state.
    pub(crate) fn end_transaction(&mut self, state: &LaneState) -> Vec<Message> {
        if let Some(envelope) = &self.subjects.envelope {
            self.transaction.end(envelope, Some(state), (self.clock)());
        }
        std::mem::take(&mut self.transaction.boundaries)
    }

    /// What it shares with others of its claim.
    pub(crate) fn subjects(&self) -> Arc<ComposerContext> {
        self.subjects.clone()
    }

    /// Whether messages tell which change is the last of its transaction.
    pub(crate) fn tells_last(&self) -> bool {
        self.subjects.encoder.tells_last()
    }

    /// The messages of the first changes, and how many changes they are of: at least one. `behind` is the change that
    /// follows them, if one does in this transaction of the queue.
    pub(crate) fn changes(
        &mut self,
        ops: &[RowOp],
        behind: Option<&RowOp>,
    ) -> Result<(Vec<Message>, usize), Failure> {
        let subjects = self.subjects.clone();
        let now_ms = (self.clock)();
        let mut draft = Draft::with_room(ops.len(), self.usual);
        let mut done = 0;
        for (i, op) in ops.iter().enumerate() {
            let subject = subjects.table(op.table)?;
            let table = &subject.plan;
            let change = match (&op.before, &op.after) {
                (None, Some(after)) => Change::Insert { table, after },
                (Some(before), Some(after)) => Change::Update { table, before, after },
                (Some(before), None) => Change::Delete { table, before },
                (None, None) => {
                    return Err(Failure::new(codes::apply::INTERNAL, "a change without a row"));
                }
            };
            let origin = op.origin.as_deref().ok_or_else(|| {
                Failure::new(
                    codes::apply::INTERNAL,
                    "a change that does not tell its transaction",
                )
            })?;
            if let (Some(envelope), Some(shared)) = (&subjects.envelope, &op.origin) {
                self.transaction.advance(envelope, shared, now_ms);
            }
            let next = ops.get(i + 1).or(behind).and_then(|next| next.origin.as_deref());
            let last = next.is_none_or(|next| next.number != origin.number);
            let start = draft.bytes.len();
            match subjects.router.split(&change) {
                None => {
                    let told = (origin, last, now_ms);
                    self.change(&subjects, subject, (&change, None), told, &mut draft)?;
                }
                Some([gone, new]) => {
                    let told = (origin, false, now_ms);
                    self.change(&subjects, subject, (&gone, Some(&new)), told, &mut draft)?;
                    let told = (origin, last, now_ms);
                    self.change(&subjects, subject, (&new, Some(&gone)), told, &mut draft)?;
                }
            }
            let largest = self.largest.entry(op.table).or_default();
            let images = [op.before.as_ref(), op.after.as_ref()];
            largest.note(
                draft.bytes.len() - start,
                table.schema(),
                images,
                Some(&origin.behind),
            );
            done += 1;
            if draft.bytes.len() >= PORTION {
                break;
            }
        }
        self.usual = draft.bytes.len() / done.max(1);
        let mut messages = draft.finish();
        messages.append(&mut self.transaction.boundaries);
        Ok((messages, done))
    }

    fn change(
        &mut self,
        subjects: &ComposerContext,
        subject: &PreparedTable,
        (change, twin): (&Change<'_>, Option<&Change<'_>>),
        (origin, last, now_ms): (&TransactionOrigin, bool, i64),
        draft: &mut Draft,
    ) -> Result<(), Failure> {
        let ordinal = if let Some((number, ordinal)) = self.place
            && number == origin.number
        {
            ordinal.saturating_add(1)
        } else {
            if subjects.encoder.names_transactions() && subjects.envelope.is_none() {
                self.number = origin.number.to_string();
                self.id = origin.id.as_ref().map(ToString::to_string);
            }
            1
        };
        self.place = Some((origin.number, ordinal));
        let event_seconds = origin
            .source_time_us
            .map_or(now_ms.div_euclid(1_000), |us| us.div_euclid(1_000_000));
        let source = subjects.envelope.as_ref().map(|envelope| {
            self.transaction
                .message(envelope, origin, &subject.collection, now_ms)
        });
        let moment = ChangeMetadata {
            event_seconds,
            processed_ms: now_ms,
            checkpoint_seconds: event_seconds,
            sequence: subjects.sequence(now_ms),
            transaction: self.id.as_deref(),
            unique_id: Some(&self.number),
            cluster: None,
            stream: Some(&subjects.stream),
            ordinal,
            offset: offset(&origin.behind),
            file: file(&origin.behind),
            last,
            message_id: (u128::from(origin.number) << 32) | u128::from(ordinal),
            source,
        };
        append(subjects, subject.place(), (change, twin), &moment, draft)
            .map_err(|failure| failure.of_table(&subject.source))
    }

    /// Messages to every partition that is written to: everything before the time that they tell is in front of them.
    pub(crate) fn heartbeats(&self, source_time_us: i64) -> Result<Vec<Message>, Failure> {
        let subjects = &self.subjects;
        let now_ms = (self.clock)();
        if let Some(envelope) = &subjects.envelope {
            return Ok(Vec::from_iter(envelope.heartbeat(now_ms)));
        }
        // An idle source's word that there is nothing more is noted when it arrives, not when it was given.
        let seconds = source_time_us.div_euclid(1_000_000).saturating_sub(1);
        let mut draft = Draft::default();
        let mut done: BTreeSet<&str> = BTreeSet::new();
        for subject in &subjects.tables {
            if !done.insert(&subject.topic) {
                continue;
            }
            let sequence = subjects.sequence(now_ms);
            let moment = ChangeMetadata {
                event_seconds: seconds,
                processed_ms: now_ms,
                checkpoint_seconds: seconds,
                sequence,
                stream: Some(&subjects.stream),
                ordinal: 1,
                message_id: u128::from(sequence.map_or(0, Sequence::get)) << 64,
                ..ChangeMetadata::default()
            };
            append(
                subjects,
                subject.place(),
                (&Change::Heartbeat, None),
                &moment,
                &mut draft,
            )?;
        }
        Ok(draft.finish())
    }

    /// The messages of the first rows that full import read of a table, and how many rows they are of: at least one.
    /// The first row gets the marker.
    pub(crate) fn rows(
        &mut self,
        table: u32,
        rows: &[Row],
        mut marker: SnapshotMarker,
    ) -> Result<(Vec<Message>, usize), Failure> {
        let subjects = self.subjects.clone();
        let subject = subjects.table(table)?;
        let mut draft = Draft::default();
        let mut done = 0;
        for row in rows {
            let now_ms = (self.clock)();
            let seconds = now_ms.div_euclid(1_000);
            let (envelope, marker) = (subjects.envelope.as_ref(), std::mem::take(&mut marker));
            let moment = ChangeMetadata {
                source: envelope.map(|envelope| envelope.snapshot_row(marker, now_ms)),
                event_seconds: seconds,
                processed_ms: now_ms,
                checkpoint_seconds: seconds,
                sequence: subjects.sequence(now_ms),
                stream: Some(&subjects.stream),
                ordinal: 1,
                ..ChangeMetadata::default()
            };
            let change = Change::Full {
                table: &subject.plan,
                row,
            };
            let start = draft.bytes.len();
            append(&subjects, subject.place(), (&change, None), &moment, &mut draft)
                .map_err(|failure| failure.of_table(&subject.source))?;
            let largest = self.largest.entry(table).or_default();
            largest.note(
                draft.bytes.len() - start,
                subject.plan.schema(),
                [Some(row), None],
                None,
            );
            done += 1;
            if draft.bytes.len() >= PORTION {
                break;
            }
        }
        Ok((draft.finish(), done))
    }
}

/// Appends the messages about a change. `twin` is the other part of an update that was split.
fn append(
    subjects: &ComposerContext,
    (topic, partitions): (&Arc<str>, u32),
    (change, twin): (&Change<'_>, Option<&Change<'_>>),
    moment: &ChangeMetadata<'_>,
    draft: &mut Draft,
) -> Result<(), Failure> {
    let start = draft.bytes.len();
    let target = subjects.router.route(change, partitions, &mut draft.bytes)?;
    let middle = draft.bytes.len();
    let (outcome, replaced) = match subjects.encoder.encode(change, moment, &mut draft.bytes) {
        Err(_) if subjects.replaces_invalid_values => {
            subjects
                .encoder
                .encode_replacing(change, moment, &mut draft.bytes)?
        }
        encoded => (encoded?, Vec::new()),
    };
    if outcome == EncodeOutcome::Nothing {
        draft.bytes.truncate(start);
        return Ok(());
    }
    let end = draft.bytes.len();
    let mut headers = Vec::new();
    headers.extend(
        replaced
            .into_iter()
            .map(|(name, columns)| (name, Bytes::from(columns))),
    );
    let unchanged = subjects.encoder.unchanged(change);
    if !unchanged.is_empty() {
        headers.push((Encoder::UNCHANGED_HEADER, Bytes::from(unchanged.join(","))));
    }
    let replaced = subjects.encoder.replaced(change);
    if !replaced.is_empty() {
        headers.push((Encoder::REPLACED_HEADER, Bytes::from(replaced.join(","))));
    }
    if let Some(twin) = twin
        && let Some((name, key)) = subjects.router.twin_header(change, twin)?
    {
        headers.push((name, Bytes::from(key)));
    }
    if let Some(envelope) = &subjects.envelope {
        headers.extend_from_slice(&envelope.headers);
    }
    if !subjects.added_headers.is_empty() {
        let values = subjects.encoder.added_headers(change, moment);
        let added = subjects.added_headers.iter().zip(values);
        headers.extend(added.filter_map(|(name, value)| Some((*name, Bytes::from(value?)))));
    }
    let forgets = subjects.encoder.settings().sends_tombstones() && subjects.router.has_tombstone(change);
    // Nearly every change is one message.
    if let (PartitionTarget::One(partition), None, false) = (target, subjects.split_bytes, forgets) {
        draft.pieces.push(Piece {
            topic: topic.clone(),
            partition,
            key: start..middle,
            value: Some(middle..end),
            headers,
        });
        return Ok(());
    }
    let parts = parts(middle..end, subjects.split_bytes);
    let partitions = match target {
        PartitionTarget::One(partition) => partition..partition.saturating_add(1),
        PartitionTarget::Every => 0..partitions,
    };
    // Unlike any other message's of the run, and those of a later run are of a later time.
    let id = (parts.len() > 1)
        .then(|| subjects.sequence(moment.processed_ms))
        .flatten()
        .map(|id| Bytes::from(id.get().to_string()));
    for partition in partitions {
        for (number, part) in (1..).zip(parts.clone()) {
            let mut headers = headers.clone();
            if let Some(id) = &id {
                headers.push((PART_HEADER, Bytes::from(format!("{number}/{}", parts.len()))));
                headers.push((PARTS_OF_HEADER, id.clone()));
            }
            draft.pieces.push(Piece {
                topic: topic.clone(),
                partition,
                key: start..middle,
                value: Some(part),
                headers,
            });
        }
        if forgets {
            draft.pieces.push(Piece {
                topic: topic.clone(),
                partition,
                key: start..middle,
                value: None,
                headers: headers.clone(),
            });
        }
    }
    Ok(())
}

/// The parts in which a content is sent: itself, where it is not too large.
fn parts(
    content: Range<usize>,
    most: Option<NonZeroUsize>,
) -> impl ExactSizeIterator<Item = Range<usize>> + Clone {
    let most = most.map_or(usize::MAX, NonZeroUsize::get);
    (0..content.len().div_ceil(most).max(1)).map(move |part| {
        let from = content.start + part * most;
        from..content.end.min(from.saturating_add(most))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::single_range_in_vec_init, reason = "one part")]
    fn parts_are_all_of_a_content_and_none_is_too_large() {
        let most = NonZeroUsize::new(4);
        let parts = |content, most| parts(content, most).collect::<Vec<_>>();
        assert_eq!(parts(3..103, None), [3..103]);
        assert_eq!(parts(3..7, most), [3..7]);
        assert_eq!(parts(3..8, most), [3..7, 7..8]);
        assert_eq!(parts(3..11, most), [3..7, 7..11]);
        assert_eq!(parts(3..3, most), [3..3]);
    }
}
