//! Prechecks, schema migration and switchover from TiDB to the MySQL family.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{
    ApplicationCheck, DriftAction, DriftReport, Route, SchemaCheck, SchemaPlan, ServerObjects,
};
use oms_core::{Failure, PrecheckItem, PrecheckPlan};
use oms_mysql_family::connection::Endpoint;
use oms_mysql_family_control::{MysqlFamilyDestination, RouteSchema};
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SchemaObject},
};

use crate::{capture::changefeed::Changefeed, precheck, schema::TidbSchemaSource, switchover::TidbObjects};

/// The MySQL family's route, with TiDB's own prechecks, clauses and counters.
pub(crate) struct TidbRoute {
    pub(crate) family: Arc<dyn Route>,
    pub(crate) source: Endpoint,
    pub(crate) changefeed: Option<Changefeed>,
    pub(crate) destination: MysqlFamilyDestination,
}

impl TidbRoute {
    fn schema(&self) -> RouteSchema {
        self.destination.schema(TidbSchemaSource(self.source.clone()))
    }
}

#[async_trait]
impl Route for TidbRoute {
    async fn precheck(&self, plan: &PrecheckPlan, reverse: bool) -> Vec<PrecheckItem> {
        let items = self.family.precheck(plan, reverse).await;
        precheck::amend(items, &self.source, self.changefeed.as_ref(), plan).await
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

    async fn triggers(&self, _: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        // TiDB has none.
        Ok(Vec::new())
    }

    fn application(&self) -> Option<&dyn ApplicationCheck> {
        self.family.application()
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
        Box::new(TidbObjects {
            family: self.family.server_objects(scope.clone()),
            source: self.source.clone(),
            destination: self.destination.clone(),
            scope,
        })
    }
}
