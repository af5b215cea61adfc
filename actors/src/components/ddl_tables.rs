//! Finds the tables that a logged DDL statement affects, and whether it only adds indexes. Pure.

use std::collections::BTreeSet;

use oms_core::{LoggedDdl, TableName};
use oms_schema::{AlterClause, DdlStatement, Flavor, StatementContext};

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

pub(super) fn affected_by(ddl: &LoggedDdl) -> DdlTables {
    parse(ddl).as_ref().map(tables_of).unwrap_or_default()
}

/// Whether the statement only adds indexes that are not unique. `false` if it cannot be parsed.
pub(super) fn only_adds_indexes(ddl: &LoggedDdl) -> bool {
    match parse(ddl) {
        Some(DdlStatement::CreateIndex {
            index, or_replace, ..
        }) => !index.is_unique() && !or_replace,
        Some(DdlStatement::AlterTable(alter)) => alter.clauses.iter().all(|clause| match clause {
            AlterClause::AddIndex { index, .. } => !index.is_unique(),
            AlterClause::Algorithm(_) | AlterClause::Lock(_) => true,
            _ => false,
        }),
        _ => false,
    }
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
        DdlStatement::AlterTable(alter) => {
            let renames =
                |clause: &AlterClause| matches!(clause, AlterClause::Rename { to } if *to != alter.table);
            if alter.clauses.iter().any(renames) {
                dropped.insert(alter.table.clone());
            }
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
    use oms_core::{BinlogPosition, ContinuityProof, DdlContext, GtidState, Position};

    use super::*;

    #[test]
    fn only_indexes_that_are_not_unique_count_as_added() {
        for (statement, expected) in [
            ("CREATE INDEX i ON a (n)", true),
            (
                "ALTER TABLE a ADD INDEX i (n), ALGORITHM=INPLACE, LOCK=NONE",
                true,
            ),
            ("CREATE UNIQUE INDEX i ON a (n)", false),
            ("ALTER TABLE a ADD UNIQUE i (n)", false),
            ("ALTER TABLE a ADD INDEX i (n), ADD m INT", false),
            ("ALTER TABLE a DROP PARTITION p", false),
            ("TRUNCATE a", false),
        ] {
            let ddl = LoggedDdl {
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
            };
            assert_eq!(only_adds_indexes(&ddl), expected, "{statement}");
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
