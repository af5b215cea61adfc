//! Converts DDL for the database that the tables came from. The source's definitions have the losses of the forward conversion,
//! so only what a statement changes or names may reach the originals.

use oms_core::TableName;

use super::{DdlRequest, diff::ColumnOrigins};
use crate::{
    ColumnDefinition, DdlStatement, DefaultValue, TableDefinition, TablePart, definition::same_name,
    differences,
};

/// Replaces a collation that the statement has not named with the one that it would have got beside `model`.
fn inherit(
    r: &DdlRequest<'_>,
    model: &TableDefinition,
    charset: Option<&str>,
    collation: &mut Option<String>,
) {
    let Some((charset, own)) = charset
        .zip(collation.as_mut())
        .filter(|(_, own)| !r.statement.to_string().to_lowercase().contains(own.as_str()))
    else {
        return;
    };
    if r.source.default_collation(charset) == *own {
        let of_model = model
            .options
            .collation
            .as_deref()
            .filter(|_| model.options.charset.as_deref() == Some(charset));
        if let Some(inherited) = of_model.or(r.destination.default_collation(charset)) {
            inherited.clone_into(own);
        }
    }
}

/// Gives a new table the collations of its database, or of the table that it is like.
pub(super) fn inherit_collations(r: &DdlRequest<'_>, to: &TableName, table: &mut TableDefinition) {
    let like = match r.statement {
        DdlStatement::CreateTableLike(create) => r.selection.destination(&create.like),
        _ => None,
    };
    let Some(model) = r
        .selection
        .original(&like.unwrap_or_else(|| TableName::new(&to.database, "")))
    else {
        return;
    };
    let (charset, collation) = table.effective_charset(&|charset| r.source.default_collation(charset));
    table.options.collation = Some(collation);
    inherit(r, model, Some(&charset), &mut table.options.collation);
    for column in &mut table.columns {
        inherit(r, model, column.charset.as_deref(), &mut column.collation);
    }
}

/// Puts the original's parts of each column into both versions, except where the statement changes them.
pub(super) fn restore(
    r: &DdlRequest<'_>,
    to: &TableName,
    origins: &ColumnOrigins,
    before: &mut TableDefinition,
    after: &mut TableDefinition,
) {
    let Some(original) = r
        .selection
        .original(to)
        .map(|table| r.destination.explicit(table, to))
    else {
        return;
    };
    let alone = |column: &ColumnDefinition| TableDefinition {
        columns: vec![ColumnDefinition {
            name: String::new(),
            ..column.clone()
        }]
        .into(),
        ..TableDefinition::default()
    };
    if before.options.collation != after.options.collation {
        inherit(
            r,
            &original,
            after.options.charset.as_deref(),
            &mut after.options.collation,
        );
    }
    for new in &mut after.columns {
        let from = origins
            .iter()
            .find(|(name, _)| same_name(name, &new.name))
            .map_or(Some(new.name.clone()), |(_, from)| from.clone())
            .unwrap_or_default();
        let old = before
            .columns
            .iter_mut()
            .find(|c| same_name(&c.name, &from))
            .zip(original.column(&from));
        let changed: Vec<TablePart> = old
            .iter()
            .flat_map(|(old, _)| differences(&alone(new), &alone(old)))
            .map(|d| d.part)
            .collect();
        if old.as_ref().is_none_or(|(old, _)| old.collation != new.collation) {
            inherit(r, &original, new.charset.as_deref(), &mut new.collation);
        }
        let Some((old, there)) = old else { continue };
        let is_same_kind = std::mem::discriminant(&old.ty) == std::mem::discriminant(&new.ty);
        for lost in differences(&alone(there), &alone(old))
            .iter()
            .filter(|d| d.is_certain || matches!(there.default, Some(DefaultValue::Expression(_))))
        {
            if !changed.contains(&lost.part)
                && (is_same_kind || lost.part == TablePart::Collation && new.ty.is_character())
            {
                new.take_part(lost.part, there.clone());
            }
            old.take_part(lost.part, there.clone());
        }
        if is_same_kind {
            for column in [old, new] {
                (column.srid, column.check) = (
                    column.srid.or(there.srid),
                    column.check.take().or(there.check.clone()),
                );
            }
        }
    }
}
