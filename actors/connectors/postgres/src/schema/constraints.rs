//! Translates check constraints and foreign keys to MySQL.

use oms_schema::{CheckDefinition, DataType, ForeignKeyDefinition, Loss, ReferenceAction};
use oms_sql::quote_identifier;

use super::{
    SelectedTables,
    column_types::ColumnTypes,
    expression::{self, ExpressionColumns},
    notes::ConversionNotes,
};
use crate::catalog::{Constraint, Table};

/// The table's checks and those of its columns' domains.
pub(super) fn checks(
    selected: &SelectedTables<'_>,
    table: &Table,
    readable: &ExpressionColumns,
    notes: &mut ConversionNotes,
) -> Vec<CheckDefinition> {
    let own = selected
        .constraints_of(table.relation.oid)
        .map(|constraint| (constraint, None));
    let of_domains = table.columns.iter().flat_map(|column| {
        column
            .ty
            .domains
            .iter()
            .flat_map(|domain| selected.constraints_of(*domain))
            .map(move |constraint| (constraint, Some(&column.name)))
    });
    let mut checks = Vec::new();
    for (constraint, column) in own
        .chain(of_domains)
        .filter(|(constraint, _)| constraint.kind != b'f')
    {
        let label = format!("constraint {}", quote_identifier(&constraint.name));
        if !constraint.is_validated {
            note_unvalidated(constraint, Loss::Check, &label, notes);
            continue;
        }

        let condition = constraint.definition.strip_prefix("CHECK ");
        match condition.and_then(|text| expression::condition(text, readable, column.map(String::as_str))) {
            // A domain's check may be on several columns, so the destination names it.
            Some(expression) => checks.push(CheckDefinition {
                name: column.is_none().then(|| constraint.name.clone()),
                expression,
                enforced: true,
            }),
            None => notes.loses(
                Loss::Check,
                &label,
                "constraint that cannot be translated; nothing enforces it",
                &constraint.definition,
                "",
            ),
        }
    }
    checks
}

/// Reports a constraint that is left out because rows may violate it. Applications lose nothing with one that is not enforced.
fn note_unvalidated(constraint: &Constraint, loss: Loss, label: &str, notes: &mut ConversionNotes) {
    if constraint.is_enforced {
        let what = "constraint that is NOT VALID, so rows may violate it; nothing enforces it";
        notes.loses(loss, label, what, &constraint.definition, "");
    } else {
        notes.lost(label, "constraint that is NOT ENFORCED", &constraint.definition);
    }
}

pub(super) fn foreign_keys(
    selected: &SelectedTables<'_>,
    types: &ColumnTypes,
    table: &Table,
    notes: &mut ConversionNotes,
) -> Vec<ForeignKeyDefinition> {
    let mut keys = Vec::new();
    for key in selected
        .constraints_of(table.relation.oid)
        .filter(|constraint| constraint.kind == b'f')
    {
        let label = format!("foreign key {}", quote_identifier(&key.name));
        if !key.is_validated {
            note_unvalidated(key, Loss::ForeignKey, &label, notes);
            continue;
        }

        match foreign_key(selected, types, table, key) {
            Err(why) => notes.loses(Loss::ForeignKey, &label, why, &key.definition, ""),
            Ok(translated) => {
                if key.definition.contains(" DEFERRABLE") {
                    notes.loses(
                        Loss::DeferredForeignKey,
                        &label,
                        "deferrable foreign key",
                        &key.definition,
                        "checked for each row",
                    );
                }
                // With one column both kinds of match are the same.
                if key.definition.contains(" MATCH FULL") && key.columns.len() > 1 {
                    notes.loses(
                        Loss::MatchFull,
                        &label,
                        "MATCH FULL",
                        &key.definition,
                        "MATCH SIMPLE",
                    );
                }
                keys.push(translated);
            }
        }
    }
    keys
}

fn foreign_key(
    selected: &SelectedTables<'_>,
    types: &ColumnTypes,
    table: &Table,
    key: &Constraint,
) -> Result<ForeignKeyDefinition, &'static str> {
    let parent = selected
        .tables
        .get(&key.parent)
        .ok_or("foreign key to a table that does not move, or to a partition")?;
    let is_referenced = |index| {
        parent.key_columns(index).is_some()
            && index
                .parts
                .iter()
                .map(|(number, _)| number)
                .eq(&key.parent_columns)
    };
    if !parent.indexes.iter().any(is_referenced) {
        return Err("foreign key to columns that are no key at the destination, in this order");
    }
    let (mut columns, mut referenced) = (Vec::new(), Vec::new());
    for (ours, theirs) in key.columns.iter().zip(&key.parent_columns) {
        let matches = match (types.get(key.owner, *ours), types.get(key.parent, *theirs)) {
            (Some(DataType::VarChar(_)), Some(DataType::VarChar(_))) => true,
            (a, b) => a == b,
        };
        let column = |table: &Table, number| {
            table
                .columns
                .iter()
                .find(|column| column.number == number && column.generated.is_none() && !column.folds)
                .cloned()
        };
        let (ours, theirs) = column(table, *ours)
            .zip(column(parent, *theirs))
            .filter(|_| matches)
            .ok_or("foreign key between columns that differ in type, are generated, or ignore case")?;
        if ours.not_null && [key.on_update, key.on_delete].contains(&b'n')
            || key.definition.contains("SET NULL (")
        {
            return Err("foreign key whose SET NULL the destination refuses");
        }
        columns.push(ours.name);
        referenced.push(theirs.name);
    }
    let action = |letter| match letter {
        b'r' => Some(ReferenceAction::Restrict),
        b'c' => Some(ReferenceAction::Cascade),
        b'n' => Some(ReferenceAction::SetNull),
        b'd' => Some(ReferenceAction::SetDefault),
        _ => None,
    };
    Ok(ForeignKeyDefinition {
        name: key.name.clone(),
        columns,
        database: Some(parent.name().database.clone()),
        table: parent.name().table.clone(),
        referenced,
        on_delete: action(key.on_delete),
        on_update: action(key.on_update),
    })
}
