//! The schema operations that all routes to the MySQL family share.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use oms_connector::{DriftAction, DriftReport, SchemaCheck, SchemaPlan};
use oms_core::{Failure, PrecheckItem, TableName};
use oms_mysql_family::connection::Endpoint;
use oms_plan::SwitchoverScope;
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::ProjectSpec,
};
use oms_schema::MigrationPlan;

use super::{api_object, planning::plan_schema};
use crate::{
    schema_check::{ProjectSchemaCheck, SchemaSource},
    traits::RefusalHandling,
};

/// Implements the schema methods of [`oms_connector::Route`], with their contracts and errors.
pub struct RouteSchema {
    pub(crate) source: SchemaSource,
    pub(crate) destination: Endpoint,
}

impl RouteSchema {
    /// The plan with its definitions, and the tables that exist already.
    pub async fn migration_plan(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<(MigrationPlan, BTreeSet<TableName>), Failure> {
        let (plan, existing) = self.source.plan(&self.destination, spec, selection).await?;
        Ok((plan, existing.into_keys().collect()))
    }

    /// `Route::plan_schema`.
    pub fn plan<'f>(
        &'f self,
        spec: &'f ProjectSpec,
        selection: &'f [SelectedObject],
    ) -> BoxFuture<'f, Result<SchemaPlan, Failure>> {
        Box::pin(async move { Ok(self.api_plan(self.migration_plan(spec, selection).await?)) })
    }

    /// `Route::rehearse_schema`.
    pub fn rehearse<'f>(
        &'f self,
        spec: &'f ProjectSpec,
        selection: &'f [SelectedObject],
    ) -> BoxFuture<'f, Result<(SchemaPlan, Option<PrecheckItem>), Failure>> {
        Box::pin(async move {
            // Only replicated DDL will create anything.
            if spec.steps.is_some_and(|steps| steps.incremental && !steps.schema) {
                let outcome =
                    crate::rehearsal::rehearse(&self.destination, spec, &MigrationPlan::default()).await;
                return Ok((SchemaPlan::default(), outcome.item));
            }

            let (plan, existing) = Box::pin(plan_schema(
                &self.source,
                &self.destination,
                spec,
                selection,
                RefusalHandling::Ignored,
            ))
            .await?;
            let mut planned = (plan, BTreeSet::from_iter(existing.into_keys()));

            let outcome = crate::rehearsal::rehearse(&self.destination, spec, &planned.0).await;
            if outcome.outdates_plan {
                planned = self.migration_plan(spec, selection).await?;
            }
            Ok((self.api_plan(planned), outcome.item))
        })
    }

    /// `Route::schema_check`.
    pub fn check(self, project: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        Arc::new(ProjectSchemaCheck::new(self.source, &self.destination, project))
    }

    /// `Route::schema_drift`.
    pub fn drift<'f>(
        &'f self,
        scope: &'f SwitchoverScope,
        action: DriftAction,
    ) -> BoxFuture<'f, Result<DriftReport, Failure>> {
        Box::pin(crate::schema_drift::compare(
            &self.source,
            &self.destination,
            scope,
            action,
        ))
    }

    fn api_plan(&self, (plan, existing_tables): (MigrationPlan, BTreeSet<TableName>)) -> SchemaPlan {
        let objects = plan.objects.iter().map(|planned| match &self.source {
            SchemaSource::Family(_) => api_object(planned),
            SchemaSource::Foreign(source) => source.api_object(planned),
        });
        SchemaPlan {
            objects: objects.collect(),
            existing_tables,
        }
    }
}
