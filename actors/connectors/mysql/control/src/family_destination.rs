//! A MySQL-family server as the destination of a source outside that family.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_connector::{DataSource, DriftAction, DriftReport, SchemaCheck};
use oms_core::{Failure, ObjectName, PrecheckItem, PrecheckPlan, TableName, TableSchema};
use oms_mysql::{
    connection::{Endpoint, Side},
    precheck::run_destination,
};
use oms_plan::{SwitchoverScope, options::schema::convert_options};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SwitchoverItem},
};
use oms_schema::{
    ConversionNote, ConvertOptions, DestinationTraits, Flavor, MigrationPlan, PlanRequest, SourceObject,
    SourceTraits, plan,
};

use crate::{
    database::MysqlFamilyDatabase,
    rehearsal::rehearse,
    schema,
    schema_check::{CheckedSource, ProjectSchemaCheck},
    schema_drift,
    server::ServerSession,
    switchover::{conversion_triggers, counters},
    traits::{RefusalHandling, destination_traits_with},
};

/// The result of [`MysqlFamilyDestination::plan`], and the precheck item of the rehearsal.
type RehearsedPlan = (MigrationPlan, BTreeSet<TableName>, Option<PrecheckItem>);

/// A source outside the MySQL family that translates its schema to MySQL DDL.
#[async_trait]
pub trait ForeignSource: Send + Sync {
    /// Returns the selected objects and their databases as MySQL's `SHOW CREATE` would print them, each with notes on
    /// what the translation changed. Names are the source's.
    async fn definitions(
        &self,
        selection: &[SelectedObject],
        destination: &DestinationTraits,
        options: &ConvertOptions,
    ) -> Result<Vec<(SourceObject, Vec<ConversionNote>)>, Failure>;

    /// Returns, for as many of these tables as can be measured in some seconds, the bytes of the longest value in their columns that
    /// have a default and no declared length. The default is for sources whose types say how long their values are meant to be.
    async fn longest_values(&self, _tables: &[TableName]) -> Result<BTreeMap<TableName, u64>, Failure> {
        Ok(BTreeMap::new())
    }

    /// Returns the kinds of generated columns whose values the source's changes carry.
    fn logged_generated(&self) -> Vec<oms_core::GeneratedKind> {
        Vec::new()
    }

    /// Whether `upper` and `lower` follow its own locale, and not the collations of its translated definitions.
    fn has_own_case_rules(&self) -> bool {
        false
    }

    /// Whether its log has its DDL, so that DDL replication misses no change of a table.
    fn logs_ddl(&self) -> bool {
        true
    }

    /// Returns the current databases, without the server's own.
    async fn databases(&self) -> Result<Vec<String>, Failure>;

    /// Returns the current tables of a database.
    async fn tables(&self, database: &str) -> Result<BTreeSet<TableName>, Failure>;

    /// Returns the current views of a database. The default is for sources that have none.
    async fn views(&self, _database: &str) -> Result<BTreeSet<TableName>, Failure> {
        Ok(BTreeSet::new())
    }
}

/// The traits of a source whose definitions are translated to MySQL's.
pub(crate) fn translated_traits(source: &dyn ForeignSource) -> SourceTraits {
    SourceTraits {
        flavor: Flavor::MySql,
        default_collations: BTreeMap::new(),
        logged_generated: source.logged_generated(),
    }
}

/// The destination half of a route to a MySQL-family server.
#[derive(Clone)]
pub struct MysqlFamilyDestination(pub(crate) Endpoint);

impl MysqlFamilyDestination {
    /// `None`: the data source is of another family.
    pub fn from_data_source(data_source: &DataSource) -> Option<Self> {
        Some(Self(
            data_source.downcast::<MysqlFamilyDatabase>()?.endpoint.clone(),
        ))
    }

    /// Where it is.
    pub fn endpoint(&self) -> &Endpoint {
        &self.0
    }

    /// The prechecks of this end, for a source that has these tables.
    pub fn precheck<'f>(
        &'f self,
        plan: &'f PrecheckPlan,
        tables: Vec<TableSchema>,
    ) -> BoxFuture<'f, Vec<PrecheckItem>> {
        run_destination(&self.0, plan, tables)
    }

    /// The AUTO_INCREMENT column of each of these tables that has one, with the number that it gives next.
    ///
    /// # Errors
    /// Those of the connection, by the side that the server is on.
    pub async fn counters(
        &self,
        side: Side,
        tables: &[TableName],
    ) -> Result<BTreeMap<TableName, (String, u128)>, Failure> {
        counters::read_counters(&self.0, side, tables).await
    }

    /// Raises AUTO_INCREMENT counters for a switchover, never lowers one, and says how many were raised. What cannot be
    /// raised is added to `left`.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn raise_counters<'f>(
        &'f self,
        scope: &'f SwitchoverScope,
        wanted: BTreeMap<TableName, u128>,
        left: &'f mut Vec<SwitchoverItem>,
    ) -> BoxFuture<'f, Result<usize, Failure>> {
        Box::pin(async move { counters::raise_to(&self.0, scope.is_read_back, wanted, left).await })
    }

    /// Plans the schema migration, and lists the tables that exist already.
    ///
    /// # Errors
    /// Those of both connections.
    pub fn plan<'f>(
        &'f self,
        source: &'f dyn ForeignSource,
        spec: &'f ProjectSpec,
        selection: &'f [SelectedObject],
    ) -> BoxFuture<'f, Result<(MigrationPlan, BTreeSet<TableName>), Failure>> {
        Box::pin(
            async move { Box::pin(self.plan_with(source, spec, selection, RefusalHandling::Applied)).await },
        )
    }

    /// As [`oms_connector::Route::rehearse_schema`].
    ///
    /// # Errors
    /// Those of [`Self::plan`].
    pub fn rehearse<'f>(
        &'f self,
        source: &'f dyn ForeignSource,
        spec: &'f ProjectSpec,
        selection: &'f [SelectedObject],
    ) -> BoxFuture<'f, Result<RehearsedPlan, Failure>> {
        Box::pin(async move {
            let (mut plan, mut existing) =
                Box::pin(self.plan_with(source, spec, selection, RefusalHandling::Ignored)).await?;
            let outcome = rehearse(&self.0, &spec.name, &plan).await;
            if outcome.outdates_plan {
                (plan, existing) = self.plan(source, spec, selection).await?;
            }
            Ok((plan, existing, outcome.item))
        })
    }

    async fn plan_with(
        &self,
        source: &dyn ForeignSource,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
        refusals: RefusalHandling,
    ) -> Result<(MigrationPlan, BTreeSet<TableName>), Failure> {
        let mut server = ServerSession::open(&self.0, Side::Destination).await?;
        let destination = destination_traits_with(&mut server.conn, &server.info, refusals).await?;
        let mut options = convert_options(spec, selection);
        options.renames.lower_case = destination.lower_case_names;
        options.has_own_case_rules = options.keeps_behaviour && source.has_own_case_rules();
        let omit_views = spec.schema.as_ref().is_some_and(|s| s.omit_views);
        let wanted: Vec<SelectedObject> = selection
            .iter()
            .filter(|o| !(o.view && omit_views))
            .cloned()
            .collect();
        let (mut objects, mut translated) = (Vec::new(), BTreeMap::<ObjectName, _>::new());
        for (object, notes) in source.definitions(&wanted, &destination, &options).await? {
            translated.insert(object.name.clone(), notes);
            objects.push(object);
        }
        let (existing_tables, existing_objects) =
            schema::existing(&mut server.catalog(), selection, &options.renames).await?;
        // Merged tables must get one definition.
        if options.native_defaults && destination.lacks_large_defaults() && !spec.merge_tables {
            let tables = selection
                .iter()
                .filter(|o| !o.view)
                .filter_map(|o| o.source.as_ref())
                .map(oms_plan::table_name);
            let new: Vec<TableName> = tables
                .filter(|name| !existing_tables.contains_key(&options.renames.table(name)))
                .collect();
            options.longest_values = source.longest_values(&new).await?;
        }
        let mut plan = plan(PlanRequest {
            objects,
            source: &translated_traits(source),
            destination: &destination,
            options: &options,
            existing_tables: &existing_tables,
            existing_objects: &existing_objects,
        });
        for object in &mut plan.objects {
            let notes = translated.remove(&object.record.source).unwrap_or_default();
            object.record.notes.splice(0..0, notes);
        }
        Ok((plan, existing_tables.into_keys().collect()))
    }

    /// Implements [`oms_connector::Route::schema_drift`] for a route to this server.
    ///
    /// # Errors
    /// Those of that method.
    pub fn schema_drift<'f>(
        &'f self,
        source: Arc<dyn ForeignSource>,
        scope: &'f SwitchoverScope,
        action: DriftAction,
    ) -> BoxFuture<'f, Result<DriftReport, Failure>> {
        Box::pin(async move {
            let source = CheckedSource::Foreign(source);
            Box::pin(schema_drift::compare(&source, &self.0, scope, action)).await
        })
    }

    /// Implements [`oms_connector::Route::schema_drift`] for a route from this server on which no definition is translated: an
    /// item for each view that was created, changed or dropped here since the switchover.
    ///
    /// # Errors
    /// Those of that method.
    pub fn changed_views<'f>(
        &'f self,
        scope: &'f SwitchoverScope,
    ) -> BoxFuture<'f, Result<DriftReport, Failure>> {
        Box::pin(schema_drift::changed_views(&self.0, scope))
    }

    /// The databases and names of the triggers that stand for defaults and generated columns here, at the source of a reverse project.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn conversion_triggers<'f>(
        &'f self,
        scope: &'f SwitchoverScope,
    ) -> BoxFuture<'f, Result<Vec<TableName>, Failure>> {
        Box::pin(async move { Box::pin(conversion_triggers::names(&self.0, scope)).await })
    }

    /// Drops the [`Self::conversion_triggers`], and gives an item for each.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn drop_conversion_triggers<'f>(
        &'f self,
        scope: &'f SwitchoverScope,
    ) -> BoxFuture<'f, Result<Vec<SwitchoverItem>, Failure>> {
        Box::pin(async move { Box::pin(conversion_triggers::drop_all(&self.0, scope)).await })
    }

    /// Compares the tables of a project with what the source's definitions convert to.
    pub fn schema_check(
        &self,
        source: Arc<dyn ForeignSource>,
        project: &ProjectRecord,
    ) -> Arc<dyn SchemaCheck> {
        Arc::new(ProjectSchemaCheck::new(
            CheckedSource::Foreign(source),
            &self.0,
            project,
        ))
    }
}
