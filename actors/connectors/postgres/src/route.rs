//! The route to the MySQL family.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{ObjectsReport, Route, SchemaCheck, SchemaPlan, ServerObjects};
use oms_core::{Failure, PrecheckItem, PrecheckPlan, codes};
use oms_mysql_control::FamilyDestination;
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{ProjectSpec, SchemaObject},
};

use crate::{
    database::PostgresDatabase,
    precheck::{self, Target},
    schema,
};

/// Definitions are translated to MySQL's, and go on from there as those of MySQL do.
pub(crate) struct ToMysqlFamily {
    pub(crate) source: PostgresDatabase,
    pub(crate) destination: FamilyDestination,
}

#[async_trait]
impl Route for ToMysqlFamily {
    async fn precheck(&self, plan: &PrecheckPlan, _: bool) -> Vec<PrecheckItem> {
        let mut checked = precheck::source(&self.source.endpoint, plan, Target::Tables).await;
        checked
            .items
            .extend(self.destination.precheck(plan, checked.tables).await);
        checked.items
    }

    async fn plan_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<SchemaPlan, Failure> {
        let (plan, existing_tables) = self.destination.plan(&self.source, spec, selection).await?;
        Ok(SchemaPlan {
            objects: plan.objects.iter().map(schema::api_object).collect(),
            existing_tables,
        })
    }

    async fn triggers(&self, selection: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        schema::triggers(&self.source.session().await?, selection).await
    }

    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        self.destination
            .schema_check(Arc::new(self.source.clone()), project)
    }

    fn server_objects(&self, _: SwitchoverScope) -> Box<dyn ServerObjects> {
        Box::new(NoSwitchover)
    }
}

/// Refuses a switchover at its first step.
struct NoSwitchover;

fn refused<T>() -> Result<T, Failure> {
    Err(Failure::new(
        codes::api::INVALID_ARGUMENT,
        "omsnode cannot switch over from PostgreSQL: stop the writers, verify, and move the applications",
    ))
}

#[async_trait]
impl ServerObjects for NoSwitchover {
    async fn hidden(&self) -> Result<Vec<String>, Failure> {
        refused()
    }

    async fn list(&self) -> Result<ObjectsReport, Failure> {
        refused()
    }

    async fn pause_events(&self) -> Result<(), Failure> {
        refused()
    }

    async fn resume_events(&self) -> Result<String, Failure> {
        Ok(String::new())
    }

    async fn create(&self) -> Result<ObjectsReport, Failure> {
        refused()
    }

    async fn activate(&self) -> Result<ObjectsReport, Failure> {
        refused()
    }
}
