//! The connector against PostgreSQL.
#![allow(clippy::unwrap_used, reason = "tests")]

mod capture;
mod login;
mod sink_contract;
mod source_contract;

use std::sync::Arc;

use oms_connector::{Connector as _, SourceOptions};
use oms_core::{CapturedTables, Secret, Source, TableName};
use oms_postgres::PostgresConnector;
use oms_proto::v1::Connection;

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
