//! Tests values of every type, written to real servers by LOAD DATA or in bulk where that is exact.

use std::sync::Arc;

use super::{sink_bed::MysqlSinkFixture, values};
use oms_core::{Row, RowBuilder, Sink, TableName, TablePair, Value, codes, testing::sink::SinkFixture};
use oms_mysql_family::{connection::Endpoint, sink::MysqlSink};
use oms_testbed::ServerKind;
use values::{Sample, charsets, common, import, negative_zero, sample};

fn mysql(endpoint: Endpoint) -> Arc<dyn Sink> {
    Arc::new(MysqlSink::new(endpoint))
}

/// The status counter that shows that a text was loaded.
const LOAD_COUNTER: &str = "Com_load";
/// The status counter that shows that a statement was prepared, to insert rows in bulk.
const IN_BULK: &str = "Com_stmt_prepare";

/// How often the server has done this.
async fn times(bed: &MysqlSinkFixture, done: &str) -> u64 {
    let mut client = bed.server.client().await.expect("connect");
    let status = client
        .query_strings(&format!("SHOW GLOBAL STATUS LIKE '{done}'"))
        .await
        .expect("status");
    status[0][1].parse().expect("a number")
}

fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    rows
}

fn row(id: i64, value: Value<'_>) -> Row {
    RowBuilder::build([Value::Int(id), value].into_iter()).expect("a row")
}

/// Each type in a table of its own, so that one that is not loaded does not keep the others from it. Says how many
/// tables were written in this way.
async fn each_type(bed: &MysqlSinkFixture, samples: &[Sample], way: &str) -> usize {
    let name = TableName::new("sink_contract", "one");
    let mut loaded = 0;
    for sample in samples {
        bed.execute(&format!("DROP TABLE IF EXISTS {name}")).await;
        bed.execute(&format!(
            "CREATE TABLE {name} (id BIGINT NOT NULL PRIMARY KEY, c {} NULL)",
            sample.ty
        ))
        .await;
        let schema = values::load(bed, &name).await;
        let pair = TablePair::by_name(schema.clone(), schema).expect("the same definition");
        let claim = values::claim(bed, pair).await;
        let values = sample.values.iter().copied().chain([Value::Null]);
        let rows: Vec<Row> = (0..).zip(values).map(|(id, value)| row(id, value)).collect();
        let before = times(bed, way).await;
        import(claim.as_ref(), &name, &rows).await.expect(sample.ty);
        loaded += usize::from(times(bed, way).await > before);
        let found = bed.rows(&name).await;
        assert!(found == sorted(rows.clone()), "{}: {found:?}", sample.ty);
    }
    loaded
}

/// Rows that are there already are replaced, as by statements.
async fn rows_that_are_there(bed: &MysqlSinkFixture) {
    let name = TableName::new("sink_contract", "one");
    bed.execute(&format!("DROP TABLE IF EXISTS {name}")).await;
    bed.execute(&format!(
        "CREATE TABLE {name} (id BIGINT NOT NULL PRIMARY KEY, c INT NULL)"
    ))
    .await;
    let schema = values::load(bed, &name).await;
    let pair = TablePair::by_name(schema.clone(), schema).expect("the same definition");
    let claim = values::claim(bed, pair).await;
    let rows = |from: i64, value: i64| -> Vec<Row> {
        (from..from + 20).map(|id| row(id, Value::Int(value))).collect()
    };
    import(claim.as_ref(), &name, &rows(0, 1))
        .await
        .expect("the first");
    bed.execute("DELETE FROM omsnode_meta.receipt_v1").await;
    import(claim.as_ref(), &name, &rows(10, 2))
        .await
        .expect("some again");
    let mut wanted = rows(0, 1);
    wanted.truncate(10);
    wanted.extend(rows(10, 2));
    assert_eq!(bed.rows(&name).await, sorted(wanted));
}

/// A number that the destination's column does not hold is refused, and the rows beside it are not written either.
async fn a_number_that_does_not_fit(bed: &MysqlSinkFixture) {
    let name = TableName::new("sink_contract", "one");
    let mut schemas = Vec::new();
    for ty in ["BIGINT", "TINYINT UNSIGNED"] {
        bed.execute(&format!("DROP TABLE IF EXISTS {name}")).await;
        bed.execute(&format!(
            "CREATE TABLE {name} (id BIGINT NOT NULL PRIMARY KEY, c {ty} NULL)"
        ))
        .await;
        schemas.push(values::load(bed, &name).await);
    }
    let pair = TablePair::by_name(schemas[0].clone(), schemas[1].clone()).expect("the same names");
    let claim = values::claim(bed, pair).await;
    for wrong in [-1, 256] {
        let rows = [row(1, Value::Int(255)), row(2, Value::Int(wrong))];
        let refused = import(claim.as_ref(), &name, &rows)
            .await
            .expect_err("a wrong number");
        assert_eq!(refused.code(), codes::dst::VALUE_NOT_REPRESENTABLE, "{refused}");
        assert!(bed.rows(&name).await.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    let bed = MysqlSinkFixture::start(ServerKind::MariaDb, mysql).await;
    let mut samples = common();
    samples.push(sample("INET6", [Value::Text(b"2001:db8::ff00:42:8329")]));
    samples.push(sample("JSON", [Value::Text(b"{\"b\":1.0,  \"a\":[2.50]}")]));
    let in_bulk = each_type(&bed, &samples, IN_BULK).await;
    assert!(
        in_bulk >= samples.len() * 2 / 3,
        "{in_bulk} of {} types",
        samples.len()
    );
    // Text that is not UTF-8 would be converted as a parameter.
    assert!(each_type(&bed, &charsets(), LOAD_COUNTER).await > 0);
    // Many servers take no files.
    bed.execute("SET GLOBAL local_infile = OFF").await;
    assert_eq!(each_type(&bed, &samples, IN_BULK).await, in_bulk);
    rows_that_are_there(&bed).await;
    a_number_that_does_not_fit(&bed).await;
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_97() {
    let bed = MysqlSinkFixture::start(ServerKind::Mysql97, mysql).await;
    let mut client = bed.server.client().await.expect("connect");
    client
        .query_drop("SET GLOBAL local_infile = 1")
        .await
        .expect("the server may be told to take texts");
    let mut samples = common();
    samples.extend(charsets());
    samples.extend(negative_zero());
    samples.push(values::json());
    let loaded = each_type(&bed, &samples, LOAD_COUNTER).await;
    assert!(
        loaded >= samples.len() * 2 / 3,
        "{loaded} of {} types",
        samples.len()
    );
    rows_that_are_there(&bed).await;
    a_number_that_does_not_fit(&bed).await;
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_57() {
    let bed = MysqlSinkFixture::start(ServerKind::Mysql57, mysql).await;
    let mut samples = common();
    samples.extend(charsets());
    samples.extend(negative_zero());
    let loaded = each_type(&bed, &samples, LOAD_COUNTER).await;
    assert!(
        loaded >= samples.len() * 2 / 3,
        "{loaded} of {} types",
        samples.len()
    );
    rows_that_are_there(&bed).await;
    a_number_that_does_not_fit(&bed).await;
    bed.finish().await;
}
