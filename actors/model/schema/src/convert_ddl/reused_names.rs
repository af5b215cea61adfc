//! Splits an ALTER TABLE that gives a column the former name of a renamed one.
//!
//! Such a name exists before and after the statement, so it cannot show whether a step has run. The renamed column gets a
//! temporary name first.

use crate::{AlterClause, AlterTable, TableDefinition, definition::same_name, track};

/// The renames to temporary names, and the rest of the statement. `None` if no name is reused.
pub(super) fn split(
    alter: &AlterTable,
    before: &TableDefinition,
    after: &TableDefinition,
) -> Option<[AlterTable; 2]> {
    let (mut renames, mut rest) = (Vec::new(), track::effective_clauses(&alter.clauses, before));
    for clause in &mut rest {
        let (old, new) = match clause {
            AlterClause::ChangeColumn { old, spec, .. } => (old, &spec.column.name),
            AlterClause::RenameColumn { old, new, .. } => (old, &*new),
            _ => continue,
        };
        if same_name(old, new) || before.column(old).is_none() || after.column(old).is_none() {
            continue;
        }
        let temporary = (renames.len()..)
            .map(|number| format!("omsnode_renamed_{number}"))
            .find(|name| before.column(name).is_none() && after.column(name).is_none())?;
        renames.push(AlterClause::RenameColumn {
            old: std::mem::replace(old, temporary.clone()),
            new: temporary,
            if_exists: false,
        });
    }
    let statement = |clauses| AlterTable {
        table: alter.table.clone(),
        if_exists: false,
        clauses,
    };
    (!renames.is_empty()).then(|| [renames, rest].map(statement))
}
