//! Runs the source contract tests on PostgreSQL.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    Row, Source, TableName, Value,
    testing::{
        SourceChange, SourceTable,
        source::{SourceFixture, run_all},
    },
};
use oms_testbed::{Postgres, PostgresClient};
use parking_lot::Mutex;

struct PostgresSourceFixture {
    server: Postgres,
    sql: PostgresClient,
    tables: Mutex<Vec<TableName>>,
    source: Mutex<Option<Arc<dyn Source>>>,
}

fn values(row: &Row) -> String {
    let literal = |value| match value {
        Value::Int(number) => number.to_string(),
        Value::Text(text) => format!("'{}'", std::str::from_utf8(text).unwrap()),
        _ => "NULL".to_owned(),
    };
    row.iter().map(literal).collect::<Vec<_>>().join(", ")
}

fn statement(change: &SourceChange) -> String {
    let table = format!("{}.{}", change.table.database, change.table.table);
    let one = |row| {
        format!(
            "ctid = (SELECT ctid FROM {table} WHERE (id, u, t) IS NOT DISTINCT FROM ({}) LIMIT 1)",
            values(row)
        )
    };
    match (&change.before, &change.after) {
        (None, Some(after)) => format!("INSERT INTO {table} VALUES ({});", values(after)),
        (Some(before), Some(after)) => format!(
            "UPDATE {table} SET (id, u, t) = ({}) WHERE {};",
            values(after),
            one(before)
        ),
        (Some(before), None) => format!("DELETE FROM {table} WHERE {};", one(before)),
        (None, None) => panic!("a change without rows"),
    }
}

impl PostgresSourceFixture {
    /// A publication's tables are fixed, so each new table gets a new one, with a new slot.
    async fn publish(&self) {
        let options = crate::options("p_contract", self.tables.lock().clone());
        let source = crate::source(&self.server.connection(), self.server.password(), options);
        source.release().await.unwrap();
        source.prepare().await.unwrap();
        *self.source.lock() = Some(source);
    }

    async fn run(&self, changes: &[SourceChange], end: &str) {
        self.sql
            .execute(&format!(
                "BEGIN; {} {end}",
                changes.iter().map(statement).collect::<String>()
            ))
            .await
            .unwrap();
    }
}

#[async_trait]
impl SourceFixture for PostgresSourceFixture {
    fn source(&self) -> Arc<dyn Source> {
        self.source.lock().clone().unwrap()
    }

    async fn create_table(&self, table: &SourceTable) {
        let name = format!("{}.{}", table.name.database, table.name.table);
        let key = if table.key.is_empty() {
            String::new()
        } else {
            format!(", PRIMARY KEY ({})", table.key.join(", "))
        };
        self.sql.execute(&format!("CREATE TABLE {name} (id bigint NOT NULL, u int, t varchar(40){key}); ALTER TABLE {name} REPLICA IDENTITY FULL")).await.unwrap();
        self.tables.lock().push(table.name.clone());
        self.publish().await;
    }

    async fn commit(&self, changes: &[SourceChange]) {
        self.run(changes, "COMMIT").await;
    }

    async fn roll_back(&self, changes: &[SourceChange]) {
        self.run(changes, "ROLLBACK").await;
    }

    async fn purge(&self) {
        self.publish().await;
    }
}

async fn keeps_the_contract(release: u32) {
    let server = Postgres::start(release, &[]).await.unwrap();
    let sql = server.client().await.unwrap();
    sql.execute("CREATE SCHEMA source_contract").await.unwrap();
    run_all(&PostgresSourceFixture {
        server,
        sql,
        tables: Mutex::default(),
        source: Mutex::default(),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_keeps_the_contract() {
    keeps_the_contract(Postgres::USUAL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_10_keeps_the_contract_long() {
    keeps_the_contract(10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_18_keeps_the_contract_long() {
    keeps_the_contract(18).await;
}
