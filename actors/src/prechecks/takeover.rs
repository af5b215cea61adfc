//! Compares the last messages of existing Debezium topics with those that the project would write.
//!
//! Debezium's schemas depend on the DDL that it saw while streaming, so its settings and the catalog do not predict them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_connector::DataSource;
use oms_core::{
    Failure, MessageReader, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide, PrecheckStatus, Source,
    TableName, TableNameMapping, listed,
};
use oms_plan::publication;
use oms_proto::v1::{KafkaOptions, ProjectSpec};
use serde_json::Value;
use tokio::time::Instant;

const KEY: PrecheckKey = PrecheckKey::MqTakeover;
/// The offsets that are read at the end of each partition, where tombstones and transaction markers may lie.
const TAIL_OFFSETS: u64 = 16;
/// No further topic is read after this time.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The types in a message about a row.
#[derive(Debug)]
struct MessageShape {
    /// The key's schema, which is part of its bytes; without one, its fields' JSON types.
    key: Value,
    has_schema: bool,
    /// The source table, unless the message is flattened.
    table: Value,
    /// Each column's type. Without a schema, NULL shows none.
    columns: BTreeMap<String, Option<String>>,
}

impl MessageShape {
    /// `None` for a message that is no JSON, or has no row.
    fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let key: Value = serde_json::from_slice(key).unwrap_or_default();
        let value: Value = serde_json::from_slice(value).ok()?;
        let payload = schema_of(&value).and(value.get("payload")).unwrap_or(&value);
        let is_envelope = payload.get("op").is_some() && payload.get("source").is_some();
        let columns = match (schema_of(&value), is_envelope) {
            _ if is_envelope && payload["op"] == "t" => return None,
            (Some(schema), true) => declared_types(
                schema
                    .get("fields")?
                    .as_array()?
                    .iter()
                    .find(|field| field["field"] == "after")?,
            )?,
            (Some(schema), false) => declared_types(schema)?,
            (None, true) => json_types(&payload["after"]).or_else(|| json_types(&payload["before"]))?,
            (None, false) => json_types(payload)?,
        };
        Some(Self {
            key: schema_of(&key)
                .cloned()
                .unwrap_or_else(|| serde_json::json!(json_types(&key))),
            has_schema: schema_of(&value).is_some(),
            table: payload.pointer("/source/table").cloned().unwrap_or_default(),
            columns,
        })
    }

    /// Describes how the project's messages would differ from this one. Columns that only one has may be due to later DDL.
    fn changes(&self, new: &Self) -> Vec<String> {
        let mut changes = Vec::new();
        if self.key != new.key {
            changes.push("the key gets other bytes, so rows get second keys and other partitions".to_owned());
        }
        if self.has_schema != new.has_schema {
            changes.push(format!(
                "values {} their schema",
                if new.has_schema { "gain" } else { "lose" }
            ));
            return changes;
        }
        for (column, old) in &self.columns {
            if let (Some(old), Some(Some(new))) = (old, new.columns.get(column))
                && old != new
            {
                changes.push(format!("`{column}` changes from {old} to {new}"));
            }
        }
        changes
    }
}

fn schema_of(message: &Value) -> Option<&Value> {
    message
        .get("payload")
        .and(message.get("schema"))
        .filter(|schema| schema.is_object())
}

fn declared_types(row: &Value) -> Option<BTreeMap<String, Option<String>>> {
    let typed = |field: &Value| {
        let name = field.get("name").or(field.get("type"))?.as_str();
        Some((field.get("field")?.as_str()?.to_owned(), name.map(str::to_owned)))
    };
    row.get("fields")?.as_array()?.iter().map(typed).collect()
}

fn json_types(row: &Value) -> Option<BTreeMap<String, Option<String>>> {
    let type_of = |value: &Value| match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(_) => Some("array"),
        Value::Object(_) => Some("object"),
    };
    Some(
        row.as_object()?
            .iter()
            .map(|(name, value)| (name.clone(), type_of(value).map(str::to_owned)))
            .collect(),
    )
}

/// The inputs of the item `MQ_TAKEOVER`.
pub(super) struct TakeoverCheck<'a> {
    pub(super) spec: &'a ProjectSpec,
    pub(super) options: &'a KafkaOptions,
    pub(super) source: &'a DataSource,
    pub(super) destination: &'a DataSource,
    pub(super) plan: &'a PrecheckPlan,
}

impl TakeoverCheck<'_> {
    /// `None` if no topic has messages.
    pub(super) async fn item(
        &self,
        reader: &dyn Source,
        tables: &[TableNameMapping],
    ) -> Option<PrecheckItem> {
        self.compare(reader, tables).await.unwrap_or_else(|failure| {
            Some(warning(
                format!(
                    "the topics' last messages were not compared: {}",
                    failure.detail()
                ),
                "Let the account read the topics.",
            ))
        })
    }

    async fn compare(
        &self,
        source: &dyn Source,
        tables: &[TableNameMapping],
    ) -> Result<Option<PrecheckItem>, Failure> {
        let publication = publication(
            self.spec,
            self.options,
            &self.source.as_source()?.message_origin(),
            tables.to_vec(),
        )?;
        let names: Vec<TableName> = publication
            .tables
            .iter()
            .map(|table| table.source.clone())
            .collect();
        let (sink, began) = (self.destination.as_queue()?.sink(self.spec), Instant::now());
        let mut reader = sink.reader().await?;
        let (mut findings, mut unread, mut equal) = (Vec::new(), Vec::new(), 0);
        for (table, schema) in publication.tables.iter().zip(source.load_tables(&names).await?) {
            if sink.partitions(&table.topic).await?.is_none() {
                continue;
            }
            if began.elapsed() > TIME_LIMIT {
                unread.push(table.source.to_string());
                continue;
            }
            let schema = Arc::new((self.plan.seen)(schema)?);
            let examples = oms_publish::example(&publication, &schema, &table.published, 1, Arc::new(|| 0))?;
            let new = examples
                .iter()
                .filter(|m| *m.topic == *table.topic)
                .find_map(|m| MessageShape::parse(&m.key, m.value.as_ref()?));
            let tail = last_messages(&mut *reader, &table.topic).await?;
            let changes = new.and_then(|new| {
                Some(
                    tail.iter()
                        .rev()
                        .flatten()
                        .find(|old| old.table == new.table)?
                        .changes(&new),
                )
            });
            match changes {
                None if tail.is_empty() => {}
                None => unread.push(table.source.to_string()),
                Some(changes) if changes.is_empty() => equal += 1,
                Some(changes) => findings.push(format!("{}: {}", table.source, changes.join(", "))),
            }
        }
        if !unread.is_empty() {
            findings.push(format!(
                "not compared, because no JSON message of the same form was found in time: {}",
                listed(&unread)
            ));
        }
        let action = "Compare with `omsnode project preview`, and prepare the consumers. Give a table whose key changes a new topic and a snapshot.";
        Ok(match findings.is_empty() {
            true => (equal > 0).then(|| {
                PrecheckItem::passed(
                    KEY,
                    PrecheckSide::Destination,
                    "keys and column types are those of the topics' last messages",
                )
            }),
            false => Some(warning(findings.join("; "), action)),
        })
    }
}

fn warning(message: String, action: &str) -> PrecheckItem {
    PrecheckItem {
        status: PrecheckStatus::Warning,
        action: action.to_owned(),
        ..PrecheckItem::passed(KEY, PrecheckSide::Destination, message)
    }
}

/// The last messages of each partition, the newest last.
async fn last_messages(
    reader: &mut dyn MessageReader,
    topic: &str,
) -> Result<Vec<Option<MessageShape>>, Failure> {
    let mut found = Vec::new();
    for (partition, offsets) in (0..).zip(reader.extent(topic).await?.partitions) {
        if offsets.is_empty() {
            continue;
        }
        reader
            .seek(
                topic,
                partition,
                offsets.end.saturating_sub(TAIL_OFFSETS).max(offsets.start)..offsets.end,
            )
            .await?;
        while let Some(messages) = reader.next_batch().await? {
            found.extend(messages.into_iter().map(|m| {
                (
                    m.time_ms,
                    m.value.and_then(|value| MessageShape::parse(&m.key, &value)),
                )
            }));
        }
    }
    found.sort_by_key(|(time_ms, _)| *time_ms);
    Ok(found.into_iter().map(|(_, shape)| shape).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shape(key: &Value, value: &Value) -> MessageShape {
        MessageShape::parse(key.to_string().as_bytes(), value.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn schemas_show_changed_keys_and_types() {
        let message = |optional: bool, ty: &str| {
            shape(
                &json!({"schema": {"fields": [{"field": "id", "optional": optional}]}, "payload": {"id": 1}}),
                &json!({"schema": {"fields": [{"field": "after", "fields": [{"field": "paid", "type": ty}]}]}, "payload": {"op": "c", "source": {}}}),
            )
        };
        let new = message(false, "int16");
        assert!(new.changes(&new).is_empty());
        assert_eq!(message(true, "int16").changes(&new).len(), 1);
        assert_eq!(
            message(false, "boolean").changes(&new),
            ["`paid` changes from boolean to int16"]
        );
    }

    #[test]
    fn without_schemas_the_json_types_count() {
        let new = shape(&json!({"id": 1}), &json!({"paid": 1, "note": "a"}));
        let old = shape(&json!({"id": 7}), &json!({"paid": true, "note": null}));
        assert_eq!(old.changes(&new), ["`paid` changes from boolean to number"]);
        assert!(MessageShape::parse(b"", b"\0avro").is_none());
    }
}
