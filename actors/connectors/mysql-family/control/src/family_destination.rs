//! A MySQL-family server as the destination of a source outside that family.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_connector::{DataSource, DriftReport};
use oms_core::{Failure, PrecheckItem, PrecheckPlan, TableName, TableSchema};
use oms_mysql_family::{
    connection::{Endpoint, Side},
    precheck::run_destination,
};
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::SelectedObject,
    v1::{SchemaObject, SwitchoverItem},
};
use oms_schema::{
    ConversionNote, ConvertOptions, DestinationTraits, Flavor, PlannedObject, SourceObject, SourceTraits,
};

use crate::{
    RouteSchema,
    database::MysqlFamilyDatabase,
    schema,
    schema_check::SchemaSource,
    schema_drift,
    switchover::{conversion_triggers, counters, handover},
};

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

    /// Returns a planned object as the API shows it.
    fn api_object(&self, planned: &PlannedObject) -> SchemaObject {
        schema::api_object(planned)
    }

    /// Returns the kinds of generated columns whose values the source's changes carry.
    fn logged_generated(&self) -> Vec<oms_core::GeneratedKind> {
        Vec::new()
    }

    /// Whether `upper` and `lower` follow its own locale, and not the collations of its translated definitions.
    fn has_own_case_rules(&self) -> bool {
        false
    }

    /// Whether the source's log has its DDL, so that DDL replication misses no change of a table.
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

    /// The server's endpoint.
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

    /// An item for each view and stored program of the project's databases that runs as omsnode's account.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn definer_tasks(&self, scope: &SwitchoverScope) -> Result<Vec<SwitchoverItem>, Failure> {
        let mut server = crate::server::ServerSession::open(&self.0, Side::Destination).await?;
        handover::definer_tasks(scope, &mut server).await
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

    /// The schema operations of a route from `source` to this server.
    pub fn schema(&self, source: impl ForeignSource + 'static) -> RouteSchema {
        RouteSchema {
            source: SchemaSource::Foreign(Arc::new(source)),
            destination: self.0.clone(),
        }
    }
}
