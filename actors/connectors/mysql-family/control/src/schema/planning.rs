//! Plans a schema migration from the source and destination schemas.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, ObjectKind, ObjectName, TableName, TableSchema};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, Side, failure},
    precheck::Grants,
};
use oms_plan::{options::schema::convert_options, table_name};
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};
use oms_schema::{MigrationPlan, NameMapping, ObjectError, PlanRequest, SourceObject, plan};

use super::{
    functions::{self, FunctionPlanner},
    sequences,
};
use crate::{
    routines::RoutineTarget,
    schema_check::{OpenSource, SchemaSource},
    server::ServerSession,
    traits::{RefusalHandling, destination_traits_with},
};

/// Plans the objects of a spec. Reads both sides, and changes no object of the user. Also gives the tables that the destination has.
pub(crate) async fn plan_schema(
    source: &SchemaSource,
    destination: &Endpoint,
    spec: &ProjectSpec,
    selection: &[SelectedObject],
    refusals: RefusalHandling,
) -> Result<(MigrationPlan, BTreeMap<TableName, TableSchema>), Failure> {
    let mut source = source.open().await?;
    let mut destination = ServerSession::open(destination, Side::Destination).await?;
    let traits = destination_traits_with(&mut destination.conn, &destination.info, refusals).await?;
    let mut options = convert_options(spec, selection);
    options.renames.lower_case = traits.lower_case_names;
    let omit_views = spec.schema.as_ref().is_some_and(|s| s.omit_views);
    let wanted: Vec<SelectedObject> = selection
        .iter()
        .filter(|o| !(o.view && omit_views))
        .cloned()
        .collect();
    let (existing_tables, existing_objects) =
        existing(&mut destination.catalog(), selection, &options.renames).await?;
    let (mut objects, mut translated) = (Vec::new(), BTreeMap::new());
    match &mut source {
        OpenSource::Family(server) => {
            objects = definitions(&mut server.catalog(), selection, omit_views).await?
        }
        OpenSource::Foreign(source) => {
            options.has_own_case_rules = options.keeps_behaviour && source.has_own_case_rules();
            for (object, notes) in source.definitions(&wanted, &traits, &options).await? {
                translated.insert(object.name.clone(), notes);
                objects.push(object);
            }
            // Merged tables must get one definition.
            if options.native_defaults && traits.lacks_large_defaults() && !spec.merge_tables {
                let tables = selection
                    .iter()
                    .filter(|o| !o.view)
                    .filter_map(|o| o.source.as_ref())
                    .map(table_name);
                let new: Vec<TableName> = tables
                    .filter(|name| !existing_tables.contains_key(&options.renames.table(name)))
                    .collect();
                options.longest_values = source.longest_values(&new).await?;
            }
        }
    }
    let databases: BTreeSet<String> = objects
        .iter()
        .map(|object| object.name.database.clone())
        .collect();
    let source_traits = source.traits().await?;
    let mut plan = plan(PlanRequest {
        objects,
        source: &source_traits,
        destination: &traits,
        options: &options,
        existing_tables: &existing_tables,
        existing_objects: &existing_objects,
    });
    for object in &mut plan.objects {
        let notes = translated.remove(&object.record.source).unwrap_or_default();
        object.record.notes.splice(0..0, notes);
    }
    if let OpenSource::Family(source) = &mut source {
        Box::pin(sequences::add_to(
            &mut plan,
            &mut source.catalog(),
            &databases,
            &options.renames,
        ))
        .await?;
        if functions::are_called(&plan) {
            let grants = Grants::query(&mut destination.conn).await;
            let collations = destination.collations().await?;
            let (from, to) = (source.info.clone(), destination.info.clone());
            let routines = FunctionPlanner {
                grants: grants
                    .map_err(|e| failure(e, Side::Destination))?
                    .with_implicit(&to),
                source: &mut source.catalog(),
                destination: &mut destination.catalog(),
                target: RoutineTarget::new(&options.renames, &from, &to, collations),
                databases,
                restore: traits.settings().map(str::to_owned).into(),
            };
            Box::pin(routines.add_to(&mut plan)).await?;
        }
    }
    Ok((plan, existing_tables))
}

/// The definitions that a MySQL-family source prints for the selected objects and their databases.
async fn definitions(
    catalog: &mut Catalog<'_>,
    selection: &[SelectedObject],
    omit_views: bool,
) -> Result<Vec<SourceObject>, Failure> {
    let (mut objects, mut databases) = (Vec::new(), BTreeSet::new());
    let tables: Vec<TableName> = selection
        .iter()
        .filter(|o| !o.view)
        .filter_map(|o| o.source.as_ref())
        .map(table_name)
        .collect();
    catalog.prefetch_definitions(&tables).await?;
    for selected in selection {
        let Some(name) = selected.source.as_ref().map(table_name) else {
            continue;
        };
        if databases.insert(name.database.clone()) {
            objects.push(source_object(
                ObjectKind::Database,
                &TableName::new(&name.database, ""),
                catalog.create_database(&name.database).await,
            )?);
        }
        if !selected.view {
            objects.push(source_object(
                ObjectKind::Table,
                &name,
                catalog.create_table(&name).await,
            )?);
        } else if !omit_views {
            objects.push(source_object(
                ObjectKind::View,
                &name,
                catalog.create_view(&name).await.map(|view| view.statement),
            )?);
        }
    }
    Ok(objects)
}

/// A definition that cannot be read belongs to its object; a connection that breaks ends the run.
fn source_object(
    kind: ObjectKind,
    name: &TableName,
    read: Result<String, Failure>,
) -> Result<SourceObject, Failure> {
    let definition = match read {
        Ok(text) => Ok(text),
        Err(f) if f.is_transient() => return Err(f),
        Err(f) => Err(ObjectError::from(&f)),
    };
    let name = ObjectName {
        kind,
        database: name.database.clone(),
        table: name.table.clone(),
        part: String::new(),
    };
    Ok(SourceObject { name, definition })
}

/// Reads which of the objects that the plan may need exist at the destination.
async fn existing(
    catalog: &mut Catalog<'_>,
    selection: &[SelectedObject],
    renames: &NameMapping,
) -> Result<(BTreeMap<TableName, TableSchema>, BTreeSet<ObjectName>), Failure> {
    let there: BTreeSet<String> = catalog.databases().await?.into_iter().map(|d| d.name).collect();
    let wanted: BTreeSet<String> = selection
        .iter()
        .filter_map(|o| o.source.as_ref())
        .map(|s| renames.database(&s.database))
        .collect();
    let (mut tables, mut objects) = (BTreeMap::new(), BTreeSet::new());
    for database in wanted.intersection(&there) {
        let named = |kind, table: &str, part: &str| ObjectName {
            kind,
            database: database.clone(),
            table: table.to_owned(),
            part: part.to_owned(),
        };
        catalog.prefetch_lists(database).await?;
        let found = catalog.objects(database).await?;
        let names: Vec<TableName> = found
            .iter()
            .filter(|o| o.object_type == oms_mysql_family::catalog::ObjectType::Table)
            .map(|o| o.name.clone())
            .collect();
        for object in &found {
            if object.object_type == oms_mysql_family::catalog::ObjectType::View {
                objects.insert(named(ObjectKind::View, &object.name.table, ""));
            }
        }
        for schema in catalog.load_tables(&names).await? {
            tables.insert(schema.name.clone(), schema);
        }
        for key in catalog.foreign_keys(database).await? {
            objects.insert(named(ObjectKind::ForeignKey, &key.table.table, &key.name));
        }
        for trigger in catalog.triggers(database).await? {
            objects.insert(named(ObjectKind::Trigger, &trigger.table.table, &trigger.name));
        }
        for (table, index) in catalog.indexes(database).await? {
            objects.insert(named(ObjectKind::Index, &table, &index));
        }
        for (table, check) in catalog.checks(database).await? {
            objects.insert(named(ObjectKind::Check, &table, &check));
        }
    }
    Ok((tables, objects))
}
