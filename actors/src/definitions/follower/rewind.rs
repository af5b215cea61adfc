//! Derives the definitions at a project's start position from later ones: by undoing the DDL in between, or from the destination.

use std::collections::{BTreeMap, BTreeSet};

use oms_apply::EventSource;
use oms_core::{Failure, Position, TableName, table_rules::folded};
use oms_schema::{
    AlterClause, ColumnDefinition, DdlStatement, IndexDefinition, SchemaTracker, TableDefinition, TableOption,
};

use super::DdlReplicatorDeps;
use crate::definitions::{
    baseline::for_each_ddl, ddl_tables::added_columns, parsed_ddl::ParsedDdl, settings::StartRows,
    verdict::DdlPlanner,
};

/// Statements that are kept of one table. With more, its earlier definition counts as unknown.
const MAX_STATEMENTS_PER_TABLE: usize = 64;

/// A table before the statements about it.
#[derive(Debug, PartialEq)]
pub(super) enum EarlierTable {
    /// The first of them creates it.
    Absent,
    Defined(Box<TableDefinition>),
}

/// The selected tables that DDL in `from..to` has changed and whose statements can be replayed. `present` has the later ones.
pub(super) async fn earlier_tables(
    parts: &DdlReplicatorDeps,
    judge: &DdlPlanner,
    present: &SchemaTracker,
    log: &dyn EventSource,
    from: &Position,
    to: &Position,
) -> Result<BTreeMap<TableName, EarlierTable>, Failure> {
    let mut by_folded_name: BTreeMap<TableName, Vec<&TableName>> = BTreeMap::new();
    for name in judge.selection.named.keys() {
        by_folded_name.entry(folded(name, true)).or_default().push(name);
    }

    let mut found: BTreeMap<TableName, Vec<ParsedDdl>> = BTreeMap::new();
    for_each_ddl(log, from, to, |ddl| {
        let ddl = ParsedDdl::new(ddl, Some(&judge.facts));
        let objects: Vec<&TableName> = ddl.statement.iter().flat_map(DdlStatement::objects).collect();
        let mut tables: BTreeSet<&TableName> = if objects.is_empty() {
            judge.selection.named.keys().collect()
        } else {
            objects
                .iter()
                .filter_map(|name| by_folded_name.get(&folded(name, true)))
                .flatten()
                .copied()
                .collect()
        };
        tables.retain(|table| ddl.may_change(table));
        tables.extend(objects);

        for table in tables {
            let statements = found.entry(table.clone()).or_default();
            if statements.len() <= MAX_STATEMENTS_PER_TABLE {
                statements.push(ddl.clone());
            }
        }
        Ok(())
    })
    .await?;
    let detached = parts
        .table_states
        .as_ref()
        .map(|states| states.detached())
        .unwrap_or_default();
    let (selection, mut rewound) = (&judge.selection, BTreeMap::new());
    for (name, statements) in found {
        // A backup also has the tables that were dropped before the project selected any.
        let dropped = || {
            (selection.new_tables)(&name).filter(|_| statements.last().is_some_and(ParsedDdl::drops_tables))
        };
        let to = selection.named.get(&name).cloned().or_else(dropped);
        let is_replayable = |ddl: &ParsedDdl| {
            ddl.statement
                .as_ref()
                .is_some_and(|statement| statement.objects() == [&name])
                && fits_rows(ddl, &name, &parts.start_rows, judge)
        };
        let Some(to) = to.filter(|_| {
            statements.len() <= MAX_STATEMENTS_PER_TABLE
                && statements.iter().all(is_replayable)
                && !detached.contains(&name)
        }) else {
            continue;
        };
        let mut table = earlier(present, &name, &statements);
        if table.is_none()
            && !judge.announces
            && !selection.merges
            && selection.choices.of(&name).is_none()
            && let Some(there) = parts.ports.definition(&to).await?
        {
            let collation = |charset: &str| judge.facts.traits.default_collation(charset);
            table = from_destination(present, &name, &statements, there, &collation)
                .map(|table| EarlierTable::Defined(Box::new(table)));
        }
        rewound.extend(table.map(|table| (name, table)));
    }
    Ok(rewound)
}

/// Whether the statement and the changes around it give the right rows over those that the destination has.
fn fits_rows(ddl: &ParsedDdl, name: &TableName, rows: &StartRows, judge: &DdlPlanner) -> bool {
    let StartRows::Imported(snapshots) = rows else {
        return matches!(rows, StartRows::AtStart);
    };
    let adds_partitions = matches!(&ddl.statement, Some(DdlStatement::AlterTable(alter)) if alter.clauses.iter().all(|c| matches!(c, AlterClause::AddPartitions { .. })));
    // The changes before a snapshot are skipped, and with them the values of a new column.
    let takes_columns = !snapshots.contains(name) && !judge.announces && !judge.selection.merges;
    adds_partitions
        || matches!(ddl.created(), Some((_, true)))
        || added_columns(&ddl.logged).is_some_and(|added| added.is_empty() || takes_columns)
}

/// The table after the statements; `None` if one does not apply, and `Some(None)` if they drop it.
fn replayed(
    present: &SchemaTracker,
    name: &TableName,
    table: &TableDefinition,
    statements: &[ParsedDdl],
) -> Option<Option<TableDefinition>> {
    let mut tracker = present.clone();
    tracker.load_table(&name.database, table).ok()?;
    for ddl in statements {
        tracker.apply(ddl.statement.as_ref()?, &ddl.context).ok()?;
    }
    Some(tracker.table(name).cloned())
}

/// The source's present definition, with the parts that the statements change as the destination has them.
fn from_destination(
    present: &SchemaTracker,
    name: &TableName,
    statements: &[ParsedDdl],
    mut there: TableDefinition,
    collation: &dyn Fn(&str) -> String,
) -> Option<TableDefinition> {
    there.name.clone_from(&name.table);
    let before = replayed(present, name, &there, &[])??;
    let (after, now) = match (replayed(present, name, &before, statements)?, present.table(name)) {
        (None, None) => return Some(before),
        (after, now) => (after?, now?),
    };
    let shape = |table: &TableDefinition| table.to_schema(name.clone(), collation).ok();
    let (shown, from_there) = (shape(now)?, shape(&after)?);
    let is_converted = !shown
        .columns
        .iter()
        .map(|c| c.ty.charset())
        .eq(from_there.columns.iter().map(|c| c.ty.charset()));
    // The user may have applied such a statement already, and then the earlier column is unknown.
    let changes_nothing = |clause: &AlterClause| match clause {
        AlterClause::ModifyColumn { spec, .. } | AlterClause::ChangeColumn { spec, .. } => before
            .column(&spec.column.name)
            .is_some_and(|column| after.columns.contains(column)),
        AlterClause::ConvertCharset { .. } => before.columns == after.columns,
        _ => false,
    };
    let may_be_applied = |ddl: &ParsedDdl| matches!(&ddl.statement, Some(DdlStatement::AlterTable(alter)) if alter.clauses.iter().any(changes_nothing));
    if is_converted || statements.iter().any(may_be_applied) {
        return None;
    }
    let column = |old: &ColumnDefinition| {
        now.column(&old.name)
            .filter(|_| after.columns.contains(old))
            .unwrap_or(old)
            .clone()
    };
    let table = TableDefinition {
        columns: before.columns.iter().map(column).collect(),
        indexes: restored(&now.indexes, &before.indexes, &after.indexes, |a, b| {
            a.name == b.name
        }),
        foreign_keys: restored(
            &now.foreign_keys,
            &before.foreign_keys,
            &after.foreign_keys,
            |a, b| a.name == b.name,
        ),
        checks: restored(&now.checks, &before.checks, &after.checks, |a, b| {
            a.name == b.name
        }),
        options: if before.options.collation == after.options.collation {
            now
        } else {
            &before
        }
        .options
        .clone(),
        partitioning: if before.partitioning == after.partitioning {
            now
        } else {
            &before
        }
        .partitioning
        .clone(),
        ..now.clone()
    };
    let result = shape(&replayed(present, name, &table, statements)??)?;
    (result.columns == shown.columns
        && result.cascades == shown.cascades
        && result.row_key_columns() == shown.row_key_columns())
    .then_some(table)
}

/// The parts of `now`, without those that came between `before` and `after`, and with those that went.
fn restored<T: Clone + PartialEq>(
    now: &[T],
    before: &[T],
    after: &[T],
    is_same: fn(&T, &T) -> bool,
) -> Vec<T> {
    let has_come = |part: &&T| {
        after
            .iter()
            .any(|new| !before.contains(new) && is_same(new, part))
    };
    now.iter()
        .filter(|part| !has_come(part))
        .chain(before.iter().filter(|part| !after.contains(part)))
        .cloned()
        .collect()
}

fn earlier(present: &SchemaTracker, name: &TableName, statements: &[ParsedDdl]) -> Option<EarlierTable> {
    if matches!(statements.first()?.created(), Some((_, false))) {
        return Some(EarlierTable::Absent);
    }
    let mut table = present.table(name)?.clone();
    for ddl in statements.iter().rev() {
        undo(&mut table, ddl)?;
    }
    // The statements must lead back to what the source shows.
    let result = replayed(present, name, &table, statements)??;
    let has_same_columns = result.columns.iter().map(|c| &c.name).eq(present
        .table(name)?
        .columns
        .iter()
        .map(|c| &c.name));
    has_same_columns.then(|| EarlierTable::Defined(Box::new(table)))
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
