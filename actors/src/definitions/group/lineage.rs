//! Pairs source tables with destination tables on which later DDL has already run. Pure.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Failure, Key, KeyPart, TableName, TablePair, TableSchema, codes};
use oms_schema::{AlterClause, DdlStatement};

use super::DestinationCatalog;

/// A table of the source, with the names that it and its columns have after later statements.
#[derive(Clone, Debug)]
pub(crate) struct Lineage {
    source: Arc<TableSchema>,
    /// `None`: it is dropped.
    name: Option<TableName>,
    /// In the order of the source's columns. Empty for a dropped one, since no column has that name.
    columns: Vec<String>,
    /// Columns that the destination lacks because a statement was skipped.
    left_out: Vec<String>,
    /// A statement may have changed its keys.
    is_altered: bool,
}

impl Lineage {
    pub(crate) fn new(source: TableSchema, mut left_out: Vec<String>) -> Self {
        // A dropped column has the empty name, and so is left out of the pair.
        left_out.push(String::new());
        Self {
            name: Some(source.name.clone()),
            columns: source.columns.iter().map(|column| column.name.clone()).collect(),
            source: Arc::new(source),
            left_out,
            is_altered: false,
        }
    }

    /// All names that these tables have before, between and after the statements.
    pub(crate) fn names(tables: &[Self], statements: &[DdlStatement]) -> BTreeSet<TableName> {
        let mut names: BTreeSet<TableName> = tables.iter().filter_map(|table| table.name.clone()).collect();
        for statement in statements {
            if matches!(
                statement,
                DdlStatement::AlterTable(_) | DdlStatement::RenameTable { .. }
            ) {
                names.extend(statement.objects().into_iter().cloned());
            }
        }
        names
    }

    /// Applies the renames and drops of a later statement.
    fn advance(&mut self, statement: &DdlStatement) {
        let Some(name) = &mut self.name else { return };
        match statement {
            DdlStatement::DropTable {
                tables,
                temporary: false,
                ..
            } if tables.contains(name) => self.name = None,
            DdlStatement::DropDatabase { name: database, .. } if *database == name.database => {
                self.name = None
            }
            DdlStatement::RenameTable { pairs, .. } => {
                for (from, to) in pairs {
                    if *from == *name {
                        name.clone_from(to);
                    }
                }
            }
            DdlStatement::DropIndex { table, .. } if *table == *name => self.is_altered = true,
            DdlStatement::AlterTable(alter) if alter.table == *name => {
                self.is_altered = true;
                for column in &mut self.columns {
                    // All clauses name the columns as they were before the statement.
                    if let Some(new) = alter.clauses.iter().find_map(|clause| new_name(clause, column)) {
                        *column = new;
                    }
                }
                for clause in &alter.clauses {
                    if let AlterClause::Rename { to } = clause {
                        name.clone_from(to);
                    }
                }
            }
            _ => {}
        }
    }

    /// Pairs the columns by their later names. The pair has the source's present ones, by which its rows are decoded.
    fn pair(&self, destination: &Arc<TableSchema>) -> Result<TablePair, Failure> {
        let mut renamed = TableSchema::clone(&self.source);
        for (column, name) in renamed.columns.iter_mut().zip(&self.columns) {
            column.name.clone_from(name);
        }

        let mut pair = match self.pair_by_name(&renamed, destination) {
            // The statements may have changed the keys, so the destination's are tried.
            Err(failure) if self.is_altered && failure.code() == codes::schema::DEFINITION_DIFFERS => {
                renamed.keys = keys_within(destination, &renamed);
                self.pair_by_name(&renamed, destination)?
            }
            pair => pair?,
        };

        pair.source = Arc::new(TableSchema {
            keys: renamed.keys,
            ..TableSchema::clone(&self.source)
        });
        pair.is_redefinable = true;
        Ok(pair)
    }

    fn pair_by_name(
        &self,
        source: &TableSchema,
        destination: &Arc<TableSchema>,
    ) -> Result<TablePair, Failure> {
        TablePair::by_name_without(Arc::new(source.clone()), destination.clone(), &self.left_out)
    }
}

/// The name that a clause gives a column: empty if it drops it, `None` if it is about something else.
pub(in crate::definitions) fn new_name(clause: &AlterClause, column: &str) -> Option<String> {
    let (old, new) = match clause {
        AlterClause::DropColumn { name, .. } => (name, ""),
        AlterClause::RenameColumn { old, new, .. } => (old, new.as_str()),
        AlterClause::ChangeColumn { old, spec, .. } => (old, spec.column.name.as_str()),
        _ => return None,
    };
    (old.to_lowercase() == column.to_lowercase()).then(|| new.to_owned())
}

/// The keys of `destination` whose columns `source` has, with the indexes of `source`.
fn keys_within(destination: &TableSchema, source: &TableSchema) -> Vec<Key> {
    destination
        .keys
        .iter()
        .filter_map(|key| key_within(key, destination, source))
        .collect()
}

/// A key of `destination` with the column indexes of `source`; `None` if that lacks one of its columns.
fn key_within(key: &Key, destination: &TableSchema, source: &TableSchema) -> Option<Key> {
    let mut parts = Vec::new();
    for part in &key.parts {
        let column = destination.columns.get(part.column?)?;
        parts.push(KeyPart {
            column: Some(source.column_index(&column.name)?),
            prefix: part.prefix,
        });
    }

    Some(Key {
        name: key.name.clone(),
        primary: key.primary,
        parts,
    })
}

/// Pairs the tables after the fewest of the `pending` statements with which all of them fit the destination. Tables that these
/// statements drop have no pair. `catalog` has the destination's tables under their names at the source.
///
/// # Errors
/// The first misfit after all statements.
pub(crate) fn fitting_pairs(
    mut tables: Vec<Lineage>,
    pending: &[DdlStatement],
    catalog: &DestinationCatalog,
) -> Result<Vec<TablePair>, Failure> {
    let mut paired = pairs(&tables, catalog);
    for statement in pending {
        if paired.is_ok() {
            break;
        }
        for table in &mut tables {
            table.advance(statement);
        }
        paired = pairs(&tables, catalog);
    }
    paired
}

/// Pairs each table that is not dropped with the destination's table of its later name.
fn pairs(tables: &[Lineage], catalog: &DestinationCatalog) -> Result<Vec<TablePair>, Failure> {
    let mut pairs = Vec::with_capacity(tables.len());
    let mut dropped = BTreeSet::new();
    for table in tables {
        let Some(name) = &table.name else {
            dropped.insert(&table.source.name);
            continue;
        };
        let Some(Some(destination)) = catalog.get(name) else {
            let message = format!("the destination has no table {name}");
            return Err(Failure::new(codes::dst::TABLE_MISSING, message).about_table(name));
        };
        pairs.push(table.pair(destination)?);
    }

    // No cascade can start at a dropped parent.
    for pair in &mut pairs {
        let cascades = &mut Arc::make_mut(&mut pair.source).cascades;
        cascades.retain(|key| !dropped.contains(&key.parent));
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use oms_schema::{Flavor, StatementContext};

    use super::*;
    use crate::definitions::tests::{database, schema};

    const TABLES: [&str; 2] = [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT NOT NULL, w INT)",
        "CREATE TABLE u (id INT PRIMARY KEY, v INT NOT NULL, w INT)",
    ];

    /// The pairs with a destination that has executed `executed`, as `t>t id>id …`, with a star at each key column.
    fn paired(executed: &[&str], pending: &[&str]) -> Option<Vec<String>> {
        let context = StatementContext::new(Flavor::MariaDb, 101_106).in_database("d");
        let parse = |sql: &&str| DdlStatement::parse(sql, &context).unwrap();
        let pending: Vec<DdlStatement> = pending.iter().map(parse).collect();
        let (source, destination) = (
            database("d", &TABLES),
            database("d", &[&TABLES[..], executed].concat()),
        );
        let tables: Vec<Lineage> = source
            .tables()
            .map(|(name, table)| Lineage::new(schema(table, &name).unwrap(), Vec::new()))
            .collect();
        let mut catalog = DestinationCatalog::new();
        for name in Lineage::names(&tables, &pending) {
            let table = destination
                .table(&name)
                .map(|t| Arc::new(schema(t, &name).unwrap()));
            catalog.insert(name, table);
        }
        let text = |pair: &TablePair| {
            let mut text = format!("{}>{}", pair.source.name.table, pair.destination.name.table);
            for (index, column) in pair.columns.iter().enumerate() {
                let from = &pair.source.columns[column.source].name;
                let to = &pair.destination.columns[column.destination].name;
                let is_key = pair.key.as_ref().is_some_and(|key| key.contains(&index));
                text.push_str(&format!(" {from}>{to}{}", if is_key { "*" } else { "" }));
            }
            text
        };
        let pairs = fitting_pairs(tables, &pending, &catalog).ok()?;
        Some(pairs.iter().map(text).collect())
    }

    #[test]
    fn older_rows_are_paired_with_the_newer_table() {
        for (statement, wanted) in [
            ("ALTER TABLE t ADD x INT FIRST", "t>t id>id* v>v w>w"),
            ("ALTER TABLE t MODIFY v BIGINT", "t>t id>id* v>v w>w"),
            ("ALTER TABLE t DROP V", "t>t id>id* w>w"),
            ("ALTER TABLE t CHANGE id k BIGINT", "t>t id>k* v>v w>w"),
            (
                "ALTER TABLE t CHANGE v w INT, CHANGE w x INT",
                "t>t id>id* v>w w>x",
            ),
            (
                "ALTER TABLE t RENAME COLUMN v TO x, RENAME TO n",
                "t>n id>id* v>x w>w",
            ),
            (
                "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, v)",
                "t>t id>id* v>v* w>w",
            ),
            ("ALTER TABLE t DROP id", "t>t v>v w>w"),
            ("RENAME TABLE t TO o, u TO t", "t>o id>id* v>v w>w"),
            ("DROP TABLE t", "u>u id>id* v>v w>w"),
        ] {
            let pairs = paired(&[statement], &[statement]).unwrap();
            assert_eq!(pairs[0], wanted, "{statement}");
        }
    }

    #[test]
    fn older_rows_follow_only_the_statements_that_the_destination_has() {
        let statements = ["ALTER TABLE t RENAME COLUMN v TO x", "DROP TABLE t"];
        assert_eq!(paired(&[], &statements).unwrap()[0], "t>t id>id* v>v w>w");
        assert_eq!(
            paired(&statements[..1], &statements).unwrap()[0],
            "t>t id>id* v>x w>w"
        );
    }

    #[test]
    fn older_rows_lose_nothing_that_no_statement_drops() {
        for statement in [
            "ALTER TABLE t DROP v",
            "ALTER TABLE t DROP PRIMARY KEY",
            "RENAME TABLE t TO n",
            "DROP TABLE t",
        ] {
            assert_eq!(
                paired(&[statement], &["ALTER TABLE u ADD x INT"]),
                None,
                "{statement}"
            );
        }
    }
}
