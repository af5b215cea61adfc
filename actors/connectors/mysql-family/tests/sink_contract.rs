//! Runs the sink contract tests on real servers.

use std::sync::Arc;

use super::sink_bed::MysqlSinkFixture;
use oms_core::{Sink, testing::sink};
use oms_mysql_family::{connection::Endpoint, sink::MysqlSink};
use oms_testbed::{ServerKind, ServerOptions};

fn mysql(endpoint: Endpoint) -> Arc<dyn Sink> {
    Arc::new(MysqlSink::new(endpoint))
}

/// While a statement with an emoji runs, MySQL 9.7 fails queries of `information_schema.processlist`.
async fn mysql_97_without_process_table() -> MysqlSinkFixture {
    let bed = MysqlSinkFixture::start(ServerKind::Mysql97, mysql).await;
    let mut client = bed.server.client().await.unwrap();
    tokio::spawn(async move { client.query_drop("DO SLEEP(3600), '🙂'").await });
    bed
}

async fn hold(bed: MysqlSinkFixture) {
    sink::run_all(&bed).await;
    bed.finish().await;
}

async fn hold_when_frozen(bed: MysqlSinkFixture) {
    sink::a_claim_ends_what_stands_still_anywhere(&bed).await;
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_owner_of_mariadb() {
    hold_when_frozen(MysqlSinkFixture::start(ServerKind::MariaDb, mysql).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_owner_of_mysql_97_long() {
    hold_when_frozen(mysql_97_without_process_table().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    hold(MysqlSinkFixture::start(ServerKind::MariaDb, mysql).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_97() {
    hold(mysql_97_without_process_table().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_57() {
    hold(MysqlSinkFixture::start(ServerKind::Mysql57, mysql).await).await;
}

/// A destination that logs statements refuses READ COMMITTED, and warns of every LIMIT.
#[tokio::test(flavor = "multi_thread")]
async fn mysql_57_with_a_statement_log() {
    let options = ServerOptions::source().set("binlog_format", "STATEMENT");
    hold(MysqlSinkFixture::start_with(ServerKind::Mysql57, options, mysql).await).await;
}
