//! Lists a server's databases and objects for selection and preview.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_connector::{Catalog, Routine};
use oms_core::{CatalogObject, Failure, TableName, TableSchema};
use oms_mysql_family::connection::{Side, connect, failure};
use oms_sql::quote_identifier;

use crate::{database::MysqlFamilyDatabase, server::ServerSession};

#[async_trait]
impl Catalog for MysqlFamilyDatabase {
    async fn databases(&self) -> Result<Vec<String>, Failure> {
        let mut server = ServerSession::open(&self.endpoint, Side::Source).await?;
        let databases = server.catalog().databases().await?;
        Ok(databases.into_iter().map(|database| database.name).collect())
    }

    async fn objects(&self, databases: &[String]) -> Result<BTreeMap<String, Vec<CatalogObject>>, Failure> {
        let mut server = ServerSession::open(&self.endpoint, Side::Source).await?;
        let mut catalog = server.catalog();
        let mut found = BTreeMap::new();
        for database in catalog.databases().await? {
            if databases.contains(&database.name) {
                let objects = catalog.objects(&database.name).await?;
                found.insert(database.name, objects);
            }
        }
        Ok(found)
    }

    async fn routines(&self, databases: &[String]) -> Result<Vec<Routine>, Failure> {
        let mut server = ServerSession::open(&self.endpoint, Side::Source).await?;
        let mut found = Vec::new();
        for database in databases {
            let listed = server.catalog().programs(database).await?;
            found.extend(listed.into_iter().map(|routine| Routine {
                kind: routine.kind,
                database: database.clone(),
                name: routine.name,
            }));
        }
        Ok(found)
    }

    async fn folds_names(&self) -> Result<bool, Failure> {
        let server = ServerSession::open(&self.endpoint, Side::Source).await?;
        Ok(server.info.lower_case_table_names == 1)
    }

    async fn have_common_keys(
        &self,
        table: &TableSchema,
        tables: &[TableName],
        sample: u32,
    ) -> Result<bool, Failure> {
        let Some(query) = common_key_query(table, tables, sample) else {
            return Ok(false);
        };
        let mut conn = connect(&self.endpoint, Side::Source).await?;
        let row: Result<Option<u8>, _> = conn.query_first(query).await;
        let row = row.map_err(|e| failure(e, Side::Source).context("keys of merged tables"))?;
        Ok(row.is_some())
    }
}

/// Gives a row if a key is in several tables.
fn common_key_query(table: &TableSchema, all: &[TableName], sample: u32) -> Option<String> {
    let key: Option<Vec<String>> = table
        .row_key_columns()?
        .into_iter()
        .map(|i| table.columns.get(i).map(|c| quote_identifier(&c.name)))
        .collect();
    let key = key?;
    let (columns, backwards) = (key.join(", "), key.join(" DESC, "));
    let parts = all.iter().enumerate().flat_map(|(number, name)| {
        [&columns, &backwards].map(|order| {
            let last = if std::ptr::eq(order, &backwards) { " DESC" } else { "" };
            format!("(SELECT {number} AS `table number`, {columns} FROM {name} ORDER BY {order}{last} LIMIT {sample})")
        })
    });
    let parts: Vec<String> = parts.collect();
    Some(format!(
        "SELECT 1 FROM ({}) AS looked_at GROUP BY {columns} HAVING COUNT(*) > 1 LIMIT 1",
        parts.join(" UNION ")
    ))
}
