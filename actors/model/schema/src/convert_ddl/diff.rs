//! Computes the changes between two definitions of a destination table.

use oms_core::TableName;

use super::{ConvertedDdl, DdlOutcome, DdlPart, DdlPostcondition, DdlRequest, DdlStep};
use crate::{
    ColumnDefinition, ConvertedObject, Flavor, IndexDefinition, IndexKind, IndexPartKey, TableDefinition,
    definition::{check_clause, column_clause, foreign_key_clause, index_clause},
    syntax::identifier,
};

/// The execution order of table changes that cannot run in one statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChangeOrder {
    DropForeignKey,
    DropCheck,
    DropIndex,
    /// Prepares the existing rows for the column changes.
    Prepare,
    /// A column whose name another takes.
    DropColumnFirst,
    /// Columns that come, move or change, from the first to the last.
    Column,
    PrimaryKey,
    /// A column that has left the primary key begins to take NULL.
    Nullable,
    DropColumn,
    /// Values of the existing rows in new columns.
    Fill,
    AddIndex,
    AddCheck,
    AddForeignKey,
    Option,
}

/// One change to a destination table: ALTER TABLE clauses or a whole statement.
pub(super) struct TableChange {
    pub(super) rank: ChangeOrder,
    /// Clauses of one ALTER TABLE, or a whole statement.
    pub(super) clause: String,
    /// The postconditions of the change; empty if it is idempotent.
    pub(super) facts: Vec<DdlPostcondition>,
    /// The change must have happened before anything else of the statement begins.
    pub(super) alone: bool,
    /// The change is a whole statement.
    is_statement: bool,
    /// Strict mode refuses it.
    pub(super) non_strict: bool,
}

impl TableChange {
    pub(super) fn new(rank: ChangeOrder, clause: String, facts: Vec<DdlPostcondition>) -> Self {
        Self {
            rank,
            clause,
            facts,
            alone: false,
            is_statement: false,
            non_strict: false,
        }
    }

    /// A statement of its own, before or after the changes of columns as its rank says.
    pub(super) fn statement(rank: ChangeOrder, sql: String, facts: Vec<DdlPostcondition>) -> Self {
        Self {
            alone: rank < ChangeOrder::Column,
            is_statement: true,
            ..Self::new(rank, sql, facts)
        }
    }

    pub(super) fn alone(self) -> Self {
        Self { alone: true, ..self }
    }
}

/// For each column of the new definition, its previous name, or `None` if the column is new.
pub(super) type ColumnOrigins = Vec<(String, Option<String>)>;

fn lower(name: &str) -> String {
    name.to_lowercase()
}

fn find<'a>(table: &'a TableDefinition, name: &str) -> Option<&'a ColumnDefinition> {
    table.column(name)
}

/// Changes of columns, in an order in which they can happen one after another.
pub(super) fn columns(
    flavor: Flavor,
    name: &TableName,
    old: &TableDefinition,
    new: &TableDefinition,
    origins: &ColumnOrigins,
) -> Vec<TableChange> {
    let origin = |column: &str| {
        origins
            .iter()
            .find(|(to, _)| lower(to) == lower(column))
            .map_or(Some(column.to_owned()), |(_, from)| from.clone())
    };
    let fact = |column: &str, there| DdlPostcondition::new(name, DdlPart::Column(column.to_owned()), there);
    let mut list = Vec::new();
    let mut order: Vec<String> = Vec::new();
    for column in &old.columns {
        let to = new
            .columns
            .iter()
            .find(|c| origin(&c.name).is_some_and(|from| lower(&from) == lower(&column.name)));
        match to {
            Some(to) => order.push(lower(&to.name)),
            None => {
                let clause = format!("DROP COLUMN {}", identifier(&column.name));
                let mut change =
                    TableChange::new(ChangeOrder::DropColumn, clause, vec![fact(&column.name, false)]);
                // One of the same name comes back: whether it is gone must be told in between.
                if find(new, &column.name).is_some() {
                    (change.rank, change.alone) = (ChangeOrder::DropColumnFirst, true);
                }
                list.push(change);
            }
        }
    }
    let mut recoded = Vec::new();
    for (at, column) in new.columns.iter().enumerate() {
        let before = at.checked_sub(1).and_then(|i| new.columns.get(i));
        let clause = column_clause(column, flavor);
        let from = origin(&column.name).and_then(|from| find(old, &from));
        let Some(from) = from else {
            let place = place(&mut order, before, &column.name);
            list.push(TableChange::new(
                ChangeOrder::Column,
                format!("ADD COLUMN {clause}{place}"),
                vec![fact(&column.name, true)],
            ));
            continue;
        };
        let mut clause = clause;
        // OceanBase gets one clause at a time, and a column cannot take NULL while it is in the primary key.
        let key = old
            .primary_key()
            .and_then(IndexDefinition::whole_columns)
            .unwrap_or_default();
        if flavor == Flavor::OceanBase
            && column.nullable
            && key.iter().any(|part| lower(part) == lower(&from.name))
        {
            list.push(TableChange::new(
                ChangeOrder::Nullable,
                format!("MODIFY COLUMN {clause}"),
                Vec::new(),
            ));
            let unchanged = ColumnDefinition {
                name: column.name.clone(),
                auto_increment: false,
                ..from.clone()
            };
            clause = column_clause(&unchanged, flavor);
        }
        let mut renamed = from.clone();
        renamed.name.clone_from(&column.name);
        let place = place(&mut order, before, &column.name);
        let same = column_clause(&renamed, flavor) == clause;
        let is_renamed = from.name != column.name;
        if is_renamed {
            let sql = format!(
                "RENAME COLUMN {} TO {}",
                identifier(&from.name),
                identifier(&column.name)
            );
            let facts = if lower(&from.name) == lower(&column.name) {
                Vec::new()
            } else {
                vec![fact(&column.name, true), fact(&from.name, false)]
            };
            if same && place.is_empty() {
                list.push(TableChange::new(ChangeOrder::Column, sql, facts));
                continue;
            }
            // OceanBase does not rename a column and make it NOT NULL at once.
            if flavor == Flavor::OceanBase && from.nullable && !column.nullable {
                list.push(TableChange::new(ChangeOrder::Column, sql, facts));
                list.push(TableChange::new(
                    ChangeOrder::Column,
                    format!("MODIFY COLUMN {clause}{place}"),
                    Vec::new(),
                ));
                continue;
            }
            let sql = format!("CHANGE COLUMN {} {clause}{place}", identifier(&from.name));
            list.push(TableChange::new(ChangeOrder::Column, sql, facts));
        } else if flavor == Flavor::OceanBase && place.is_empty() && only_changes_collation(from, column) {
            recoded.push(format!("MODIFY COLUMN {clause}"));
        } else if !(same && place.is_empty()) {
            list.push(TableChange::new(
                ChangeOrder::Column,
                format!("MODIFY COLUMN {clause}{place}"),
                Vec::new(),
            ));
        }
    }
    // OceanBase rewrites the table for each statement that changes a collation, and takes these together.
    if !recoded.is_empty() {
        list.push(TableChange::new(
            ChangeOrder::Column,
            recoded.join(", "),
            Vec::new(),
        ));
    }
    list
}

fn only_changes_collation(old: &ColumnDefinition, new: &ColumnDefinition) -> bool {
    let is_plain = old.generated.is_none() && new.generated.is_none();
    old.collation != new.collation && (&old.ty, old.nullable) == (&new.ty, new.nullable) && is_plain
}

/// FIRST or AFTER, if the column is not where it belongs; the order is as it will be then.
fn place(order: &mut Vec<String>, before: Option<&ColumnDefinition>, name: &str) -> String {
    let name = lower(name);
    let now = order.iter().position(|n| *n == name);
    let wanted = match before {
        None => 0,
        Some(before) => order
            .iter()
            .position(|n| *n == lower(&before.name))
            .map_or(order.len(), |i| i + 1),
    };
    if now == Some(wanted) {
        return String::new();
    }
    if now.is_none() && wanted == order.len() {
        order.push(name);
        return String::new();
    }
    if let Some(now) = now {
        order.remove(now);
    }
    let wanted = if now.is_some_and(|now| now < wanted) {
        wanted - 1
    } else {
        wanted
    };
    order.insert(wanted.min(order.len()), name);
    match before {
        None => " FIRST".to_owned(),
        Some(before) => format!(" AFTER {}", identifier(&before.name)),
    }
}

/// Changes of keys. `renamed` is old and new.
pub(super) fn indexes(
    flavor: Flavor,
    name: &TableName,
    old: &TableDefinition,
    new: &TableDefinition,
    renamed: &[(String, String)],
) -> Vec<TableChange> {
    let fact = |index: &str, there| DdlPostcondition::new(name, DdlPart::Index(index.to_owned()), there);
    let named = |table: &TableDefinition, wanted: &str| -> Option<IndexDefinition> {
        let mut all = table.indexes.iter().filter(|i| i.kind != IndexKind::Primary);
        all.find(|i| lower(&i.name) == lower(wanted)).cloned()
    };
    let mut list = Vec::new();
    list.extend(primary(flavor, name, old, new));
    let mut before: Vec<IndexDefinition> = old
        .indexes
        .iter()
        .filter(|i| i.kind != IndexKind::Primary)
        .cloned()
        .collect();
    for (from, to) in renamed {
        // A key that takes the name of another, or loses a column, is dropped and added instead.
        if (lower(from) == lower(to) || named(old, to).is_none())
            && let Some(index) = before.iter_mut().find(|i| lower(&i.name) == lower(from))
            && named(new, to).is_some_and(|after| after.parts == index.parts)
        {
            index.name.clone_from(to);
            list.push(TableChange::new(
                ChangeOrder::AddIndex,
                format!("RENAME INDEX {} TO {}", identifier(from), identifier(to)),
                vec![fact(from, false), fact(to, true)],
            ));
        }
    }
    for index in &before {
        let after = named(new, &index.name);
        if let Some(after) = &after {
            let mut visible = index.clone();
            visible.invisible = after.invisible;
            if *after == *index {
                continue;
            }
            if *after == visible {
                list.push(TableChange::new(
                    ChangeOrder::AddIndex,
                    visibility(flavor, after),
                    Vec::new(),
                ));
                continue;
            }
        }
        let clause = format!("DROP INDEX {}", identifier(&index.name));
        let mut change = TableChange::new(ChangeOrder::DropIndex, clause, vec![fact(&index.name, false)]);
        change.alone = after.is_some();
        list.push(change);
    }
    for index in new.indexes.iter().filter(|i| i.kind != IndexKind::Primary) {
        let is_there = before.iter().any(|other| {
            let mut visible = other.clone();
            visible.invisible = index.invisible;
            visible == *index
        });
        if !is_there {
            list.push(TableChange::new(
                ChangeOrder::AddIndex,
                format!("ADD {}", index_clause(index, flavor)),
                vec![fact(&index.name, true)],
            ));
        }
    }
    list
}

fn visibility(flavor: Flavor, index: &IndexDefinition) -> String {
    let word = match (flavor, index.invisible) {
        (Flavor::MariaDb, true) => "IGNORED",
        (Flavor::MariaDb, false) => "NOT IGNORED",
        (_, true) => "INVISIBLE",
        (_, false) => "VISIBLE",
    };
    format!("ALTER INDEX {} {word}", identifier(&index.name))
}

fn primary(
    flavor: Flavor,
    name: &TableName,
    old: &TableDefinition,
    new: &TableDefinition,
) -> Option<TableChange> {
    let (before, after) = (old.primary_key(), new.primary_key());
    if before == after {
        return None;
    }
    let mut clauses = Vec::new();
    if before.is_some() {
        clauses.push("DROP PRIMARY KEY".to_owned());
    }
    let over = |key: &IndexDefinition| -> Vec<String> {
        let columns = key.parts.iter().filter_map(|part| match &part.key {
            IndexPartKey::Column(name) => Some(name.clone()),
            IndexPartKey::Expression(_) => None,
        });
        columns.collect()
    };
    let part =
        |key: &IndexDefinition, there| DdlPostcondition::new(name, DdlPart::PrimaryKey(over(key)), there);
    let facts = match (before, after) {
        (_, Some(after)) => {
            clauses.push(format!("ADD {}", index_clause(after, flavor)));
            // Over the same columns the old key would pass for the new one.
            let is_new = before.is_none_or(|before| over(before) != over(after));
            is_new.then(|| part(after, true)).into_iter().collect()
        }
        (Some(before), None) => vec![part(before, false)],
        (None, None) => Vec::new(),
    };
    Some(TableChange::new(
        ChangeOrder::PrimaryKey,
        clauses.join(", "),
        facts,
    ))
}

/// Changes of foreign keys and checks. The error names a check that cannot be named at the
/// destination.
pub(super) fn constraint_changes(
    name: &TableName,
    old: &TableDefinition,
    new: &TableDefinition,
) -> std::result::Result<Vec<TableChange>, String> {
    let key_fact = |key: &str, there| DdlPostcondition::new(name, DdlPart::ForeignKey(key.to_owned()), there);
    let mut list = Vec::new();
    for key in &old.foreign_keys {
        if !new.foreign_keys.contains(key) {
            let clause = format!("DROP FOREIGN KEY {}", identifier(&key.name));
            let mut change = TableChange::new(
                ChangeOrder::DropForeignKey,
                clause,
                vec![key_fact(&key.name, false)],
            );
            change.alone = new
                .foreign_keys
                .iter()
                .any(|k| lower(&k.name) == lower(&key.name));
            list.push(change);
        }
    }
    for key in &new.foreign_keys {
        if !old.foreign_keys.contains(key) {
            list.push(TableChange::new(
                ChangeOrder::AddForeignKey,
                format!("ADD {}", foreign_key_clause(key)),
                vec![key_fact(&key.name, true)],
            ));
        }
    }
    for check in &old.checks {
        if new.checks.contains(check) {
            continue;
        }
        let Some(own) = &check.name else {
            return Err(format!(
                "the check ({}) has no name of its own at the destination",
                check.expression
            ));
        };
        let again = new.checks.iter().find(|c| c.name.as_ref() == Some(own));
        if let Some(again) = again
            && again.expression == check.expression
        {
            let not = if again.enforced { "" } else { "NOT " };
            list.push(TableChange::new(
                ChangeOrder::AddCheck,
                format!("ALTER CHECK {} {not}ENFORCED", identifier(own)),
                Vec::new(),
            ));
            continue;
        }
        let fact = DdlPostcondition::new(name, DdlPart::Check(own.clone()), false);
        let clause = format!("DROP CONSTRAINT {}", identifier(own));
        let mut change = TableChange::new(ChangeOrder::DropCheck, clause, vec![fact]);
        change.alone = again.is_some();
        list.push(change);
    }
    for check in &new.checks {
        let only_enforced = old
            .checks
            .iter()
            .any(|c| c.name.is_some() && c.name == check.name && c.expression == check.expression);
        if old.checks.contains(check) || only_enforced {
            continue;
        }
        let part = match &check.name {
            Some(own) => DdlPart::Check(own.clone()),
            None => DdlPart::Condition(check.expression.clone()),
        };
        list.push(TableChange::new(
            ChangeOrder::AddCheck,
            format!("ADD {}", check_clause(check)),
            vec![DdlPostcondition::new(name, part, true)],
        ));
    }
    Ok(list)
}

/// Foreign keys and checks of a renamed table under their new names.
pub(super) fn constraints(
    r: &DdlRequest<'_>,
    name: &TableName,
    old: &ConvertedObject,
    new: &ConvertedObject,
) -> ConvertedDdl {
    let mut result = ConvertedDdl::with_outcome(DdlOutcome::Converted);
    if let (Some(old), Some(new)) = (&old.definition, &new.definition)
        && let Ok(changes) = constraint_changes(name, old, new)
    {
        result.steps = steps(r.destination.flavor, name, changes);
    }
    result
}

/// Puts changes into statements: as few as the destination takes.
pub(super) fn steps(flavor: Flavor, name: &TableName, mut changes: Vec<TableChange>) -> Vec<DdlStep> {
    changes.sort_by_key(|change| change.rank);
    let (alone, rest): (Vec<_>, Vec<_>) = changes
        .into_iter()
        .partition(|change| change.alone || flavor == Flavor::OceanBase);
    let (last, together): (Vec<_>, Vec<_>) = rest.into_iter().partition(|change| change.is_statement);
    let step = |changes: &[TableChange]| {
        let clauses: Vec<_> = changes.iter().map(|c| c.clause.as_str()).collect();
        let sql = match changes {
            [only] if only.is_statement => only.clause.clone(),
            _ => format!("ALTER TABLE {name} {}", clauses.join(", ")),
        };
        let facts: Vec<_> = changes.iter().flat_map(|c| c.facts.clone()).collect();
        let mut step = DdlStep::new(sql, facts.is_empty(), facts);
        step.session.non_strict = changes.iter().any(|c| c.non_strict);
        step
    };
    let together = Some(together.as_slice()).filter(|all| !all.is_empty());
    alone
        .chunks(1)
        .chain(together)
        .chain(last.chunks(1))
        .map(step)
        .collect()
}
