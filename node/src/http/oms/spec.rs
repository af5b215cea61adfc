//! Converts an OMS CreateProject request to a spec. An option that affects the migrated data is either converted or
//! rejected, never ignored.

use oms_core::MessageSection;
use oms_proto::v1::{DataSource, DatabaseSelection, ProjectSpec, TableSelection};
use oms_sql::quote_identifier;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tonic::Status;

use super::{
    fields::{RequestFields, invalid},
    views::label_name,
};
use crate::CONNECTORS;

/// OMS's names of message formats, and ours.
pub(super) const FORMATS: [(&str, &str); 9] = [
    ("DEFAULT", "default"),
    ("DEFAULT_WITH_SCHEMA", "default_with_schema"),
    ("CANAL", "canal"),
    ("DATAWORKS_V2", "dataworks_v2"),
    ("SHAREPLEX", "shareplex"),
    ("DEBEZIUM", "debezium"),
    ("DEBEZIUMFLATTEN", "debezium_flatten"),
    ("DEBEZIUMSMT", "debezium_smt"),
    ("MAXWELL", "maxwell"),
];
pub(super) const SPEEDS: [(&str, &str); 3] = [("STEADY", "stable"), ("NORMAL", "normal"), ("FAST", "fast")];
const LEVELS: [(&str, &str); 4] = [
    ("HIGH", "high"),
    ("MEDIUM", "medium"),
    ("LOW", "low"),
    ("IGNORE", "ignore"),
];
const PARTITIONS: [(&str, &str); 3] = [("ONE", "one"), ("HASH", "hash"), ("TABLE", "table")];
/// Seconds between heartbeat messages, where they are asked for.
const HEARTBEAT_SECONDS: u32 = 10;

/// Our name of a field's value; null if it is absent.
fn choice(of: RequestFields<'_>, key: &str, names: &[(&str, &str)]) -> Result<Value, Status> {
    let given = of.text(key);
    let found = names
        .iter()
        .find(|(theirs, _)| theirs.eq_ignore_ascii_case(&given))
        .map(|(_, ours)| json!(ours));
    let known = || {
        names
            .iter()
            .map(|(theirs, _)| *theirs)
            .collect::<Vec<_>>()
            .join(", ")
    };
    found
        .or(given.is_empty().then_some(Value::Null))
        .ok_or_else(|| invalid(format!("{key} is none of {}", known())))
}

fn refuse_if(is_asked: bool, key: &str, instead: &str) -> Result<(), Status> {
    if is_asked {
        Err(invalid(format!("{key} is not supported: {instead}")))
    } else {
        Ok(())
    }
}

/// Without the fields that are null, in all objects.
fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(_, v)| !v.is_null())
            .map(|(k, v)| (k, without_nulls(v)))
            .collect::<Map<_, _>>()
            .into(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

fn deserialize_value<T: DeserializeOwned>(value: Value) -> Result<T, Status> {
    serde_json::from_value(without_nulls(value)).map_err(|e| invalid(e.to_string()))
}

pub(super) fn from_request(r: RequestFields<'_>, destination: &DataSource) -> Result<ProjectSpec, Status> {
    let kind = destination
        .connection
        .as_ref()
        .map(|connection| connection.kind())
        .unwrap_or_default();
    let queue = CONNECTORS
        .descriptor(kind)
        .ok()
        .and_then(|descriptor| descriptor.capabilities.messages);
    let (common, full, mapping) = (
        r.get("commonTransferConfig"),
        r.get("fullTransferConfig"),
        r.get("transferMapping"),
    );
    refuse_if(
        !matches!(common.text("tableCategory").as_str(), "" | "ALL"),
        "tableCategory",
        "name the tables",
    )?;
    refuse_if(
        common.flag("activeActive")?,
        "activeActive",
        "create the other direction from a spec with `reverse_of`",
    )?;
    let steps @ [schema, import, incremental, verification] = [
        r.flag("enableStructTransfer")?,
        r.flag("enableFullTransfer")?,
        r.flag("enableIncrTransfer")?,
        r.flag("enableFullVerify")?,
    ];
    if !steps.contains(&true) {
        return Err(invalid("no step is enabled"));
    }
    let labels: Vec<String> = r
        .texts("labelIds")
        .iter()
        .map(|id| label_name(id))
        .collect::<Result<_, _>>()?;
    let mut spec = json!({
        "name": r.required("name")?,
        "labels": labels,
        "alert_level": choice(r, "importance", &LEVELS)?,
        "source": r.required("sourceEndpointId")?,
        "destination": destination.id,
        "steps": { "schema": schema, "full": import, "incremental": incremental, "verification": verification },
    });
    let structure = r.get("structTransferConfig");
    if schema && !structure.text("deferIndexCreation").is_empty() {
        let postpones = structure.flag("deferIndexCreation")?;
        spec["schema"] = json!({ "postpone_indexes": postpones, "indexes_with_tables": !postpones });
    }
    if import {
        let existing = (full.flag("allowDestTableNotEmpty")? && queue.is_none()).then_some("ignore");
        spec["full"] = json!({ "concurrency": choice(full, "fullTransferSpeedMode", &SPEEDS)?, "on_existing_rows": existing });
    }
    if verification {
        spec["verify"] = json!({ "concurrency": choice(full, "fullVerifySpeedMode", &SPEEDS)? });
    }
    if incremental {
        spec["incremental"] = changes(r.get("incrTransferConfig"), queue.is_some())?;
        if import && queue.is_none() {
            // OMS's samples send both. The copied rows hold every earlier change, so the data is the same.
            spec["incremental"]["start_at"] = Value::Null;
        }
    }
    let mut databases = Vec::new();
    match mapping.text("mode").as_str() {
        "" | "SPECIFIC" => {
            databases = mapping
                .list("databases")
                .into_iter()
                .map(|d| database(d, queue.is_some()))
                .collect::<Result<_, _>>()?
        }
        "WILDCARD" => spec["rules"] = rules(mapping, queue.is_some())?,
        _ => return Err(invalid("transferMapping.mode is neither SPECIFIC nor WILDCARD")),
    }
    if let Some(section) = queue {
        spec[if section == MessageSection::Kafka {
            "kafka"
        } else {
            "rocketmq"
        }] = messages(r, section)?;
    }
    Ok(ProjectSpec {
        databases,
        ..deserialize_value(spec)?
    })
}

fn changes(config: RequestFields<'_>, to_queue: bool) -> Result<Value, Status> {
    for key in ["throttleRps", "throttleIOPS"] {
        refuse_if(
            config.number(key)? > 0,
            key,
            "incremental synchronization has no limit of its rate",
        )?;
    }
    let types = config.texts("recordTypeWhiteList");
    let has = |name: &str| types.iter().any(|known| known == name);
    let borders = ["BEGIN", "COMMIT", "ROLLBACK"];
    if let Some(unknown) = types.iter().find(|name| {
        !borders
            .iter()
            .chain(&["INSERT", "UPDATE", "DELETE", "DDL", "HEARTBEAT", "ROW"])
            .any(|known| known == name)
    }) {
        return Err(invalid(format!(
            "recordTypeWhiteList: {unknown:?} is no type of record"
        )));
    }
    refuse_if(
        to_queue && borders.into_iter().any(has),
        "recordTypeWhiteList with BEGIN, COMMIT or ROLLBACK",
        "leave them out",
    )?;
    let dml @ [insert, update, delete] =
        ["INSERT", "UPDATE", "DELETE"].map(|name| types.is_empty() || has(name));
    refuse_if(
        !dml.contains(&true),
        "recordTypeWhiteList without INSERT, UPDATE and DELETE",
        "name one of them",
    )?;
    Ok(json!({
        "dml": dml.contains(&false).then(|| json!({ "insert": insert, "update": update, "delete": delete })),
        "ddl": has("DDL").then_some("follow"),
        "start_at": Some(config.number("startTimestamp")?).filter(|seconds| *seconds > 0),
        "retention_hours": config.number("storeLogKeptHour")?,
        "lanes": if to_queue { 0 } else { config.number("incrSyncConcurrency")?.min(64) },
    }))
}

/// The object's `mappedName`, unless that is its name.
fn renamed(object: RequestFields<'_>) -> Option<String> {
    Some(object.text("mappedName")).filter(|to| !to.is_empty() && *to != object.text("name"))
}

fn objects(database: RequestFields<'_>) -> Vec<RequestFields<'_>> {
    [database.list("tables"), database.list("views")].concat()
}

/// Converts table by table: all tables as JSON would take many times the memory.
fn database(database: RequestFields<'_>, to_queue: bool) -> Result<DatabaseSelection, Status> {
    let table = |table: RequestFields<'_>| {
        let columns = table
            .list("columns")
            .into_iter()
            .map(|column| (column.text("columnName"), column.text("mappedName")));
        let renames = columns
            .filter(|(from, to)| !to.is_empty() && from != to)
            .map(|(from, to)| json!({ "from": from, "to": to }));
        deserialize_value::<TableSelection>(json!({
            "name": table.required("name")?,
            "rename_to": renamed(table).filter(|_| !to_queue),
            "filter": table.text("whereClause"),
            "filter_rules": (!table.text("whereClause").is_empty()).then_some("oms"),
            "columns": table.texts("filterColumns"),
            "rename_columns": renames.collect::<Vec<_>>(),
        }))
    };
    let tables: Vec<TableSelection> = objects(database)
        .into_iter()
        .map(table)
        .collect::<Result<_, Status>>()?;
    let named =
        deserialize_value(json!({ "name": database.required("name")?, "rename_to": renamed(database) }))?;
    Ok(DatabaseSelection { tables, ..named })
}

fn rules(mapping: RequestFields<'_>, to_queue: bool) -> Result<Value, Status> {
    let of = |databases: &str, listed: &str| {
        let mut rules = mapping
            .list(listed)
            .into_iter()
            .map(RequestFields::as_text)
            .filter(|rule| !rule.is_empty())
            .collect::<Vec<_>>();
        for database in mapping.list(databases) {
            let has_specific =
                !(database.list("specificTables").is_empty() && database.list("specificViews").is_empty());
            let shapes = |object: &RequestFields<'_>| {
                !object.text("whereClause").is_empty()
                    || !object.texts("filterColumns").is_empty()
                    || !to_queue && renamed(*object).is_some()
            };
            refuse_if(
                has_specific || objects(database).iter().any(shapes),
                "WILDCARD with filters or renames of single tables",
                "use SPECIFIC",
            )?;
            for pattern in objects(database).into_iter().map(|object| object.text("name")) {
                let to = renamed(database)
                    .filter(|_| databases == "databases")
                    .map(|to| format!("={}.{pattern}", quote_identifier(&to)));
                refuse_if(
                    to.is_some() && pattern.contains(['*', '?', '[']),
                    "WILDCARD in a renamed database",
                    "use SPECIFIC, where a database without tables means all of them",
                )?;
                rules.push(format!(
                    "{}.{pattern}{}",
                    quote_identifier(&database.required("name")?),
                    to.unwrap_or_default()
                ));
            }
        }
        Ok::<_, Status>(rules)
    };
    Ok(
        json!({ "include": of("databases", "tableAndViewWhiteList")?, "exclude": of("databasesBlack", "tableAndViewBlackList")? }),
    )
}

/// To a queue, a table's `mappedName` is its topic.
fn messages(r: RequestFields<'_>, section: MessageSection) -> Result<Value, Status> {
    let (common, changes, mapping) = (
        r.get("commonTransferConfig"),
        r.get("incrTransferConfig"),
        r.get("transferMapping"),
    );
    let mut topics = Vec::new();
    for database in mapping.list("databases") {
        for table in objects(database) {
            let (name, topic, keys) = (
                table.text("name"),
                table.text("mappedName"),
                table.texts("shardColumns"),
            );
            let is_pattern = mapping.text("mode") == "WILDCARD";
            let topic = Some(topic).filter(|topic| !(topic.is_empty() || is_pattern && *topic == name));
            let tables = format!(
                "{}.{}",
                quote_identifier(&database.text("name")),
                if is_pattern { name } else { quote_identifier(&name) }
            );
            topics.extend(
                (topic.is_some() || !keys.is_empty())
                    .then(|| json!({ "tables": tables, "topic": topic, "key_columns": keys })),
            );
        }
    }
    let format = choice(common, "mqSerializerType", &FORMATS)?;
    let mut options = json!({
        "business": (format == "dataworks_v2").then(|| common.text("dataWorksBusinessName")),
        "shareplex_sequence": format == "shareplex" && changes.flag("enableSequencingWithinTxn")?,
        "format": format,
        "partition": choice(common, "mqPartitionMode", &PARTITIONS)?,
        "topics": topics,
        "heartbeat_seconds": changes.texts("recordTypeWhiteList").iter().any(|name| name == "HEARTBEAT").then_some(HEARTBEAT_SECONDS),
    });
    if section == MessageSection::Rocketmq {
        options["producer_group"] = common.text("rocketMqProducerGroup").into();
        options["tag"] = common.text("rocketMqMsgTags").into();
        options["send_timeout_ms"] = common.number("rocketMqSendMsgTimeout")?.into();
    } else if options["partition"] == "one" {
        options["partition_number"] = common.number("mqPartition")?.into();
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{Connection, DataSourceKind};

    use super::{super::json::JsonValue, *};

    fn spec(kind: DataSourceKind, more: Value) -> Result<ProjectSpec, String> {
        let mut request = json!({ "name": "n", "sourceEndpointId": "s", "enableIncrTransfer": "true" });
        request
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        let destination = DataSource {
            id: "d".into(),
            connection: Some(Connection {
                kind: kind as i32,
                ..Default::default()
            }),
            ..Default::default()
        };
        let text = request.to_string();
        let request: JsonValue<'_> = serde_json::from_str(&text).unwrap();
        let spec = from_request(RequestFields(&request), &destination)
            .map_err(|status| status.message().to_owned())?;
        oms_plan::check_spec(
            &spec,
            &CONNECTORS.descriptor(DataSourceKind::Mysql).unwrap().capabilities,
        )
        .map_err(|f| f.text())?;
        Ok(spec)
    }

    fn written(more: &str) -> ProjectSpec {
        yaml_serde::from_str(&format!(
            "{{name: n, source: s, destination: d, steps: {{incremental: true}}, {more}}}"
        ))
        .unwrap()
    }

    #[test]
    fn a_project_to_kafka_keeps_its_topics_keys_and_filters() {
        let table = json!({ "name": "item", "mappedName": "orders.v1", "whereClause": "qty > 0", "filterColumns": null, "shardColumns": ["order_id"] });
        let request = json!({
            "labelIds": "l_a,l_b",
            "transferMapping": { "mode": "SPECIFIC", "databases": [{ "name": "shop", "mappedName": "shop", "tables": [table], "views": null }] },
            "commonTransferConfig": { "mqSerializerType": "DEBEZIUMSMT", "mqPartitionMode": "ONE", "mqPartition": "2" },
            "incrTransferConfig": { "recordTypeWhiteList": ["INSERT", "UPDATE"], "storeLogKeptHour": 72, "startTimestamp ": "1700000000" },
        });
        let expected = written(
            "labels: [a, b], databases: [{name: shop, tables: [{name: item, filter: qty > 0, filter_rules: oms}]}], \
             incremental: {dml: {insert: true, update: true}, retention_hours: 72, start_at: 1700000000}, \
             kafka: {format: debezium_smt, partition: one, partition_number: 2, topics: [{tables: '`shop`.`item`', topic: orders.v1, key_columns: [order_id]}]}",
        );
        assert_eq!(spec(DataSourceKind::Kafka, request), Ok(expected));
    }

    #[test]
    fn a_start_time_applies_only_without_full_migration() {
        for (with_rows, start_at) in [(false, 1_700_000_000_000), (true, 0)] {
            let request = json!({
                "enableFullTransfer": with_rows, "transferMapping": { "databases": [{ "name": "shop" }] },
                "incrTransferConfig": { "startTimestamp": 1_700_000_000 },
            });
            let converted = spec(DataSourceKind::Oceanbase, request).unwrap();
            assert_eq!(converted.incremental.unwrap().start_at, start_at);
        }
    }

    #[test]
    fn wildcards_become_rules() {
        let database =
            json!({ "name": "shop", "mappedName": "shop", "tables": [{ "name": "*", "mappedName": "*" }] });
        let mapping =
            json!({ "mode": "WILDCARD", "databases": [database], "tableAndViewBlackList": ["shop.*_log"] });
        let expected = written("incremental: {}, rules: {include: ['`shop`.*'], exclude: ['shop.*_log']}");
        assert_eq!(
            spec(DataSourceKind::Oceanbase, json!({ "transferMapping": mapping })),
            Ok(expected)
        );
    }

    #[test]
    fn what_cannot_be_kept_is_refused_by_name() {
        for (request, named) in [
            (
                json!({ "commonTransferConfig": { "tableCategory": "WITHUNIQUEROWID" } }),
                "tableCategory",
            ),
            (
                json!({ "commonTransferConfig": { "activeActive": true } }),
                "activeActive",
            ),
            (
                json!({ "transferMapping": { "mode": "WILDCARD", "databases": [{ "name": "d", "mappedName": "e", "tables": [{ "name": "*" }] }] } }),
                "renamed database",
            ),
            (json!({ "enableIncrTransfer": false }), "no step"),
            (json!({ "enableFullTransfer": "yes" }), "enableFullTransfer"),
            (
                json!({ "incrTransferConfig": { "recordTypeWhiteList": ["DDL"] } }),
                "recordTypeWhiteList",
            ),
            (
                json!({ "incrTransferConfig": { "recordTypeWhiteList": "INSERT,UPSERT" } }),
                "UPSERT",
            ),
            (
                json!({ "transferMapping": { "mode": "WILDCARD", "databases": [{ "name": "d", "specificTables": [{}] }] } }),
                "SPECIFIC",
            ),
        ] {
            let refusal = spec(DataSourceKind::Oceanbase, request).unwrap_err();
            assert!(refusal.contains(named), "{refusal}");
        }
    }
}
