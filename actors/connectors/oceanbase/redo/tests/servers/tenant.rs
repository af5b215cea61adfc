//! A tenant's topology by SQL, and the statements of the workload.

use async_trait::async_trait;
use oms_redo::{RedoError, Replica, StreamId, TabletId, Topology};
use oms_testbed::Client;
use tokio::sync::Mutex;

use crate::workload::{Tablets, columns};

/// A tenant on one server.
pub(crate) struct Tenant {
    pub(crate) client: Mutex<Client>,
    pub(crate) rpc_port: u16,
    pub(crate) is_ce: bool,
}

#[async_trait]
impl Topology for Tenant {
    async fn streams_at(&self, scn: u64) -> Result<Vec<StreamId>, RedoError> {
        if !self.is_ce {
            return Ok(vec![StreamId::SYSTEM]);
        }
        let query =
            format!("SELECT ls_id FROM oceanbase.__all_ls AS OF SNAPSHOT {scn} WHERE status = 'NORMAL'");
        let rows = self.client.lock().await.query_strings(&query).await.unwrap();
        Ok(rows.iter().map(|row| StreamId(row[0].parse().unwrap())).collect())
    }

    async fn replicas(&self, _: StreamId) -> Result<Vec<Replica>, RedoError> {
        Ok(vec![Replica {
            host: "127.0.0.1".to_owned(),
            port: self.rpc_port,
            ..Replica::default()
        }])
    }

    async fn advance_log(&self, _: u64) {
        if !self.is_ce {
            let query = "SELECT GET_LOCK('advance', 0), RELEASE_LOCK('advance')";
            self.client.lock().await.query_drop(query).await.unwrap();
        }
    }
}

pub(crate) async fn current_scn(client: &mut Client) -> u64 {
    client.query_count("SELECT current_scn()").await.unwrap()
}

/// Two sessions that write the changes of [`crate::workload::expected`].
pub(crate) struct Writers {
    pub(crate) short: Client,
    pub(crate) long: Client,
}

impl Writers {
    /// Creates the tables in the database `redo_log`. `other_options` are those of the table `other`.
    pub(crate) async fn create_tables(&mut self, other_options: &str) -> Tablets {
        let names: Vec<_> = (0..columns().len()).map(|index| format!("c{index}")).collect();
        let definitions: Vec<_> = names
            .iter()
            .zip(columns())
            .map(|(name, (kind, _))| format!("{name} {kind}"))
            .collect();

        self.short
            .run_all(&["DROP DATABASE IF EXISTS redo_log", "CREATE DATABASE redo_log"])
            .await
            .unwrap();
        for client in [&mut self.short, &mut self.long] {
            let settings = "SET sql_mode = '', time_zone = '+00:00', ob_query_timeout = 300000000";
            client
                .run_all(&["USE redo_log", "SET NAMES utf8mb4", settings])
                .await
                .unwrap();
        }
        let tables = [
            format!(
                "CREATE TABLE kinds ({}, PRIMARY KEY ({}))",
                definitions.join(", "),
                names.join(", ")
            ),
            "CREATE TABLE bulk (id INT PRIMARY KEY, pad VARCHAR(4000))".to_owned(),
            format!("CREATE TABLE other (id INT PRIMARY KEY) {other_options}"),
        ];
        self.short.run_all(&tables).await.unwrap();

        let mut tablets = [TabletId(0); 3];
        for (tablet, table) in tablets.iter_mut().zip(["kinds", "bulk", "other"]) {
            let query = format!(
                "SELECT tablet_id FROM oceanbase.__all_table JOIN oceanbase.__all_database USING (database_id) \
                 WHERE database_name = 'redo_log' AND table_name = '{table}'"
            );
            *tablet = TabletId(self.short.query_count(&query).await.unwrap());
        }
        tablets
    }

    /// Begins the long transaction. The server logs its rows at once, also those that are then rolled back.
    pub(crate) async fn begin(&mut self, early_rows: i64) {
        self.long.query_drop("BEGIN").await.unwrap();
        self.insert_bulk(1..=early_rows).await;
        self.long.query_drop("SAVEPOINT s").await.unwrap();
        self.insert_bulk(-8..=-1).await;
        self.long.query_drop("ROLLBACK TO s").await.unwrap();
    }

    async fn insert_bulk(&mut self, ids: std::ops::RangeInclusive<i64>) {
        let rows: Vec<_> = ids.map(|id| format!("({id}, REPEAT('x', 3000))")).collect();
        for rows in rows.chunks(6) {
            self.long
                .query_drop(&format!("INSERT INTO bulk VALUES {}", rows.join(", ")))
                .await
                .unwrap();
        }
    }

    /// Commits the short transaction, and then the long one.
    pub(crate) async fn finish(&mut self) {
        let row = |row: usize| {
            columns()
                .iter()
                .map(|(_, values)| values[row].0)
                .collect::<Vec<_>>()
                .join(", ")
        };
        let insert = format!(
            "INSERT INTO kinds VALUES ({}), ({}), ({})",
            row(0),
            row(1),
            row(2)
        );
        self.short.query_drop(&insert).await.unwrap();

        let statements = [
            "UPDATE bulk SET pad = '' WHERE id = 1",
            "DELETE FROM bulk WHERE id = 2",
            "SELECT c0 FROM kinds FOR UPDATE",
            "INSERT INTO other VALUES (7)",
            "COMMIT",
        ];
        self.long.run_all(&statements).await.unwrap();
    }
}
