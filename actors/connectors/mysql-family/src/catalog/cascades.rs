//! Reads the foreign keys with CASCADE or SET NULL.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Cascade, CascadeAction, Failure, TableName, TableSchema, codes};

use super::{Catalog, quoted, tables::table_conditions, text};
use crate::connection::{Flavor, bound, catalog_failure, failure, query_batch};

const COLUMNS: &str = "SELECT table_name AS a, constraint_name AS b, column_name AS c, referenced_table_schema AS d, \
    referenced_table_name AS e, referenced_column_name AS f FROM information_schema.key_column_usage \
    WHERE table_schema = ? AND referenced_table_name IS NOT NULL";
const ORDER: &str = "ORDER BY table_name, constraint_name, ordinal_position";

impl Catalog<'_> {
    /// Whether the server's changes include the rows that foreign keys change. MySQL 9.6 moved foreign keys out of the engine,
    /// where they are logged; OceanBase's changes come from comparing rows.
    pub async fn logs_cascades(&mut self) -> Result<bool, Failure> {
        const NATIVE_KEYS_VARIABLE: &str = "innodb_native_foreign_keys";
        if self.flavor == Flavor::OceanBase {
            return Ok(true);
        }
        Ok(self
            .conn
            .facts()
            .variable(NATIVE_KEYS_VARIABLE)
            .eq_ignore_ascii_case("OFF"))
    }

    /// Fills in [`TableSchema::cascades`].
    ///
    /// The actions are read from SHOW CREATE TABLE: MariaDB hides `referential_constraints` from accounts that may only SELECT.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0004` for a key that the definition does not show.
    pub async fn load_cascades(&mut self, tables: &mut [TableSchema]) -> Result<(), Failure> {
        self.load_foreign_keys(tables).await?;
        for table in tables {
            table
                .cascades
                .retain(|key| key.on_delete.or(key.on_update).is_some());
        }
        Ok(())
    }

    /// Like [`Catalog::load_cascades`], with the keys that have no action.
    ///
    /// # Errors
    /// The same.
    pub async fn load_foreign_keys(&mut self, tables: &mut [TableSchema]) -> Result<(), Failure> {
        let mut keys = self.referring_columns(tables).await?;
        let referring: Vec<TableName> = tables
            .iter()
            .map(|table| table.name.clone())
            .filter(|name| keys.contains_key(name))
            .collect();
        self.prefetch_definitions(&referring).await?;
        for table in tables {
            let Some(keys) = keys.remove(&table.name) else {
                continue;
            };
            let shown = self.show(&format!("SHOW CREATE TABLE {}", table.name)).await?;
            let definition = shown.map(|row| text(&row, 1)).unwrap_or_default();
            for mut key in keys {
                let Some(clauses) = keywords(&definition, &key.name) else {
                    let detail = format!("{}: its definition lacks foreign key `{}`", table.name, key.name);
                    return Err(Failure::new(codes::schema::STATEMENT_NOT_UNDERSTOOD, detail));
                };
                (key.on_delete, key.on_update) = (action(&clauses, "DELETE"), action(&clauses, "UPDATE"));
                table.cascades.push(key);
            }
        }
        Ok(())
    }

    /// All foreign keys of the tables, without their actions.
    async fn referring_columns(
        &mut self,
        tables: &[TableSchema],
    ) -> Result<BTreeMap<TableName, Vec<Cascade>>, Failure> {
        let mut by_database: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for TableSchema { name, .. } in tables {
            by_database.entry(&name.database).or_default().insert(&name.table);
        }
        let mut found: BTreeMap<TableName, Vec<Cascade>> = BTreeMap::new();
        for (database, names) in by_database {
            let mut rows = Vec::new();
            let conditions = table_conditions(&names);
            let queries: Vec<String> = conditions
                .iter()
                .map(|condition| format!("{}{condition} {ORDER}", bound(COLUMNS, &[database])))
                .collect();
            let results = query_batch(self.conn, &queries)
                .await
                .map_err(|e| failure(e, self.side))?;
            for ((result, condition), name) in results.into_iter().zip(conditions).zip(names) {
                let found =
                    result.map_err(|e| catalog_failure(e, self.side).context("reading definitions"))?;
                rows.extend(
                    found
                        .into_iter()
                        .filter(|row| condition.is_empty() || text(row, 0) == name),
                );
            }
            for row in rows {
                let keys = found.entry(TableName::new(database, text(&row, 0))).or_default();
                let name = text(&row, 1);
                if keys.iter().all(|key| key.name != name) {
                    keys.push(Cascade {
                        name: name.clone(),
                        columns: Vec::new(),
                        parent: TableName::new(text(&row, 3), text(&row, 4)),
                        parent_columns: Vec::new(),
                        on_delete: None,
                        on_update: None,
                    });
                }
                if let Some(key) = keys.iter_mut().find(|key| key.name == name) {
                    key.columns.push(text(&row, 2));
                    key.parent_columns.push(text(&row, 5));
                }
            }
        }
        Ok(found)
    }
}

/// The line of a foreign key in a table's definition, without its quoted names.
fn keywords(definition: &str, key: &str) -> Option<String> {
    let (_, rest) = definition.split_once(&format!("\n  CONSTRAINT {} FOREIGN KEY (", quoted(key)))?;
    let mut clauses = String::new();
    for part in rest.split('`').step_by(2) {
        match part.split_once('\n') {
            Some((last, _)) => return Some(clauses + last),
            None => clauses.push_str(part),
        }
    }
    None
}

fn action(clauses: &str, event: &str) -> Option<CascadeAction> {
    let actions = [
        ("CASCADE", CascadeAction::Cascade),
        ("SET NULL", CascadeAction::SetNull),
    ];
    let found = actions
        .into_iter()
        .find(|(action, _)| clauses.contains(&format!(" ON {event} {action}")));
    found.map(|(_, action)| action)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_not_taken_for_actions() {
        let definition = "CREATE TABLE `t` (\n  `a` int,\n  \
            CONSTRAINT `k``1` FOREIGN KEY (`a`) REFERENCES ` ON DELETE CASCADE\n` (`x`) ON UPDATE SET NULL,\n  \
            CONSTRAINT `k2` FOREIGN KEY (`a`) REFERENCES `p` (`x`) ON DELETE CASCADE ON UPDATE NO ACTION\n) ENGINE=InnoDB";
        let actions = |key| keywords(definition, key).map(|w| (action(&w, "DELETE"), action(&w, "UPDATE")));
        assert_eq!(actions("k`1"), Some((None, Some(CascadeAction::SetNull))));
        assert_eq!(actions("k2"), Some((Some(CascadeAction::Cascade), None)));
        assert_eq!(actions("k3"), None);
    }
}
