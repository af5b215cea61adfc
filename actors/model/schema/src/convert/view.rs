//! Converts a view definition for the destination.

use oms_core::{ObjectKind, ObjectName};

use super::{
    ConvertOptions, ConvertedObject, DestinationStatement, expression, loss::Loss, report::ConversionReport,
};
use crate::{DestinationTraits, SchemaError, TableName, ViewDefinition, syntax};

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
    convert_view_as(definition, database, "CREATE", name, destination, options)
}

/// [`convert_view`] with this verb and destination name. Tables without a database are in `database`.
pub(crate) fn convert_view_as(
    definition: &ViewDefinition,
    database: &str,
    verb: &str,
    name: TableName,
    destination: &DestinationTraits,
    options: &ConvertOptions,
) -> Result<ConvertedObject, SchemaError> {
    let mut report = ConversionReport::default();
    let mut body = definition.renamed_body(database, &options.renames)?;
    match expression::adapt(&body, destination) {
        Some(adapted) => body = adapted,
        None => report.refuse_construct("the query holds a text in a character set the destination lacks"),
    }
    if !destination.supports.fulltext_indexes && syntax::has_full_text_search(&body) {
        report.refuse_construct("the query uses MATCH, and the destination has no FULLTEXT indexes");
    }
    let mut view = ViewDefinition {
        body,
        ..definition.clone()
    };
    let lacks_attributes = !destination.supports.view_attributes;
    if let Some(algorithm) = view
        .algorithm
        .take_if(|algorithm| lacks_attributes && algorithm != "UNDEFINED")
    {
        report.dropped("view", "algorithm", &algorithm);
    }
    if let Some(definer) = &definition.definer {
        report.changed(
            "view",
            "definer",
            definer,
            "the account that migrates, unless it can be kept",
        );
    }
    if lacks_attributes && std::mem::take(&mut view.invoker) {
        report.loses(
            Loss::ViewSecurity,
            "view",
            "whose rights it reads with",
            "INVOKER",
            "DEFINER",
        );
    }
    let sql = view.to_sql(verb, &name, None);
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
