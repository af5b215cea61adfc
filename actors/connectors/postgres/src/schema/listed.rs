//! Converts schema objects to their API representation, including those that are listed but not created.

use std::collections::BTreeMap;

use oms_core::{Failure, ObjectKind, TableName, codes};
use oms_plan::table_name;
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ObjectState, SchemaObject},
};
use oms_schema::PlannedObject;

use crate::{catalog, connection::Session};

/// A view that cannot be translated holds nothing up: it is skipped, and counts as not moved.
pub(crate) fn api_object(planned: &PlannedObject) -> SchemaObject {
    let mut object = oms_mysql_family_control::api_object(planned);
    if !object.source_definition.is_empty() {
        object
            .source_definition
            .insert_str(0, "-- PostgreSQL's definition in MySQL's SQL\n");
    }
    let is_untranslated = object
        .error
        .as_ref()
        .is_some_and(|error| error.code == codes::schema::CONSTRUCT_NOT_SUPPORTED.as_str());
    if planned.record.source.kind == ObjectKind::View
        && object.state() == ObjectState::NotObtained
        && is_untranslated
    {
        object.set_state(ObjectState::Skipped);
        object.error = None;
    }
    object
}

/// The triggers of the selected tables.
pub(crate) async fn triggers(
    session: &Session,
    selection: &[SelectedObject],
) -> Result<Vec<SchemaObject>, Failure> {
    const TRIGGER_NOTE: &str = "triggers are not translated; what they write at the source arrives as rows";
    let tables = selection
        .iter()
        .filter_map(|o| Some((table_name(o.source.as_ref()?), o.destination.as_ref()?)));
    let tables: BTreeMap<TableName, _> = tables.collect();
    let mut schemas: Vec<String> = tables.keys().map(|name| name.database.clone()).collect();
    schemas.dedup();
    let listed = catalog::triggers(session, &schemas)
        .await?
        .into_iter()
        .filter_map(|trigger| {
            let to = tables.get(&trigger.table)?;
            Some(SchemaObject {
                kind: v1::ObjectKind::Trigger as i32,
                state: ObjectState::Skipped as i32,
                notes: vec![TRIGGER_NOTE.to_owned()],
                conversions: vec![v1::Conversion {
                    part: format!("trigger `{}`", trigger.name),
                    what: TRIGGER_NOTE.to_owned(),
                    from: trigger.definition.clone(),
                    to: String::new(),
                    severity: v1::ConversionSeverity::NotMoved as i32,
                }],
                database: trigger.table.database,
                table: trigger.table.table,
                part: trigger.name,
                source_definition: trigger.definition,
                destination_database: to.database.clone(),
                destination_table: to.table.clone(),
                ..SchemaObject::default()
            })
        });
    Ok(listed.collect())
}
