//! Compares the versions of a row in the log with what its writer selected after each statement.

use std::sync::Arc;

use oms_redo::{ReaderConfig, RedoReader, StoredType, TabletId};
use oms_testbed::Client;

use crate::logged_versions::{MISSING, UNCHANGED, Version, read_versions};
use crate::tenant::{Tenant, current_scn};

const BODY: usize = 2;
const DOCUMENT: usize = 3;

/// The table `versions`, which has at most one row, and a reader of its log.
pub(crate) struct Table<'c> {
    pub(crate) client: &'c mut Client,
    reader: RedoReader,
    pub(crate) tablet: TabletId,
    pub(crate) types: Vec<StoredType>,
}

impl<'c> Table<'c> {
    pub(crate) async fn create(
        client: &'c mut Client,
        tenant: Arc<Tenant>,
        tenant_id: u64,
        options: &str,
    ) -> Self {
        // With its further columns, a row has several clusters.
        let further: String = (0..40).map(|number| format!(", c{number} INT")).collect();
        let create = format!(
            "CREATE TABLE versions (id INT PRIMARY KEY, n INT, body LONGTEXT, document JSON{further}) {options}"
        );
        let statements = [
            "DROP DATABASE IF EXISTS redo_log",
            "CREATE DATABASE redo_log",
            "USE redo_log",
            "SET ob_query_timeout = 300000000",
            create.as_str(),
        ];
        client.run_all(&statements).await.unwrap();

        let query = "SELECT t.tablet_id, c.data_type FROM oceanbase.__all_table t \
                     JOIN oceanbase.__all_database d ON d.database_id = t.database_id \
                     JOIN oceanbase.__all_column c ON c.table_id = t.table_id \
                     WHERE d.database_name = 'redo_log' AND t.table_name = 'versions' ORDER BY c.column_id";
        let columns = client.query_strings(query).await.unwrap();
        let types = columns.iter().map(|column| StoredType {
            number: column[1].parse().unwrap(),
            scale: 0,
        });

        let config = ReaderConfig {
            tenant_id,
            keeps_images: true,
            ..ReaderConfig::default()
        };
        let scn = current_scn(client).await;
        Self {
            client,
            reader: RedoReader::open(config, tenant, scn).await.unwrap(),
            tablet: TabletId(columns[0][0].parse().unwrap()),
            types: types.collect(),
        }
    }

    async fn select(&mut self) -> Version {
        let mut rows = self.client.query_strings("SELECT * FROM versions").await.unwrap();
        rows.pop().unwrap_or_default()
    }

    /// Runs steps of statements as one transaction. Returns the row before it, and after each step.
    pub(crate) async fn write(&mut self, steps: &[&str]) -> Vec<Version> {
        self.client.query_drop("BEGIN").await.unwrap();
        let mut versions = vec![self.select().await];
        for step in steps {
            let statements: Vec<_> = step.split("; ").collect();
            self.client.run_all(&statements).await.unwrap();
            versions.push(self.select().await);
        }
        self.client.query_drop("COMMIT").await.unwrap();
        versions
    }

    /// The old and the new version of each change that has been committed since the last call.
    pub(crate) async fn logged(&mut self) -> Vec<[Version; 2]> {
        let scn = current_scn(self.client).await;
        read_versions(&mut self.reader, scn, self.tablet, &self.types).await
    }

    /// The log must have each step as one change, except that it has `substitutes` for some columns.
    async fn expect(&mut self, steps: &[&str], substitutes: &[(usize, &str)]) {
        let mut versions = self.write(steps).await;
        for version in &mut versions {
            for &(column, substitute) in substitutes {
                substitute.clone_into(&mut version[column]);
            }
        }

        let logged = self.logged().await;
        assert_eq!(logged.len(), steps.len(), "{steps:?}");
        for (number, change) in logged.iter().enumerate() {
            assert_same(change, &versions[number..number + 2], steps[number]);
        }
    }
}

fn assert_same(logged: &[Version], selected: &[Version], step: &str) {
    let shortened = |versions: &[Version]| -> Vec<String> {
        let values = versions.iter().flatten();
        values
            .map(|value| format!("{value:.200} ({} bytes)", value.len()))
            .collect()
    };
    assert!(
        logged == selected,
        "{step}\nlogged: {:?}\nselected: {:?}",
        shortened(logged),
        shortened(selected)
    );
}

/// Large values of one and of several pieces, and every kind of JSON scalar.
pub(crate) async fn check(client: &mut Client, tenant: Arc<Tenant>, tenant_id: u64, options: &str) {
    let mut table = Table::create(client, tenant, tenant_id, options).await;

    let written = [
        "INSERT INTO versions (id, n, body, document) VALUES (1, 0, REPEAT('abc', 200000), JSON_ARRAY(\
         20.0e0, 1e300, 12.50, -2 / 3, DATE'2024-02-29', TIME'01:02:03.5', TIMESTAMP'2024-02-29 01:02:03', x'00FF', '\\b\\0'))",
        "UPDATE versions SET n = 1, c39 = -1",
        "UPDATE versions SET body = REPEAT('cba', 200000), document = JSON_OBJECT('text', REPEAT('x', 20000), 'price', 20.0)",
        "SAVEPOINT s; UPDATE versions SET body = REPEAT('undone', 100000); ROLLBACK TO s; UPDATE versions SET n = 2",
        "UPDATE versions SET body = 'short'",
        "UPDATE versions SET body = REPEAT('d', 20000)",
    ];
    table.expect(&written, &[]).await;

    let untouched = [
        "UPDATE versions SET n = 3",
        "UPDATE versions SET n = NULL, c0 = 70000",
    ];
    table
        .expect(&untouched, &[(BODY, UNCHANGED), (DOCUMENT, UNCHANGED)])
        .await;

    let replaced_later = [
        "UPDATE versions SET n = 4",
        "UPDATE versions SET body = REPEAT('e', 20000)",
    ];
    table.expect(&replaced_later, &[(DOCUMENT, UNCHANGED)]).await;

    let moved = table.write(&["UPDATE versions SET id = 2"]).await;
    let expected = [moved[0].clone(), Vec::new(), Vec::new(), moved[1].clone()];
    assert_same(table.logged().await.as_flattened(), &expected, "a changed key");

    let removed = [
        "UPDATE versions SET document = JSON_SET(document, '$.price', 30.0)",
        "UPDATE versions SET body = NULL",
        "DELETE FROM versions",
        "INSERT INTO versions (id, body) VALUES (2, REPEAT('f', 20000))",
        "DELETE FROM versions",
    ];
    table.expect(&removed, &[]).await;
}

/// Under `partial_json`, an update logs only the pieces that it changes.
pub(crate) async fn check_partial_updates(client: &mut Client, tenant: Arc<Tenant>) {
    let mut table = Table::create(client, tenant, 1, "").await;
    table
        .client
        .query_drop("SET log_row_value_options = 'partial_json'")
        .await
        .unwrap();

    let written = [
        "INSERT INTO versions (id, document) VALUES (1, JSON_OBJECT('a', 'one', 'b', 'one', 'text', REPEAT('x', 600000)))",
        "UPDATE versions SET document = JSON_SET(document, '$.a', 'two')",
        "UPDATE versions SET document = JSON_SET(document, '$.a', 'six')",
        "UPDATE versions SET document = JSON_SET(document, '$.b', 'a longer value')",
    ];
    table.expect(&written, &[]).await;

    let one_piece_of_three = ["UPDATE versions SET document = JSON_SET(document, '$.a', 'ten')"];
    table.expect(&one_piece_of_three, &[(DOCUMENT, MISSING)]).await;
}
