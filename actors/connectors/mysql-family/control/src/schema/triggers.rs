//! The source's triggers, which schema migration lists and does not create.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::Failure;
use oms_mysql_family::{
    catalog::{Catalog, Trigger},
    connection::{Endpoint, ServerInfo, Side, connect},
};
use oms_proto::{
    meta::{QualifiedName, SelectedObject},
    v1::{self, SchemaObject},
};

/// The triggers on tables that move, as far as the account sees them. They are never created: what they write at the
/// source arrives as rows, and at the destination they would write it again.
pub(crate) async fn triggers(
    source: &Endpoint,
    selection: &[SelectedObject],
) -> Result<Vec<SchemaObject>, Failure> {
    let mut source = connect(source, Side::Source).await?;
    let info = ServerInfo::probe(&mut source, Side::Source).await?;
    let mut catalog = Catalog::new(&mut source, info.flavor, Side::Source);
    let tables: BTreeMap<(&str, &str), _> = selection
        .iter()
        .filter(|o| !o.view)
        .filter_map(|o| Some((o.source.as_ref()?, o.destination.as_ref()?)))
        .map(|(s, d)| ((s.database.as_str(), s.table.as_str()), d))
        .collect();
    let databases: BTreeSet<&str> = tables.keys().map(|(database, _)| *database).collect();
    let mut list = Vec::new();
    for database in databases {
        for trigger in catalog.triggers(database).await? {
            let Some(to) = tables.get(&(database, trigger.table.table.as_str())) else {
                continue;
            };
            let definition = match catalog.create_trigger(database, &trigger.name).await {
                Err(f) if f.is_transient() => return Err(f),
                // The definition is for reading only.
                read => read.unwrap_or_default(),
            };
            list.push(never_created(&trigger, definition, to));
        }
    }
    Ok(list)
}

/// A trigger as the list of objects shows it.
fn never_created(trigger: &Trigger, definition: String, to: &QualifiedName) -> SchemaObject {
    let what = "triggers are not created; what they write at the source arrives as rows";
    let part = format!("trigger `{}`", trigger.name);
    SchemaObject {
        kind: v1::ObjectKind::Trigger as i32,
        database: trigger.table.database.clone(),
        table: trigger.table.table.clone(),
        part: trigger.name.clone(),
        state: v1::ObjectState::Skipped as i32,
        source_definition: definition,
        notes: vec![format!("{what}: the switchover creates it")],
        conversions: vec![v1::Conversion {
            part,
            what: what.to_owned(),
            from: trigger.event.clone(),
            to: String::new(),
            severity: v1::ConversionSeverity::NotMoved as i32,
        }],
        at_switchover: true,
        destination_database: to.database.clone(),
        destination_table: to.table.clone(),
        ..Default::default()
    }
}
