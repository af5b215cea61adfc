//! Tests parsing against messages that others wrote. They are not part of the repository: `OMSNODE_TICDC_SAMPLES` names their directory, by
//! default `../shared/samples` beside it. Without them these tests fail, and `deploy/test` reports them as skipped.

use std::path::{Path, PathBuf};

use super::*;

fn samples() -> PathBuf {
    let usual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/samples");
    let samples = std::env::var_os("OMSNODE_TICDC_SAMPLES").map_or(usual, PathBuf::from);
    assert!(
        samples.is_dir(),
        "no samples of TiCDC in {samples:?}: set OMSNODE_TICDC_SAMPLES"
    );
    samples
}

fn text<'i>(image: &'i Option<RowImage>, column: &str) -> Option<&'i [u8]> {
    image.as_ref().unwrap()[column].as_deref()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs TiCDC's samples")]
fn samples_of_the_makers_pin_the_framing() {
    let samples = samples();
    let message = |kind: &str, number: u8| {
        let read =
            |part| std::fs::read(samples.join(format!("tiflow-open-protocol/{part}/{kind}_{part}_{number}")));
        (read("key").unwrap(), read("value").unwrap())
    };
    let read = |kind, number| {
        let (key, value) = message(kind, number);
        events(&key, &value, &TimeZone::UTC)
    };
    let marks: Vec<_> = read("rts", 1)
        .unwrap()
        .into_iter()
        .map(|e| (e.tso, e.body))
        .collect();
    assert_eq!(marks, [1, 2, 3].map(|tso| (tso, EventBody::Resolved)));
    let statement = |tso, name: &str| Event {
        tso,
        body: EventBody::Ddl {
            table: TableName::new("a", "b"),
            statement: format!("create table {name}"),
        },
    };
    assert_eq!(read("ddl", 0).unwrap(), [statement(1, "a")]);
    assert_eq!(
        read("ddl", 1).unwrap(),
        [statement(1, "a"), statement(2, "b"), statement(3, "c")]
    );
    for kind in ["rts", "ddl", "row"] {
        assert_eq!(read(kind, 2).unwrap(), []);
    }
    let (key, value) = message("row", 1);
    let rows = open::batch(&key, &value).unwrap();
    let keys: Vec<_> = rows
        .iter()
        .map(|(k, _)| (k.ts, k.kind, k.table.as_str()))
        .collect();
    assert_eq!(keys, [(1, 1, "b"), (2, 1, "b"), (3, 1, "b"), (4, 1, "c")]);
    assert!(rows[3].1.ends_with(br#""cc"}}}"#));
    // The sample's rows predate column flags.
    assert!(read("row", 0).unwrap_err().detail().contains("before 4.0.5"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs TiCDC's samples")]
fn samples_of_tibigdata_pin_the_type_codes() {
    let samples = samples();
    let value = std::fs::read(samples.join("tibigdata/row.json")).unwrap();
    let row = open::row(
        TableName::new("d", "t"),
        &value,
        false,
        &parse_zone("+08:00").unwrap(),
    )
    .unwrap();
    for (column, wanted) in [
        ("c4", "153.123"),
        ("c7", "1973-12-30 07:30:00.000000"),
        ("c11", "23:59:59"),
        ("c12", "2015-12-20 23:58:58"),
        ("c13", "1970"),
        ("c15", "测试"),
        ("c16", "81"),
        ("c17", r#"{"key1": "value1"}"#),
        ("c18", "129012.1230000"),
        ("c20", "3"),
        ("c21", "测试text"),
    ] {
        assert_eq!(text(&row.after, column), Some(wanted.as_bytes()), "{column}");
    }
    assert_eq!((text(&row.after, "c6"), text(&row.after, "c27")), (None, None));
    // The sample has no flags, so its binary string arrives as text.
    let escaped = std::str::from_utf8(text(&row.after, "c25").unwrap()).unwrap();
    assert_eq!(go_string::unescape(escaped).unwrap(), b"\x89PNG\r\n\x1a\n");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs TiCDC's samples")]
fn samples_of_canal_json_need_the_extension_and_are_read_with_it() {
    let samples = samples();
    let read = |name: &str| {
        let plain =
            std::fs::read_to_string(samples.join(format!("cdcfresh-canal-json/{name}.json"))).unwrap();
        let refusal = events(b"", plain.as_bytes(), &TimeZone::UTC).unwrap_err();
        assert!(
            refusal.detail().contains("enable-tidb-extension=true"),
            "{refusal}"
        );
        let extended = plain.replacen('{', r#"{"_tidb":{"commitTs":468283278678556673},"#, 1);
        let event = events(b"", extended.as_bytes(), &TimeZone::UTC)
            .unwrap()
            .remove(0);
        assert_eq!(event.tso, 468_283_278_678_556_673);
        event.body
    };
    for (name, before, after) in [
        ("insert", None, Some("10")),
        ("update", Some("10"), Some("11")),
        ("delete", Some("11"), None),
    ] {
        let EventBody::Row(row) = read(name) else {
            panic!("{name}")
        };
        let value =
            |image: Option<RowImage>| image.map(|i| String::from_utf8(i["value"].clone().unwrap()).unwrap());
        assert_eq!(
            (&row.table, row.may_move),
            (&TableName::new("demo", "readings"), false)
        );
        assert_eq!(
            (value(row.before).as_deref(), value(row.after).as_deref()),
            (before, after)
        );
    }
    for (name, wanted) in [("ddl_create", "readings"), ("ddl_query", "")] {
        let EventBody::Ddl { table, statement } = read(name) else {
            panic!("{name}")
        };
        assert!(table.table == wanted && statement.starts_with("CREATE "));
    }
}
