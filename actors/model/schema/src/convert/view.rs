//! Converts a view definition for the destination.

use oms_core::{ObjectKind, ObjectName};

use super::{
    ConvertOptions, ConvertedObject, DestinationStatement, expression, loss::Loss, report::ConversionReport,
};
use crate::{DestinationTraits, SchemaError, TableName, ViewCheck, ViewDefinition, syntax};

/// Converts a view of a source database. All tables in it are named in full.
///
/// # Errors
/// When the query cannot be said safely with the destination's names.
pub fn convert_view(
    definition: &ViewDefinition,
    database: &str,
    destination: &DestinationTraits,
    options: &ConvertOptions,
) -> Result<ConvertedObject, SchemaError> {
    let name = options.renames.table(&TableName::new(database, &definition.name));
    convert_view_as(definition, database, ("CREATE", name), destination, options)
}

/// [`convert_view`] with this verb and destination name. Tables without a database are in `database`.
pub(crate) fn convert_view_as(
    definition: &ViewDefinition,
    database: &str,
    (verb, name): (&str, TableName),
    destination: &DestinationTraits,
    options: &ConvertOptions,
) -> Result<ConvertedObject, SchemaError> {
    let mut report = ConversionReport::default();
    let mut body = definition.renamed_body(database, &options.renames)?;
    match expression::adapt(&body, destination) {
        Some(adapted) => body = adapted,
        None => report.refuse_construct("the query holds a text in a character set the destination lacks"),
    }
    let mut sql = verb.to_owned();
    if let Some(algorithm) = definition.algorithm.as_deref().filter(|a| *a != "UNDEFINED") {
        if destination.supports.view_attributes {
            sql.push_str(&format!(" ALGORITHM={algorithm}"));
        } else {
            report.dropped("view", "algorithm", algorithm);
        }
    }
    if let Some(definer) = &definition.definer {
        report.changed("view", "definer", definer, "the account that migrates");
    }
    if definition.invoker {
        if destination.supports.view_attributes {
            // With a definer's rights, anyone who may read the view would read with the migrating account's.
            sql.push_str(" SQL SECURITY INVOKER");
        } else {
            report.loses(
                Loss::ViewSecurity,
                "view",
                "whose rights it reads with",
                "INVOKER",
                "DEFINER",
            );
        }
    }
    sql.push_str(&format!(" VIEW {name}"));
    if !definition.columns.is_empty() {
        let list: Vec<_> = definition.columns.iter().map(|c| syntax::identifier(c)).collect();
        sql.push_str(&format!(" ({})", list.join(",")));
    }
    sql.push_str(&format!(" AS {body}"));
    match definition.check {
        Some(ViewCheck::Cascaded) => sql.push_str(" WITH CASCADED CHECK OPTION"),
        Some(ViewCheck::Local) => sql.push_str(" WITH LOCAL CHECK OPTION"),
        None => {}
    }
    let object = ObjectName {
        kind: ObjectKind::View,
        database: name.database,
        table: name.table,
        part: String::new(),
    };
    let (notes, outcome) = report.finish();
    let refused = matches!(outcome, super::ConversionOutcome::NotSupported(_));
    let statements = if refused {
        Vec::new()
    } else {
        vec![DestinationStatement { object, sql }]
    };
    Ok(ConvertedObject {
        statements,
        foreign_keys: Vec::new(),
        checks: Vec::new(),
        deferred: Vec::new(),
        zone_dependent: Vec::new(),
        notes,
        outcome,
        definition: None,
    })
}
