//! Plans a schema migration from the source and destination schemas.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, ObjectKind, ObjectName, PrecheckItem, TableName, TableSchema};
use oms_mysql::{
    catalog::Catalog,
    connection::{Endpoint, ServerInfo, Side, connect, failure},
    precheck::Grants,
};
use oms_plan::options::schema::convert_options;
use oms_proto::{meta::SelectedObject, v1::ProjectSpec};
use oms_schema::{MigrationPlan, NameMapping, ObjectError, PlanRequest, SourceObject, plan};

use super::{
    functions::{self, FunctionPlanner},
    sequences,
};
use crate::{
    rehearsal::rehearse,
    routines::RoutineTarget,
    traits::{RefusalHandling, destination_traits_with, source_traits},
};

/// Plans the objects of a spec. Reads both sides, and changes no object of the user.
pub(crate) struct SchemaPlanning {
    pub(crate) source: Endpoint,
    pub(crate) destination: Endpoint,
    pub(crate) spec: ProjectSpec,
    pub(crate) selection: Vec<SelectedObject>,
}

impl SchemaPlanning {
    /// Reads both sides and plans. Also gives the tables that the destination has.
    pub(crate) async fn plan(&self) -> Result<(MigrationPlan, BTreeSet<TableName>), Failure> {
        Box::pin(self.plan_with(RefusalHandling::Applied)).await
    }

    /// As [`oms_connector::Route::rehearse_schema`].
    pub(crate) async fn rehearse(
        &self,
    ) -> Result<(MigrationPlan, BTreeSet<TableName>, Option<PrecheckItem>), Failure> {
        let (mut plan, mut existing) = Box::pin(self.plan_with(RefusalHandling::Ignored)).await?;
        let outcome = rehearse(&self.destination, &self.spec.name, &plan).await;
        if outcome.outdates_plan {
            (plan, existing) = self.plan().await?;
        }
        Ok((plan, existing, outcome.item))
    }

    async fn plan_with(
        &self,
        refusals: RefusalHandling,
    ) -> Result<(MigrationPlan, BTreeSet<TableName>), Failure> {
        let mut source = connect(&self.source, Side::Source).await?;
        let mut destination = connect(&self.destination, Side::Destination).await?;
        let info = ServerInfo::probe(&mut source, Side::Source).await?;
        let to_info = ServerInfo::probe(&mut destination, Side::Destination).await?;
        let from = source_traits(&mut source, &info).await?;
        let to = destination_traits_with(&mut destination, &to_info, refusals).await?;
        let mut options = convert_options(&self.spec, &self.selection);
        options.renames.lower_case = to.lower_case_names;

        let mut catalog = Catalog::new(&mut source, info.flavor, Side::Source);
        let mut objects = Vec::new();
        let mut databases = BTreeSet::new();
        let omit_views = self.spec.schema.as_ref().is_some_and(|s| s.omit_views);
        for selected in &self.selection {
            let Some(name) = &selected.source else { continue };
            let table = TableName::new(&name.database, &name.table);
            if databases.insert(name.database.clone()) {
                let definition = catalog.create_database(&name.database).await;
                objects.push(source_object(
                    ObjectKind::Database,
                    &TableName::new(&name.database, ""),
                    definition,
                )?);
            }
            if selected.view {
                if !omit_views {
                    let definition = catalog.create_view(&table).await.map(|v| v.statement);
                    objects.push(source_object(ObjectKind::View, &table, definition)?);
                }
            } else {
                let definition = catalog.create_table(&table).await;
                objects.push(source_object(ObjectKind::Table, &table, definition)?);
            }
        }
        let mut catalog = Catalog::new(&mut destination, to_info.flavor, Side::Destination);
        let (existing_tables, existing_objects) =
            existing(&mut catalog, &self.selection, &options.renames).await?;
        let request = PlanRequest {
            objects,
            source: &from,
            destination: &to,
            options: &options,
            existing_tables: &existing_tables,
            existing_objects: &existing_objects,
        };
        let mut plan = plan(request);
        let mut catalog = Catalog::new(&mut source, info.flavor, Side::Source);
        Box::pin(sequences::add_to(
            &mut plan,
            &mut catalog,
            &databases,
            &options.renames,
        ))
        .await?;
        if functions::are_called(&plan) {
            let grants = Grants::query(&mut destination).await;
            let collations = ServerInfo::collations(&mut destination, Side::Destination).await?;
            let routines = FunctionPlanner {
                grants: grants
                    .map_err(|e| failure(e, Side::Destination))?
                    .with_implicit(&to_info),
                source: &mut Catalog::new(&mut source, info.flavor, Side::Source),
                destination: &mut Catalog::new(&mut destination, to_info.flavor, Side::Destination),
                target: RoutineTarget::new(&options.renames, &info, &to_info, collations),
                databases,
                restore: to.settings().map(str::to_owned).into(),
            };
            Box::pin(routines.add_to(&mut plan)).await?;
        }
        for statement in to.session_statements() {
            tracing::debug!(statement, "session of schema migration");
        }
        Ok((plan, existing_tables.into_keys().collect()))
    }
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
pub(crate) async fn existing(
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
        let found = catalog.objects(database).await?;
        let names: Vec<TableName> = found
            .iter()
            .filter(|o| o.object_type == oms_mysql::catalog::ObjectType::Table)
            .map(|o| o.name.clone())
            .collect();
        for object in &found {
            if object.object_type == oms_mysql::catalog::ObjectType::View {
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
