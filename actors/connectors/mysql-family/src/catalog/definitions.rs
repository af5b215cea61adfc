//! Reads the DDL of objects with `SHOW CREATE`.

mod characters;
mod literals;
mod reference_systems;
mod unescaped_members;

use futures::future::BoxFuture;
use mysql_async::{Row, Value};
use oms_core::{Failure, TableName};

use super::{Catalog, quoted, text};
use crate::connection::{Flavor, failure};

/// `SHOW CREATE VIEW`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewDefinition {
    /// The statement.
    pub statement: String,
    /// `character_set_client` when it was created.
    pub character_set_client: String,
    /// `collation_connection` when it was created.
    pub collation_connection: String,
}

impl Catalog<'_> {
    /// The text of `SHOW CREATE TABLE`, with the real characters and bytes where the server shows `?` in their place, and with
    /// all strings escaped.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0009` names the column of which they cannot be read.
    pub fn create_table<'f>(&'f mut self, name: &'f TableName) -> BoxFuture<'f, Result<String, Failure>> {
        Box::pin(async move {
            let statement = format!("SHOW CREATE TABLE {name}");
            let bytes = |row: Option<Row>| match row.and_then(|mut row| row.take(1)) {
                Some(Value::Bytes(bytes)) => bytes,
                _ => Vec::new(),
            };
            let shown = bytes(self.show(&statement).await?);
            if self.flavor == Flavor::OceanBase {
                let printed = String::from_utf8_lossy(&shown).into_owned();
                return self.with_escaped_members(name, printed).await;
            }
            if self.flavor == Flavor::TiDb || !literals::find(&shown).iter().any(characters::is_doubtful) {
                return Ok(String::from_utf8_lossy(&shown).into_owned());
            }
            // MySQL keeps the characters of expressions, and loses them only when it converts the result.
            let was_pinned = self.conn.is_pinned();
            self.show("SET character_set_results = binary").await?;
            let raw = self.show(&statement).await;
            self.show("SET character_set_results = utf8mb4").await?;
            if !was_pinned {
                self.conn.unpin();
            }
            let mut shown = bytes(raw?);
            for literal in literals::find(&shown).into_iter().rev() {
                if characters::is_doubtful(&literal)
                    && let Some(real) = Box::pin(self.restored(name, &literal)).await?
                {
                    shown.splice(literal.span, real.into_bytes());
                }
            }
            Ok(String::from_utf8_lossy(&shown).into_owned())
        })
    }

    /// The text of `SHOW CREATE VIEW`. Needs the SHOW VIEW privilege.
    pub async fn create_view(&mut self, name: &TableName) -> Result<ViewDefinition, Failure> {
        let row = self.show(&format!("SHOW CREATE VIEW {name}")).await?;
        let part = |i| row.as_ref().map(|r| text(r, i)).unwrap_or_default();
        Ok(ViewDefinition {
            statement: part(1),
            character_set_client: part(2),
            collation_connection: part(3),
        })
    }

    /// The statement in `SHOW CREATE TRIGGER`. Needs the TRIGGER privilege.
    pub async fn create_trigger(&mut self, database: &str, name: &str) -> Result<String, Failure> {
        let statement = format!("SHOW CREATE TRIGGER {}.{}", quoted(database), quoted(name));
        let row = self.show(&statement).await?;
        Ok(row.map(|r| text(&r, 2)).unwrap_or_default())
    }

    /// The text of `SHOW CREATE SEQUENCE` (MariaDB).
    pub async fn create_sequence(&mut self, name: &TableName) -> Result<String, Failure> {
        let row = self.show(&format!("SHOW CREATE SEQUENCE {name}")).await?;
        Ok(row.map(|r| text(&r, 1)).unwrap_or_default())
    }

    /// The text of `SHOW CREATE DATABASE`.
    pub async fn create_database(&mut self, name: &str) -> Result<String, Failure> {
        let row = self
            .show(&format!("SHOW CREATE DATABASE {}", quoted(name)))
            .await?;
        Ok(row.map(|r| text(&r, 1)).unwrap_or_default())
    }

    /// The first row of a statement.
    pub(super) async fn show(&mut self, statement: &str) -> Result<Option<Row>, Failure> {
        let rows = self
            .query(statement)
            .await
            .map_err(|e| failure(e, self.side).context(statement))?;
        Ok(rows.into_iter().next())
    }

    /// Reads ahead for [`Self::create_table`] of these tables.
    pub async fn prefetch_definitions(&mut self, tables: &[TableName]) -> Result<(), Failure> {
        self.prefetch(
            tables
                .iter()
                .map(|name| format!("SHOW CREATE TABLE {name}"))
                .collect(),
        )
        .await
    }
}
