//! Tests that the sink writes values of every type to real servers exactly.

use std::sync::Arc;

use super::{sink_bed::MysqlSinkFixture, values};
use oms_core::{
    ColumnType, Row, RowBuilder, Sink, TableName, TablePair, Value, codes, testing::sink::SinkFixture as _,
};
use oms_mysql_family::{connection::Endpoint, sink::MysqlSink};
use oms_testbed::ServerKind;
use values::{
    changes_together_are_exact, charsets, common, json, large_values, late_owners_write_nothing,
    negative_zero, round_trip, sample,
};

fn mysql(endpoint: Endpoint) -> Arc<dyn Sink> {
    Arc::new(MysqlSink::new(endpoint))
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    let bed = MysqlSinkFixture::start(ServerKind::MariaDb, mysql).await;
    let mut samples = common();
    samples.extend(charsets());
    samples.push(sample(
        "UUID",
        [Value::Text(b"123e4567-e89b-12d3-a456-426655440000")],
    ));
    samples.push(sample("INET6", [Value::Text(b"2001:db8::ff00:42:8329")]));
    samples.push(sample("JSON", [Value::Text(b"{\"b\":1.0,  \"a\":[2.50]}")]));
    round_trip(&bed, &samples).await;
    changes_together_are_exact(&bed).await;
    late_owners_write_nothing(&bed).await;
    let refused = values::convert(&bed, ColumnType::Double, "DOUBLE", Value::Double(-0.0)).await;
    assert_eq!(
        refused.expect_err("MariaDB stores 0").code(),
        codes::dst::VALUE_NOT_REPRESENTABLE
    );
    nothing_is_altered(&bed).await;
    an_empty_enum_excuses_no_other_column(&bed).await;
    large_values(&bed).await;
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_97() {
    let bed = MysqlSinkFixture::start(ServerKind::Mysql97, mysql).await;
    let mut samples = common();
    samples.extend(charsets());
    samples.extend(negative_zero());
    samples.push(json());
    round_trip(&bed, &samples).await;
    changes_together_are_exact(&bed).await;
    late_owners_write_nothing(&bed).await;
    nothing_is_altered(&bed).await;
    an_empty_enum_excuses_no_other_column(&bed).await;
    large_values(&bed).await;
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_57() {
    let bed = MysqlSinkFixture::start(ServerKind::Mysql57, mysql).await;
    let mut samples = common();
    samples.extend(charsets());
    samples.extend(negative_zero());
    round_trip(&bed, &samples).await;
    changes_together_are_exact(&bed).await;
    late_owners_write_nothing(&bed).await;
    nothing_is_altered(&bed).await;
    an_empty_enum_excuses_no_other_column(&bed).await;
    // No 64 MB here: 5.7 refuses (1118) a value above a tenth of its redo log, 96 MB by default.
    bed.finish().await;
}

/// Values that the destination's type would change are refused, by the client or by the server.
async fn nothing_is_altered(bed: &MysqlSinkFixture) {
    let text = |charset: &str| ColumnType::VarChar {
        length: 40,
        charset: charset.into(),
        collation: String::new(),
    };
    let int = ColumnType::Integer {
        bytes: 8,
        unsigned: false,
    };
    let decimal = ColumnType::Decimal {
        precision: 20,
        scale: 5,
        unsigned: false,
    };
    let cases: Vec<(ColumnType, &str, Value<'_>)> = vec![
        (int.clone(), "TINYINT", Value::Int(128)),
        (int, "INT UNSIGNED", Value::Int(-1)),
        (decimal.clone(), "DECIMAL(10,2)", Value::Decimal("1.00500")),
        (decimal, "DECIMAL(10,5)", Value::Decimal("123456.00000")),
        (ColumnType::Double, "FLOAT", Value::Double(0.1)),
        (
            ColumnType::DateTime { fraction: 6 },
            "DATETIME(3)",
            Value::DateTime(micros(1)),
        ),
        (
            ColumnType::Time { fraction: 6 },
            "TIME",
            Value::Time(oms_core::Duration(1)),
        ),
        (
            text("utf8mb4"),
            "VARCHAR(3) CHARACTER SET utf8mb4",
            Value::Text(b"abcd"),
        ),
        (
            text("utf8mb4"),
            "VARCHAR(3) CHARACTER SET utf8mb4",
            Value::Text(b"abc "),
        ),
        (
            text("utf8mb4"),
            "CHAR(10) CHARACTER SET utf8mb4",
            Value::Text(b"abc "),
        ),
        (
            text("utf8mb4"),
            "VARCHAR(10) CHARACTER SET latin1",
            Value::Text("中".as_bytes()),
        ),
        (
            text("utf8mb4"),
            "VARCHAR(10) CHARACTER SET utf8",
            Value::Text("💩".as_bytes()),
        ),
        (
            text("gbk"),
            "VARCHAR(10) CHARACTER SET latin1",
            Value::Text(b"\xD6\xD0"),
        ),
        (
            text("gbk"),
            "VARCHAR(10) CHARACTER SET utf8mb4",
            Value::Text(b"\xD6"),
        ),
        (
            ColumnType::VarBinary { length: 9 },
            "BINARY(4)",
            Value::Bytes(b"abc"),
        ),
        (
            ColumnType::Timestamp { fraction: 0 },
            "TIMESTAMP NULL",
            Value::Timestamp(4_000_000_000_000_000),
        ),
        (
            ColumnType::Enum {
                members: vec!["x".into()],
                charset: "utf8mb4".into(),
                collation: String::new(),
            },
            "ENUM('y')",
            Value::Enum(1),
        ),
    ];
    for (from, to, value) in cases {
        match values::convert(bed, from.clone(), to, value).await {
            Ok(row) => panic!("{from:?} to {to}: {:?} was stored", row.get(1)),
            Err(failure) => assert_eq!(
                failure.code(),
                codes::dst::VALUE_NOT_REPRESENTABLE,
                "{to}: {failure}"
            ),
        }
    }
    // The same values where they fit, converted by the server.
    let stored = |row: Row| format!("{:?}", row.get(1));
    let latin = values::convert(
        bed,
        text("latin1"),
        "VARCHAR(10) CHARACTER SET utf8mb4",
        Value::Text(b"\xE9\x81"),
    )
    .await;
    assert_eq!(
        stored(latin.expect("latin1")),
        stored(one(Value::Text("é\u{81}".as_bytes())))
    );
    let gbk = values::convert(
        bed,
        text("gbk"),
        "VARCHAR(10) CHARACTER SET utf8mb4",
        Value::Text(b"\xD6\xD0"),
    )
    .await;
    assert_eq!(
        stored(gbk.expect("gbk")),
        stored(one(Value::Text("中".as_bytes())))
    );
    let members = |list: &[&str]| ColumnType::Enum {
        members: list.iter().map(|m| (*m).to_owned()).collect(),
        charset: "utf8mb4".into(),
        collation: String::new(),
    };
    let by_label = values::convert(bed, members(&["x", "y"]), "ENUM('y','z','x')", Value::Enum(1)).await;
    assert_eq!(stored(by_label.expect("by label")), stored(one(Value::Enum(3))));
}

fn micros(micros: u32) -> oms_core::CivilDateTime {
    let date = oms_core::CivilDate {
        year: 2024,
        month: 1,
        day: 1,
    };
    oms_core::CivilDateTime {
        date,
        micros,
        ..Default::default()
    }
}

fn one(value: Value<'_>) -> Row {
    RowBuilder::build([Value::Int(1), value].into_iter()).expect("a row")
}

async fn an_empty_enum_excuses_no_other_column(bed: &MysqlSinkFixture) {
    let name = TableName::new("sink_contract", "relaxed");
    bed.execute(&format!(
        "CREATE TABLE {name} (id BIGINT PRIMARY KEY, e ENUM('a'), c CHAR(2))"
    ))
    .await;
    let table = values::load(bed, &name).await;
    let claim = values::claim(bed, TablePair::by_name(table.clone(), table).unwrap()).await;
    let row = |text: &'static [u8]| [values::row(1, [Value::Enum(0), Value::Text(text)].into_iter())];

    let refused = values::import(&*claim, &name, &row(b"abc")).await;
    assert_eq!(refused.unwrap_err().code(), codes::dst::VALUE_NOT_REPRESENTABLE);

    values::import(&*claim, &name, &row(b"ab")).await.unwrap();
    assert_eq!(bed.rows(&name).await, row(b"ab"));
}
