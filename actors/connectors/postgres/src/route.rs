//! Prechecks, schema migration and switchover from PostgreSQL to the MySQL family.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{DriftAction, DriftReport, Route, SchemaCheck, SchemaPlan, ServerObjects};
use oms_core::{Failure, PrecheckItem, PrecheckPlan};
use oms_mysql_family_control::{MysqlFamilyDestination, RouteSchema};
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SchemaObject},
};

use crate::{
    database::PostgresDatabase,
    precheck::{self, DestinationKind},
    schema,
    switchover::FromPostgresObjects,
};

/// The route from PostgreSQL to the MySQL family. Schemas are translated to MySQL DDL and then handled like those of a
/// MySQL source.
pub(crate) struct ToMysqlFamily {
    pub(crate) source: PostgresDatabase,
    pub(crate) destination: MysqlFamilyDestination,
}

impl ToMysqlFamily {
    fn schema(&self) -> RouteSchema {
        self.destination.schema(self.source.clone())
    }
}

#[async_trait]
impl Route for ToMysqlFamily {
    async fn precheck(&self, plan: &PrecheckPlan, _: bool) -> Vec<PrecheckItem> {
        let mut checked = precheck::source(&self.source.endpoint, plan, DestinationKind::Tables).await;
        checked
            .items
            .extend(self.destination.precheck(plan, checked.tables).await);
        checked
            .items
            .extend(self.destination.reference_systems(checked.srids).await);
        checked.items
    }

    async fn plan_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<SchemaPlan, Failure> {
        self.schema().plan(spec, selection).await
    }

    async fn rehearse_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<(SchemaPlan, Option<PrecheckItem>), Failure> {
        self.schema().rehearse(spec, selection).await
    }

    async fn triggers(&self, selection: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        schema::triggers(&self.source.session().await?, selection).await
    }

    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        self.schema().check(project)
    }

    async fn schema_drift(
        &self,
        scope: &SwitchoverScope,
        action: DriftAction,
    ) -> Result<DriftReport, Failure> {
        self.schema().drift(scope, action).await
    }

    fn server_objects(&self, scope: SwitchoverScope) -> Box<dyn ServerObjects> {
        Box::new(FromPostgresObjects {
            source: self.source.clone(),
            destination: self.destination.clone(),
            scope,
        })
    }
}
