//! Writes the members of Debezium's envelope that follow the row images: `source`, `op`, timestamps and `transaction`.

use std::borrow::Cow;

use oms_core::{EventCoordinates, TableName};

use crate::{
    Change, ChangeMetadata, DbType, MessageSettings,
    connect::{self, Schema, SchemaKind, ValueWriter},
    format::{EnvelopeInput, RowImages, upstream},
};

/// The members that `source` has in all connectors.
const COMMON_MEMBERS: usize = 9;

/// The change metadata in Debezium's `source` and `transaction` members.
#[derive(Clone, Copy, Debug, Default)]
pub struct SourceMetadata<'a> {
    /// When the change happened, in microseconds since the epoch.
    pub time_us: i64,
    /// A snapshot row's place in the snapshot.
    pub snapshot: SnapshotMarker,
    /// The change's log event, where the source reports it.
    pub event: Option<&'a EventCoordinates>,
    /// The GTID of its transaction.
    pub gtid: Option<&'a str>,
    /// The binlog file.
    pub file: &'a str,
    /// The offset in that file, or the LSN.
    pub offset: u64,
    /// The row in the event, from 0.
    pub row: u32,
    /// PostgreSQL: the LSN after the previous commit.
    pub previous_commit: Option<u64>,
    /// The change's place in its transaction, with `transaction_metadata`.
    pub order: Option<TransactionOrder<'a>>,
}

/// The place of a change in its transaction. Counts begin at 1.
#[derive(Clone, Copy, Debug)]
pub struct TransactionOrder<'a> {
    /// The transaction's id.
    pub id: &'a str,
    /// Among all changes.
    pub total: u64,
    /// Among those of its table.
    pub in_table: u64,
}

/// The place of a row in a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotMarker {
    /// Neither first nor last.
    #[default]
    Inner,
    /// The first of all.
    First,
    /// The first of its table.
    FirstInTable,
    /// The last of its table.
    LastInTable,
    /// The last of all.
    Last,
}

impl SnapshotMarker {
    fn name(self) -> &'static str {
        match self {
            Self::Inner => "true",
            Self::First => "first",
            Self::FirstInTable => "first_in_data_collection",
            Self::LastInTable => "last_in_data_collection",
            Self::Last => "last",
        }
    }
}

impl<'a> SourceMetadata<'a> {
    /// Returns the caller's source metadata, or else derives it from the other metadata.
    fn from_metadata(metadata: &ChangeMetadata<'a>) -> Self {
        metadata.source.unwrap_or_else(|| Self {
            time_us: metadata.event_seconds.saturating_mul(1_000_000),
            gtid: metadata.transaction,
            file: metadata.file.unwrap_or_default(),
            offset: metadata.offset,
            row: metadata.ordinal.saturating_sub(1),
            ..Self::default()
        })
    }
}

pub(crate) fn source_schema(settings: &MessageSettings) -> Schema {
    let mut schema = connect::source_schema(settings.connector());
    if let (DbType::Postgresql, SchemaKind::Struct(fields)) = (settings.db_type, &mut schema.kind) {
        let own = [
            ("schema", SchemaKind::Text, false),
            ("table", SchemaKind::Text, false),
            ("txId", SchemaKind::Int64, true),
            ("lsn", SchemaKind::Int64, true),
            ("xmin", SchemaKind::Int64, true),
            ("origin", SchemaKind::Text, true),
            ("origin_lsn", SchemaKind::Int64, true),
        ];
        fields.truncate(COMMON_MEMBERS);
        fields.extend(
            own.map(|(name, kind, optional)| (name.to_owned(), Schema::new(kind).optional(optional))),
        );
    }
    schema
}

pub(crate) fn transaction_schema() -> Schema {
    connect::transaction_schema()
}

/// Writes `source`, `transaction`, `op` and the times.
pub(crate) fn write_after_rows(
    input: &EnvelopeInput<'_>,
    images: &RowImages<'_>,
    writer: &mut ValueWriter<'_>,
) {
    let source = SourceMetadata::from_metadata(input.metadata);
    write_source(input.settings, images, &source, writer);
    writer.field(b"\"transaction\":");
    match source.order {
        None => writer.null(),
        Some(order) => {
            writer.some();
            writer.open();
            text(b"\"id\":", order.id, writer);
            integer(b"\"total_order\":", order.total.cast_signed(), writer);
            integer(
                b"\"data_collection_order\":",
                order.in_table.cast_signed(),
                writer,
            );
            writer.close();
        }
    }
    text(b"\"op\":", operation(input.change), writer);
    upstream::times(input.metadata.processed_ms, writer);
}

fn operation(change: &Change<'_>) -> &'static str {
    match change {
        Change::Full { .. } => "r",
        Change::Update { .. } => "u",
        Change::Delete { .. } => "d",
        Change::Truncate { .. } => "t",
        _ => "c",
    }
}

/// The value of one member of the envelope.
pub(super) enum MemberValue<'a> {
    Null,
    Text(Cow<'a, str>),
    Integer(i64),
}

/// The member at a path such as `source.table`, without its schema's default. `None` if this connector has no such member.
pub(super) fn member<'a>(
    input: &'a EnvelopeInput<'_>,
    images: &'a RowImages<'_>,
    path: &str,
) -> Option<MemberValue<'a>> {
    use MemberValue::{Integer, Null, Text};
    let (settings, name, now_ms) = (input.settings, images.table.name(), input.metadata.processed_ms);
    let source = SourceMetadata::from_metadata(input.metadata);
    let (event, order) = (source.event, source.order);
    let origin = event.and_then(|event| event.origin.as_ref());
    let text = |value: &'a str| Text(Cow::Borrowed(value));
    let number = |value: u64| Integer(value.cast_signed());
    Some(match (path, settings.db_type == DbType::Postgresql) {
        ("op", _) => text(operation(input.change)),
        ("ts_ms", _) => Integer(now_ms),
        ("ts_us", _) => Integer(now_ms.saturating_mul(1_000)),
        ("ts_ns", _) => Integer(now_ms.saturating_mul(1_000_000)),
        ("transaction.id", _) => order.map_or(Null, |order| text(order.id)),
        ("transaction.total_order", _) => order.map_or(Null, |order| number(order.total)),
        ("transaction.data_collection_order", _) => order.map_or(Null, |order| number(order.in_table)),
        ("source.version", _) => text(upstream::VERSION),
        ("source.connector", _) => text(settings.connector()),
        ("source.name", _) => text(settings.server.as_str()),
        ("source.ts_ms", _) => Integer(source.time_us.div_euclid(1_000)),
        ("source.ts_us", _) => Integer(source.time_us),
        ("source.ts_ns", _) => Integer(source.time_us.saturating_mul(1_000)),
        ("source.snapshot", _) if images.full => text(source.snapshot.name()),
        ("source.snapshot", _) | ("source.sequence" | "source.query", false) | ("source.xmin", true) => Null,
        ("source.table", _) => text(name.table.as_str()),
        ("source.db", false) | ("source.schema", true) => text(name.database.as_str()),
        ("source.db", true) => text(settings.database.as_str()),
        ("source.server_id", false) => Integer(event.map_or(0, |event| event.server_id).into()),
        ("source.gtid", false) => source.gtid.map_or(Null, text),
        ("source.file", false) => text(source.file),
        ("source.pos", false) | ("source.lsn", true) => number(source.offset),
        ("source.row", false) => Integer(i32::try_from(source.row).unwrap_or(i32::MAX).into()),
        ("source.thread", false) => event
            .and_then(|event| event.thread)
            .map_or(Null, |id| Integer(id.into())),
        ("source.sequence", true) => Text(Cow::Owned(wal_sequence(&source))),
        ("source.txId", true) => event
            .and_then(|event| event.xid)
            .map_or(Null, |id| Integer(id.into())),
        ("source.origin", true) => origin.map_or(Null, |(name, _)| text(name.as_str())),
        ("source.origin_lsn", true) => origin.map_or(Null, |(_, lsn)| number(*lsn)),
        _ => return None,
    })
}

fn wal_sequence(source: &SourceMetadata<'_>) -> String {
    match source.previous_commit {
        Some(previous) => format!("[\"{previous}\",\"{}\"]", source.offset),
        None => format!("[null,\"{}\"]", source.offset),
    }
}

fn write_source(
    settings: &MessageSettings,
    images: &RowImages<'_>,
    source: &SourceMetadata<'_>,
    writer: &mut ValueWriter<'_>,
) {
    let name = images.table.name();
    let is_postgres = settings.db_type == DbType::Postgresql;
    writer.field(b"\"source\":");
    writer.open();
    text(b"\"version\":", upstream::VERSION, writer);
    text(b"\"connector\":", settings.connector(), writer);
    text(b"\"name\":", &settings.server, writer);
    integer(b"\"ts_ms\":", source.time_us.div_euclid(1_000), writer);
    writer.field(b"\"snapshot\":");
    // In changes it is null, which a converter replaces by the field's default.
    if images.full || !settings.debezium.keep_nulls {
        writer.first();
        writer.text(if images.full {
            source.snapshot.name()
        } else {
            "false"
        });
    } else if writer.is_avro() {
        // Null is the second branch of a field with a default.
        writer.some();
    } else {
        writer.null();
    }
    let database = if is_postgres {
        &settings.database
    } else {
        &name.database
    };
    text(b"\"db\":", database, writer);
    let sequence = is_postgres.then(|| wal_sequence(source));
    optional_text(b"\"sequence\":", sequence.as_deref(), writer);
    optional_integer(b"\"ts_us\":", Some(source.time_us), writer);
    optional_integer(b"\"ts_ns\":", Some(source.time_us.saturating_mul(1_000)), writer);
    if is_postgres {
        write_wal_members(name, source, writer);
    } else {
        write_binlog_members(name, source, writer);
    }
    writer.close();
}

fn write_binlog_members(name: &TableName, source: &SourceMetadata<'_>, writer: &mut ValueWriter<'_>) {
    optional_text(b"\"table\":", Some(&name.table), writer);
    let server_id = source.event.map_or(0, |event| event.server_id);
    integer(b"\"server_id\":", server_id.into(), writer);
    optional_text(b"\"gtid\":", source.gtid, writer);
    text(b"\"file\":", source.file, writer);
    integer(b"\"pos\":", source.offset.cast_signed(), writer);
    integer(
        b"\"row\":",
        i32::try_from(source.row).unwrap_or(i32::MAX).into(),
        writer,
    );
    let thread = source.event.and_then(|event| event.thread);
    optional_integer(b"\"thread\":", thread.map(i64::from), writer);
    optional_text(b"\"query\":", None, writer);
}

fn write_wal_members(name: &TableName, source: &SourceMetadata<'_>, writer: &mut ValueWriter<'_>) {
    text(b"\"schema\":", &name.database, writer);
    text(b"\"table\":", &name.table, writer);
    let xid = source.event.and_then(|event| event.xid);
    optional_integer(b"\"txId\":", xid.map(i64::from), writer);
    optional_integer(b"\"lsn\":", Some(source.offset.cast_signed()), writer);
    optional_integer(b"\"xmin\":", None, writer);
    let origin = source.event.and_then(|event| event.origin.as_ref());
    optional_text(b"\"origin\":", origin.map(|(name, _)| name.as_str()), writer);
    optional_integer(
        b"\"origin_lsn\":",
        origin.map(|(_, lsn)| lsn.cast_signed()),
        writer,
    );
}

pub(super) fn text(label: &[u8], value: &str, writer: &mut ValueWriter<'_>) {
    writer.field(label);
    writer.text(value);
}

pub(super) fn integer(label: &[u8], value: i64, writer: &mut ValueWriter<'_>) {
    writer.field(label);
    writer.integer(value);
}

fn optional_text(label: &[u8], value: Option<&str>, writer: &mut ValueWriter<'_>) {
    writer.field(label);
    match value {
        None => writer.null(),
        Some(value) => {
            writer.some();
            writer.text(value);
        }
    }
}

pub(super) fn optional_integer(label: &[u8], value: Option<i64>, writer: &mut ValueWriter<'_>) {
    writer.field(label);
    match value {
        None => writer.null(),
        Some(value) => {
            writer.some();
            writer.integer(value);
        }
    }
}
