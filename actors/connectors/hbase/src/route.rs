//! Prechecks, schema migration and switchover from HBase to the MySQL family.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{ObjectsReport, Route, SchemaCheck, SchemaFindings, SchemaPlan, ServerObjects};
use oms_core::{Failure, PrecheckItem, PrecheckPlan, TableName};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::{SwitchoverScope, mappings, spec_of};
use oms_proto::{
    meta::{KeptObjects, ProjectRecord, SelectedObject},
    v1::{Handover, ProjectSpec, SchemaObject},
};

use crate::{
    connection::cluster::{Cluster, Endpoint},
    family::Family,
    precheck::{self, destination_precheck},
    schema::{self, HbaseSchemaSource},
};

/// The route from HBase to a destination of the MySQL family.
pub(crate) struct HbaseRoute {
    pub(crate) source: Endpoint,
    pub(crate) destination: MysqlFamilyDestination,
}

#[async_trait]
impl Route for HbaseRoute {
    async fn precheck(&self, plan: &PrecheckPlan, _: bool) -> Vec<PrecheckItem> {
        let (mut items, families) = precheck::source(&self.source, plan).await;
        items.extend(
            self.destination
                .precheck(plan, families.iter().map(Family::schema).collect())
                .await,
        );
        if let Some(long) = destination_precheck::long_names(&plan.tables) {
            items.retain(|item| (item.key, item.side) != (long.key, long.side));
            items.push(long);
        }
        if families.iter().any(|family| family.ttl_seconds.is_some()) {
            items.extend(Box::pin(destination_precheck::expiry(self.destination.endpoint())).await);
        }
        items
    }

    async fn plan_schema(
        &self,
        spec: &ProjectSpec,
        selection: &[SelectedObject],
    ) -> Result<SchemaPlan, Failure> {
        Box::pin(schema::plan(
            &Cluster::new(&self.source),
            &self.destination,
            spec,
            selection,
        ))
        .await
    }

    async fn triggers(&self, _: &[SelectedObject]) -> Result<Vec<SchemaObject>, Failure> {
        Ok(Vec::new())
    }

    fn schema_check(&self, project: &ProjectRecord) -> Arc<dyn SchemaCheck> {
        let cluster = Cluster::new(&self.source);
        let mut project = project.clone();
        if spec_of(&project)
            .hbase
            .is_some_and(|options| !options.create_table.is_empty())
        {
            // The tables are as the user has defined them.
            project.objects.iter_mut().for_each(|object| object.edited = true);
        }
        Arc::new(FamilyCheck {
            tables: self
                .destination
                .schema(HbaseSchemaSource(cluster.clone()))
                .check(&project),
            families: mappings(&project)
                .into_iter()
                .map(|mapping| mapping.source)
                .collect(),
            cluster,
        })
    }

    fn server_objects(&self, _: SwitchoverScope) -> Box<dyn ServerObjects> {
        Box::new(OnlyCells)
    }
}

/// Compares the tables, and says what verification leaves out.
struct FamilyCheck {
    tables: Arc<dyn SchemaCheck>,
    cluster: Arc<Cluster>,
    families: Vec<TableName>,
}

#[async_trait]
impl SchemaCheck for FamilyCheck {
    async fn compare(&self) -> Result<SchemaFindings, Failure> {
        let mut found = self.tables.compare().await?;
        let all = self.cluster.all_families().await?;
        for family in self.families.iter().filter_map(|name| all.get(name)) {
            let remark = |ttl| {
                format!(
                    "{}: rows older than its TTL of {ttl} s that only the destination has are no differences",
                    family.name
                )
            };
            found.remarks.extend(family.ttl_seconds.map(remark));
        }
        Ok(found)
    }
}

/// HBase has no counters, routines or events apart from its cells.
struct OnlyCells;

#[async_trait]
impl ServerObjects for OnlyCells {
    async fn hidden(&self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    async fn list(&self) -> Result<ObjectsReport, Failure> {
        Ok(ObjectsReport::default())
    }

    async fn pause_events(&self) -> Result<(), Failure> {
        Ok(())
    }

    async fn resume_events(&self) -> Result<String, Failure> {
        Ok(String::new())
    }

    async fn create(&self) -> Result<ObjectsReport, Failure> {
        self.list().await
    }

    async fn activate(&self) -> Result<ObjectsReport, Failure> {
        self.list().await
    }

    async fn hand_over(&self) -> Result<Handover, Failure> {
        Ok(Handover::default())
    }

    async fn keep(&self) -> Result<KeptObjects, Failure> {
        Ok(KeptObjects::default())
    }

    async fn create_kept(&self, _: &KeptObjects) -> Result<ObjectsReport, Failure> {
        self.list().await
    }

    async fn activate_kept(&self) -> Result<ObjectsReport, Failure> {
        self.list().await
    }
}
