//! Tests the conversion of values from and to the server's text format.

#![allow(clippy::unwrap_used, reason = "tests")]

use oms_core::{Row, RowBuilder, Value};
use proptest::{
    prelude::*,
    test_runner::{Config, RngSeed},
};

use super::*;

fn read(kind: &TypeKind, text: &str) -> Row {
    let mut row = RowBuilder::new();
    row.begin(1);
    push(&mut row, kind, text.as_bytes(), &mut Vec::new());
    row.finish().unwrap()
}

fn numeric(precision: i32, scale: i32) -> TypeKind {
    TypeKind::built_in("numeric", (precision << 16 | scale & 0x7ff) + 4, 2)
}

#[test]
fn texts_become_values_and_texts_again() {
    let free = TypeKind::built_in("numeric", -1, 2);
    let padded = format!("1.5{}", "0".repeat(29));
    for (kind, text, value, back) in [
        (TypeKind::Boolean, "t", Value::Int(1), "t"),
        (numeric(5, 2), "-123.40", Value::Decimal("-123.40"), "-123.40"),
        (numeric(2, -3), "99000", Value::Decimal("99000"), "99000"),
        (numeric(2, 4), "0.0099", Value::Decimal("0.0099"), "0.0099"),
        (free.clone(), "1.50", Value::Decimal(&padded), "1.5"),
        (
            TypeKind::Money { scale: 2 },
            "-$1,234.05",
            Value::Decimal("-1234.05"),
            "-1234.05",
        ),
        (
            TypeKind::Money { scale: 0 },
            "$12.34",
            Value::Decimal("1234"),
            "12.34",
        ),
        (
            TypeKind::Money { scale: 3 },
            "$0.07",
            Value::Decimal("0.007"),
            "0.07",
        ),
        (TypeKind::Padded(4), " a  ", Value::Text(b" a"), " a"),
        (TypeKind::Bit(5), "00101", Value::Bit(5), "00101"),
        (TypeKind::Bytes, "a\\000\\\\", Value::Bytes(b"a\0\\"), "\\x61005c"),
        (
            TypeKind::Array(ArrayElementKind::Integer),
            "{{1,2},{3,NULL}}",
            Value::Json("[[1, 2], [3, null]]"),
            "{{1,2},{3,NULL}}",
        ),
        (
            TypeKind::Array(ArrayElementKind::Text),
            r#"{"NULL",a,"\"\\"}"#,
            Value::Json(r#"["NULL", "a", "\"\\"]"#),
            r#"{"NULL","a","\"\\"}"#,
        ),
        (
            TypeKind::Array(ArrayElementKind::Integer),
            "[0:1]={1,2}",
            Value::Json("\"[0:1]={1,2}\""),
            "[0:1]={1,2}",
        ),
    ] {
        assert_eq!(read(&kind, text).get(0), value, "{text}");
        assert_eq!(to_text(&kind, value).unwrap().unwrap(), back);
    }
    let too_fine = format!("0.{}1", "0".repeat(30));
    for (kind, text) in [
        (free.clone(), "NaN"),
        (free.clone(), "-Infinity"),
        (free.clone(), &too_fine),
        (free, &"9".repeat(36)),
        (TypeKind::Date, "0044-03-15 BC"),
        (TypeKind::Date, "10000-01-01"),
        (TypeKind::Timestamp(6), "infinity"),
        (TypeKind::TimestampTz(6), "0001-01-01 00:00:00+00 BC"),
        (TypeKind::Point, "(NaN,1)"),
        (
            TypeKind::PostGis,
            "0101000080000000000000F03F000000000000F03F000000000000F03F",
        ),
    ] {
        assert_eq!(read(&kind, text).get(0), Value::Text(text.as_bytes()));
        assert_eq!(
            to_text(&kind, Value::Text(text.as_bytes())).unwrap().unwrap(),
            text
        );
    }
    assert_eq!(numeric(78, 0), TypeKind::Text(Some(81)));
}

#[test]
fn geometries_keep_their_srid() {
    for text in [
        "0101000020E6100000000000000000F03F0000000000000040",
        "0101000000000000000000F03F0000000000000040",
    ] {
        let row = read(&TypeKind::PostGis, text);
        assert!(matches!(row.get(0), Value::Geometry(bytes) if bytes.len() == 25));
        assert_eq!(to_text(&TypeKind::PostGis, row.get(0)).unwrap().unwrap(), text);
    }
}

proptest! {
#![proptest_config(Config { rng_seed: RngSeed::Fixed(28), failure_persistence: None, ..Config::default() })]

#[test]
fn any_strings_survive_an_array(items in prop::collection::vec(prop::option::of("[a\"\\\\,{} NUL\\n\\té😀]{0,6}"), 0..5)) {
let kind = TypeKind::Array(ArrayElementKind::Text);
let text = to_text(&kind, Value::Json(&serde_json::to_string(&items).unwrap())).unwrap().unwrap();
let row = read(&kind, &text);
let Value::Json(json) = row.get(0) else { panic!("{text}") };
prop_assert_eq!(serde_json::from_str::<Vec<Option<String>>>(json).unwrap(), items);
}

#[test]
fn any_moment_and_double_survive(micros in -62_135_596_800_000_000i64..253_402_300_799_000_000, bits in any::<u64>()) {
let moment = Value::DateTime(oms_core::CivilDateTime::from_epoch_micros(micros).unwrap());
let double = Value::Double(Some(f64::from_bits(bits)).filter(|d| !d.is_nan()).unwrap_or(f64::INFINITY));
for (kind, value) in [(TypeKind::TimestampTz(6), moment), (TypeKind::Timestamp(6), moment), (TypeKind::Double, double)] {
let row = read(&kind, &to_text(&kind, value).unwrap().unwrap());
prop_assert_eq!(row.get(0), value);
}
}
}
