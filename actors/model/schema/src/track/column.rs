//! Applies column changes to a tracked table definition.

use oms_core::TableName;

use super::{Result, not_followed};
use crate::{
    ColumnDefinition, ColumnPosition, ColumnSpec, DataType, DefaultValue, Flavor, IndexKind, IndexPartKey,
    StatementContext, TableDefinition, definition::same_name, syntax,
};

/// Fills in what the session decides of columns: how a written default is stored, and without
/// `explicit_defaults_for_timestamp` a TIMESTAMP that does not say NULL is NOT NULL, and `first`, the table's first one, gets the
/// current time.
pub(super) fn timestamps(columns: &mut [ColumnSpec], first: Option<&str>, context: &StatementContext) {
    for spec in columns {
        context.default_as_stored(&mut spec.column);
        let DataType::Timestamp(fraction) = spec.column.ty else {
            continue;
        };
        if context.explicit_timestamps {
            continue;
        }
        let is_first = first.is_some_and(|name| name.to_lowercase() == spec.column.name.to_lowercase());
        let has_default = spec.column.default.is_some() || spec.column.on_update_now.is_some();
        let is_plain = spec.column.generated.is_none() && spec.column.row_period.is_none();
        if spec.null == Some(true) || !is_plain {
            continue;
        }
        let says_null = spec.column.default == Some(DefaultValue::Null);
        if !says_null {
            spec.null = Some(false);
        }
        if has_default {
            if spec.column.default.is_none() {
                spec.column.default = Some(zero(fraction));
            }
            continue;
        }
        if is_first {
            spec.column.default = Some(DefaultValue::Now(fraction));
            spec.column.on_update_now = Some(fraction);
        } else {
            spec.column.default = Some(zero(fraction));
        }
    }
}

/// The name of the first TIMESTAMP column.
pub(super) fn first_timestamp<'a>(columns: impl IntoIterator<Item = &'a ColumnDefinition>) -> Option<String> {
    let first = columns
        .into_iter()
        .find(|c| matches!(c.ty, DataType::Timestamp(_)));
    first.map(|column| column.name.clone())
}

/// A key loses a prefix length that its column's type no longer exceeds. MariaDB gives a key over a whole TEXT or BLOB
/// the longest prefix that it can have.
pub(super) fn fit_prefixes(table: &mut TableDefinition, flavor: Flavor) {
    const MAX_KEY_BYTES: u64 = 3072;
    let columns = &table.columns;
    for index in &mut table.indexes {
        let gets_prefix = flavor == Flavor::MariaDb && index.kind == IndexKind::Plain;
        for part in &mut index.parts {
            let IndexPartKey::Column(name) = &part.key else {
                continue;
            };
            let Some(column) = columns
                .iter()
                .find(|c| c.name.to_lowercase() == name.to_lowercase())
            else {
                continue;
            };
            part.prefix = match column.ty {
                DataType::Char(n) | DataType::VarChar(n) | DataType::Binary(n) | DataType::VarBinary(n) => {
                    part.prefix.filter(|prefix| *prefix < n)
                }
                DataType::Text(tier) | DataType::Blob(tier) if gets_prefix && part.prefix.is_none() => {
                    let bytes = if tier == 1 { 255 } else { MAX_KEY_BYTES };
                    let each = column
                        .charset
                        .as_deref()
                        .map_or(1, crate::difference::capacity::character_bytes);
                    u32::try_from(bytes / each).ok()
                }
                DataType::Text(_) | DataType::Blob(_) | DataType::Geometry(_) => part.prefix,
                _ => None,
            };
        }
    }
}

fn zero(fraction: u8) -> DefaultValue {
    let mut text = "0000-00-00 00:00:00".to_owned();
    if fraction > 0 {
        text.push('.');
        text.push_str(&"0".repeat(usize::from(fraction)));
    }
    DefaultValue::Text(text)
}

pub(super) fn position_of(table: &TableDefinition, name: &str) -> Option<usize> {
    let lower = name.to_lowercase();
    table.columns.iter().position(|c| c.name.to_lowercase() == lower)
}

/// Puts a column where it is said to go.
pub(super) fn insert(
    name: &TableName,
    table: &mut TableDefinition,
    column: ColumnDefinition,
    position: &ColumnPosition,
) -> Result<()> {
    let at = match position {
        ColumnPosition::Unsaid => table.columns.len(),
        ColumnPosition::First => 0,
        ColumnPosition::After(other) => match position_of(table, other) {
            Some(at) => at + 1,
            None => {
                return not_followed(name, format!("a column goes after {other:?}, which is not known"));
            }
        },
    };
    let at = at.min(table.columns.len());
    table.columns.insert(at, column);
    Ok(())
}

/// Takes a column out of the keys. A key that has no column left goes.
pub(crate) fn leave_keys(table: &mut TableDefinition, column: &str) {
    let is_it =
        |name: &str| name.eq_ignore_ascii_case(column) || name.to_lowercase() == column.to_lowercase();
    for index in &mut table.indexes {
        index
            .parts
            .retain(|part| !matches!(&part.key, IndexPartKey::Column(name) if is_it(name)));
    }
    table.indexes.retain(|index| !index.parts.is_empty());
    // A check about this column alone goes with it.
    let columns: Vec<String> = table.columns.iter().map(|c| c.name.to_lowercase()).collect();
    table.checks.retain(|check| {
        let named = syntax::words(&check.expression);
        let others = named
            .iter()
            .any(|word| columns.contains(&word.to_lowercase()) && !is_it(word));
        others || !named.iter().any(|word| is_it(word))
    });
}

/// Gives the table the keys of `before`. Each part goes to the first column that had its name or is added under it, so a column
/// that is dropped and added again stays in its keys. `staying` has the old names of the columns that were not dropped.
pub(super) fn rebind_keys(
    table: &mut TableDefinition,
    before: &TableDefinition,
    staying: &[String],
    renamed: &[(String, String)],
) {
    let new_name = |name: &str| {
        renamed
            .iter()
            .find(|(old, _)| same_name(old, name))
            .map(|(_, new)| new.clone())
    };
    let length = |column: &ColumnDefinition| match column.ty {
        DataType::Char(n) | DataType::VarChar(n) | DataType::Binary(n) | DataType::VarBinary(n) => Some(n),
        _ => None,
    };
    table.indexes.clone_from(&before.indexes);
    for index in &mut table.indexes {
        let has_prefixes = index.kind != IndexKind::FullText;
        index.parts.retain_mut(|part| {
            let name = match &mut part.key {
                IndexPartKey::Column(name) => name,
                IndexPartKey::Expression(text) => {
                    *text = syntax::rename_columns(text, &new_name);
                    return true;
                }
            };
            let found = table.columns.iter().find(|column| {
                let former = renamed.iter().find(|(_, new)| same_name(new, &column.name));
                same_name(former.map_or(&column.name, |(old, _)| old), name)
            });
            let Some(column) = found else {
                return false;
            };
            let successor = new_name(name);
            if successor.as_ref().is_some_and(|new| same_name(new, &column.name)) {
                name.clone_from(&column.name);
            } else if has_prefixes && (successor.is_some() || !staying.iter().any(|c| same_name(c, name))) {
                // Over an added column the part keeps its former length.
                part.prefix = part.prefix.or_else(|| before.column(name).and_then(length));
            }
            true
        });
    }
    table.indexes.retain(|index| !index.parts.is_empty());
}

/// Renames columns in everything of the table that names them. `names` is old and new, all at once.
pub(crate) fn rename(table: &mut TableDefinition, names: &[(String, String)]) {
    let names: Vec<_> = names.iter().filter(|(old, new)| old != new).collect();
    if names.is_empty() {
        return;
    }
    let new_name = |name: &str| {
        let lower = name.to_lowercase();
        names
            .iter()
            .find(|(old, _)| old.to_lowercase() == lower)
            .map(|(_, new)| new.clone())
    };
    let set = |name: &mut String| {
        if let Some(new) = new_name(name) {
            *name = new;
        }
    };
    let rewrite = |text: &mut String| *text = syntax::rename_columns(text, &new_name);
    for index in &mut table.indexes {
        for part in &mut index.parts {
            match &mut part.key {
                IndexPartKey::Column(name) => set(name),
                IndexPartKey::Expression(text) => rewrite(text),
            }
        }
    }
    for key in &mut table.foreign_keys {
        key.columns.iter_mut().for_each(&set);
    }
    for check in &mut table.checks {
        rewrite(&mut check.expression);
    }
    for column in &mut table.columns {
        if let Some(generated) = &mut column.generated {
            rewrite(&mut generated.expression);
        }
        if let Some(check) = &mut column.check {
            rewrite(check);
        }
        if let Some(DefaultValue::Expression(text)) = &mut column.default {
            rewrite(text);
        }
    }
    for period in &mut table.periods {
        set(&mut period.start);
        set(&mut period.end);
    }
    if let Some(partitioning) = &mut table.partitioning {
        super::partition::rename_columns(partitioning, &new_name);
    }
}
