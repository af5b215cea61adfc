//! Changes a column from text to JSON, or from JSON to text, on OceanBase.
//!
//! OceanBase refuses that as an ALTER, but converts the values as MySQL does in an assignment. So the column is replaced by a
//! staging column.

use super::{
    DdlPart, DdlPostcondition,
    alteration::{AlteredColumn, TableAlteration},
    diff::{ChangeOrder, TableChange},
    existing_rows::{RECOPY_ADVICE, kept_times},
    refuse,
};
use crate::{
    ColumnDefinition, ConversionRefusal, DataType, Flavor, IndexPartKey, TableDefinition,
    definition::{column_clause, same_name},
    syntax,
};

const STAGING_COLUMN: &str = "omsnode_converted";

/// Whether a change between these types is one from text to JSON or back.
pub(super) fn converts(old: &DataType, new: &DataType) -> bool {
    use DataType as T;
    let is_text = |ty: &DataType| matches!(ty, T::Char(_) | T::VarChar(_) | T::Text(_));
    matches!((old, new), (T::Json, text) | (text, T::Json) if is_text(text))
}

/// The steps that replace the columns. In `before` they get their new types, without other attributes.
pub(super) fn changes(
    a: &TableAlteration<'_>,
    before: &mut TableDefinition,
) -> Result<Vec<TableChange>, ConversionRefusal> {
    let (mut list, flavor) = (Vec::new(), a.r.destination.flavor);
    for column in a.columns.iter().filter(|_| flavor == Flavor::OceanBase) {
        let Some(old) = column.old.filter(|old| converts(&old.ty, &column.new.ty)) else {
            continue;
        };
        if let Some(obstacle) = obstacle(before, old, column) {
            return refuse(format!(
                "column {:?} becomes {}, for which OceanBase must replace it, but {obstacle}; {RECOPY_ADVICE}",
                old.name, column.new.ty
            ));
        }
        let named = |name: &str| ColumnDefinition {
            charset: column.new.charset.clone(),
            collation: column.new.collation.clone(),
            ..ColumnDefinition::new(name, column.new.ty.clone())
        };
        let alter = |clause: String, column: &str, there| {
            let fact = DdlPostcondition::new(a.to, DdlPart::Column(column.to_owned()), there);
            TableChange::new(ChangeOrder::Prepare, clause, vec![fact])
        };
        let (name, staging) = (
            syntax::identifier(&old.name),
            column_clause(&named(STAGING_COLUMN), flavor),
        );
        let kept = kept_times(before, STAGING_COLUMN, "");
        let copy = format!("UPDATE {} SET {STAGING_COLUMN} = {name}{kept}", a.to);
        list.extend([
            alter(format!("ADD COLUMN {staging} AFTER {name}"), STAGING_COLUMN, true),
            TableChange::statement(ChangeOrder::Prepare, copy, Vec::new()),
            alter(format!("DROP COLUMN {name}"), &old.name, false),
            alter(
                format!("RENAME COLUMN {STAGING_COLUMN} TO {name}"),
                STAGING_COLUMN,
                false,
            ),
        ]);
        if let Some(now) = before.columns.iter_mut().find(|c| c.name == old.name) {
            *now = named(&old.name);
        }
    }
    Ok(list)
}

/// Why the column cannot be dropped and added. Secondary keys and named checks are recreated by [`super::dependents`].
fn obstacle(
    table: &TableDefinition,
    old: &ColumnDefinition,
    column: &AlteredColumn<'_>,
) -> Option<&'static str> {
    let reads = |expression: &str| {
        syntax::words(expression)
            .iter()
            .any(|word| same_name(word, &old.name))
    };
    let mut generated = table.columns.iter().filter_map(|c| c.generated.as_ref());
    let mut key = table.primary_key().into_iter().flat_map(|key| &key.parts);
    let mut unnamed = table.checks.iter().filter(|check| check.name.is_none());
    if old.generated.is_some() || column.new.generated.is_some() {
        Some("it is generated")
    } else if generated.any(|g| reads(&g.expression)) {
        Some("a generated column reads it")
    } else if unnamed.any(|check| reads(&check.expression)) {
        Some("a check without a name reads it")
    } else if key.any(|part| matches!(&part.key, IndexPartKey::Column(name) if same_name(name, &old.name))) {
        Some("it is in the primary key")
    } else {
        table
            .column(STAGING_COLUMN)
            .map(|_| "the name of the staging column is taken")
    }
}
