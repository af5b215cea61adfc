//! Converts ALTER TABLE on a table that has a row filter or a column projection.

use oms_core::TableName;

use super::{DdlRequest, diff::ColumnOrigins, refuse};
use crate::{ColumnDefinition, ConversionRefusal, DataType, TableDefinition, definition::same_name, syntax};

/// Old and new names of columns.
type ColumnRenames = Vec<(String, String)>;

/// Returns the columns' origins and renames after the column projection.
pub(super) fn seen(
    r: &DdlRequest<'_>,
    table: &TableName,
    last: &TableName,
    origins: ColumnOrigins,
    renamed: ColumnRenames,
) -> Result<(ColumnOrigins, ColumnRenames), ConversionRefusal> {
    let Some(choice) = r.options.choice(table) else {
        return Ok((origins, renamed));
    };
    for (old, new) in &renamed {
        if let Some(named) = [old, new].into_iter().find(|name| choice.names_column(name)) {
            return refuse(format!(
                "column {old:?} becomes {new:?}, and the filter or column mapping of {table} names {named:?}"
            ));
        }
    }
    same_values(r, table, last, &origins, &choice.read)?;
    // Neither name of a renamed column is in the choice: both move, or neither does.
    let renamed = renamed.into_iter().filter(|(old, _)| choice.takes(old));
    let origins = origins
        .into_iter()
        .filter(|(column, _)| choice.takes(column))
        .map(|(column, from)| (choice.name(&column).to_owned(), from));
    Ok((origins.collect(), renamed.collect()))
}

/// Refuses where the values of a column could change that decides about rows: the log does not say so of any row.
fn same_values(
    r: &DdlRequest<'_>,
    table: &TableName,
    last: &TableName,
    origins: &ColumnOrigins,
    read: &[String],
) -> Result<(), ConversionRefusal> {
    let (Some(before), Some(after)) = (r.before.table(table), r.after.table(last)) else {
        return Ok(());
    };
    let default = |charset: &str| format!("{charset} as the server has it");
    let mut names: Vec<String> = read.to_vec();
    let mut at = 0;
    while let Some(name) = names.get(at).cloned() {
        at += 1;
        let comes_anew = origins.iter().any(|(column, _)| same_name(column, &name));
        let kept = match (before.column(&name), after.column(&name)) {
            (Some(old), Some(new)) if !comes_anew => {
                names.extend(inputs(before, old, &names));
                let charset = |table: &TableDefinition, column| table.column_charset(column, &default);
                keeps_values(old, new)
                    && (!old.ty.is_character() || charset(before, old) == charset(after, new))
            }
            _ => false,
        };
        if !kept {
            return refuse(format!(
                "the values of column {name:?} decide which rows of {table} move, or what its added columns hold: the \
                 statement may change them, and the log would not say of which rows"
            ));
        }
    }
    Ok(())
}

/// Columns from which a column is computed, without those that are known.
fn inputs(table: &TableDefinition, column: &ColumnDefinition, known: &[String]) -> Vec<String> {
    let expression = column.generated.iter().map(|g| &g.expression);
    let words = expression.flat_map(|text| syntax::words(text));
    words
        .filter(|word| table.column(word).is_some() && !known.iter().any(|other| same_name(other, word)))
        .collect()
}

/// Whether a column has the same values before and after its change, in the language of filters.
fn keeps_values(old: &ColumnDefinition, new: &ColumnDefinition) -> bool {
    let computed = |c: &ColumnDefinition| c.generated.as_ref().map(|g| syntax::comparable(&g.expression));
    (new.nullable || !old.nullable) && computed(old) == computed(new) && holds_all_values(&old.ty, &new.ty)
}

/// Whether the new type can hold every value of the old one.
fn holds_all_values(old: &DataType, new: &DataType) -> bool {
    use DataType as T;
    match (old, new) {
        (
            T::Integer {
                kind: a, unsigned: u, ..
            },
            T::Integer {
                kind: b, unsigned: v, ..
            },
        ) => u == v && a <= b,
        (
            T::Decimal {
                precision: p,
                scale: s,
                unsigned: u,
                ..
            },
            T::Decimal {
                precision: q,
                scale: t,
                unsigned: v,
                ..
            },
        ) => u == v && s <= t && p.saturating_sub(*s) <= q.saturating_sub(*t),
        (T::Char(a), T::Char(b)) | (T::VarChar(a), T::VarChar(b)) | (T::VarBinary(a), T::VarBinary(b)) => {
            a <= b
        }
        (T::Text(a), T::Text(b))
        | (T::Blob(a), T::Blob(b))
        | (T::Time(a), T::Time(b))
        | (T::DateTime(a), T::DateTime(b))
        | (T::Timestamp(a), T::Timestamp(b)) => a <= b,
        (T::Enum(a), T::Enum(b)) | (T::Set(a), T::Set(b)) => b.starts_with(a),
        _ => old == new,
    }
}
