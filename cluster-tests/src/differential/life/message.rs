//! Decodes the messages of the life-cycle test's formats. It shares no code with the product.

use std::collections::{HashMap, hash_map::Entry};

use anyhow::{Context, bail};
use apache_avro::{Schema, reader::datum::GenericDatumReader};
use oms_testbed::{NamedRow, SchemaRegistry};
use regex::Regex;
use serde_json::Value;

use super::{
    NAME,
    defaults::DOUBLE_COLUMN,
    key_values::{Encoding, normalized},
    topic::TopicFormat,
};

/// What a message tells a consumer.
#[derive(Clone, Debug)]
pub(super) enum Effect {
    /// At least one of the rows is there.
    Change {
        before: Option<NamedRow>,
        after: Option<NamedRow>,
    },
    /// The table's rows that came by this partition are gone.
    Truncate,
    Statement(String),
}

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) table: String,
    pub(super) partition: i32,
    /// Whether its key is its table's name, as for a table without a row key.
    pub(super) is_keyed_by_name: bool,
    pub(super) effect: Effect,
}

/// A message as the broker has it.
pub(super) struct RawMessage {
    pub(super) partition: i32,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

pub(super) struct MessageDecoder<'r> {
    format: TopicFormat,
    registry: &'r SchemaRegistry,
    schemas: HashMap<u32, Schema>,
}

impl<'r> MessageDecoder<'r> {
    pub(super) fn new(format: TopicFormat, registry: &'r SchemaRegistry) -> Self {
        Self {
            format,
            registry,
            schemas: HashMap::new(),
        }
    }

    pub(super) async fn decode(&mut self, message: &RawMessage) -> anyhow::Result<Message> {
        let value = message.value.as_slice();
        let (table, effect) = match self.format {
            TopicFormat::Default => of_default(&serde_json::from_str(&quote_doubles(value)?)?)?,
            TopicFormat::Debezium3 => of_debezium(&serde_json::from_slice::<Value>(value)?["payload"])?,
            TopicFormat::Debezium3Avro => of_debezium(&self.avro_as_json(value).await?)?,
        };
        Ok(Message {
            is_keyed_by_name: message.key.starts_with(NAME.as_bytes())
                && message.key.ends_with(format!(".{table}").as_bytes()),
            table,
            partition: message.partition,
            effect,
        })
    }

    async fn avro_as_json(&mut self, value: &[u8]) -> anyhow::Result<Value> {
        let ([_magic, id @ ..], mut datum) = value.split_first_chunk::<5>().context("no schema id")?;
        let id = u32::from_be_bytes(*id);

        let schema = match self.schemas.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let answer: Value =
                    serde_json::from_str(&self.registry.get(&format!("/schemas/ids/{id}")).await?)?;
                unknown.insert(Schema::parse_str(
                    answer["schema"].as_str().context("no schema")?,
                )?)
            }
        };
        let reader = GenericDatumReader::builder(schema).build()?;
        Ok(reader.read_value(&mut datum)?.try_into()?)
    }
}

/// The message with the DOUBLE column's numbers as strings, because the JSON parser may change their last digit.
fn quote_doubles(message: &[u8]) -> anyhow::Result<String> {
    let number = Regex::new(&format!(r#"("{DOUBLE_COLUMN}":\s*)([0-9][0-9.eE+-]*)"#))?;
    Ok(number
        .replace_all(str::from_utf8(message)?, r#"$1"$2""#)
        .into_owned())
}

fn of_default(message: &Value) -> anyhow::Result<(String, Effect)> {
    let metadata = &message["allMetaData"];
    let effect = match (message["recordType"].as_str(), metadata["ddlType"].as_str()) {
        (Some("ROW" | "INSERT" | "UPDATE" | "DELETE"), _) => change(
            &message["prevStruct"],
            &message["postStruct"],
            Encoding::DefaultMessage,
        )?,
        (Some("DDL"), Some("TRUNCATE_TABLE" | "DROP_TABLE")) => Effect::Truncate,
        (Some("DDL"), _) => Effect::Statement(text(&message["postStruct"]["ddl"])),
        _ => bail!("unknown record type in {message}"),
    };
    Ok((text(&metadata["table_name"]), effect))
}

fn of_debezium(envelope: &Value) -> anyhow::Result<(String, Effect)> {
    let effect = match envelope["op"].as_str() {
        Some("r" | "c" | "u" | "d") => {
            change(&envelope["before"], &envelope["after"], Encoding::DebeziumMessage)?
        }
        Some("t") => Effect::Truncate,
        _ => bail!("unknown operation in {envelope}"),
    };
    Ok((text(&envelope["source"]["table"]), effect))
}

fn change(before: &Value, after: &Value, encoding: Encoding) -> anyhow::Result<Effect> {
    let row = |member| image(member).map(|row| normalized(row, encoding)).transpose();
    Ok(Effect::Change {
        before: row(before)?,
        after: row(after)?,
    })
}

fn image(member: &Value) -> Option<NamedRow> {
    let columns = member.as_object()?.iter();
    Some(columns.map(|(name, value)| (name.clone(), text(value))).collect())
}

/// A value as the servers print it.
fn text(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
