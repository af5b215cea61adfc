//! A connection of the application, to a server of the MySQL family or to PostgreSQL.

use std::time::Duration;

use anyhow::Context as _;
use oms_testbed::{Client, NamedRow, Postgres, PostgresClient, Server};

use super::{
    NAME,
    judge::{RowsByTable, content_where},
    key_values::{Encoding, normalized},
};
use crate::differential::catalog::{self, Column, Table};

/// Table, column, nullability and type of each column. Types are spelled as in MySQL where the workload reads them.
const POSTGRES_COLUMNS: &str = "
    SELECT c.relname, a.attname, NOT a.attnotnull, coalesce(
        (SELECT 'enum(' || string_agg(quote_literal(enumlabel::text), ',' ORDER BY enumsortorder) || ')'
         FROM pg_enum WHERE enumtypid = a.atttypid),
        replace(format_type(a.atttypid, a.atttypmod), 'character varying', 'varchar'))
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = current_schema() AND c.relkind = 'r' AND a.attnum > 0 AND NOT a.attisdropped
    ORDER BY c.relname, a.attnum";

/// Lets a session write generated keys, which may exceed their type or be the zero date.
pub(super) const NOT_STRICT: &str = "SET sql_mode = ''";

/// Rule 3, with room for a busy machine.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// The SQL that a server takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Mysql,
    Postgres,
}

/// A session in the test's database, which at PostgreSQL is a schema.
pub(super) enum Session {
    Mysql(Box<Client>),
    Postgres(Box<PostgresClient>),
}

impl Session {
    pub(super) async fn mysql(server: &Server) -> anyhow::Result<Self> {
        let mut client = Box::pin(server.client()).await?;
        client.query_drop(&format!("USE {NAME}")).await?;
        Ok(Self::Mysql(Box::new(client)))
    }

    pub(super) async fn postgres(server: &Postgres) -> anyhow::Result<Self> {
        let client = Box::pin(server.client()).await?;
        let settings = format!("SET search_path = {NAME}");
        client.execute(&settings).await?;
        Ok(Self::Postgres(Box::new(client)))
    }

    pub(super) fn dialect(&self) -> Dialect {
        match self {
            Self::Mysql(_) => Dialect::Mysql,
            Self::Postgres(_) => Dialect::Postgres,
        }
    }

    pub(super) async fn execute(&mut self, statement: &str) -> anyhow::Result<()> {
        let running = async {
            match self {
                Self::Mysql(client) => client.query_drop(statement).await,
                Self::Postgres(client) => client.execute(statement).await,
            }
        };
        let ended = tokio::time::timeout(LONGEST_WAIT, running).await;
        Ok(ended.with_context(|| format!("rule 3: {statement} waited for {LONGEST_WAIT:?}"))??)
    }

    pub(super) async fn rows(&mut self, query: &str) -> oms_testbed::Result<Vec<Vec<String>>> {
        match self {
            Self::Mysql(client) => client.query_strings(query).await,
            Self::Postgres(client) => client.query_strings(query).await,
        }
    }

    /// The tables that get rows.
    pub(super) async fn tables(&mut self) -> anyhow::Result<Vec<Table>> {
        let mut tables = match self {
            Self::Mysql(client) => catalog::tables(client, NAME).await?,
            Self::Postgres(client) => postgres_tables(client).await?,
        };
        tables.retain(|table| !table.name.starts_with(super::catalogs::PREFIX));
        Ok(tables)
    }

    /// The rows as the session sees them.
    pub(super) async fn content(&mut self) -> anyhow::Result<RowsByTable> {
        self.content_where(None).await
    }

    /// Those of them that a filter selects.
    pub(super) async fn content_where(&mut self, filter: Option<&str>) -> anyhow::Result<RowsByTable> {
        let condition = filter.unwrap_or("TRUE");
        match self {
            Self::Mysql(client) => content_where(client, condition).await,
            Self::Postgres(client) => postgres_content(client, condition).await,
        }
    }
}

async fn postgres_tables(client: &PostgresClient) -> anyhow::Result<Vec<Table>> {
    let mut tables: Vec<Table> = Vec::new();
    for row in client.query_strings(POSTGRES_COLUMNS).await? {
        let [table, name, nullable, ty] = row.as_slice() else {
            anyhow::bail!("not the description of a column: {row:?}");
        };
        let column = Column {
            name: name.clone(),
            ty: ty.clone(),
            generated: false,
            nullable: nullable == "t",
        };
        match tables.last_mut() {
            Some(last) if last.name == *table => last.columns.push(column),
            _ => tables.push(Table {
                name: table.clone(),
                columns: vec![column],
            }),
        }
    }
    Ok(tables)
}

async fn postgres_content(client: &PostgresClient, condition: &str) -> anyhow::Result<RowsByTable> {
    let mut content = RowsByTable::new();
    for Table { name, columns } in postgres_tables(client).await? {
        let values = client
            .query_strings(&format!("SELECT * FROM {name} WHERE {condition}"))
            .await?;
        let mut rows: Vec<NamedRow> = values
            .into_iter()
            .map(|row| columns.iter().map(|c| c.name.clone()).zip(row).collect())
            .map(|row| normalized(row, Encoding::Query))
            .collect::<anyhow::Result<_>>()?;
        rows.sort();
        content.insert(name, rows);
    }
    Ok(content)
}
