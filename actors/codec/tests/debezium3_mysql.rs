//! The dialect `debezium_3` from MySQL. The expected text is what Debezium 3.5 wrote from MySQL 8.0.

use std::sync::Arc;

use oms_codec::{
    BinaryMode, Change, ChangeMetadata, DbType, DebeziumSettings, DecimalMode, Dialect, Encoder, Encoding,
    Format, MessageSettings, PartitionRule, PartitionTarget, Router, TablePlan, TimeMode, UnsignedBigintMode,
    murmur2,
};
use oms_core::{
    CivilDate, CivilDateTime, ColumnDefault, ColumnType, Duration, Key, KeyPart, TableSchema, Value,
};
use serde_json::{Value as Json, json};

use crate::bed::{plan, row, table, varchar};

const INT: ColumnType = ColumnType::Integer {
    bytes: 4,
    unsigned: false,
};
const UNSIGNED: ColumnType = ColumnType::Integer {
    bytes: 8,
    unsigned: true,
};
const DECIMAL: ColumnType = ColumnType::Decimal {
    precision: 10,
    scale: 2,
    unsigned: false,
};
const TIME: ColumnType = ColumnType::Time { fraction: 6 };
const DATETIME: ColumnType = ColumnType::DateTime { fraction: 6 };
const TIMESTAMP: ColumnType = ColumnType::Timestamp { fraction: 3 };
const BLOB: ColumnType = ColumnType::Blob { tier: 2 };

fn settings(change: impl FnOnce(&mut DebeziumSettings)) -> MessageSettings {
    let mut settings = MessageSettings {
        dialect: Dialect::Debezium3,
        server: "p-0".to_owned(),
        ..MessageSettings::new(Format::Debezium, DbType::Mysql)
    };
    change(&mut settings.debezium);
    settings
}

fn date(year: u16, month: u8, day: u8) -> CivilDate {
    CivilDate { year, month, day }
}

/// A table of one column.
fn column(ty: &ColumnType, nullable: bool, default: Option<ColumnDefault>) -> Arc<TableSchema> {
    let mut schema = TableSchema::clone(&table("t", &[("c", ty.clone())], &[]));
    schema.columns[0].nullable = nullable;
    schema.columns[0].declared.default = default;
    schema.into()
}

fn literal(text: &str) -> Option<ColumnDefault> {
    Some(ColumnDefault::Literal(text.to_owned()))
}

fn encoded(settings: &MessageSettings, table: &TablePlan, value: Value<'_>, snapshot: bool) -> Vec<u8> {
    let (row, mut out) = (&row(&[value]), Vec::new());
    let change = if snapshot {
        Change::Full { table, row }
    } else {
        Change::Insert { table, after: row }
    };
    let encoder = Encoder::new(settings.clone()).unwrap();
    let _ = encoder
        .encode(&change, &ChangeMetadata::default(), &mut out)
        .unwrap();
    out
}

/// The schema and the value of the column.
fn written(
    settings: &MessageSettings,
    schema: &Arc<TableSchema>,
    value: Value<'_>,
    snapshot: bool,
) -> (Json, Json) {
    let message: Json =
        serde_json::from_slice(&encoded(settings, &plan(schema, settings), value, snapshot)).unwrap();
    (
        message["schema"]["fields"][1]["fields"][0].clone(),
        message["payload"]["after"]["c"].clone(),
    )
}

fn assert_written(
    settings: &MessageSettings,
    (ty, value): (&ColumnType, Value<'_>),
    kind: &str,
    expected: &Json,
) {
    let (schema, found) = written(settings, &column(ty, true, None), value, false);
    let name = schema["name"].as_str().unwrap_or_default();
    assert_eq!(
        format!("{} {name}", schema["type"].as_str().unwrap()).trim(),
        kind
    );
    assert_eq!(&found, expected, "{kind}");
}

#[test]
fn times_in_every_mode() {
    let at = CivilDateTime::from_epoch_micros(-999_999).unwrap();
    let values = [
        (&ColumnType::Date, Value::Date(date(2024, 3, 5))),
        (&TIME, Value::Time(Duration(37_230_250_000))),
        (&DATETIME, Value::DateTime(at)),
    ];
    let micros = [
        ("int32 io.debezium.time.Date", json!(19_787)),
        ("int64 io.debezium.time.MicroTime", json!(37_230_250_000_i64)),
        ("int64 io.debezium.time.MicroTimestamp", json!(-999_999)),
    ];
    let connect = [
        ("int32 org.apache.kafka.connect.data.Date", json!(19_787)),
        ("int32 org.apache.kafka.connect.data.Time", json!(37_230_250)),
        ("int64 org.apache.kafka.connect.data.Timestamp", json!(-1_000)),
    ];
    let iso = [
        ("string io.debezium.time.IsoDate", json!("2024-03-05Z")),
        ("string io.debezium.time.IsoTime", json!("10:20:30.25Z")),
        (
            "string io.debezium.time.IsoTimestamp",
            json!("1969-12-31T23:59:59.000001Z"),
        ),
    ];
    let nanos = [
        ("int32 io.debezium.time.Date", json!(19_787)),
        ("int64 io.debezium.time.NanoTime", json!(37_230_250_000_000_i64)),
        ("int64 io.debezium.time.NanoTimestamp", json!(-999_999_000)),
    ];
    for (mode, expected, negative) in [
        (TimeMode::AdaptiveTimeMicroseconds, &micros, json!(-1_500_000)),
        (TimeMode::Microseconds, &micros, json!(-1_500_000)),
        (TimeMode::Connect, &connect, Json::Null),
        (TimeMode::IsoString, &iso, Json::Null),
        (TimeMode::Nanoseconds, &nanos, json!(-1_500_000_000)),
    ] {
        let settings = settings(|s| s.times = mode);
        for (value, (kind, expected)) in values.iter().zip(expected) {
            assert_written(&settings, *value, kind, expected);
        }
        assert_written(
            &settings,
            (&TIME, Value::Time(Duration(-1_500_000))),
            expected[1].0,
            &negative,
        );
    }
    let early = (&ColumnType::Date, Value::Date(date(1, 1, 1)));
    assert_written(&settings(|_| {}), early, micros[0].0, &json!(11_323));
    assert_written(
        &settings(|s| s.keep_early_years = true),
        early,
        micros[0].0,
        &json!(-719_162),
    );
}

#[test]
fn numbers_and_bytes_in_every_mode() {
    let precise = "bytes org.apache.kafka.connect.data.Decimal";
    for (mode, kind, expected) in [
        (DecimalMode::Precise, precise, json!("tmn9Lg==")),
        (DecimalMode::Double, "double", json!(-12_345_678.9)),
        (DecimalMode::String, "string", json!("-12345678.90")),
    ] {
        assert_written(
            &settings(|s| s.decimals = mode),
            (&DECIMAL, Value::Decimal("-12345678.90")),
            kind,
            &expected,
        );
    }
    for (mode, kind, expected) in [
        (UnsignedBigintMode::Long, "int64", json!(-1)),
        (UnsignedBigintMode::Precise, precise, json!("AP//////////")),
    ] {
        assert_written(
            &settings(|s| s.unsigned_bigint = mode),
            (&UNSIGNED, Value::UInt(u64::MAX)),
            kind,
            &expected,
        );
    }
    for (mode, kind, expected) in [
        (BinaryMode::Bytes, "bytes", "//4="),
        (BinaryMode::Base64, "string", "//4="),
        (BinaryMode::Base64UrlSafe, "string", "__4="),
        (BinaryMode::Hex, "string", "fffe"),
    ] {
        assert_written(
            &settings(|s| s.binary = mode),
            (&BLOB, Value::Bytes(b"\xff\xfe")),
            kind,
            &json!(expected),
        );
    }
    let mut scaled = TableSchema::clone(&column(&ColumnType::Float, true, literal("0.10")));
    scaled.columns[0].declared.scaled_float = true;
    let (schema, value) = written(&settings(|_| {}), &scaled.into(), Value::Float(0.1), false);
    assert_eq!(
        json!([schema["type"], schema["default"], value]),
        json!(["double", 0.1, f64::from(0.1_f32)])
    );
}

#[test]
fn snapshots_and_changes_have_their_own_spellings() {
    let document = r#"{"a b": [1, "\", \\"], "c": null}"#;
    for (ty, value, snapshot, change) in [
        (
            TIMESTAMP,
            Value::Timestamp(1_709_634_030_500_000),
            json!("2024-03-05T10:20:30.5Z"),
            json!("2024-03-05T10:20:30.500Z"),
        ),
        (
            TIMESTAMP,
            Value::Timestamp(0),
            Json::Null,
            json!("1970-01-01T00:00:00.000Z"),
        ),
        (ColumnType::Year, Value::Year(0), json!(2000), json!(1900)),
        (
            ColumnType::Json,
            Value::Json(document),
            json!(document),
            json!(r#"{"a b":[1,"\", \\"],"c":null}"#),
        ),
    ] {
        let of = |snapshot| written(&settings(|_| {}), &column(&ty, true, None), value, snapshot).1;
        assert_eq!((of(true), of(false)), (snapshot, change));
    }
}

/// Type, whether it is nullable, default, and the default in the schema.
fn defaults() -> Vec<(ColumnType, bool, Option<ColumnDefault>, Json)> {
    let (now, bytes) = (|| Some(ColumnDefault::Now), ColumnDefault::from_bit_literal);
    vec![
        (INT, true, literal("-5"), json!(-5)),
        (INT, false, literal("0"), json!(0)),
        (UNSIGNED, true, literal("5"), json!(5)),
        (DECIMAL, true, literal("1.5"), json!("AJY=")),
        (DECIMAL, true, literal("1.255"), json!("fg==")),
        (ColumnType::Float, true, literal("0.1"), json!(0.1)),
        (ColumnType::Double, true, literal("1e10"), json!(1e10)),
        (ColumnType::Bit { bits: 1 }, true, bytes("b'1'"), json!(true)),
        (
            ColumnType::Bit { bits: 9 },
            true,
            bytes("b'100000010'"),
            json!("AgE="),
        ),
        (ColumnType::Bit { bits: 20 }, true, bytes("b'1'"), json!("AQAA")),
        (ColumnType::Year, true, literal("2020"), json!(2020)),
        (ColumnType::Date, true, literal("2020-01-02"), json!(18_263)),
        (ColumnType::Date, true, literal("0000-00-00"), Json::Null),
        (ColumnType::Date, false, literal("0000-00-00"), json!(0)),
        (TIME, true, literal("01:02:03.500"), json!(3_723_500_000_i64)),
        (
            DATETIME,
            true,
            literal("2020-01-02 03:04:05.500000"),
            json!(1_577_934_245_500_000_i64),
        ),
        (
            DATETIME,
            true,
            literal("2020-01-02"),
            json!(1_577_923_200_000_000_i64),
        ),
        (DATETIME, true, now(), json!(0)),
        (
            TIMESTAMP,
            true,
            literal("2020-01-02 03:04:05.500"),
            json!("2020-01-02T03:04:05.500Z"),
        ),
        (TIMESTAMP, false, now(), json!("1970-01-01T00:00:00Z")),
        (TIMESTAMP, true, now(), Json::Null),
        (
            TIMESTAMP,
            false,
            literal("0000-00-00 00:00:00"),
            json!("1970-01-01T00:00:00Z"),
        ),
        (varchar("latin1"), true, literal("é"), json!("é")),
        (varchar("utf8mb4"), true, literal("it's\\"), json!(r"it''s\\")),
        (
            ColumnType::VarBinary { length: 9 },
            true,
            bytes("0x6162"),
            json!("YWI="),
        ),
        (
            ColumnType::Binary { length: 2 },
            true,
            literal("ab"),
            json!("YWI="),
        ),
    ]
}

#[test]
fn defaults_are_in_the_schema_and_replace_null() {
    for (ty, nullable, default, expected) in defaults() {
        let schema = column(&ty, nullable, default);
        let (field, value) = written(&settings(|_| {}), &schema, Value::Null, false);
        assert_eq!(field["default"], expected, "{ty:?}");
        if nullable {
            assert_eq!(value, expected, "{ty:?}");
            assert_eq!(
                written(&settings(|s| s.keep_nulls = true), &schema, Value::Null, false).1,
                Json::Null
            );
        }
    }
    for (default, expected) in [(None, 0), (literal("2020-01-02"), 18_263)] {
        let schema = column(&ColumnType::Date, false, default);
        assert_eq!(
            written(&settings(|_| {}), &schema, Value::Date(date(2024, 3, 0)), false).1,
            expected
        );
    }
}

#[test]
fn avro_has_the_defaults() {
    for (ty, nullable, default, expected) in defaults() {
        for keep_nulls in [false, true] {
            let settings = MessageSettings {
                encoding: Encoding::Avro,
                ..settings(|s| s.keep_nulls = keep_nulls)
            };
            let table = plan(&column(&ty, nullable, default.clone()), &settings);
            let schema = table.avro_schemas().unwrap().value;
            apache_avro::Schema::parse_str(schema).unwrap();
            let field = &serde_json::from_str::<Json>(schema).unwrap()["fields"][0]["type"][1]["fields"][0];
            assert_eq!(field["default"].is_null(), expected.is_null(), "{field}");
            if nullable {
                let message = crate::avro::read(&encoded(&settings, &table, Value::Null, false), 0, schema);
                assert_eq!(
                    &message["after"]["c"],
                    if keep_nulls { &Json::Null } else { &expected },
                    "{ty:?}"
                );
            }
        }
    }
}

#[test]
fn keys_have_debeziums_bytes_and_the_producers_partition() {
    let mut schema = TableSchema::clone(&table(
        "a$b-中",
        &[("n", INT), ("a", INT), ("b", varchar("utf8mb4"))],
        &["b", "a"],
    ));
    schema.keys[0].primary = false;
    schema.keys[0].parts[0].prefix = Some(3);
    let parts = vec![KeyPart {
        column: Some(0),
        prefix: None,
    }];
    schema.keys.insert(
        0,
        Key {
            name: "n".to_owned(),
            primary: false,
            parts,
        },
    );
    let after = &row(&[Value::Null, Value::Int(2), Value::Text("é\t😀".as_bytes())]);
    let routed = |schema: &TableSchema, key_schema| {
        let table = &plan(&schema.clone().into(), &settings(|s| s.key_schema = key_schema));
        let (router, mut key) = (Router::new(PartitionRule::Hash, false), Vec::new());
        let target = router
            .route(&Change::Insert { table, after }, 1_000, &mut key)
            .unwrap();
        (String::from_utf8(key).unwrap(), target)
    };
    let payload = r#"{"b":"é\t\uD83D\uDE00","a":2}"#;
    let fields =
        r#"[{"type":"string","optional":false,"field":"b"},{"type":"int32","optional":false,"field":"a"}]"#;
    let whole = format!(
        r#"{{"schema":{{"type":"struct","fields":{fields},"optional":false,"name":"p-0.shop.a_b-_.Key"}},"payload":{payload}}}"#
    );
    for (key_schema, key) in [(true, whole), (false, payload.to_owned())] {
        let partition = PartitionTarget::One((murmur2(key.as_bytes()) & 0x7fff_ffff) % 1_000);
        assert_eq!(routed(&schema, key_schema), (key, partition));
    }
    schema.keys.pop();
    assert_eq!(routed(&schema, true).0, "");
}
