//! Finds the tables that a logged DDL statement affects, and the columns that it adds. Pure.

use std::collections::BTreeSet;

use oms_copy::{ColumnPlace, NewColumn};
use oms_core::{LoggedDdl, TableMap, TableName};
use oms_schema::{
    AlterClause, AlterTable, ColumnPosition, ColumnSpec, DdlStatement, Flavor, StatementContext, TableOption,
};

use super::parsed_ddl::mentions;
use crate::DdlTables;

/// Only names and kinds of clauses matter here, so the source's grammar is not needed: the first of these that parses the statement will do.
const GRAMMARS: [(Flavor, u32); 2] = [(Flavor::MySql, 80_400), (Flavor::MariaDb, 110_800)];

fn parse(ddl: &LoggedDdl) -> Option<DdlStatement> {
    GRAMMARS.into_iter().find_map(|(flavor, version)| {
        let mut context = StatementContext::new(flavor, version).with_sql_mode(ddl.context.sql_mode);
        if !ddl.database.is_empty() {
            context = context.in_database(ddl.database.as_str());
        }
        DdlStatement::parse(&ddl.statement, &context).ok()
    })
}

/// The tables that a statement changes or drops; none if it cannot be parsed.
pub(crate) fn affected_by(ddl: &LoggedDdl) -> DdlTables {
    match parse(ddl) {
        Some(statement) => tables_of(&statement),
        None => DdlTables::default(),
    }
}

/// See [`oms_copy::ImportLog::changed_tables`].
pub(crate) fn changed_among(ddl: &LoggedDdl, tables: &TableMap) -> Vec<TableName> {
    let text = &ddl.statement;
    let names = tables.iter().map(|table| &table.name);
    let is_readable = !text.contains(char::REPLACEMENT_CHARACTER);
    let statement = if is_readable { parse(ddl) } else { None };

    match statement {
        Some(
            DdlStatement::CreateDatabase { name, .. }
            | DdlStatement::AlterDatabase { name, .. }
            | DdlStatement::DropDatabase { name, .. },
        ) => {
            let database = name.to_lowercase();
            names
                .filter(|name| name.database.to_lowercase() == database)
                .cloned()
                .collect()
        }
        Some(statement) if !statement.objects().is_empty() => {
            statement.objects().into_iter().cloned().collect()
        }
        // A statement about tables names all that it changes, whatever its clauses mean.
        _ if mentions(text, "TABLE") || mentions(text, "INDEX") => {
            let default = ddl.database.to_lowercase();
            names
                .filter(|name| mentions(text, &name.table))
                .filter(|name| name.database.to_lowercase() == default || mentions(text, &name.database))
                .cloned()
                .collect()
        }
        _ => Vec::new(),
    }
}

/// The columns that the statement adds, if any. `None` if it cannot be parsed, or may also change a value, a unique key or a
/// foreign key. A new check may: ALTER IGNORE deletes the rows that fail it.
pub(crate) fn added_columns(ddl: &LoggedDdl) -> Option<Vec<NewColumn>> {
    let alter = match parse(ddl)? {
        DdlStatement::CreateIndex {
            index,
            or_replace: false,
            ..
        } if !index.is_unique() => return Some(Vec::new()),
        DdlStatement::AlterTable(alter) => alter,
        _ => return None,
    };

    let mut added = Vec::new();
    for clause in &alter.clauses {
        match clause {
            AlterClause::AddColumn { spec, position, .. } if !has_constraint(spec) => {
                added.push(NewColumn {
                    table: alter.table.clone(),
                    name: spec.column.name.clone(),
                    place: column_place(position),
                });
            }
            AlterClause::AddIndex { index, .. } if !index.is_unique() => {}
            AlterClause::SetDefault { .. }
            | AlterClause::DropCheck { .. }
            | AlterClause::IndexVisibility { .. }
            | AlterClause::RenameIndex { .. }
            | AlterClause::Option(TableOption::AutoIncrement(_) | TableOption::Comment(_))
            | AlterClause::Algorithm(_)
            | AlterClause::Lock(_) => {}
            _ => return None,
        }
    }
    Some(added)
}

fn has_constraint(spec: &ColumnSpec) -> bool {
    spec.key.is_some() || spec.references.is_some() || !spec.checks.is_empty() || spec.column.check.is_some()
}

fn column_place(position: &ColumnPosition) -> ColumnPlace {
    match position {
        ColumnPosition::Unsaid => ColumnPlace::Last,
        ColumnPosition::First => ColumnPlace::First,
        ColumnPosition::After(name) => ColumnPlace::After(name.clone()),
    }
}

fn renames_table(alter: &AlterTable) -> bool {
    alter
        .clauses
        .iter()
        .any(|clause| matches!(clause, AlterClause::Rename { to } if *to != alter.table))
}

fn tables_of(statement: &DdlStatement) -> DdlTables {
    let mut dropped: BTreeSet<TableName> = BTreeSet::new();
    match statement {
        DdlStatement::DropTable { tables, .. } => dropped.extend(tables.iter().cloned()),
        DdlStatement::DropView { views, .. } => dropped.extend(views.iter().cloned()),
        DdlStatement::DropDatabase { name, .. } => {
            dropped.insert(TableName::new(name, ""));
        }
        DdlStatement::RenameTable { pairs, .. } => {
            for (from, to) in pairs {
                dropped.insert(from.clone());
                dropped.remove(to);
            }
        }
        DdlStatement::AlterTable(alter) if renames_table(alter) => {
            dropped.insert(alter.table.clone());
        }
        _ => {}
    }

    let named: BTreeSet<TableName> = statement.objects().into_iter().cloned().collect();
    DdlTables {
        changed: named.difference(&dropped).cloned().collect(),
        dropped: dropped.into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{BinlogPosition, ContinuityProof, DdlContext, GtidState, Position, TableSchema};

    use super::*;

    fn logged(statement: &str) -> LoggedDdl {
        LoggedDdl {
            database: "d".into(),
            statement: statement.into(),
            position: Position::from(BinlogPosition {
                server: "1".into(),
                file: "log.000001".into(),
                offset: 4,
                gtid: GtidState::None,
                proof: ContinuityProof::default(),
            }),
            source_time_us: 0,
            context: DdlContext::default(),
        }
    }

    #[test]
    fn a_statement_changes_the_tables_that_it_names_even_if_it_is_not_understood() {
        let tables = [("d", "a"), ("d", "b"), ("e", "a")].map(|(database, table)| TableSchema {
            name: TableName::new(database, table),
            engine: "InnoDB".into(),
            columns: Vec::new().into(),
            keys: Vec::new(),
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        });
        let tables = TableMap::new(tables.map(std::sync::Arc::new).to_vec());

        for (statement, expected) in [
            ("ALTER TABLE a DROP b", "d.a"),
            ("TRUNCATE e.a", "e.a"),
            ("RENAME TABLE a TO x, b TO a", "d.a d.x d.b d.a"),
            ("ALTER TABLE a EXCHANGE PARTITION p WITH TABLE b", "d.a d.b"),
            ("DROP DATABASE D", "d.a d.b"),
            ("ALTER TABLE A UNHEARD OF CLAUSE", "d.a"),
            ("UNHEARD OF a", ""),
        ] {
            let changed = changed_among(&logged(statement), &tables);
            let names: Vec<String> = changed
                .iter()
                .map(|t| format!("{}.{}", t.database, t.table))
                .collect();
            assert_eq!(names.join(" "), expected, "{statement}");
        }
    }

    #[test]
    fn added_columns_are_given_only_if_no_value_or_key_changes() {
        for (statement, expected) in [
            ("CREATE INDEX i ON a (n)", Some("")),
            (
                "ALTER TABLE a ADD INDEX i (n), ALGORITHM=INPLACE, LOCK=NONE",
                Some(""),
            ),
            ("ALTER TABLE a ALTER n SET DEFAULT 1, COMMENT 'x'", Some("")),
            ("ALTER TABLE a ADD INDEX i (n), ADD m INT", Some("m Last")),
            (
                "ALTER TABLE a ADD m INT FIRST, ADD o INT AFTER m",
                Some(r#"m First, o After("m")"#),
            ),
            ("ALTER TABLE a ADD m INT UNIQUE", None),
            ("ALTER TABLE a ADD m INT CHECK (m > 0)", None),
            ("ALTER TABLE a ADD m INT, DROP n", None),
            ("CREATE UNIQUE INDEX i ON a (n)", None),
            ("ALTER TABLE a ADD UNIQUE i (n)", None),
            ("ALTER TABLE a DROP PARTITION p", None),
            ("TRUNCATE a", None),
        ] {
            let ddl = logged(statement);
            let found = added_columns(&ddl).map(|added| {
                let texts: Vec<String> = added
                    .iter()
                    .map(|c| format!("{} {:?}", c.name, c.place))
                    .collect();
                texts.join(", ")
            });
            assert_eq!(found.as_deref(), expected, "{statement}");
        }
    }

    #[test]
    fn a_table_is_dropped_if_its_name_is_free_afterwards() {
        let context = StatementContext::new(Flavor::MySql, 80_400).in_database("d");
        for (statement, changed, dropped) in [
            ("ALTER TABLE a ADD n INT", "d.a", ""),
            ("TRUNCATE e.a", "e.a", ""),
            ("DROP TABLE a, e.b", "", "d.a e.b"),
            ("DROP DATABASE e", "", "e."),
            ("ALTER TABLE a RENAME TO b", "d.b", "d.a"),
            ("RENAME TABLE a TO gone, fresh TO a", "d.a d.gone", "d.fresh"),
        ] {
            let tables = tables_of(&DdlStatement::parse(statement, &context).unwrap());
            let found = [tables.changed, tables.dropped].map(|list| {
                let names: Vec<String> = list
                    .iter()
                    .map(|t| format!("{}.{}", t.database, t.table))
                    .collect();
                names.join(" ")
            });
            assert_eq!(found, [changed, dropped], "{statement}");
        }
    }
}
