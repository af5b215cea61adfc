//! Tests the decoding of captured TiCDC records.

use oms_core::{CivilDate, CivilDateTime, Duration};
use proptest::prelude::*;

use super::*;

const OPEN: &str = include_str!("../../../fuzz/seeds/open");
const CANAL: &str = include_str!("../../../fuzz/seeds/canal");
const DDL: &str = include_str!("../../../fuzz/seeds/ddl");

/// Two lines are key and value of an event of the open protocol; one line is canal-json.
fn decode(message: &str) -> Result<Vec<LogEvent>, Failure> {
    let framed = |part: &str| [&(part.len() as u64).to_be_bytes(), part.as_bytes()].concat();
    match message.split_once('\n') {
        Some((key, value)) => decode_any(&[&1u64.to_be_bytes(), &framed(key)[..]].concat(), &framed(value)),
        None => decode_any(b"", message.as_bytes()),
    }
}

fn changes(message: &str) -> Vec<(Option<Row>, Option<Row>)> {
    let change = |event| match event {
        LogEvent::Row(change) => Some((change.before, change.after)),
        _ => None,
    };
    decode(message).unwrap().into_iter().filter_map(change).collect()
}

#[test]
fn both_protocols_give_every_type_exactly_and_split_a_change_of_the_key() {
    let last = CivilDateTime::from_epoch_micros(253_402_300_799_999_999).unwrap();
    let mut wanted = vec![
        Value::Int(-9_007_199_254_740_993),
        Value::UInt(u64::MAX),
        Value::Decimal("-12.5000"),
        Value::Float(f32::MAX),
        Value::Double(f64::from_bits(0x000f_ffff_ffff_ffff)),
        Value::Bit(u64::MAX),
        Value::Year(2155),
        Value::Date(CivilDate::default()),
        Value::Time(Duration(-3_020_399_000_001)),
        Value::DateTime(last),
        // Summer time, two hours ahead.
        Value::Timestamp(1_719_792_000_500_000),
        Value::Text("a\\n<é😀".as_bytes()),
        Value::Text("é".as_bytes()),
        Value::Bytes(b"\x89\xc2\xad\""),
        Value::Bytes(b"\0\xff"),
        Value::Enum(2),
        Value::Json(r#"{"k": [1, 2]}"#),
    ];
    let after = RowBuilder::build(wanted.iter().copied()).unwrap();
    wanted[0] = Value::Int(1);
    let before = RowBuilder::build(wanted.iter().copied()).unwrap();
    for message in [OPEN, CANAL] {
        assert_eq!(
            changes(message),
            [(Some(before.clone()), None), (None, Some(after.clone()))]
        );
    }
    // Without a primary key every update may move its row; one that does not stays an update.
    let same_key = CANAL
        .replace(r#"["a"]"#, "null")
        .replace(r#"[{"a":"1"}]"#, "[{}]");
    assert_eq!(changes(&same_key), [(Some(after.clone()), Some(after))]);
}

#[test]
fn the_definition_says_which_strings_have_escapes_whatever_the_flags_say() {
    let stale = |message: &str| {
        let stale = message
            .replace(r#""l":{"t":254,"f":64"#, r#""l":{"t":254,"f":65"#)
            .replace(r#""n":{"t":254,"f":65"#, r#""n":{"t":254,"f":0"#);
        assert_ne!(stale, message);
        stale
    };
    let (update, _) = OPEN.split_once(r#","p":{"a""#).unwrap();
    let insert = format!("{update}}}");
    let delete = insert.replace(r#"{"u":"#, r#"{"d":"#);
    let with_old = |old: &str| format!(r#"{update},"p":{{"n":{{"t":254,"f":65,"v":"{old}"}}}}}}"#);

    for message in [OPEN, &insert, &delete] {
        assert_eq!(changes(&stale(message)), changes(message), "{message}");
    }
    for (old, wanted) in [(r"\\xffabc", b"\xffabc"), ("abcd", b"abcd")] {
        let [(Some(before), Some(after))] = &changes(&stale(&with_old(old)))[..] else {
            panic!()
        };
        assert_eq!(before.get(13), Value::Bytes(wanted));
        assert_eq!(after.get(13), Value::Bytes(b"\x89\xc2\xad\""));
    }
}

#[test]
fn a_timestamp_in_the_repeated_hour_is_not_guessed() {
    let zone = crate::capture::message::parse_zone("Europe/Berlin").unwrap();
    for (time, wanted) in [
        ("2024-10-27 02:30:00", None),
        ("2024-10-27 03:30:00", Some("2024-10-27 02:30:00")),
    ] {
        let message = CANAL.replace("2024-07-01 02:00:00", time);
        let event = crate::capture::message::events(b"", message.as_bytes(), &zone)
            .unwrap()
            .remove(0);
        let crate::capture::message::EventBody::Row(row) = event.body else {
            panic!()
        };
        assert_eq!(row.is_incomplete, wanted.is_none());
        let wanted = wanted.map(|utc| Some(format!("{utc}.500000").into_bytes()));
        assert_eq!(row.after.unwrap().remove("k"), wanted);
    }
}

#[test]
fn defaults_that_ticdc_61_sends_as_text_give_the_values_of_ticdc_8() {
    let open = |old: &str| {
        OPEN.replace(
            r#""p":{"a":{"t":8,"h":true,"f":10,"v":1}}"#,
            &format!(r#""p":{{{old}}}"#),
        )
    };
    let canal = |old: &str| CANAL.replace(r#"[{"a":"1"}]"#, &format!("[{{{old}}}]"));
    let typed = changes(&open(
        r#""b":{"t":8,"f":192,"v":5},"e":{"t":5,"f":64,"v":-1.5},"f":{"t":16,"f":192,"v":258},"g":{"t":13,"f":64,"v":2001},"p":{"t":247,"f":64,"v":1}"#,
    ));
    let [(Some(before), Some(_))] = &typed[..] else {
        panic!()
    };
    assert_eq!((before.get(5), before.get(15)), (Value::Bit(258), Value::Enum(1)));
    for message in [
        open(
            r#""b":{"t":8,"f":192,"v":"5"},"e":{"t":5,"f":64,"v":"-1.5"},"f":{"t":16,"f":192,"v":"\u0001\u0002"},"g":{"t":13,"f":64,"v":"2001"},"p":{"t":247,"f":64,"v":"x"}"#,
        ),
        canal(r#""b":"5","e":"-1.5","f":"\u0001\u0002","g":"2001","p":"x""#),
    ] {
        assert_eq!(changes(&message), typed);
    }
}

#[test]
fn values_of_other_tables_are_not_parsed() {
    let message = CANAL.replace("2024-07-01", "no date");
    let read = |wanted: bool| {
        crate::capture::message::events_of(b"", message.as_bytes(), &jiff::tz::TimeZone::UTC, &|_| wanted)
    };
    assert!(read(true).is_err());
    assert_eq!(read(false).unwrap().len(), 1);
}

#[test]
fn a_delete_needs_only_its_key() {
    let key = r#"{"ts":1,"scm":"d","tbl":"t","t":1}"#;
    let deleted = changes(&format!("{key}\n{}", r#"{"d":{"a":{"t":8,"f":10,"v":5}}}"#));
    let [(Some(before), None)] = &deleted[..] else {
        panic!()
    };
    assert_eq!((before.get(0), before.get(1)), (Value::Int(5), Value::Absent));
}

#[test]
fn a_statement_about_the_table_is_given_and_another_is_passed() {
    assert!(matches!(&decode(DDL).unwrap()[..], [LogEvent::Ddl(ddl)] if ddl.statement.starts_with("RENAME")));
    assert!(matches!(
        &decode(&DDL.replace("`t`", "`s`")).unwrap()[..],
        [LogEvent::Heartbeat { .. }]
    ));
}

#[test]
fn what_does_not_fit_stops_without_its_values() {
    let (foreign, differs) = (codes::tidb::FOREIGN_MESSAGE, codes::schema::DEFINITION_DIFFERS);
    for (message, code, phrase) in [
        ("secret".to_owned(), foreign, "neither"),
        (r#"{"payload":{"op":"secret"}}"#.to_owned(), foreign, "neither"),
        (OPEN.replace(r#"{"u""#, "\u{4}\"Msecret"), foreign, "compression"),
        (OPEN.replace("2155", r#""secret""#), foreign, "column's type"),
        (OPEN.replace(r#""t":13"#, r#""t":99"#), foreign, "unknown type"),
        (OPEN.replace(r#""t":1}"#, r#""t":4}"#), foreign, "unknown type"),
        (CANAL.replace("UPDATE", "MERGE"), foreign, "unknown type"),
        (CANAL.replace("2155", "secret"), differs, "column `g`"),
        (OPEN.replace(r#""q":"#, r#""z":"#), differs, "column `z`"),
        (CANAL.replace(r#""g":"2155","#, ""), differs, "lacks column `g`"),
    ] {
        let failure = decode(&message).unwrap_err();
        let text = failure.to_string();
        assert!(
            failure.code() == code && text.contains(phrase) && !text.contains("secret"),
            "{text}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn damaged_messages_give_whole_rows_or_a_coded_error(
        message in prop::sample::select(vec![OPEN, CANAL, DDL]),
        edits in prop::collection::vec((any::<prop::sample::Index>(), 0usize..3, r#"[-0-9e.:"\\ux{}é ]{0,3}"#), 1..4),
    ) {
        let mut chars: Vec<char> = message.chars().collect();
        for (at, removed, inserted) in edits {
            let at = at.index(chars.len() - 2);
            chars.splice(at..at + removed, inserted.chars());
        }
        match decode(&String::from_iter(chars)) {
            Ok(events) => {
                for event in events {
                    let LogEvent::Row(change) = event else { continue };
                    prop_assert!(change.before.iter().chain(&change.after).all(|row| row.len() == 17));
                }
            }
            Err(e) => prop_assert!([codes::tidb::FOREIGN_MESSAGE, codes::schema::DEFINITION_DIFFERS].contains(&e.code())),
        }
    }
}
