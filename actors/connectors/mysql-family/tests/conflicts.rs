//! Tests conflict resolution on the servers of the MySQL family.

use std::sync::Arc;

use super::{conflict_cases, sink_bed::MysqlSinkFixture};
use oms_mysql_family::sink::MysqlSink;
use oms_testbed::ServerKind;

async fn all(kind: ServerKind) {
    let bed = MysqlSinkFixture::start(kind, |endpoint| Arc::new(MysqlSink::new(endpoint))).await;
    conflict_cases::all(&bed).await;
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    all(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_97() {
    all(ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_57() {
    all(ServerKind::Mysql57).await;
}
