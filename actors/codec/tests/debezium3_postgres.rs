//! PostgreSQL's values in the dialect `debezium_3`, and those that the other dialects' types lack.
//!
//! Each line of `golden/debezium_3_postgres.jsonl` has a mode, a column, the schema that Debezium 3.5 gave it from PostgreSQL 15,
//! and pairs of the server's text and the value in Debezium's change event.

use std::sync::Arc;

use oms_codec::{
    BinaryMode, Change, ChangeMetadata, DbType, DecimalMode, Dialect, Encoder, Encoding, Format,
    IntervalMode, MessageSettings, PartitionRule, Router, SchemaBlock, TablePlan, TimeMode, postgres_example,
    postgres_notes,
};
use oms_core::{
    CivilDate, ColumnType, Duration, PostgresColumn, PostgresType, PostgresTypeClass, TableSchema, Value,
};
use serde_json::{Value as Json, json};

use crate::{
    avro,
    bed::{decimal, due, int, plan, row, table, varchar},
};

type GoldenLine = (String, PostgresColumn, Json, Vec<(Option<String>, Json)>);

const PLACEHOLDER: &str = "__debezium_unavailable_value";

fn golden() -> impl Iterator<Item = GoldenLine> {
    let lines = include_str!("golden/debezium_3_postgres.jsonl").lines();
    lines.map(|line| serde_json::from_str(line).unwrap())
}

fn settings(mode: &str) -> MessageSettings {
    let mut settings = MessageSettings {
        dialect: Dialect::Debezium3,
        ..MessageSettings::new(Format::Debezium, DbType::Postgresql)
    };
    let modes = &mut settings.debezium;
    modes.times = match mode {
        "strings" => {
            (modes.decimals, modes.binary) = (DecimalMode::String, BinaryMode::Hex);
            modes.intervals = IntervalMode::String;
            TimeMode::Connect
        }
        "iso" => {
            (modes.decimals, modes.binary) = (DecimalMode::Double, BinaryMode::Base64UrlSafe);
            TimeMode::IsoString
        }
        "micros" => TimeMode::Microseconds,
        "nanos" => TimeMode::Nanoseconds,
        "time_micros" => TimeMode::AdaptiveTimeMicroseconds,
        _ => TimeMode::Adaptive,
    };
    settings
}

fn declared(ty: PostgresType) -> PostgresColumn {
    PostgresColumn {
        ty,
        ..PostgresColumn::default()
    }
}

fn built_in(name: &str) -> PostgresColumn {
    declared(PostgresType::built_in(name, -1))
}

fn array_of(mut column: PostgresColumn) -> PostgresColumn {
    column.ty.is_array = true;
    column
}

fn extension(name: &str) -> PostgresColumn {
    declared(PostgresType {
        class: PostgresTypeClass::Extension,
        ..PostgresType::built_in(name, -1)
    })
}

/// A table of the key `id` and the column `c`.
fn with_column(column: PostgresColumn, nullable: bool) -> TableSchema {
    let columns = [("id", int(4, false)), ("c", varchar("utf8mb4"))];
    let mut schema = TableSchema::clone(&table("t", &columns, &["id"]));
    schema.columns[0].declared.postgres = Some(Box::new(built_in("int4")));
    schema.columns[1].declared.postgres = Some(Box::new(column));
    schema.columns[1].nullable = nullable;
    schema
}

fn encoded(settings: &MessageSettings, change: &Change<'_>) -> Vec<u8> {
    let (encoder, mut out) = (Encoder::new(settings.clone()).unwrap(), Vec::new());
    let _ = encoder
        .encode(change, &ChangeMetadata::default(), &mut out)
        .unwrap();
    out
}

fn message(settings: &MessageSettings, change: &Change<'_>) -> Json {
    serde_json::from_slice(&encoded(settings, change)).unwrap()
}

/// The message about an inserted value of `c`, and whether the header of replaced values names it.
fn inserted(settings: &MessageSettings, schema: TableSchema, value: Value<'_>) -> (Json, bool) {
    let (table, after) = (&plan(&Arc::new(schema), settings), &row(&[Value::Int(1), value]));
    let change = Change::Insert { table, after };
    let is_replaced = Encoder::new(settings.clone()).unwrap().replaced(&change) == ["c"];
    (message(settings, &change), is_replaced)
}

fn written(column: PostgresColumn, value: Value<'_>) -> (Json, bool) {
    let (message, is_replaced) = inserted(&settings("default"), with_column(column, true), value);
    (message["payload"]["after"]["c"].clone(), is_replaced)
}

fn text_or_null(text: Option<&str>) -> Value<'_> {
    text.map_or(Value::Null, |text| Value::Text(text.as_bytes()))
}

#[test]
fn schemas_defaults_and_values_are_debeziums() {
    for (mode, column, mut field, values) in golden() {
        let schema = with_column(column.clone(), field["optional"] == true);
        field["field"] = "c".into();
        for (text, value) in values {
            let (ours, _) = inserted(&settings(&mode), schema.clone(), text_or_null(text.as_deref()));
            // As text, because the order of a schema's members decides a key's partition.
            let our_field = ours["schema"]["fields"][1]["fields"][1].to_string();
            assert_eq!(our_field, field.to_string(), "{mode} {column:?}");
            assert_eq!(ours["payload"]["after"]["c"], value, "{mode} {column:?} {text:?}");
        }
    }
}

#[test]
fn every_type_is_valid_avro_also_without_a_value() {
    let settings = MessageSettings {
        encoding: Encoding::Avro,
        ..settings("default")
    };
    for (_, column, _, values) in golden().filter(|line| line.0 == "default") {
        for nullable in [true, false] {
            let table = &plan(&Arc::new(with_column(column.clone(), nullable)), &settings);
            let given = values.iter().map(|(text, _)| text_or_null(text.as_deref()));
            let example = text_or_null(postgres_example(&column.ty));
            for value in given.chain([example, Value::Absent]) {
                let after = &row(&[Value::Int(1), value]);
                let bytes = encoded(&settings, &Change::Insert { table, after });
                let read = avro::read(&bytes, 0, table.avro_schemas().unwrap().value);
                assert_eq!(read["op"], "c", "{column:?}");
            }
        }
    }
}

#[test]
fn parsed_values_equal_their_text() {
    let date = CivilDate {
        year: 2024,
        month: 3,
        day: 5,
    };
    for (name, modifier, value, text) in [
        ("bool", -1, Value::Int(1), "t"),
        ("oid", -1, Value::UInt(4_294_967_295), "4294967295"),
        ("float4", -1, Value::Float(f32::NAN), "NaN"),
        ("float8", -1, Value::Double(0.1), "0.1"),
        ("numeric", -1, Value::Decimal("12.50"), "12.50"),
        ("money", 2, Value::Decimal("-0.05"), "-$0.05"),
        ("money", 0, Value::Decimal("1234"), "$12.34"),
        ("date", -1, Value::Date(date), "2024-03-05"),
        ("time", 3, Value::Time(Duration(37_230_250_000)), "10:20:30.25"),
        ("timestamp", 3, due(), "2024-03-05 10:20:30.5"),
        ("timestamptz", -1, due(), "2024-03-05 10:20:30.5+00"),
        ("bpchar", 8, Value::Text(b"c"), "c   "),
        ("bytea", -1, Value::Bytes(&[0, 255]), "\\x00ff"),
        ("bit", 1, Value::Bit(1), "1"),
        ("bit", 10, Value::Bit(1), "0000000001"),
        ("jsonb", -1, Value::Json("{\"a\": 1}"), "{\"a\": 1}"),
    ] {
        let column = declared(PostgresType::built_in(name, modifier));
        assert_eq!(
            written(column.clone(), value),
            written(column, Value::Text(text.as_bytes())),
            "{name}"
        );
    }
}

#[test]
fn what_debezium_drops_is_sent_or_named() {
    let mood = declared(PostgresType {
        class: PostgresTypeClass::Enum(vec!["ok".into()]),
        ..PostgresType::default()
    });
    let ewkb = "0101000020E6100000000000000000F03F0000000000000040";
    let point = json!({"wkb": "AQEAACDmEAAAAAAAAAAA8D8AAAAAAAAAQA==", "srid": 4326});
    for (column, text, value, is_replaced, note) in [
        (built_in("tsquery"), "'a'", json!("'a'"), false, "leaves out"),
        (
            array_of(built_in("line")),
            "{\"{1,2,3}\"}",
            json!(["{1,2,3}"]),
            false,
            "leaves out",
        ),
        (
            array_of(built_in("interval")),
            "{PT1S,NULL}",
            json!([1_000_000, null]),
            false,
            "array type",
        ),
        (array_of(mood), "{ok,NULL}", Json::Null, true, "NULL element"),
        (built_in("numeric"), "NaN", Json::Null, true, "NaN"),
        (
            array_of(built_in("int4")),
            "{{1,2},{3,4}}",
            json!([1, 2, 3, 4]),
            true,
            "",
        ),
        (array_of(built_in("int4")), "[2:3]={1,2}", json!([1, 2]), true, ""),
        (extension("geometry"), ewkb, point, false, ""),
        (extension("vector"), "[1,2.5]", json!([1.0, 2.5]), false, ""),
    ] {
        let notes =
            postgres_notes(&with_column(column.clone(), true), &settings("default").debezium).concat();
        assert!(
            notes.contains(note) && notes.contains("`c`") != note.is_empty(),
            "{text}: {notes}"
        );
        assert_eq!(
            written(column, Value::Text(text.as_bytes())),
            (value, is_replaced),
            "{text}"
        );
    }
}

#[test]
fn an_unchanged_toast_value_is_the_placeholder() {
    for (column, value) in [
        (built_in("jsonb"), json!(PLACEHOLDER)),
        (
            built_in("bytea"),
            json!("X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="),
        ),
        (
            extension("hstore"),
            json!(json!({ PLACEHOLDER: PLACEHOLDER }).to_string()),
        ),
        (array_of(built_in("text")), json!([PLACEHOLDER])),
        (array_of(built_in("int4")), json!(PLACEHOLDER.as_bytes())),
        (
            array_of(built_in("uuid")),
            json!(["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]),
        ),
        (array_of(built_in("float8")), Json::Null),
    ] {
        assert_eq!(written(column, Value::Absent).0, value);
    }
}

#[test]
fn the_default_identity_gives_debeziums_old_rows() {
    let settings = settings("default");
    assert!(!settings.needs_old_rows());
    let (before, after) = (
        &row(&[Value::Int(1), Value::Absent]),
        &row(&[Value::Int(1), Value::Null]),
    );
    let with_default = PostgresColumn {
        default: Some("5".to_owned()),
        ..built_in("int4")
    };
    for (column, nullable, value) in [
        (built_in("text"), true, Json::Null),
        (built_in("text"), false, json!("")),
        (with_default.clone(), false, json!(5)),
        (with_default, true, json!(5)),
        (built_in("timestamptz"), false, json!("1970-01-01T00:00:00Z")),
        (built_in("timetz"), false, json!("00:00:00Z")),
        (built_in("numeric"), false, json!({"scale": 0, "value": "AA=="})),
        (extension("hstore"), false, json!("{}")),
        (array_of(built_in("int4")), false, json!([])),
    ] {
        let table = &plan(&Arc::new(with_column(column, nullable)), &settings);
        let old_row = |change: Change<'_>| message(&settings, &change)["payload"]["before"].clone();
        assert_eq!(
            old_row(Change::Delete { table, before }),
            json!({"id": 1, "c": value})
        );
        assert_eq!(old_row(Change::Update { table, before, after }), Json::Null);
        assert_eq!(
            old_row(Change::Update {
                table,
                before: after,
                after
            })["id"],
            1
        );
    }
}

#[test]
fn a_deferrable_primary_key_is_the_message_key() {
    let mut settings = settings("default");
    settings.debezium.key_schema = false;
    let mut schema = with_column(built_in("int4"), false);
    schema.keys.clear();
    for (column, place) in schema.columns.iter_mut().zip([1, 0]) {
        column.declared.postgres.as_mut().unwrap().key_part = Some((place, 2));
    }
    let table = &TablePlan::new(Arc::new(schema), &settings, None, &[]).unwrap();
    let (after, mut key) = (&row(&[Value::Int(1), Value::Int(2)]), Vec::new());
    Router::new(PartitionRule::Hash, false)
        .route(&Change::Insert { table, after }, 1, &mut key)
        .unwrap();
    assert_eq!(key, br#"{"c":2,"id":1}"#);
}

fn of_type(ty: ColumnType) -> TableSchema {
    TableSchema::clone(&table("t", &[("id", int(4, false)), ("c", ty)], &["id"]))
}

#[test]
fn the_older_dialects_fit_values_to_their_schema() {
    let (micros, millis) = (
        ColumnType::DateTime { fraction: 6 },
        ColumnType::DateTime { fraction: 3 },
    );
    let (upstream, oms) = (Dialect::Upstream, Dialect::Oms);
    for (dialect, ty, text, value, is_replaced) in [
        (
            upstream,
            micros.clone(),
            "infinity",
            json!(9_223_372_036_825_200_000_i64),
            false,
        ),
        (
            upstream,
            millis,
            "0044-03-15 10:00:00+00 BC",
            json!(-63_517_788_000_000_i64),
            false,
        ),
        (upstream, ColumnType::Date, "12345-01-01", json!(3_789_391), false),
        (upstream, decimal(5, 2), "-1.495", json!("/2o="), true),
        (upstream, decimal(5, 2), "NaN", Json::Null, true),
        (oms, micros, "-infinity", json!(-9_223_372_036_832_400_i64), false),
        (oms, decimal(5, 2), "NaN", json!("NaN"), false),
    ] {
        let plain = MessageSettings {
            dialect,
            ..MessageSettings::new(Format::Debezium, DbType::Postgresql)
        };
        let typed = MessageSettings {
            schema: SchemaBlock::Connect,
            ..plain.clone()
        };
        let (ours, replaced) = inserted(&typed, of_type(ty.clone()), Value::Text(text.as_bytes()));
        assert_eq!(
            (&ours["payload"]["after"]["c"], replaced),
            (&value, is_replaced),
            "{text}"
        );
        // Without a schema the text stays.
        let (ours, _) = inserted(&plain, of_type(ty), Value::Text(text.as_bytes()));
        assert_eq!(ours.get("payload").unwrap_or(&ours)["after"]["c"], text);
    }
    let mysql = MessageSettings {
        schema: SchemaBlock::Connect,
        ..MessageSettings::new(Format::Debezium, DbType::Mysql)
    };
    let (ours, replaced) = inserted(
        &mysql,
        of_type(ColumnType::Date),
        Value::Date(CivilDate::default()),
    );
    assert_eq!((&ours["payload"]["after"]["c"], replaced), (&Json::Null, true));
}

#[test]
fn floats_that_are_not_finite_are_strings_in_every_format() {
    let upstream =
        [Format::Debezium, Format::Canal, Format::Maxwell].map(|format| (format, Dialect::Upstream));
    for (format, dialect) in Format::ALL
        .into_iter()
        .map(|format| (format, Dialect::Oms))
        .chain(upstream)
    {
        let settings = MessageSettings {
            dialect,
            ..crate::bed::settings(format)
        };
        for (ty, value, name) in [
            (ColumnType::Double, Value::Double(f64::NAN), "\"c\":\"NaN\""),
            (
                ColumnType::Float,
                Value::Float(f32::NEG_INFINITY),
                "\"c\":\"-Infinity\"",
            ),
        ] {
            let ours = inserted(&settings, of_type(ty), value).0.to_string();
            assert!(ours.contains(name), "{format:?}: {ours}");
        }
    }
}
