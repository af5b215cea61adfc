//! A database as a destination, and the route to it from the MySQL family.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{
    DataSource, DestinationDatabase, DriftAction, DriftReport, Route, SchemaCheck, SchemaFindings,
    SchemaPlan, SchemaSession, ServerObjects, SinkSettings,
};
use oms_core::{Failure, PrecheckItem, PrecheckPlan, Sink, SqlDialect};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SchemaObject},
};

use crate::{
    database::PostgresDatabase,
    dialect::PostgresSql,
    precheck,
    sink::{PostgresSink, drop_if_unused, no_schema_migration},
    switchover::ToPostgresObjects,
};

#[async_trait]
impl DestinationDatabase for PostgresDatabase {
    fn sink(&self, settings: SinkSettings) -> Arc<dyn Sink> {
        Arc::new(PostgresSink {
            endpoint: self.endpoint.clone(),
            net_changes: settings.net_changes,
            with_kept_rows: settings.with_kept_rows,
        })
    }

    fn dialect(&self) -> Arc<dyn SqlDialect> {
        Arc::new(PostgresSql)
    }

    async fn drop_hidden_tables(&self) -> Result<(), Failure> {
        drop_if_unused(&self.session().await?).await
    }

    async fn schema_session(&self) -> Result<Box<dyn SchemaSession>, Failure> {
        Err(no_schema_migration())
    }
}

/// The route from the MySQL family to PostgreSQL. The destination tables must already exist.
pub(crate) struct FromMysqlFamily {
    pub(crate) source: DataSource,
    /// The source server, for its counters, views and conversion triggers.
    pub(crate) family: MysqlFamilyDestination,
    pub(crate) destination: PostgresDatabase,
}

#[async_trait]
impl Route for FromMysqlFamily {
    async fn precheck(&self, plan: &PrecheckPlan, _: bool) -> Vec<PrecheckItem> {
        precheck::destination(&self.source, &self.destination.endpoint, plan).await
    }

    async fn plan_schema(&self, _: &ProjectSpec, _: &[SelectedObject]) -> Result<SchemaPlan, Failure> {
        Err(no_schema_migration())
    }

    async fn triggers(&self, _: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        Err(no_schema_migration())
    }

    fn schema_check(&self, _: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        Arc::new(RowsOnly)
    }

    async fn schema_drift(&self, scope: &SwitchoverScope, _: DriftAction) -> Result<DriftReport, Failure> {
        self.family.changed_views(scope).await
    }

    fn server_objects(&self, scope: SwitchoverScope) -> Box<dyn ServerObjects> {
        Box::new(ToPostgresObjects {
            source: self.source.clone(),
            family: self.family.clone(),
            destination: self.destination.endpoint.clone(),
            scope,
        })
    }
}

/// Says that nothing is compared.
struct RowsOnly;

#[async_trait]
impl SchemaCheck for RowsOnly {
    async fn compare(&self) -> Result<SchemaFindings, Failure> {
        Ok(SchemaFindings {
            remarks: vec!["to PostgreSQL the rows of the project's tables are compared, not definitions or the set of tables".to_owned()],
            ..SchemaFindings::default()
        })
    }
}
