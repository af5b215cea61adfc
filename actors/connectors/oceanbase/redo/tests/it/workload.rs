//! Two transactions with every type of key, and the keys that the log must name for them.

use oms_redo::ColumnValue::{
    self, Bit, Bytes, Date, DateTime, Decimal, Double, Enum, Float, Set, Signed, Time, Timestamp, Unsigned,
    Year,
};
use oms_redo::RowOperation::{self, Delete, Insert, Update};
use oms_redo::{RedoReader, RowKey, TabletId};

/// A column's type, and its literal and value in each of three rows.
pub(crate) type Column = (&'static str, [(&'static str, ColumnValue); 3]);

#[rustfmt::skip]
pub(crate) fn columns() -> Vec<Column> {
    let decimal = |text: &'static str| (text, Decimal(text.to_owned()));
    let bytes = |literal, value: &[u8]| (literal, Bytes(value.to_vec()));
    let date = |literal, year, month, day| (literal, Date { year, month, day });
    let datetime = |literal, (year, month, day), (hour, minute, second), microsecond| {
        (literal, DateTime { year, month, day, hour, minute, second, microsecond })
    };
    vec![
        ("TINYINT", [("-128", Signed(-128)), ("127", Signed(127)), ("0", Signed(0))]),
        ("SMALLINT", [("-32768", Signed(-32768)), ("32767", Signed(32767)), ("-1", Signed(-1))]),
        ("MEDIUMINT", [("-8388608", Signed(-8_388_608)), ("8388607", Signed(8_388_607)), ("0", Signed(0))]),
        ("INT", [("-2147483648", Signed(i32::MIN.into())), ("2147483647", Signed(i32::MAX.into())), ("0", Signed(0))]),
        ("BIGINT", [("-9223372036854775808", Signed(i64::MIN)), ("9223372036854775807", Signed(i64::MAX)), ("-1", Signed(-1))]),
        ("TINYINT UNSIGNED", [("0", Unsigned(0)), ("255", Unsigned(255)), ("128", Unsigned(128))]),
        ("SMALLINT UNSIGNED", [("0", Unsigned(0)), ("65535", Unsigned(65535)), ("32768", Unsigned(32768))]),
        ("MEDIUMINT UNSIGNED", [("0", Unsigned(0)), ("16777215", Unsigned(16_777_215)), ("1", Unsigned(1))]),
        ("INT UNSIGNED", [("0", Unsigned(0)), ("4294967295", Unsigned(u32::MAX.into())), ("1", Unsigned(1))]),
        ("BIGINT UNSIGNED", [("0", Unsigned(0)), ("18446744073709551615", Unsigned(u64::MAX)), ("1", Unsigned(1))]),
        ("FLOAT", [("-1.5", Float(-1.5)), ("0.1", Float(0.1)), ("0", Float(0.0))]),
        ("DOUBLE", [("-1e300", Double(-1e300)), ("0.1", Double(0.1)), ("0", Double(0.0))]),
        ("FLOAT UNSIGNED", [("1.5", Float(1.5)), ("3e38", Float(3e38)), ("0", Float(0.0))]),
        ("DOUBLE UNSIGNED", [("1.5", Double(1.5)), ("1e300", Double(1e300)), ("0", Double(0.0))]),
        ("DECIMAL(9,2)", [decimal("-9999999.99"), decimal("0.5"), decimal("0")]),
        ("DECIMAL(18,0)", [decimal("-1000000000"), decimal("999999999999999999"), decimal("10")]),
        ("DECIMAL(38,20)", [decimal("-0.00000000000000000001"), decimal("100000000000000000"), decimal("0.0000000001")]),
        ("DECIMAL(65,30)", [
            decimal("-99999999999999999999999999999999999.999999999999999999999999999999"),
            decimal("12345678901234567890123456789012345.000000000000000000000000000001"),
            decimal("0"),
        ]),
        ("DECIMAL(12,3) UNSIGNED", [decimal("0.001"), decimal("999999999.999"), decimal("0")]),
        ("DATE", [date("'0001-01-01'", 1, 1, 1), date("'9999-12-31'", 9999, 12, 31), date("'0000-00-00'", 0, 0, 0)]),
        ("DATE", [date("'0000-01-01'", 0, 1, 1), date("'2024-02-29'", 2024, 2, 29), date("'1582-10-10'", 1582, 10, 10)]),
        ("DATE", [date("'0000-02-28'", 0, 2, 28), date("'0000-03-01'", 0, 3, 1), date("'0000-12-30'", 0, 12, 30)]),
        ("DATETIME(6)", [
            datetime("'1969-12-31 23:59:58.000001'", (1969, 12, 31), (23, 59, 58), 1),
            datetime("'9999-12-31 23:59:59.999999'", (9999, 12, 31), (23, 59, 59), 999_999),
            datetime("'0000-00-00 00:00:00'", (0, 0, 0), (0, 0, 0), 0),
        ]),
        ("TIMESTAMP(3) DEFAULT '2000-01-01'", [
            ("'1970-01-01 00:00:01'", Timestamp { micros: 1_000_000 }),
            ("'2038-01-19 03:14:07.125'", Timestamp { micros: 2_147_483_647_125_000 }),
            ("'0000-00-00 00:00:00'", ColumnValue::ZeroTimestamp),
        ]),
        ("TIME(6)", [
            ("'-838:59:59'", Time { micros: -3_020_399_000_000 }),
            ("'01:00:00.000001'", Time { micros: 3_600_000_001 }),
            ("'00:00:00'", Time { micros: 0 }),
        ]),
        ("YEAR", [("1901", Year(1901)), ("2155", Year(2155)), ("0", Year(0))]),
        ("VARCHAR(20) CHARSET utf8mb4", [bytes("'Größe 😀'", "Größe 😀".as_bytes()), bytes("'a '", b"a "), bytes("''", b"")]),
        ("CHAR(5)", [bytes("'a  '", b"a"), bytes("'abcde'", b"abcde"), bytes("''", b"")]),
        ("BINARY(3)", [bytes("x'FF'", &[0xFF, 0, 0]), bytes("'abc'", b"abc"), bytes("''", &[0; 3])]),
        ("VARBINARY(5)", [bytes("x'0080FF00'", &[0, 0x80, 0xFF, 0]), bytes("'a'", b"a"), bytes("''", b"")]),
        ("BIT(64)", [("1", Bit(1)), ("x'FFFFFFFFFFFFFFFF'", Bit(u64::MAX)), ("0", Bit(0))]),
        ("ENUM('a','b','c')", [("'a'", Enum(1)), ("'c'", Enum(3)), ("'b'", Enum(2))]),
        ("SET('p','q','r')", [("'p,r'", Set(5)), ("'q'", Set(2)), ("''", Set(0))]),
    ]
}

/// The tables `kinds`, `bulk` and `other`.
pub(crate) type Tablets = [TabletId; 3];

/// The rows of each transaction that changes the tablets, sorted.
pub(crate) type Changes = Vec<Vec<RowKey>>;

fn sorted(mut rows: Vec<RowKey>) -> Vec<RowKey> {
    rows.sort_by_cached_key(|row| format!("{row:?}"));
    rows
}

/// The changes of the workload. Its second transaction begins by inserting `early_rows`, before the reader's start.
pub(crate) fn expected([kinds, bulk, other]: Tablets, early_rows: i64) -> Changes {
    let of_kinds = |row: usize| RowKey {
        tablet: kinds,
        operation: Insert,
        key: columns()
            .iter()
            .map(|(_, values)| values[row].1.clone())
            .collect(),
    };
    let row = |tablet, operation: RowOperation, id| RowKey {
        tablet,
        operation,
        key: vec![Signed(id)],
    };

    let early = (1..=early_rows).map(|id| row(bulk, Insert, id));
    let late = [row(bulk, Update, 1), row(bulk, Delete, 2), row(other, Insert, 7)];
    vec![
        sorted((0..3).map(of_kinds).collect()),
        sorted(early.chain(late).collect()),
    ]
}

/// Reads up to an SCN. No transaction may have a gap, also none of the server's own.
pub(crate) async fn read(reader: &mut RedoReader, until_scn: u64, tablets: &[TabletId]) -> Changes {
    let mut changes = Vec::new();
    while let Some(transaction) = reader.next(until_scn).await.unwrap() {
        assert_eq!(transaction.gaps, []);
        let rows = transaction.rows().map(Result::unwrap);
        changes.push(sorted(rows.filter(|row| tablets.contains(&row.tablet)).collect()));
    }
    assert_eq!(reader.progress(), until_scn);

    changes.retain(|rows| !rows.is_empty());
    changes
}
