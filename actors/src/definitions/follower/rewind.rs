//! Derives the definitions at a project's start position from later ones, by undoing the DDL in between.

use std::collections::BTreeMap;

use oms_apply::EventSource;
use oms_core::{Failure, Position, TableName};
use oms_schema::{AlterClause, DdlStatement, IndexDefinition, SchemaTracker, TableDefinition, TableOption};

use crate::definitions::{baseline::for_each_ddl, parsed_ddl::ParsedDdl, verdict::DdlPlanner};

/// Statements that are kept of one table. With more, its earlier definition counts as unknown.
const MAX_STATEMENTS_PER_TABLE: usize = 64;

/// A table before the statements about it.
#[derive(Debug, PartialEq)]
pub(super) enum EarlierTable {
    /// The first of them creates it.
    Absent,
    Defined(Box<TableDefinition>),
}

/// The selected tables that DDL in `range` has changed and whose earlier definitions are certain. `present` has the later ones.
pub(super) async fn earlier_tables(
    judge: &DdlPlanner,
    present: &SchemaTracker,
    log: &dyn EventSource,
    range: (&Position, &Position),
) -> Result<BTreeMap<TableName, EarlierTable>, Failure> {
    let mut found: BTreeMap<TableName, Vec<ParsedDdl>> = BTreeMap::new();
    for_each_ddl(log, range, |ddl| {
        let ddl = ParsedDdl::new(ddl, Some(&judge.facts));
        for table in judge.selection.named.keys().filter(|table| ddl.may_change(table)) {
            let statements = found.entry(table.clone()).or_default();
            if statements.len() <= MAX_STATEMENTS_PER_TABLE {
                statements.push(ddl.clone());
            }
        }
        Ok(())
    })
    .await?;
    let rewound = found.into_iter().filter_map(|(name, statements)| {
        let table = earlier(present, &name, &statements)?;
        Some((name, table))
    });
    Ok(rewound.collect())
}

fn earlier(present: &SchemaTracker, name: &TableName, statements: &[ParsedDdl]) -> Option<EarlierTable> {
    let is_alone = |ddl: &ParsedDdl| {
        ddl.statement
            .as_ref()
            .is_some_and(|statement| statement.objects() == [name])
    };
    if statements.len() > MAX_STATEMENTS_PER_TABLE || !statements.iter().all(is_alone) {
        return None;
    }
    if matches!(statements.first()?.created(), Some((_, false))) {
        return Some(EarlierTable::Absent);
    }
    let mut table = present.table(name)?.clone();
    for ddl in statements.iter().rev() {
        undo(&mut table, ddl)?;
    }
    // The statements must lead back to what the source shows.
    let mut replayed = present.clone();
    replayed.load_table(&name.database, &table).ok()?;
    for ddl in statements {
        replayed.apply(ddl.statement.as_ref()?, &ddl.context).ok()?;
    }
    let names = |tracker: &SchemaTracker| -> Option<Vec<String>> {
        Some(
            tracker
                .table(name)?
                .columns
                .iter()
                .map(|column| column.name.clone())
                .collect(),
        )
    };
    (names(&replayed)? == names(present)?).then(|| EarlierTable::Defined(Box::new(table)))
}

/// `None` if the statement does not determine the earlier definition. That includes a changed default, which messages carry.
fn undo(table: &mut TableDefinition, ddl: &ParsedDdl) -> Option<()> {
    let clauses = match ddl.statement.as_ref()? {
        DdlStatement::TruncateTable { .. } => return Some(()),
        DdlStatement::CreateIndex {
            index,
            if_not_exists: false,
            or_replace: false,
            ..
        } => return remove_index(table, index),
        DdlStatement::AlterTable(alter) => &alter.clauses,
        _ => return matches!(ddl.created(), Some((_, true))).then_some(()),
    };
    for clause in clauses.iter().rev() {
        match clause {
            AlterClause::AddColumn {
                spec,
                if_not_exists: false,
                ..
            } if spec.key.is_none() && spec.references.is_none() && spec.checks.is_empty() => {
                let at = table
                    .columns
                    .iter()
                    .position(|column| column.name == spec.column.name)?;
                table.columns.remove(at);
            }
            AlterClause::AddIndex {
                index,
                if_not_exists: false,
            } => remove_index(table, index)?,
            AlterClause::Option(
                TableOption::AutoIncrement(_) | TableOption::Comment(_) | TableOption::Storage(..),
            )
            | AlterClause::Algorithm(_)
            | AlterClause::Lock(_) => {}
            _ => return None,
        }
    }
    Some(())
}

fn remove_index(table: &mut TableDefinition, added: &IndexDefinition) -> Option<()> {
    let is_added = |index: &IndexDefinition| match added.name.as_str() {
        "" => index.parts == added.parts,
        name => index.name == name,
    };
    let at = table
        .indexes
        .iter()
        .rposition(|index| !index.is_unique() && is_added(index))?;
    table.indexes.remove(at);
    (!added.is_unique()).then_some(())
}

#[cfg(test)]
mod tests {
    use oms_core::{DdlContext, LoggedDdl};
    use oms_schema::{Flavor, StatementContext};

    use super::*;
    use crate::definitions::tests::{at, database};

    const CREATE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";

    /// The table before `logged`, of which `known` came before the start position.
    fn before(known: &[&str], logged: &[&str]) -> Option<EarlierTable> {
        let parsed = |statement: &&str| {
            let logged = LoggedDdl {
                database: "d".into(),
                statement: (*statement).into(),
                position: at(5),
                source_time_us: 0,
                context: DdlContext {
                    exact: true,
                    ..DdlContext::default()
                },
            };
            ParsedDdl::in_context(
                logged,
                StatementContext::new(Flavor::MariaDb, 101_106).in_database("d"),
            )
        };
        let statements: Vec<ParsedDdl> = logged.iter().map(parsed).collect();
        earlier(
            &database("d", &[known, logged].concat()),
            &TableName::new("d", "t"),
            &statements,
        )
    }

    #[test]
    fn additions_are_undone() {
        let logged = [
            "ALTER TABLE t ADD c INT AFTER id, ADD INDEX (c)",
            "TRUNCATE t",
            "CREATE INDEX i ON t (v)",
            "ALTER TABLE t ADD e TEXT FIRST, ALGORITHM=COPY",
        ];
        let original = database("d", &[CREATE])
            .table(&TableName::new("d", "t"))
            .cloned()
            .unwrap();
        assert_eq!(
            before(&[CREATE], &logged),
            Some(EarlierTable::Defined(Box::new(original)))
        );
        assert_eq!(
            before(&[], &[CREATE, "ALTER TABLE t DROP v"]),
            Some(EarlierTable::Absent)
        );
    }

    #[test]
    fn lost_definitions_are_not_guessed() {
        for statement in [
            "ALTER TABLE t DROP v",
            "ALTER TABLE t MODIFY v BIGINT",
            "ALTER TABLE t ALTER v SET DEFAULT 1",
            "ALTER TABLE t ADD COLUMN IF NOT EXISTS v INT",
            "ALTER TABLE t ADD UNIQUE (v)",
            "RENAME TABLE t TO u",
        ] {
            assert_eq!(before(&[CREATE], &[statement]), None, "{statement}");
        }
    }
}
