//! Decodes Avro messages with an independent library and the registered schemas.

use crate::bed;

use apache_avro::{Schema, reader::datum::GenericDatumReader, types::Value as Avro};
use base64::{Engine, engine::general_purpose::STANDARD};
use bed::{extreme, kinds, ordinary, plan, row, settings};
use oms_codec::{
    Change, ChangeMetadata, CodecError, Dialect, Encoder, Encoding, Format, MessageSettings, PartitionRule,
    Router, TablePlan,
};
use oms_core::{TableSchema, Value};
use serde_json::{Value as Json, json};

fn avro() -> MessageSettings {
    MessageSettings {
        dialect: Dialect::Upstream,
        encoding: Encoding::Avro,
        ..settings(Format::Debezium)
    }
}

/// Converts an Avro value to its JSON equivalent.
fn plain(value: Avro) -> Json {
    match value {
        Avro::Null => Json::Null,
        Avro::Boolean(v) => json!(v),
        Avro::Int(v) => json!(v),
        Avro::Long(v) => json!(v),
        // As the text that JSON has for it.
        Avro::Float(v) => json!(v.to_string().parse::<f64>().expect("a number")),
        Avro::Double(v) => json!(v),
        Avro::String(v) => json!(v),
        Avro::Bytes(v) => json!(STANDARD.encode(v)),
        Avro::Decimal(v) => json!(STANDARD.encode(Vec::<u8>::try_from(v).expect("bytes"))),
        Avro::Union(_, v) => plain(*v),
        Avro::Record(fields) => fields.into_iter().map(|(name, v)| (name, plain(v))).collect(),
        Avro::Array(items) => items.into_iter().map(plain).collect(),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn read(message: &[u8], number: u32, schema: &str) -> Json {
    let (head, mut rest) = message.split_at_checked(5).expect("a head");
    assert_eq!((head[0], &head[1..]), (0, &number.to_be_bytes()[..]));
    let schema = Schema::parse_str(schema).expect("a schema");
    let reader = GenericDatumReader::builder(&schema).build().expect("a reader");
    let value = reader.read_value(&mut rest).expect("a value of the schema");
    assert!(rest.is_empty(), "{} bytes too many", rest.len());
    plain(value)
}

#[test]
fn messages_say_in_avro_what_they_say_in_json() {
    let in_json = MessageSettings {
        encoding: Encoding::Json,
        ..avro()
    };
    let mut table = plan(&kinds(), &avro());
    table.set_registered(7, 70_000);
    let twin = plan(&kinds(), &in_json);
    let schemas = table.avro_schemas().expect("schemas");
    assert_eq!(twin.avro_schemas(), None);
    let (usual, outer) = (row(&ordinary()), row(&extreme()));
    let mut nothing = [Value::Null; 30];
    nothing[4] = Value::Int(7);
    let nothing = row(&nothing);
    let changes = |table| {
        [
            Change::Full { table, row: &usual },
            Change::Insert { table, after: &outer },
            Change::Insert {
                table,
                after: &nothing,
            },
            Change::Update {
                table,
                before: &nothing,
                after: &usual,
            },
            Change::Delete {
                table,
                before: &usual,
            },
        ]
    };
    let metadata = ChangeMetadata {
        event_seconds: 1_709_605_230,
        processed_ms: 1_709_605_230_911,
        transaction: Some("0-77-20"),
        file: Some("binlog.000007"),
        ..ChangeMetadata::default()
    };
    let router = Router::new(PartitionRule::Hash, false);
    let written = |settings: &MessageSettings, change: &Change<'_>| {
        let (mut key, mut message) = (Vec::new(), Vec::new());
        let target = router.route(change, 12, &mut key).expect("a key");
        let encoder = Encoder::new(settings.clone()).expect("an encoder");
        let _ = encoder
            .encode(change, &metadata, &mut message)
            .expect("a message");
        (target, key, message)
    };
    for (change, twin) in changes(&table).iter().zip(&changes(&twin)) {
        let (target, key, message) = written(&avro(), change);
        let (same_target, json_key, json_message) = written(&in_json, twin);
        // A new version of the schema moves no key to another partition.
        assert_eq!(target, same_target);
        let said: Json = serde_json::from_slice(&json_message).expect("JSON");
        assert_eq!(read(&message, 70_000, schemas.value), said);
        let said: Json = serde_json::from_slice(&json_key).expect("JSON");
        assert_eq!(read(&key, 7, schemas.key.expect("a key")), said);
    }
}

#[test]
fn columns_that_avro_cannot_tell_apart_are_refused() {
    let mut schema = TableSchema::clone(&kinds());
    schema.columns[0].name = "a-b".into();
    schema.columns[1].name = "a b".into();
    let refused = TablePlan::new(schema.into(), &avro(), None, &[]);
    assert!(matches!(refused, Err(CodecError::AlikeInAvro { column, .. }) if column == "a b"));
}

#[test]
fn what_the_log_leaves_out_is_not_invented() {
    let schema = kinds();
    let table = plan(&schema, &avro());
    let mut values = ordinary();
    values[4] = Value::Absent;
    let after = row(&values);
    let change = Change::Insert {
        table: &table,
        after: &after,
    };
    let encoder = Encoder::new(avro()).expect("an encoder");
    let refused = encoder.encode(&change, &ChangeMetadata::default(), &mut Vec::new());
    assert!(matches!(refused, Err(CodecError::RequiredAbsent { column, .. }) if column == "i"));
}
