//! Tests keys, headers and tombstones in the upstream dialects.

use crate::bed;

use std::sync::Arc;

use bed::{int, plan, row, settings, table, varchar};
use oms_codec::{
    Change, ChangeMetadata, Dialect, EncodeOutcome, Encoder, Encoding, Format, MessageSettings,
    PartitionRule, PartitionTarget, Router, SchemaBlock, TablePlan, murmur2,
};
use oms_core::{TableName, TableSchema, Value};

fn upstream(format: Format) -> MessageSettings {
    MessageSettings {
        dialect: Dialect::Upstream,
        server: "dbz".into(),
        ..settings(format)
    }
}

fn items(key: &[&str]) -> Arc<TableSchema> {
    let columns = [
        ("Sku", varchar("utf8mb4")),
        ("line", int(4, false)),
        ("n", int(8, true)),
    ];
    table("items", &columns, key)
}

fn key(plan: &TablePlan, rule: PartitionRule) -> (PartitionTarget, String) {
    let gone = row(&[Value::Text("K\"9".as_bytes()), Value::Int(2), Value::UInt(3)]);
    let change = Change::Delete {
        table: plan,
        before: &gone,
    };
    let mut key = Vec::new();
    let target = Router::new(rule, false)
        .route(&change, 1_000, &mut key)
        .expect("the row has its key");
    (target, String::from_utf8(key).expect("text"))
}

fn place(text: &str) -> PartitionTarget {
    PartitionTarget::One((murmur2(text.as_bytes()) & 0x7fff_ffff) % 1_000)
}

#[test]
fn keys_are_those_of_the_tools() {
    let schema = items(&["Sku", "line"]);
    let of = |settings: &MessageSettings| key(&plan(&schema, settings), PartitionRule::Hash);
    let struct_of = r#"{"Sku":"K\"9","line":2}"#;
    assert_eq!(
        of(&upstream(Format::Debezium)),
        (place(struct_of), struct_of.into())
    );
    let with_schema = MessageSettings {
        schema: SchemaBlock::Connect,
        ..upstream(Format::Debezium)
    };
    let whole = format!(
        r#"{{"schema":{{"type":"struct","fields":[{{"type":"string","optional":false,"field":"Sku"}},{{"type":"int32","optional":false,"field":"line"}}],"optional":false,"name":"dbz.shop.items.Key"}},"payload":{struct_of}}}"#
    );
    // The schema may change, the partition of a key must not.
    assert_eq!(of(&with_schema), (place(struct_of), whole));
    let maxwell = r#"{"database":"shop","table":"items","pk.sku":"K\"9","pk.line":2}"#;
    assert_eq!(
        of(&upstream(Format::Maxwell)),
        (place("K\"9\u{1}2"), maxwell.into())
    );
    assert_eq!(
        of(&upstream(Format::Canal)),
        (place("K\"9\u{1}2"), "K\"9\u{1}2".into())
    );
    // By the table goes the partition, not the key.
    let by_table = key(&plan(&schema, &upstream(Format::Debezium)), PartitionRule::Table);
    assert_eq!(by_table, (place("shop.items"), struct_of.into()));
    let keyless = plan(&items(&[]), &upstream(Format::Debezium));
    assert_eq!(
        key(&keyless, PartitionRule::Hash),
        (place("shop.items"), String::new())
    );
}

#[test]
fn debezium_always_splits_a_changed_key_and_names_the_other() {
    let plan = plan(&items(&["line"]), &upstream(Format::Debezium));
    let of = |line| row(&[Value::Null, Value::Int(line), Value::Null]);
    let (before, after) = (of(1), of(2));
    let update = Change::Update {
        table: &plan,
        before: &before,
        after: &after,
    };
    let router = Router::new(PartitionRule::Hash, false);
    let [gone, new] = router.split(&update).expect("two changes");
    let header = |part, twin| router.twin_header(part, twin).expect("a key");
    let expected = |name, key: &str| Some((name, key.as_bytes().to_vec()));
    assert_eq!(
        header(&gone, &new),
        expected("__debezium.newkey", r#"{"line":2}"#)
    );
    assert_eq!(
        header(&new, &gone),
        expected("__debezium.oldkey", r#"{"line":1}"#)
    );
}

#[test]
fn a_tombstone_forgets_one_row_only() {
    let gone = row(&[Value::Null, Value::Int(1), Value::Null]);
    let has = |settings: &MessageSettings, key: &[&str], sharding: &[&str], rule| {
        let sharding: Vec<_> = sharding.iter().map(|c| (*c).to_owned()).collect();
        let table = TablePlan::new(items(key), settings, None, &sharding).expect("a table");
        let change = Change::Delete {
            table: &table,
            before: &gone,
        };
        Router::new(rule, false).has_tombstone(&change)
    };
    let default = settings(Format::Default);
    assert!(has(&default, &["line"], &[], PartitionRule::Hash));
    assert!(has(&default, &["line"], &["n", "line"], PartitionRule::Hash));
    // Other rows have the same message key.
    assert!(!has(&default, &["line"], &["n"], PartitionRule::Hash));
    assert!(!has(&default, &["line"], &[], PartitionRule::Table));
    assert!(!has(&default, &[], &[], PartitionRule::Hash));
    assert!(!has(&upstream(Format::Maxwell), &[], &[], PartitionRule::Hash));
    assert!(has(
        &upstream(Format::Maxwell),
        &["line"],
        &[],
        PartitionRule::Table
    ));
    assert!(has(
        &upstream(Format::Debezium),
        &["line"],
        &[],
        PartitionRule::Table
    ));
}

/// The key and the value of a truncate event, if the format has one.
fn truncate_event(settings: &MessageSettings) -> Option<(String, String)> {
    let table = TablePlan::without_columns(&TableName::new("shop", "items"), settings).expect("a table");
    let (change, mut key, mut value) = (Change::Truncate { table: &table }, Vec::new(), Vec::new());
    let target = Router::new(PartitionRule::Hash, false).route(&change, 3, &mut key);
    assert_eq!(target.expect("it needs no row"), PartitionTarget::Every);
    let encoder = Encoder::new(settings.clone()).expect("valid settings");
    let outcome = encoder.encode(&change, &ChangeMetadata::default(), &mut value);
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    (outcome.expect("it has no values") == EncodeOutcome::Message).then(|| (text(key), text(value)))
}

#[test]
fn only_debeziums_envelope_in_json_has_a_truncate_event() {
    let with_schema = MessageSettings {
        schema: SchemaBlock::Connect,
        ..upstream(Format::Debezium)
    };
    for (settings, wanted) in [
        (upstream(Format::Debezium), "null"),
        (with_schema, r#"{"schema":null,"payload":null}"#),
        (settings(Format::Debezium), "shop.items"),
        (settings(Format::DebeziumFlatten), "shop.items"),
    ] {
        let (key, value) = truncate_event(&settings).expect("an event");
        assert_eq!(key, wanted);
        let value: serde_json::Value = serde_json::from_str(&value).expect("JSON");
        let payload = value.get("payload").unwrap_or(&value);
        assert!(
            payload["op"] == "t" && payload["source"]["table"] == "items",
            "{value}"
        );
        assert!(
            payload["before"].is_null() && payload["after"].is_null(),
            "{value}"
        );
    }
    let avro = MessageSettings {
        encoding: Encoding::Avro,
        ..upstream(Format::Debezium)
    };
    for settings in [avro, settings(Format::DebeziumSmt), upstream(Format::Maxwell)] {
        assert_eq!(truncate_event(&settings), None, "{settings:?}");
        assert!(!settings.can_truncate(), "{settings:?}");
    }
}
