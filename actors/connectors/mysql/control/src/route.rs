//! The route between two MySQL-family servers.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{Route, SchemaCheck, SchemaPlan, ServerObjects};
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
    switchover::SwitchoverServers,
};

/// A route within the MySQL family. DDL is copied as `SHOW CREATE` prints it, converted only where necessary.
pub(crate) struct MysqlFamilyRoute {
    pub(crate) source: MysqlFamilyDatabase,
    pub(crate) destination: MysqlFamilyDatabase,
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
        let planning = SchemaPlanning {
            source: self.source.endpoint.clone(),
            destination: self.destination.endpoint.clone(),
            spec: spec.clone(),
            selection: selection.to_vec(),
        };
        let (plan, existing_tables) = planning.plan().await?;
        Ok(SchemaPlan {
            objects: plan.objects.iter().map(schema::api_object).collect(),
            existing_tables,
        })
    }

    async fn triggers(&self, selection: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        schema::triggers(&self.source.endpoint, selection).await
    }

    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        Arc::new(ProjectSchemaCheck::new(
            CheckedSource::Family(self.source.endpoint.clone()),
            &self.destination.endpoint,
            project,
        ))
    }

    fn server_objects(&self, scope: SwitchoverScope) -> Box<dyn ServerObjects> {
        Box::new(SwitchoverServers {
            source: self.source.endpoint.clone(),
            destination: self.destination.endpoint.clone(),
            scope,
        })
    }
}
