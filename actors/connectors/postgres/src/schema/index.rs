//! Translates an index to MySQL.

use oms_schema::{DataType, IndexDefinition, IndexKind, IndexPart, IndexPartKey, Loss, TableDefinition};

use super::{
    expression::{self, ExpressionColumns},
    notes::ConversionNotes,
};
use crate::catalog::{Attribute, Index, Table};

/// Characters or bytes of a TEXT or BLOB that an index takes.
const PREFIX_LENGTH: u32 = 255;
/// Columns of an index in MySQL.
pub(super) const MAX_KEY_PARTS: usize = 16;

/// `None`: it is left out. `definition` has the columns.
pub(super) fn translate(
    table: &Table,
    index: &Index,
    definition: &TableDefinition,
    notes: &mut ConversionNotes,
) -> Option<IndexDefinition> {
    let label = format!("key {}", oms_sql::quote_identifier(&index.name));
    let is_key = table.key_columns(index).is_some();
    let is_ordinary = ["btree", "hash", "brin", "bitmap"].contains(&index.method.as_str());
    let parts: Option<Vec<IndexPart>> = index
        .parts
        .iter()
        .map(|(number, text)| part(table, *number, text, definition))
        .collect();
    let Some(parts) = parts.filter(|parts| is_key || (is_ordinary && parts.len() <= MAX_KEY_PARTS)) else {
        let what = if index.is_unique {
            "unique index that cannot be translated; nothing enforces it"
        } else {
            "index that cannot be translated"
        };
        notes.loses(
            index.is_unique.then_some(Loss::Unique),
            &label,
            what,
            &index.definition,
            "",
        );
        return None;
    };
    if index.is_unique && !is_key {
        notes.loses(Loss::Unique, &label, "unique index that is partial, deferrable, or over an expression, a generated column or an inexact type; nothing enforces it", &index.definition, "an index that is not unique");
    } else if index.is_partial || index.method != "btree" {
        notes.changed(&label, "index", &index.definition, "a B-tree over all rows");
    }
    let kind = match (is_key, index.is_primary) {
        (true, true) => IndexKind::Primary,
        (true, false) => IndexKind::Unique,
        (false, _) => IndexKind::Plain,
    };
    let name = if kind == IndexKind::Primary {
        String::new()
    } else {
        index.name.clone()
    };
    Some(IndexDefinition::new(kind, name, parts))
}

/// Whether the expression of an index may read the column: servers refuse AUTO_INCREMENT, and OceanBase generated ones.
pub(super) fn is_readable(attribute: &Attribute, definition: &TableDefinition) -> bool {
    let column = definition.column(&attribute.name);
    column.is_some_and(|column| column.generated.is_none()) && !super::column::is_serial(attribute)
}

/// The columns for an expression that is a part of an index. It has no prefix length, so its value must be short.
pub(super) fn short_columns(table: &Table, definition: &TableDefinition) -> ExpressionColumns {
    let is_short = |name: &str| {
        definition.column(name).is_some_and(|column| match column.ty {
            DataType::VarChar(length) => length <= PREFIX_LENGTH,
            _ => !column.ty.is_large(),
        })
    };
    ExpressionColumns::from_attributes(
        table
            .columns
            .iter()
            .filter(|c| is_short(&c.name) && is_readable(c, definition)),
    )
}

fn part(table: &Table, number: i16, text: &str, definition: &TableDefinition) -> Option<IndexPart> {
    let Some(attribute) = table.column_index(number).and_then(|at| table.columns.get(at)) else {
        let columns = short_columns(table, definition);
        return Some(IndexPart {
            key: IndexPartKey::Expression(expression::scalar(text, &columns)?),
            ..IndexPart::column("")
        });
    };
    let prefix = match definition.column(&attribute.name)?.ty {
        DataType::Json | DataType::Geometry(_) => return None,
        DataType::Text(_) | DataType::Blob(_) => Some(PREFIX_LENGTH),
        _ => None,
    };
    Some(IndexPart {
        prefix,
        ..IndexPart::column(&attribute.name)
    })
}
