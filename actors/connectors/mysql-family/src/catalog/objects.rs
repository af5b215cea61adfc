//! Lists databases and their objects: tables, views, foreign keys and triggers.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use oms_core::{CatalogObject, Failure, ObjectType, TableName};

use super::{Catalog, number, text};
use crate::connection::{Conn, bound};

/// A database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Database {
    /// The database's name.
    pub name: String,
    /// Default character set.
    pub charset: String,
    /// Default collation.
    pub collation: String,
    /// Whether the database belongs to the server itself and is never migrated.
    pub system: bool,
}

/// A foreign key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignKey {
    /// The foreign key's name.
    pub name: String,
    /// The referring table.
    pub table: TableName,
    /// The table referred to.
    pub referenced: TableName,
}

/// A trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trigger {
    /// The trigger's name.
    pub name: String,
    /// The trigger's table.
    pub table: TableName,
    /// `INSERT`, `UPDATE` or `DELETE`.
    pub event: String,
}

/// Databases that belong to a server of the family.
pub const SYSTEM_DATABASES: [&str; 8] = [
    "mysql",
    "information_schema",
    "performance_schema",
    "sys",
    "oceanbase",
    "lbacsys",
    "oraauditor",
    "metrics_schema",
];

impl Database {
    /// Whether a database of this name belongs to the server.
    pub fn is_system(name: &str) -> bool {
        let lower = name.to_ascii_lowercase();
        SYSTEM_DATABASES.contains(&lower.as_str()) || lower.starts_with("__")
    }
}

const OBJECTS: &str = "SELECT table_name AS a, table_type AS b, engine AS c, table_rows AS d, data_length AS e, \
    table_collation AS f, create_options AS g, table_comment AS h, table_schema AS i \
    FROM information_schema.tables WHERE table_schema = ? ORDER BY table_name";
const FOREIGN_KEYS: &str = "SELECT table_name AS a, constraint_name AS b, referenced_table_schema AS c, \
    referenced_table_name AS d, table_schema AS e FROM information_schema.key_column_usage \
    WHERE table_schema = ? AND referenced_table_name IS NOT NULL AND ordinal_position = 1 ORDER BY a, b";
const TRIGGERS: &str = "SELECT trigger_name AS a, event_object_table AS b, event_manipulation AS c, \
    event_object_schema AS d FROM information_schema.triggers \
    WHERE event_object_schema = ? ORDER BY trigger_name";
const CHECKS: &str = "SELECT table_name AS a, constraint_name AS b FROM information_schema.table_constraints \
    WHERE table_schema = ? AND constraint_type = 'CHECK' ORDER BY a, b";
const INDEXES: &str = "SELECT DISTINCT table_name AS a, index_name AS b FROM information_schema.statistics \
    WHERE table_schema = ? ORDER BY a, b";

impl Catalog<'_> {
    /// Reads ahead for the lists of a database's objects, foreign keys, triggers, checks and indexes.
    pub async fn prefetch_lists(&mut self, database: &str) -> Result<(), Failure> {
        self.prefetch(
            [OBJECTS, FOREIGN_KEYS, TRIGGERS, CHECKS, INDEXES]
                .map(|query| bound(query, &[database]))
                .into(),
        )
        .await
    }

    /// The connection, for what is no definition.
    pub(crate) fn connection(&mut self) -> &mut Conn {
        self.conn
    }

    /// The tables of a database that have a stored generated column.
    pub async fn tables_with_stored_columns(&mut self, database: &str) -> Result<Vec<TableName>, Failure> {
        let query = "SELECT DISTINCT table_name AS a FROM information_schema.columns \
                     WHERE table_schema = ? AND extra LIKE '%STORED GENERATED%' ORDER BY a";
        let rows = self.rows(query, &[database]).await?;
        Ok(rows
            .iter()
            .map(|row| TableName::new(database, text(row, 0)))
            .collect())
    }

    /// All databases that the account sees, by name.
    pub fn databases(&mut self) -> BoxFuture<'_, Result<Vec<Database>, Failure>> {
        Box::pin(async move {
            let query = "SELECT schema_name AS a, default_character_set_name AS b, default_collation_name AS c \
                     FROM information_schema.schemata ORDER BY schema_name";
            let rows = self.rows(query, &[]).await?;
            Ok(rows
                .iter()
                .map(|row| {
                    let name = text(row, 0);
                    Database {
                        system: Database::is_system(&name),
                        name,
                        charset: text(row, 1),
                        collation: text(row, 2),
                    }
                })
                .collect())
        })
    }

    /// All tables and views of a database, by name. Internal tables of OceanBase are left out.
    pub fn objects<'f>(
        &'f mut self,
        database: &'f str,
    ) -> BoxFuture<'f, Result<Vec<CatalogObject>, Failure>> {
        Box::pin(async move {
            let rows = self.rows(OBJECTS, &[database]).await?;
            Ok(rows
                .iter()
                .filter(|row| {
                    let name = text(row, 0);
                    !name.starts_with("mlog$_") && !name.starts_with("__mv_container_")
                })
                .map(|row| {
                    let object_type = match text(row, 1).as_str() {
                        "BASE TABLE" => ObjectType::Table,
                        "VIEW" | "SYSTEM VIEW" => ObjectType::View,
                        other => ObjectType::Other(other.to_owned()),
                    };
                    let view = object_type == ObjectType::View;
                    CatalogObject {
                        name: TableName::new(text(row, 8), text(row, 0)),
                        object_type,
                        engine: text(row, 2),
                        estimated_rows: number(row, 3).unwrap_or(0),
                        estimated_bytes: number(row, 4).unwrap_or(0),
                        collation: text(row, 5),
                        options: text(row, 6),
                        // The server reports "VIEW" as a view's comment.
                        comment: if view { String::new() } else { text(row, 7) },
                    }
                })
                .collect())
        })
    }

    /// All foreign keys of the tables of a database, by table and name.
    pub fn foreign_keys<'f>(
        &'f mut self,
        database: &'f str,
    ) -> BoxFuture<'f, Result<Vec<ForeignKey>, Failure>> {
        Box::pin(async move {
            let key = |row| ForeignKey {
                name: text(row, 1),
                table: TableName::new(text(row, 4), text(row, 0)),
                referenced: TableName::new(text(row, 2), text(row, 3)),
            };
            Ok(self
                .rows(FOREIGN_KEYS, &[database])
                .await?
                .iter()
                .map(key)
                .collect())
        })
    }

    /// All triggers of a database that the account sees (TRIGGER privilege).
    pub fn triggers<'f>(&'f mut self, database: &'f str) -> BoxFuture<'f, Result<Vec<Trigger>, Failure>> {
        Box::pin(async move {
            let rows = self.rows_if_any(TRIGGERS, database).await?;
            Ok(rows
                .iter()
                .map(|row| Trigger {
                    name: text(row, 0),
                    table: TableName::new(text(row, 3), text(row, 1)),
                    event: text(row, 2),
                })
                .collect())
        })
    }

    /// All checks of the tables of a database as (table, check), by name. Empty on servers that know none.
    pub async fn checks(&mut self, database: &str) -> Result<Vec<(String, String)>, Failure> {
        let rows = self.rows(CHECKS, &[database]).await?;
        Ok(rows.iter().map(|row| (text(row, 0), text(row, 1))).collect())
    }

    /// All indexes of the tables of a database as (table, index), by name.
    pub async fn indexes(&mut self, database: &str) -> Result<Vec<(String, String)>, Failure> {
        let rows = self.rows(INDEXES, &[database]).await?;
        Ok(rows.iter().map(|row| (text(row, 0), text(row, 1))).collect())
    }

    /// The tables and views that a view reads: every `` `a`.`b` `` of its definition that names an
    /// existing object of the given databases. Servers print definitions fully qualified. An alias
    /// that equals a database's name may add an object that is not read; none is ever left out.
    pub async fn view_dependencies(
        &mut self,
        view: &TableName,
        existing: &BTreeSet<TableName>,
    ) -> Result<BTreeSet<TableName>, Failure> {
        let definition = self.create_view(view).await?;
        Ok(qualified_names(&definition.statement)
            .into_iter()
            .filter(|name| name != view && existing.contains(name))
            .collect())
    }
}

/// Every pair of adjacent quoted names joined by a dot, strings and comments left out.
fn qualified_names(statement: &str) -> BTreeSet<TableName> {
    use oms_sql::TokenKind::{Identifier, Symbol};
    let mut lexer = oms_sql::Lexer::new(statement, oms_sql::Dialect::CLIENT);
    let tokens: Vec<_> = std::iter::from_fn(|| Some(lexer.next_token().ok()??.kind)).collect();
    tokens
        .windows(3)
        .filter_map(|window| match window {
            [Identifier(database), Symbol('.'), Identifier(table)] => Some(TableName::new(database, table)),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn qualified_names_are_found_outside_strings() {
        let got = qualified_names(
            "CREATE VIEW `d`.`v` AS select `d`.`t``1`.`a` AS `a`,'`x`.`y`' AS `b` from (`d`.`t``1` join `e`.`u`)",
        );
        let names: Vec<_> = got
            .iter()
            .map(|n| (n.database.as_str(), n.table.as_str()))
            .collect();
        assert_eq!(names, [("d", "t`1"), ("d", "v"), ("e", "u"), ("t`1", "a")]);
    }

    #[test]
    fn server_databases_are_known() {
        assert!(
            Database::is_system("MySQL") && Database::is_system("oceanbase") && !Database::is_system("shop")
        );
    }
}
