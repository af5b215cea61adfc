//! The connector against PostgreSQL.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../../mysql-family/tests/sink_bed/batches.rs"]
mod batches;
mod capture;
mod concurrent_ddl;
#[path = "../../mysql-family/tests/filter_bed.rs"]
mod filter_bed;
mod key_ranges;
mod login;
mod net_changes;
mod page_ranges;
mod plain_copy;
mod poolers;
mod side_effects;
mod sink_contract;
mod source_contract;
mod source_filters;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use oms_connector::{Connector as _, SourceOptions};
use oms_core::{CapturedTables, Secret, Source, TableName};
use oms_postgres::PostgresConnector;
use oms_proto::v1::Connection;
use oms_testbed::PostgresClient;

/// Asks until the query's first value is true.
async fn until(client: &PostgresClient, query: &str) {
    let end = Instant::now() + Duration::from_secs(60);
    while client.query_one(query).await.unwrap() != "t" {
        assert!(Instant::now() < end, "never true: {query}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The options of a project's Store.
fn options(project: &str, tables: impl IntoIterator<Item = TableName>) -> SourceOptions {
    SourceOptions {
        project: Some(project.parse().unwrap()),
        tables: CapturedTables::these(tables),
        ..SourceOptions::default()
    }
}

fn source(connection: &Connection, password: &str, options: SourceOptions) -> Arc<dyn Source> {
    let database = PostgresConnector
        .open(connection, &Secret::new(password).into())
        .unwrap();
    database.as_source().unwrap().source(options).unwrap()
}
