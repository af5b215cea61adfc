//! Implements the `Database` interface for an HBase cluster.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_connector::{
    Catalog, DataSource, Database, OpenTransactions, PreparedTransactions, Route, Routine, SourceDatabase,
    SourceOptions,
};
use oms_core::{
    CatalogObject, ClaimToken, Failure, ObjectType, PrecheckItem, PrecheckKey, PrecheckPlan, PrecheckSide,
    Source, SqlDialect, TableName, TableSchema, codes,
};
use oms_mysql_family_control::MysqlFamilyDestination;
use oms_plan::MessageOrigin;
use oms_proto::v1::ServerFacts;

use crate::{
    connection::cluster::{Cluster, Endpoint},
    connector::PRODUCT,
    precheck,
    route::HbaseRoute,
    source::HbaseSource,
};

pub(crate) struct HbaseDatabase(pub(crate) Endpoint);

#[async_trait]
impl Database for HbaseDatabase {
    async fn probe(&self) -> Result<ServerFacts, Failure> {
        let version = Cluster::new(&self.0).status().await?.version.text;
        Ok(ServerFacts {
            version,
            flavor: PRODUCT.to_owned(),
            ..ServerFacts::default()
        })
    }

    fn as_source(&self) -> Option<&dyn SourceDatabase> {
        Some(self)
    }

    fn route(&self, source: &DataSource, destination: &DataSource) -> Option<Arc<dyn Route>> {
        Some(Arc::new(HbaseRoute {
            source: source.downcast::<Self>()?.0.clone(),
            destination: MysqlFamilyDestination::from_data_source(destination)?,
        }))
    }
}

#[async_trait]
impl SourceDatabase for HbaseDatabase {
    fn source(&self, options: SourceOptions) -> Result<Arc<dyn Source>, Failure> {
        Ok(Arc::new(HbaseSource::new(&self.0, options)))
    }

    fn catalog(&self) -> &dyn Catalog {
        self
    }

    /// HBase has no SQL; its keys are shown as the destination has them.
    fn dialect(&self) -> Arc<dyn SqlDialect> {
        Arc::new(oms_mysql_family::MysqlSql)
    }

    fn message_origin(&self) -> MessageOrigin {
        MessageOrigin::default()
    }

    async fn precheck(&self, plan: &PrecheckPlan) -> Vec<PrecheckItem> {
        precheck::source(&self.0, plan).await.0
    }

    async fn loop_test(&self, _: ClaimToken, side: PrecheckSide, _: &[TableName]) -> PrecheckItem {
        let failure = Failure::new(codes::api::INVALID_ARGUMENT, "omsnode does not write to HBase");
        PrecheckItem::failed(
            PrecheckKey::LoopTest,
            side,
            &failure,
            "Migrate without reverse replication.",
        )
    }

    async fn prepared_transactions(&self) -> Result<PreparedTransactions, Failure> {
        Ok(PreparedTransactions::None)
    }

    async fn open_transactions(&self, _: &[TableName]) -> Result<OpenTransactions, Failure> {
        // HBase has no transactions.
        Ok(OpenTransactions::Listed(Vec::new()))
    }

    async fn single_reader(&self) -> Result<Option<String>, Failure> {
        Ok(Some("HBase sends each edit to one receiver".to_owned()))
    }
}

#[async_trait]
impl Catalog for HbaseDatabase {
    async fn databases(&self) -> Result<Vec<String>, Failure> {
        Cluster::new(&self.0).namespaces().await
    }

    async fn objects(&self, databases: &[String]) -> Result<BTreeMap<String, Vec<CatalogObject>>, Failure> {
        let cluster = Cluster::new(&self.0);
        let namespaces = cluster
            .namespaces()
            .await?
            .into_iter()
            .filter(|name| databases.contains(name));
        let mut all: BTreeMap<String, Vec<CatalogObject>> =
            namespaces.map(|name| (name, Vec::new())).collect();
        for name in cluster.all_families().await?.into_keys() {
            let Some(objects) = all.get_mut(&name.database) else {
                continue;
            };
            objects.push(CatalogObject {
                name,
                object_type: ObjectType::Table,
                engine: PRODUCT.to_owned(),
                estimated_rows: 0,
                estimated_bytes: 0,
                collation: String::new(),
                options: String::new(),
                comment: String::new(),
            });
        }
        Ok(all)
    }

    async fn routines(&self, _: &[String]) -> Result<Vec<Routine>, Failure> {
        Ok(Vec::new())
    }

    async fn folds_names(&self) -> Result<bool, Failure> {
        Ok(false)
    }

    async fn have_common_keys(&self, _: &TableSchema, _: &[TableName], _: u32) -> Result<bool, Failure> {
        Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            "column families cannot be merged",
        ))
    }
}
