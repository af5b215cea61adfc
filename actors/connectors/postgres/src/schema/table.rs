//! Translates a table definition to MySQL.

use oms_schema::{
    ConversionNote, GeneratedColumn, IndexKind, IndexPartKey, Loss, TableDefinition, TableOptions,
};

use super::{
    SelectedTables, column,
    column_types::ColumnTypes,
    constraints,
    expression::{self, ExpressionColumns},
    index,
    notes::ConversionNotes,
    unique,
};
use crate::{
    catalog::{Attribute, RelationKind, Table},
    types::{CHARSET, COLLATION, TypeKind},
};

pub(super) fn translate(
    selected: &SelectedTables<'_>,
    types: &ColumnTypes,
    table: &Table,
) -> (TableDefinition, Vec<ConversionNote>) {
    let (relation, mut notes) = (&table.relation, ConversionNotes::default());
    let options = TableOptions {
        charset: Some(CHARSET.to_owned()),
        collation: Some(COLLATION.to_owned()),
        comment: notes.comment("table", &relation.comment, 2_048),
        ..TableOptions::default()
    };
    let mut definition = TableDefinition {
        name: relation.name.table.clone(),
        options,
        ..TableDefinition::default()
    };
    if relation.kind == RelationKind::Partitioned {
        notes.weakened(
            "table",
            "partitioning, with the indexes and constraints of single partitions",
            &format!("{} partitions", table.leaves.len()),
            "one table",
        );
    } else if relation.has_children || relation.inherits {
        notes.lost("table", "inheritance; each table has only its own rows, and queries of the parent do not find those of children", "INHERITS");
    }
    // MySQL refuses checks and generated columns that read an AUTO_INCREMENT column, or one that a foreign key changes.
    let acts = |number: i16| {
        selected.constraints_of(relation.oid).any(|key| {
            key.is_enforced_foreign_key()
                && key.columns.contains(&number)
                && [key.on_update, key.on_delete]
                    .iter()
                    .any(|action| b"cnd".contains(action))
        })
    };
    let readable = ExpressionColumns::from_attributes(
        table
            .columns
            .iter()
            .filter(|c| !column::is_serial(c) && c.generated.is_none() && !acts(c.number)),
    );
    for attribute in &table.columns {
        let Some(ty) = types.get(relation.oid, attribute.number) else {
            continue;
        };
        let generated = match (attribute.generated, attribute.default.as_deref()) {
            (Some(kept), Some(text)) if selected.options.keeps_behaviour => {
                let expression = expression::generated(text, attribute, &readable);
                if expression.is_none() {
                    let what = "generated column whose expression cannot be translated; it gets the source's values, and nothing \
                                computes it after the switchover";
                    notes.loses(Loss::Generated, &column::label(attribute), what, text, "");
                }
                expression.map(|expression| GeneratedColumn {
                    expression: rounded(expression, &attribute.ty.kind),
                    kept,
                })
            }
            (Some(kept), Some(text)) => {
                let Some(expression) = expression::generated_before_level_8(text, attribute, &readable)
                else {
                    notes.loses(
                        Loss::Generated,
                        &column::label(attribute),
                        "generated column whose expression cannot be translated",
                        text,
                        "",
                    );
                    continue;
                };
                if expression::depends_on_collation(&expression, &readable) {
                    notes.weakened(
                        &column::label(attribute),
                        "generated column that compares text or changes its case",
                        "the source's values",
                        "the destination's, which verification compares",
                    );
                }
                Some(GeneratedColumn { expression, kept })
            }
            _ => None,
        };
        let mut column = column::translate(selected, table, attribute, ty, &mut notes);
        // Applications leave it out of their inserts.
        column.nullable |= attribute.generated.is_some() && generated.is_none();
        column.generated = generated;
        definition.columns.push(column);
    }
    for old in &table.indexes {
        let indexes = match unique::translate(selected, table, old, &mut definition, &mut notes) {
            Some(indexes) => indexes,
            None => Vec::from_iter(index::translate(table, old, &definition, &mut notes)),
        };
        definition.indexes.extend(indexes);
    }
    for attribute in table
        .columns
        .iter()
        .filter(|attribute| column::is_serial(attribute))
    {
        auto_increment(attribute, &mut definition, &mut notes);
    }
    definition.checks = constraints::checks(selected, table, &readable, &mut notes);
    definition.foreign_keys = constraints::foreign_keys(selected, types, table, &mut notes);
    (definition, notes.0)
}

/// Both servers round a value to its column's scale, but MariaDB warns of it unless the expression does so.
fn rounded(expression: String, kind: &TypeKind) -> String {
    match kind {
        TypeKind::Numeric {
            scale, bounded: true, ..
        } => format!("round({expression}, {scale})"),
        _ => expression,
    }
}

/// A table can have one such column, which must begin an index.
fn auto_increment(attribute: &Attribute, definition: &mut TableDefinition, notes: &mut ConversionNotes) {
    let (label, from) = (
        column::label(attribute),
        attribute.default.as_deref().unwrap_or("GENERATED AS IDENTITY"),
    );
    let key = IndexPartKey::Column(attribute.name.clone());
    let is_first = definition.indexes.iter().any(|index| {
        index.kind != IndexKind::Plain && index.parts.first().is_some_and(|part| part.key == key)
    });
    let may = is_first
        && matches!(attribute.ty.kind, TypeKind::Integer(_))
        && !definition.columns.iter().any(|column| column.auto_increment);
    match definition
        .columns
        .iter_mut()
        .find(|column| may && column.name == attribute.name)
    {
        Some(column) => {
            column.auto_increment = true;
            notes.changed(
                &label,
                "default from a sequence; the counter is the table's own and rises by 1",
                from,
                "AUTO_INCREMENT",
            );
        }
        None => notes.loses(
            Loss::Default,
            &label,
            "default from a sequence; only one integer column that begins a key can be AUTO_INCREMENT",
            from,
            "",
        ),
    }
}
