//! Builds the statements that add a column and backfill existing rows with a value other than its default.

use crate::{
    ColumnDefinition, DefaultValue, DestinationTraits, TableName, definition::column_clause, syntax,
};

/// The comment of a column until the last of its statements has run.
pub(crate) const UNFINISHED_COLUMN: &str = "omsnode: being added";

/// The statements that add `column`, with the literal `existing` in the rows that are there. All but the first may be repeated.
pub(crate) fn add_column(
    table: &TableName,
    column: &ColumnDefinition,
    existing: &DefaultValue,
    destination: &DestinationTraits,
) -> Vec<String> {
    let alter = |verb: &str, column: &ColumnDefinition| {
        format!(
            "ALTER TABLE {table} {verb} COLUMN {}",
            column_clause(column, destination.flavor)
        )
    };
    let literal = match existing {
        DefaultValue::Text(text) => syntax::text(text),
        DefaultValue::Number(text) | DefaultValue::Bits(text) => text.clone(),
        _ => return vec![alter("ADD", column)],
    };
    if column.default.as_ref() == Some(existing)
        || column.default == Some(DefaultValue::Expression(literal.clone()))
    {
        return vec![alter("ADD", column)];
    }
    let mut first = ColumnDefinition {
        default: Some(existing.clone()),
        comment: UNFINISHED_COLUMN.to_owned(),
        ..column.clone()
    };
    if !column.ty.is_large() || destination.supports.literal_default_on_large {
        return vec![alter("ADD", &first), alter("MODIFY", column)];
    }
    (first.default, first.nullable) = (None, true);
    let fill = format!(
        "UPDATE {table} SET {} = {literal}",
        syntax::identifier(&column.name)
    );
    vec![alter("ADD", &first), fill, alter("MODIFY", column)]
}

/// The statement that gives a column this definition.
pub(crate) fn modify_column(
    table: &TableName,
    column: &ColumnDefinition,
    destination: &DestinationTraits,
) -> String {
    format!(
        "ALTER TABLE {table} MODIFY COLUMN {}",
        column_clause(column, destination.flavor)
    )
}
