//! Reads the table and the row images of a JSON message in any format, and turns a row's message into its delete.

use oms_codec::{Dialect, Encoding, FlatSettings, Format, MessageSettings};

use super::json_object::{JsonObject, quoted};

/// The effect of a message on a consumer's table.
#[derive(Debug)]
pub(super) enum MessageEffect<'a> {
    /// The row `before` is replaced by the row `after`. At least one is there.
    Row {
        before: Option<JsonObject<'a>>,
        after: Option<JsonObject<'a>>,
    },
    /// The rows that came by the message's partition are gone.
    Truncate,
    /// A null value, which counts as a tombstone.
    Null,
    /// Another statement, with its text.
    Statement(String),
    /// A heartbeat, or a statement without a text.
    Nothing,
}

/// The parts of a message that a consumer folds.
#[derive(Debug)]
pub(super) struct MessageEnvelope<'a> {
    /// `database.table`; `None` if the message names none.
    pub(super) table: Option<String>,
    /// The text of its Kafka Connect schema.
    pub(super) schema: Option<&'a str>,
    pub(super) effect: MessageEffect<'a>,
}

fn inserted(row: Option<JsonObject<'_>>) -> Option<MessageEffect<'_>> {
    updated(None, row)
}

fn updated<'a>(before: Option<JsonObject<'a>>, after: Option<JsonObject<'a>>) -> Option<MessageEffect<'a>> {
    let after = Some(after?);
    Some(MessageEffect::Row { before, after })
}

fn deleted(row: Option<JsonObject<'_>>) -> Option<MessageEffect<'_>> {
    let before = Some(row?);
    Some(MessageEffect::Row { before, after: None })
}

/// An update as Canal and Maxwell write it: `old` may hold only the columns that changed.
fn updated_from_old<'a>(root: &JsonObject<'a>) -> Option<MessageEffect<'a>> {
    let after = root.object("data")?;
    let before = after.with(&root.object("old").unwrap_or_default());
    updated(Some(before), Some(after))
}

/// The effect of a statement in a format that does not name its kind.
fn statement(text: &str) -> MessageEffect<'static> {
    let mut rest = text.trim_start();
    while let Some((_, tail)) = match rest.get(..2) {
        Some("/*") => rest.split_once("*/"),
        Some("--" | "# ") => rest.split_once('\n'),
        _ => None,
    } {
        rest = tail.trim_start();
    }
    let mut words = rest
        .split(|c: char| !c.is_ascii_alphabetic())
        .filter(|w| !w.is_empty());
    let mut next = || words.next().unwrap_or_default().to_ascii_uppercase();
    let (first, second) = (next(), next());
    match (first.as_str(), second.as_str()) {
        ("TRUNCATE", _) | ("DROP", "TABLE" | "TABLES") => MessageEffect::Truncate,
        _ => MessageEffect::Statement(text.to_owned()),
    }
}

/// The effect of a message that neither changes a row nor empties the table. It is a statement if `holder` has a text `name`.
fn other(holder: Option<&JsonObject<'_>>, name: &str) -> MessageEffect<'static> {
    let text = holder.and_then(|holder| holder.string(name));
    text.map_or(MessageEffect::Nothing, MessageEffect::Statement)
}

/// Whether the text of a flat message has `schema` and `payload`.
fn has_flat_schema(settings: &MessageSettings) -> bool {
    settings.debezium.value_schema || settings.encoding == Encoding::Avro
}

fn named(holder: &JsonObject<'_>, database: &str, table: &str) -> Option<String> {
    Some(format!("{}.{}", holder.string(database)?, holder.string(table)?))
}

impl<'a> MessageEnvelope<'a> {
    /// `None` unless the text is a message of this format.
    pub(super) fn read(settings: &MessageSettings, text: &'a str) -> Option<Self> {
        match settings.flat() {
            Some(flat) => Self::of_flat(flat, has_flat_schema(settings), text),
            None => Self::of_format(settings.format, text),
        }
    }

    fn of_flat(flat: &FlatSettings, has_schema: bool, text: &'a str) -> Option<Self> {
        let (schema, payload) = match has_schema {
            true => {
                let root = JsonObject::parse(text)?;
                (Some(root.get("schema")?), root.get("payload")?)
            }
            false => (None, text),
        };
        let effect = if payload == "null" {
            MessageEffect::Null
        } else {
            let row = JsonObject::parse(payload)?;
            match flat.marks_deletes() && row.string(FlatSettings::DELETED_FIELD)? == "true" {
                true => deleted(Some(row))?,
                false => inserted(Some(row))?,
            }
        };
        Some(Self {
            table: None,
            schema,
            effect,
        })
    }

    fn of_format(format: Format, text: &'a str) -> Option<Self> {
        let root = JsonObject::parse(text)?;
        let mut schema = None;
        let (table, effect) = match format {
            Format::Default | Format::DefaultWithSchema => {
                let metadata = root.object("allMetaData")?;
                let effect = match root.string("recordType")?.as_str() {
                    "ROW" | "INSERT" => inserted(root.object("postStruct"))?,
                    "UPDATE" => updated(root.object("prevStruct"), root.object("postStruct"))?,
                    "DELETE" => deleted(root.object("prevStruct"))?,
                    _ => match metadata.string("ddlType").as_deref() {
                        Some("TRUNCATE_TABLE" | "DROP_TABLE") => MessageEffect::Truncate,
                        _ => other(root.object("postStruct").as_ref(), "ddl"),
                    },
                };
                (named(&metadata, "db", "table_name"), effect)
            }
            Format::Canal | Format::Maxwell => {
                let effect = match root.string("type")?.as_str() {
                    "INSERT" | "insert" | "bootstrap-insert" => inserted(root.object("data"))?,
                    "UPDATE" | "update" => updated_from_old(&root)?,
                    "DELETE" | "delete" => deleted(root.object("data"))?,
                    "TRUNCATE" | "ERASE" | "table-drop" => MessageEffect::Truncate,
                    "table-alter" => statement(&root.string("sql")?),
                    _ => other(Some(&root), "sql"),
                };
                (named(&root, "database", "table"), effect)
            }
            Format::DataworksV2 => {
                let payload = root.object("payload")?;
                let image = |name: &str| payload.object(name)?.object("data");
                let effect = match payload.string("op")?.as_str() {
                    "INSERT" => inserted(image("after"))?,
                    "UPDATE" => updated(image("before"), image("after"))?,
                    "DELETE" => deleted(image("before"))?,
                    "TRUNCATE" | "ERASE" => MessageEffect::Truncate,
                    _ => other(payload.object("ddl").as_ref(), "text"),
                };
                let source = root.object("schema")?.object("source")?;
                (named(&source, "dbName", "table"), effect)
            }
            Format::Shareplex => {
                let meta = root.object("meta")?;
                let effect = match meta.string("op")?.as_str() {
                    "ins" => inserted(root.object("data"))?,
                    "upd" => {
                        let before = root.object("key")?;
                        let after = before.with(&root.object("data")?);
                        updated(Some(before), Some(after))?
                    }
                    "del" => deleted(root.object("data"))?,
                    "ddl" => statement(&root.object("sql")?.string("ddl")?),
                    _ => MessageEffect::Nothing,
                };
                (meta.string("table"), effect)
            }
            Format::DebeziumSmt => match root.string("__deleted").as_deref() {
                Some("true") => (None, deleted(Some(root))?),
                Some(_) => (None, inserted(Some(root))?),
                None => (None, root.object("payload").map(|_| MessageEffect::Nothing)?),
            },
            Format::Debezium | Format::DebeziumFlatten => {
                schema = root.get("schema");
                let payload = root.object("payload").unwrap_or(root);
                let effect = match payload.string("op")?.as_str() {
                    "r" | "c" => inserted(payload.object("after"))?,
                    "u" => updated(payload.object("before"), payload.object("after"))?,
                    "d" => deleted(payload.object("before"))?,
                    "t" => MessageEffect::Truncate,
                    _ => MessageEffect::Nothing,
                };
                let source = payload.object("source")?;
                // PostgreSQL's tables are named by their schema.
                let table = named(&source, "schema", "table").or_else(|| named(&source, "db", "table"));
                (table, effect)
            }
        };
        Some(Self {
            table,
            schema,
            effect,
        })
    }
}

/// The message that deletes the row which `text` inserts or updates. It keeps that message's schema and log position.
pub(super) fn deletion(settings: &MessageSettings, text: &str, now_ms: i64) -> Option<String> {
    let MessageEffect::Row { after: Some(row), .. } = MessageEnvelope::read(settings, text)?.effect else {
        return None;
    };
    let (row, ms, seconds) = (row.text(), now_ms.to_string(), (now_ms / 1_000).to_string());
    let (quoted_seconds, is_oms) = (quoted(&seconds), settings.dialect == Dialect::Oms);
    let inner: String;
    let mut root = JsonObject::parse(text)?;
    if let Some(flat) = settings.flat() {
        let mut marked = JsonObject::parse(&row)?;
        marked.set(FlatSettings::DELETED_FIELD, "\"true\"");
        for name in flat.operation_fields() {
            marked.set(name, "\"d\"");
        }
        inner = marked.text();
        if !has_flat_schema(settings) {
            return Some(inner);
        }
        root.set("payload", &inner);
        return Some(root.text());
    }
    match settings.format {
        Format::Default | Format::DefaultWithSchema => {
            let mut metadata = root.object("allMetaData")?;
            metadata.set("checkpoint", &quoted_seconds);
            metadata.set("timestamp", &quoted_seconds);
            // Snapshot rows lack these.
            for name in ["storeDataSequence", "uniqueId", "transId", "clusterId", "ddlType"] {
                metadata.set(name, "null");
            }
            inner = metadata.text();
            root.set("allMetaData", &inner);
            root.set("prevStruct", &row);
            root.set("postStruct", "null");
            root.set("recordType", "\"DELETE\"");
        }
        Format::Canal => {
            root.set("old", "null");
            root.set("type", "\"DELETE\"");
            root.set("es", &ms);
            root.set("ts", &ms);
        }
        Format::Maxwell => {
            match is_oms {
                true => root.set("old", "null"),
                false => root.remove("old"),
            }
            root.set("type", "\"delete\"");
            root.set("ts", &seconds);
        }
        Format::DataworksV2 => {
            let mut payload = root.object("payload")?;
            let after = payload.get("after")?;
            payload.set("before", after);
            payload.set("after", "null");
            payload.set("op", "\"DELETE\"");
            inner = payload.text();
            root.set("payload", &inner);
        }
        Format::Shareplex => {
            let mut meta = root.object("meta")?;
            meta.set("op", "\"del\"");
            inner = meta.text();
            root.set("meta", &inner);
            root.set("data", &row);
            root.remove("key");
        }
        Format::DebeziumSmt => root.set("__deleted", "\"true\""),
        Format::Debezium | Format::DebeziumFlatten => {
            let mut payload = root.object("payload").unwrap_or_else(|| root.clone());
            let mut source = payload.object("source")?;
            if source.get("snapshot").is_some() {
                source.set("snapshot", "\"false\"");
            }
            let source = source.text();
            payload.set("source", &source);
            payload.set("before", &row);
            match is_oms {
                true => payload.remove("after"),
                false => payload.set("after", "null"),
            }
            payload.set("op", "\"d\"");
            inner = payload.text();
            if root.get("payload").is_none() {
                return Some(inner);
            }
            root.set("payload", &inner);
        }
    }
    Some(root.text())
}
