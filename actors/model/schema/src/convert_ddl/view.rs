//! Converts statements that create, replace or drop views.
//!
//! The query is taken from the log, not from the source's catalog, where it may already read columns that come later.

use oms_core::{TableName, table_rules::folded};

use super::{ConvertedDdl, DdlOutcome, DdlRequest, DdlStep, PartialConversion, refuse, table};
use crate::{
    ConversionOutcome, ConversionRefusal, CreateView, SchemaError, ViewDefinition, convert::convert_view_as,
    syntax,
};

pub(super) fn create(r: &DdlRequest<'_>, create: &CreateView) -> PartialConversion {
    let name = &create.name;
    let Some(to) = r.selection.destination(name) else {
        return Ok(ConvertedDdl::nothing("a view that is not selected"));
    };
    if create.if_not_exists && (r.before.has_view(name) || r.before.table(name).is_some()) {
        return Ok(ConvertedDdl::ignored("the view was there"));
    }
    table::no_obstacle(r, name)?;
    let Some(body) = syntax::without_modes(&create.definition.body, r.context) else {
        return refuse(format!(
            "the view {name}: its query depends on the session's SQL mode"
        ));
    };
    let definition = ViewDefinition {
        body,
        ..create.definition.clone()
    };
    let unreadable = |error: SchemaError| ConversionRefusal {
        code: error.code(),
        reason: format!("the view {name}: {error}"),
    };
    // Tables are in the session's default database, which needs not be the view's.
    let database = r.context.database.as_deref().unwrap_or(&name.database);
    let mut options = r.options.clone();
    for written in definition.references(database).map_err(unreadable)? {
        let stored = folded(&written, r.context.lower_case_names);
        if let Some(to) = r.selection.destination(&stored) {
            options.renames.tables.insert(written, to);
        }
    }
    let converted = convert_view_as(
        &definition,
        database,
        "CREATE OR REPLACE",
        to.clone(),
        r.destination,
        &options,
    )
    .map_err(unreadable)?;
    if let ConversionOutcome::NotSupported(refusal) = converted.outcome {
        return Err(refusal);
    }
    let mut result = ConvertedDdl::with_outcome(DdlOutcome::Converted);
    result.and(table::first_of_database(r, name, &to)?);
    let statements = converted.statements.into_iter();
    result
        .steps
        .extend(statements.map(|statement| DdlStep::new(statement.sql, true, Vec::new())));
    result.notes.extend(converted.notes);
    Ok(result)
}

pub(super) fn drop(r: &DdlRequest<'_>, views: &[TableName]) -> ConvertedDdl {
    let mut all = ConvertedDdl::nothing("views that are not selected");
    // A view whose name at the destination is another object's was never created there.
    let own = views.iter().filter(|view| r.selection.obstacle(view).is_none());
    for name in own.filter_map(|view| r.selection.destination(view)) {
        all.and(ConvertedDdl::step(
            format!("DROP VIEW IF EXISTS {name}"),
            true,
            Vec::new(),
        ));
    }
    all
}
