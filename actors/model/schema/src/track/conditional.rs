//! MariaDB's IF EXISTS and IF NOT EXISTS in the clauses of an ALTER TABLE.

use super::create::of_column;
use crate::{
    AlterClause, IndexDefinition, IndexKind, IndexPartKey, TableDefinition, TableElement,
    definition::same_name,
};

/// The clauses that take effect. Conditions are tested against the table as it was before the statement, so
/// `DROP c, ADD IF NOT EXISTS c` only drops. An addition is also skipped if an earlier clause defines its name.
pub(crate) fn effective_clauses(clauses: &[AlterClause], table: &TableDefinition) -> Vec<AlterClause> {
    let mut kept = Vec::with_capacity(clauses.len());
    for clause in clauses {
        if !is_skipped(clause, table, &kept) {
            kept.push(clause.clone());
        } else if let AlterClause::AddColumn { spec, .. } = clause {
            // A key in the column's definition has a condition of its own.
            for element in of_column(spec, false) {
                if let TableElement::Index(index) = element
                    && !has_index(table, &kept, &index)
                {
                    kept.push(AlterClause::AddIndex {
                        index,
                        if_not_exists: true,
                    });
                }
            }
        }
    }
    kept
}

fn is_skipped(clause: &AlterClause, table: &TableDefinition, earlier: &[AlterClause]) -> bool {
    use AlterClause as C;
    match clause {
        C::AddColumn {
            spec,
            if_not_exists: true,
            ..
        } => {
            let mut defined = earlier.iter().filter_map(super::alter::spec_of);
            table.column(&spec.column.name).is_some()
                || defined.any(|other| same_name(&other.column.name, &spec.column.name))
        }
        C::ModifyColumn {
            spec,
            if_exists: true,
            ..
        } => table.column(&spec.column.name).is_none(),
        C::ChangeColumn {
            old: name,
            if_exists: true,
            ..
        }
        | C::RenameColumn {
            old: name,
            if_exists: true,
            ..
        }
        | C::SetDefault {
            column: name,
            if_exists: true,
            ..
        }
        | C::DropColumn {
            name,
            if_exists: true,
        } => table.column(name).is_none(),
        C::AddIndex {
            index,
            if_not_exists: true,
        } => has_index(table, earlier, index),
        C::AddForeignKey { spec } if spec.if_not_exists => {
            let name = match &spec.index {
                Some(index) if spec.key.name.is_empty() => index,
                _ => &spec.key.name,
            };
            table.foreign_keys.iter().any(|key| same_name(&key.name, name))
        }
        C::AddCheck {
            check,
            if_not_exists: true,
        } => table.checks.iter().any(|other| other.name == check.name),
        _ => false,
    }
}

fn has_index(table: &TableDefinition, earlier: &[AlterClause], index: &IndexDefinition) -> bool {
    let added = earlier.iter().filter_map(|clause| match clause {
        AlterClause::AddIndex { index, .. } => Some(index),
        _ => None,
    });
    let mut all = table.indexes.iter().chain(added);
    all.any(|other| same_name(name_of(other), name_of(index)))
}

/// An unnamed key goes by its first column.
fn name_of(index: &IndexDefinition) -> &str {
    match index.parts.first().map(|part| &part.key) {
        _ if index.kind == IndexKind::Primary => "PRIMARY",
        Some(IndexPartKey::Column(column)) if index.name.is_empty() => column,
        _ => &index.name,
    }
}
