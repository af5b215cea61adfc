//! Derives the definitions at a project's start position from later ones: by undoing the DDL in between, or from the destination.

use std::collections::{BTreeMap, BTreeSet};

use oms_apply::EventSource;
use oms_core::{Failure, Position, TableName, TableSchema, table_rules::folded};
use oms_schema::{AlterClause, DdlStatement, IndexDefinition, SchemaTracker, TableDefinition, TableOption};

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
    deps: &DdlReplicatorDeps,
    planner: &DdlPlanner,
    present: &SchemaTracker,
    log: &dyn EventSource,
    from: &Position,
    to: &Position,
) -> Result<BTreeMap<TableName, EarlierTable>, Failure> {
    let statements_by_table = read_statements(planner, log, from, to).await?;
    let detached = match &deps.table_states {
        Some(states) => states.detached(),
        None => BTreeSet::new(),
    };

    let mut rewound = BTreeMap::new();
    for (name, statements) in statements_by_table {
        let Some(destination) = destination_of(planner, &name, &statements) else {
            continue;
        };
        if !are_replayable(&statements, &name, &deps.start_rows, planner) || detached.contains(&name) {
            continue;
        }

        if let Some(table) = earlier(present, &name, &statements) {
            rewound.insert(name, table);
        } else if is_mirrored(planner, &name)
            && let Some(at_destination) = deps.ports.definition(&destination).await?
            && let Some(table) = from_destination(present, &name, &statements, at_destination, planner)
        {
            rewound.insert(name, EarlierTable::Defined(Box::new(table)));
        }
    }
    Ok(rewound)
}

/// The statements in `from..to` by the tables that they name or may change. One more than the limit is kept of each table.
async fn read_statements(
    planner: &DdlPlanner,
    log: &dyn EventSource,
    from: &Position,
    to: &Position,
) -> Result<BTreeMap<TableName, Vec<ParsedDdl>>, Failure> {
    let mut by_folded_name: BTreeMap<TableName, Vec<&TableName>> = BTreeMap::new();
    for name in planner.selection.named.keys() {
        by_folded_name.entry(folded(name, true)).or_default().push(name);
    }

    let mut found: BTreeMap<TableName, Vec<ParsedDdl>> = BTreeMap::new();
    for_each_ddl(log, from, to, |ddl| {
        let ddl = ParsedDdl::new(ddl, Some(&planner.facts));
        let objects: Vec<&TableName> = ddl.statement.iter().flat_map(DdlStatement::objects).collect();
        let mut tables: BTreeSet<&TableName> = if objects.is_empty() {
            planner.selection.named.keys().collect()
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
    Ok(found)
}

/// The table's name at the destination; `None` if it is not selected.
fn destination_of(planner: &DdlPlanner, name: &TableName, statements: &[ParsedDdl]) -> Option<TableName> {
    if let Some(destination) = planner.selection.named.get(name) {
        return Some(destination.clone());
    }

    // A backup also has the tables that were dropped before the project selected any.
    let destination = (planner.selection.new_tables)(name)?;
    let is_dropped = statements.last().is_some_and(ParsedDdl::drops_tables);
    is_dropped.then_some(destination)
}

/// Whether all statements about a table were kept, name only that table, and fit the destination's rows.
fn are_replayable(
    statements: &[ParsedDdl],
    name: &TableName,
    rows: &StartRows,
    planner: &DdlPlanner,
) -> bool {
    if statements.len() > MAX_STATEMENTS_PER_TABLE {
        return false;
    }
    statements.iter().all(|ddl| {
        let names_only_it = ddl
            .statement
            .as_ref()
            .is_some_and(|statement| statement.objects() == [name]);
        names_only_it && fits_rows(ddl, name, rows, planner)
    })
}

/// Whether the destination's table is a plain copy of the source's, so that its definition shows the earlier one.
fn is_mirrored(planner: &DdlPlanner, name: &TableName) -> bool {
    !planner.announces && !planner.selection.merges && planner.selection.choices.of(name).is_none()
}

/// Whether the statement and the changes around it give the right rows over those that the destination has.
fn fits_rows(ddl: &ParsedDdl, name: &TableName, rows: &StartRows, planner: &DdlPlanner) -> bool {
    let StartRows::Imported(snapshots) = rows else {
        return matches!(rows, StartRows::AtStart);
    };

    let adds_partitions = match &ddl.statement {
        Some(DdlStatement::AlterTable(alter)) => alter
            .clauses
            .iter()
            .all(|clause| matches!(clause, AlterClause::AddPartitions { .. })),
        _ => false,
    };
    if adds_partitions || creates_if_absent(ddl) {
        return true;
    }

    // The changes before a snapshot are skipped, and with them the values of a new column.
    let takes_columns = !snapshots.contains(name) && !planner.announces && !planner.selection.merges;
    added_columns(&ddl.logged).is_some_and(|added| added.is_empty() || takes_columns)
}

/// Whether the statement is a CREATE TABLE IF NOT EXISTS.
fn creates_if_absent(ddl: &ParsedDdl) -> bool {
    matches!(ddl.created(), Some((_, true)))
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
    mut at_destination: TableDefinition,
    planner: &DdlPlanner,
) -> Option<TableDefinition> {
    // `before` and `after` are the destination's table around the statements, and `now` is the source's.
    at_destination.name.clone_from(&name.table);
    let before = replayed(present, name, &at_destination, &[])??;
    let after = replayed(present, name, &before, statements)?;
    let now = present.table(name);
    if after.is_none() && now.is_none() {
        // The statements drop the table, so the destination's definition is the only one.
        return Some(before);
    }
    let after = after?;
    let now = now?;

    let source_schema = schema_of(now, name, planner)?;
    if !has_same_charsets(&source_schema, &schema_of(&after, name, planner)?) {
        return None;
    }
    // The user may have applied a statement at the destination already, and then the earlier column is unknown.
    if statements.iter().any(|ddl| may_be_applied(ddl, &before, &after)) {
        return None;
    }

    // The statements must lead back to what the source shows.
    let table = restored_table(now, &before, &after);
    let result = schema_of(&replayed(present, name, &table, statements)??, name, planner)?;
    let is_confirmed = result.columns == source_schema.columns
        && result.cascades == source_schema.cascades
        && result.row_key_columns() == source_schema.row_key_columns();
    is_confirmed.then_some(table)
}

/// A definition as a schema, with the source's default collations.
fn schema_of(table: &TableDefinition, name: &TableName, planner: &DdlPlanner) -> Option<TableSchema> {
    table
        .to_schema(name.clone(), &|charset| {
            planner.facts.traits.default_collation(charset)
        })
        .ok()
}

fn has_same_charsets(one: &TableSchema, other: &TableSchema) -> bool {
    let charsets = one.columns.iter().map(|column| column.ty.charset());
    charsets.eq(other.columns.iter().map(|column| column.ty.charset()))
}

/// Whether the statement redefines columns that are the same in `before` and `after`.
fn may_be_applied(ddl: &ParsedDdl, before: &TableDefinition, after: &TableDefinition) -> bool {
    let Some(DdlStatement::AlterTable(alter)) = &ddl.statement else {
        return false;
    };
    alter.clauses.iter().any(|clause| match clause {
        AlterClause::ModifyColumn { spec, .. } | AlterClause::ChangeColumn { spec, .. } => before
            .column(&spec.column.name)
            .is_some_and(|column| after.columns.contains(column)),
        AlterClause::ConvertCharset { .. } => before.columns == after.columns,
        _ => false,
    })
}

/// The table `now`, with the changes between `before` and `after` undone.
fn restored_table(
    now: &TableDefinition,
    before: &TableDefinition,
    after: &TableDefinition,
) -> TableDefinition {
    let mut columns = Vec::new();
    for old in &before.columns {
        let is_unchanged = after.columns.contains(old);
        match now.column(&old.name) {
            Some(column) if is_unchanged => columns.push(column.clone()),
            _ => columns.push(old.clone()),
        }
    }

    let mut table = TableDefinition {
        columns: columns.into(),
        indexes: restored(&now.indexes, &before.indexes, &after.indexes, |part| &part.name),
        foreign_keys: restored(
            &now.foreign_keys,
            &before.foreign_keys,
            &after.foreign_keys,
            |part| &part.name,
        ),
        checks: restored(&now.checks, &before.checks, &after.checks, |part| &part.name),
        ..now.clone()
    };
    if before.options.collation != after.options.collation {
        table.options.clone_from(&before.options);
    }
    if before.partitioning != after.partitioning {
        table.partitioning.clone_from(&before.partitioning);
    }
    table
}

/// The parts of `now`, without those that were added between `before` and `after`, and with those that were removed.
fn restored<T: Clone + PartialEq, N: PartialEq>(
    now: &[T],
    before: &[T],
    after: &[T],
    name: fn(&T) -> &N,
) -> Vec<T> {
    let added: Vec<&N> = after
        .iter()
        .filter(|part| !before.contains(part))
        .map(name)
        .collect();
    let kept = now.iter().filter(|part| !added.contains(&name(part)));
    let removed = before.iter().filter(|part| !after.contains(part));
    kept.chain(removed).cloned().collect()
}

/// The table before the statements, found by undoing them on its `present` definition.
fn earlier(present: &SchemaTracker, name: &TableName, statements: &[ParsedDdl]) -> Option<EarlierTable> {
    if matches!(statements.first()?.created(), Some((_, false))) {
        return Some(EarlierTable::Absent);
    }

    let now = present.table(name)?;
    let mut table = now.clone();
    for ddl in statements.iter().rev() {
        undo(&mut table, ddl)?;
    }

    // The statements must lead back to what the source shows.
    let result = replayed(present, name, &table, statements)??;
    let names = result.columns.iter().map(|column| &column.name);
    if !names.eq(now.columns.iter().map(|column| &column.name)) {
        return None;
    }
    Some(EarlierTable::Defined(Box::new(table)))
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
        _ if creates_if_absent(ddl) => return Some(()),
        _ => return None,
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

/// Undoes the addition of an index. `None` if the index is unique or is not found.
fn remove_index(table: &mut TableDefinition, added: &IndexDefinition) -> Option<()> {
    if added.is_unique() {
        return None;
    }

    let at = table.indexes.iter().rposition(|index| {
        let is_added = if added.name.is_empty() {
            index.parts == added.parts
        } else {
            index.name == added.name
        };
        is_added && !index.is_unique()
    })?;
    table.indexes.remove(at);
    Some(())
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
