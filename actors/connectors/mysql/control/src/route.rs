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
    database::MysqlFamilyDatabase,
    precheck,
    schema::{self, SchemaPlanning},
    schema_check::{CheckedSource, ProjectSchemaCheck},
    schema_drift,
    switchover::SwitchoverServers,
};

/// A route within the MySQL family. DDL is copied as `SHOW CREATE` prints it, converted only where necessary.
pub(crate) struct MysqlFamilyRoute {
    pub(crate) source: MysqlFamilyDatabase,
    pub(crate) destination: MysqlFamilyDatabase,
}

impl MysqlFamilyRoute {
    fn planning(&self, spec: &ProjectSpec, selection: &[SelectedObject]) -> SchemaPlanning {
        SchemaPlanning {
            source: self.source.endpoint.clone(),
            destination: self.destination.endpoint.clone(),
            spec: spec.clone(),
            selection: selection.to_vec(),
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
        let planning = self.planning(spec, selection);
        let (plan, existing_tables) = planning.plan().await?;
        Ok(SchemaPlan {
            objects: plan.objects.iter().map(schema::api_object).collect(),
            existing_tables,
        })
    }

    async fn rehearse_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<(SchemaPlan, Option<PrecheckItem>), Failure> {
        let planning = self.planning(spec, selection);
        let (plan, existing_tables, item) = planning.rehearse().await?;
        let plan = SchemaPlan {
            objects: plan.objects.iter().map(schema::api_object).collect(),
            existing_tables,
        };
        Ok((plan, item))
    }

    async fn triggers(&self, selection: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        schema::triggers(&self.source.endpoint, selection).await
    }

    fn application(&self) -> Option<&dyn ApplicationCheck> {
        Some(self)
    }

    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        Arc::new(ProjectSchemaCheck::new(
            CheckedSource::Family(self.source.endpoint.clone()),
            &self.destination.endpoint,
            project,
        ))
    }

    async fn schema_drift(
        &self,
        scope: &SwitchoverScope,
        action: DriftAction,
    ) -> Result<DriftReport, Failure> {
        let source = CheckedSource::Family(self.source.endpoint.clone());
        Box::pin(schema_drift::compare(
            &source,
            &self.destination.endpoint,
            scope,
            action,
        ))
        .await
    }

    fn server_objects(&self, scope: SwitchoverScope) -> Box<dyn ServerObjects> {
        Box::new(SwitchoverServers {
            source: self.source.endpoint.clone(),
            destination: self.destination.endpoint.clone(),
            scope,
        })
    }
}
