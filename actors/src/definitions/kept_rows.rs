//! Keeps DDL from deleting the rows of a table whose DML filter leaves out deletes.

use std::collections::BTreeSet;

use oms_core::{TableName, codes};
use oms_schema::{AlterClause, DdlStatement};
use oms_transform::TableTransforms;

use super::verdict::{DdlAction, refuse};

/// The verdict on a statement that removes rows of such a table; `None` for any other. One that only removes rows is left out like
/// a delete. One that does more needs the user's decision.
pub(super) fn verdict(
    statement: &DdlStatement,
    choices: &TableTransforms,
    concerned: &BTreeSet<TableName>,
) -> Option<DdlAction> {
    let table = concerned
        .iter()
        .find(|name| choices.of(name).is_some_and(|choice| !choice.changes.delete))?;

    let only_removes_rows = match statement {
        DdlStatement::TruncateTable { .. } => true,
        DdlStatement::AlterTable(alter) if alter.clauses.iter().any(|c| purges_rows(c) || moves_rows(c)) => {
            alter.clauses.iter().all(purges_rows)
        }
        DdlStatement::DropTable { .. } => false,
        DdlStatement::CreateTable(create) if create.or_replace => false,
        DdlStatement::CreateTableLike(create) if create.or_replace => false,
        _ => return None,
    };

    let reason = format!("it removes rows of {table}, whose DML filter leaves out deletes");
    if only_removes_rows {
        return Some(DdlAction::Pass(reason));
    }
    Some(refuse(
        codes::filter::NOT_USABLE.as_str(),
        format!("{reason}; skip the statement to keep them"),
    ))
}

pub(super) fn purges_rows(clause: &AlterClause) -> bool {
    matches!(
        clause,
        AlterClause::TruncatePartitions(_) | AlterClause::DropPartitions { .. }
    )
}

fn moves_rows(clause: &AlterClause) -> bool {
    matches!(
        clause,
        AlterClause::ExchangePartition { .. } | AlterClause::ConvertPartitionToTable { .. }
    )
}
