//! Prechecks, schema migration and switchover between two MySQL-family servers.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{
    ApplicationCheck, DriftAction, DriftReport, Route, SchemaCheck, SchemaPlan, ServerObjects,
};
use oms_core::{Failure, PrecheckItem, PrecheckPlan};
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SchemaObject},
};

use crate::{
    RouteSchema, database::MysqlFamilyDatabase, precheck, schema, schema_check::SchemaSource,
    switchover::SwitchoverServers,
};

/// A route within the MySQL family. DDL is copied as `SHOW CREATE` prints it, converted only where necessary.
pub(crate) struct MysqlFamilyRoute {
    pub(crate) source: MysqlFamilyDatabase,
    pub(crate) destination: MysqlFamilyDatabase,
}

impl MysqlFamilyRoute {
    fn schema(&self) -> RouteSchema {
        RouteSchema {
            source: SchemaSource::Family(self.source.endpoint.clone()),
            destination: self.destination.endpoint.clone(),
        }
    }
}

#[async_trait]
impl Route for MysqlFamilyRoute {
    async fn precheck(&self, plan: &PrecheckPlan, reverse: bool) -> Vec<PrecheckItem> {
        precheck::items(&self.source, &self.destination, plan, reverse).await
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
        schema::triggers(&self.source.endpoint, selection).await
    }

    fn application(&self) -> Option<&dyn ApplicationCheck> {
        Some(self)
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
        Box::new(SwitchoverServers {
            source: self.source.endpoint.clone(),
            destination: self.destination.endpoint.clone(),
            scope,
        })
    }
}
