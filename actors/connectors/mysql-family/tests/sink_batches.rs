//! Runs the tests of batches on each release, since their row lists differ.

use std::sync::Arc;

use oms_core::{Value, testing::TableShape};
use oms_mysql_family::sink::MysqlSink;
use oms_testbed::ServerKind;

use super::{MysqlSinkFixture, batches::change, joins, values};

async fn run(kind: ServerKind) {
    let bed = MysqlSinkFixture::start(kind, |endpoint| Arc::new(MysqlSink::new(endpoint))).await;
    let mut samples = [values::common(), values::charsets()].concat();
    match kind {
        ServerKind::MariaDb105 => {}
        ServerKind::MariaDb | ServerKind::MariaDb118 => samples.extend([
            values::sample("UUID", [Value::Text(b"123e4567-e89b-12d3-a456-426655440000")]),
            values::sample("INET6", [Value::Text(b"2001:db8::ff00:42:8329")]),
        ]),
        _ => samples.extend(values::negative_zero().into_iter().chain([values::json()])),
    }

    joins::all(&bed, &samples).await;
    a_refused_join_stops_nothing(&bed).await;
    a_purge_without_an_index_reads_only_the_oldest_rows(&bed).await;
    bed.finish().await;
}

async fn a_purge_without_an_index_reads_only_the_oldest_rows(bed: &MysqlSinkFixture) {
    let (table, claim) = values::narrow(bed, TableShape::Keyless).await;
    let rows = Vec::from_iter((0..20_000).map(|id| TableShape::row(id, None, None)));
    values::import(&*claim, &table, &rows).await.unwrap();
    let mut client = bed.server.client().await.unwrap();
    let mut reads = async || -> u64 {
        let status = client
            .query_strings("SHOW GLOBAL STATUS LIKE 'Handler_read_rnd_next'")
            .await;
        status.unwrap()[0][1].parse().unwrap()
    };

    let before = reads().await;
    let deletes = Vec::from_iter(rows[..50].iter().map(|row| change(Some(row.clone()), None)));
    values::apply(&*claim, &deletes).await.unwrap();
    let read = reads().await - before;
    assert!(read < 15_000, "{read}");
}

/// A server that refuses the join gets single statements.
async fn a_refused_join_stops_nothing(bed: &MysqlSinkFixture) {
    let (table, _) = values::narrow(bed, TableShape::Keyed).await;
    let counted = bed.counted().await;
    let schema = counted.schema(&table.table).await;
    let claim = counted.claim(std::slice::from_ref(&schema)).await;
    let row = |id, u| TableShape::row(id, Some(u), None);
    let inserts = Vec::from_iter((0..20).map(|id| change(None, Some(row(id, 0)))));
    let updates = Vec::from_iter((0..20).map(|id| change(Some(row(id, 0)), Some(row(id, 1)))));
    // The join names the key's index.
    bed.execute(&format!(
        "ALTER TABLE {table} DROP PRIMARY KEY, ADD UNIQUE KEY other (id)"
    ))
    .await;

    let counts = counted.apply(&*claim, &[&inserts, &updates]).await.unwrap();
    assert_eq!((counts.rollbacks, counts.writes), (1, 22));
    let found = counted.rows(&counted.schema(&table.table).await).await;
    assert!(found == Vec::from_iter((0..20).map(|id| row(id, 1))));
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    Box::pin(run(ServerKind::MariaDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_57() {
    Box::pin(run(ServerKind::Mysql57)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_84() {
    Box::pin(run(ServerKind::Mysql84)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_105_long() {
    Box::pin(run(ServerKind::MariaDb105)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_118_long() {
    Box::pin(run(ServerKind::MariaDb118)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_80_long() {
    Box::pin(run(ServerKind::Mysql80)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_97_long() {
    Box::pin(run(ServerKind::Mysql97)).await;
}
