//! Debezium's heartbeat and transaction messages, which have topics of their own.

use super::envelope::{integer, optional_integer, text};
use crate::{
    Encoding, MessageSettings,
    connect::{MessageSchemas, Schema, SchemaKind, ValueWriter},
    json,
    postgres_text::hstore::java_hash,
};

/// The content of a heartbeat or transaction message.
#[derive(Clone, Copy, Debug)]
pub enum MetadataMessage<'a> {
    /// The connector is alive.
    Heartbeat,
    /// A transaction begins.
    Begin {
        /// The transaction's id.
        id: &'a str,
    },
    /// A transaction ends.
    End {
        /// The transaction's id.
        id: &'a str,
        /// The tables that it changed, in the order of their first changes, each with the number of its changes.
        tables: &'a [(&'a str, u64)],
    },
}

/// Writes the messages of the heartbeat topic or of the transaction topic.
#[derive(Debug)]
pub struct MetadataEncoder {
    schemas: MessageSchemas,
    /// The ids of the key's and the value's schema in a registry.
    registered: (u32, u32),
    settings: MessageSettings,
}

fn record(name: &str, fields: Vec<(&str, Schema)>) -> Schema {
    let fields = fields.into_iter().map(|(name, schema)| (name.to_owned(), schema));
    Schema::named(SchemaKind::Struct(fields.collect()), name, Some(1))
}

impl MetadataEncoder {
    /// For [`MetadataMessage::Heartbeat`].
    pub fn of_heartbeats(settings: &MessageSettings) -> Self {
        let key = vec![("serverName", Schema::new(SchemaKind::Text))];
        let value = vec![("ts_ms", Schema::new(SchemaKind::Int64))];
        Self::new(
            settings,
            &record("io.debezium.connector.common.ServerNameKey", key),
            &record("io.debezium.connector.common.Heartbeat", value),
        )
    }

    /// For [`MetadataMessage::Begin`] and [`MetadataMessage::End`].
    pub fn of_transactions(settings: &MessageSettings) -> Self {
        let (string, long) = (Schema::new(SchemaKind::Text), Schema::new(SchemaKind::Int64));
        let table = vec![("data_collection", string.clone()), ("event_count", long.clone())];
        let table = record("event.collection", table).optional(true);
        let value = vec![
            ("status", string.clone()),
            ("id", string.clone()),
            ("event_count", long.clone().optional(true)),
            (
                "data_collections",
                Schema::new(SchemaKind::Array(Box::new(table))).optional(true),
            ),
            ("ts_ms", long),
        ];
        Self::new(
            settings,
            &record(
                "io.debezium.connector.common.TransactionMetadataKey",
                vec![("id", string)],
            ),
            &record("io.debezium.connector.common.TransactionMetadataValue", value),
        )
    }

    fn new(settings: &MessageSettings, key: &Schema, value: &Schema) -> Self {
        Self {
            schemas: match settings.encoding {
                Encoding::Json => MessageSchemas::json(Some(key), value),
                Encoding::Avro => MessageSchemas::avro(Some(key), value),
            },
            registered: (0, 0),
            settings: settings.clone(),
        }
    }

    /// The schemas of keys and values that a registry must know first; none where messages are JSON.
    pub fn avro_schemas(&self) -> Option<(&str, &str)> {
        let MessageSchemas { key, value, .. } = &self.schemas;
        (self.settings.encoding == Encoding::Avro).then_some((key.as_str(), value.as_str()))
    }

    /// Sets the registry's ids of [`MetadataEncoder::avro_schemas`].
    pub fn set_registered(&mut self, key: u32, value: u32) {
        self.registered = (key, value);
    }

    /// Returns the key and the value of a message with this time.
    pub fn encode(&self, message: &MetadataMessage<'_>, time_ms: i64) -> (Vec<u8>, Vec<u8>) {
        let options = &self.settings.debezium;
        let key_schema = options.key_schema.then_some(self.schemas.key.as_str());
        let key = self.part(key_schema, self.registered.0, |writer| match message {
            MetadataMessage::Heartbeat => text(b"\"serverName\":", &self.settings.server, writer),
            MetadataMessage::Begin { id } | MetadataMessage::End { id, .. } => text(b"\"id\":", id, writer),
        });
        let value_schema = options.value_schema.then_some(self.schemas.value.as_str());
        let value = self.part(value_schema, self.registered.1, |writer| {
            match *message {
                MetadataMessage::Heartbeat => {}
                MetadataMessage::Begin { id } => write_boundary("BEGIN", id, None, writer),
                MetadataMessage::End { id, tables } => write_boundary("END", id, Some(tables), writer),
            }
            integer(b"\"ts_ms\":", time_ms, writer);
        });
        (key, value)
    }

    fn part(&self, schema: Option<&str>, id: u32, members: impl FnOnce(&mut ValueWriter<'_>)) -> Vec<u8> {
        let encoding = self.settings.encoding;
        let schema = schema.filter(|_| encoding == Encoding::Json);
        let mut out = Vec::with_capacity(schema.map_or(0, str::len) + 256);
        if encoding == Encoding::Avro {
            out.push(0);
            out.extend_from_slice(&id.to_be_bytes());
        }
        if let Some(schema) = schema {
            json::raw("{\"schema\":", &mut out);
            json::raw(schema, &mut out);
            json::raw(",\"payload\":", &mut out);
        }
        let mut writer = ValueWriter::new(&mut out, encoding);
        writer.open();
        members(&mut writer);
        writer.close();
        if schema.is_some() {
            out.push(b'}');
        }
        out
    }
}

fn write_boundary(status: &str, id: &str, tables: Option<&[(&str, u64)]>, writer: &mut ValueWriter<'_>) {
    text(b"\"status\":", status, writer);
    text(b"\"id\":", id, writer);
    let total = tables.map(|tables| tables.iter().map(|(_, count)| count).sum::<u64>());
    optional_integer(b"\"event_count\":", total.map(u64::cast_signed), writer);
    writer.field(b"\"data_collections\":");
    let Some(tables) = tables else {
        writer.null();
        return;
    };
    writer.some();
    // Debezium lists them in the order of a Java HashMap.
    let buckets = (tables.len() * 4).div_ceil(3).next_power_of_two().max(16);
    let mut tables = tables.to_vec();
    tables.sort_by_cached_key(|(name, _)| java_hash(name) as usize % buckets);
    let is_avro = writer.is_avro();
    if !is_avro {
        writer.out.push(b'[');
    }
    for (i, (name, count)) in tables.into_iter().enumerate() {
        if is_avro {
            // A block of one item.
            writer.integer(1);
        } else if i > 0 {
            writer.out.push(b',');
        }
        writer.some();
        writer.open();
        text(b"\"data_collection\":", name, writer);
        integer(b"\"event_count\":", count.cast_signed(), writer);
        writer.close();
    }
    writer.out.push(if is_avro { 0 } else { b']' });
}
