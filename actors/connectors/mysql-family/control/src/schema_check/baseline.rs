//! Finds the definitions that omsnode last gave the destination's tables.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ObjectKind, TableName};
use oms_proto::v1::SchemaObject;
use oms_schema::{
    ConvertOptions, DestinationTraits, Loss, MigrationPlan, ObjectRecord, PlanRequest, SourceObject,
    SourceTraits, TableDefinition, plan,
};

/// The source's definition of a recorded object, without the comment that a translated one begins with.
pub(crate) fn recorded_definition(object: &SchemaObject) -> Option<&str> {
    let text = object.source_definition.as_str();
    let uncommented = text.strip_prefix("-- ").and_then(|rest| rest.split_once('\n'));
    Some(uncommented.map_or(text, |(_, rest)| rest)).filter(|text| !text.is_empty())
}

/// Converts earlier definitions of the source as the `present` ones were.
pub(crate) fn converted_baselines<'t>(
    present: &MigrationPlan,
    source: &SourceTraits,
    destination: &DestinationTraits,
    mut options: ConvertOptions,
    text_of: impl Fn(&TableName) -> Option<&'t str>,
) -> BTreeMap<TableName, TableDefinition> {
    options.renames.lower_case = destination.lower_case_names;
    let tables = present
        .objects
        .iter()
        .filter(|o| o.record.source.kind == ObjectKind::Table);
    let limited = tables.clone().filter(|o| {
        o.record
            .notes
            .iter()
            .any(|note| note.loss == Some(Loss::TextLength))
    });
    options.longest_values = limited.map(|o| (source_of(&o.record), 0)).collect();
    let objects = tables.filter_map(|o| {
        Some(SourceObject {
            name: o.record.source.clone(),
            definition: Ok(text_of(&source_of(&o.record))?.to_owned()),
        })
    });
    let former = plan(PlanRequest {
        objects: objects.collect(),
        source,
        destination,
        options: &options,
        existing_tables: &BTreeMap::new(),
        existing_objects: &BTreeSet::new(),
    });
    let objects = former.objects.into_iter();
    objects
        .filter_map(|o| Some((source_of(&o.record), o.definition?)))
        .collect()
}

pub(crate) fn source_of(record: &ObjectRecord) -> TableName {
    TableName::new(&record.source.database, &record.source.table)
}
