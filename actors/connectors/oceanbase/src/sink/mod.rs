//! The sink that writes to an OceanBase tenant.

pub(crate) mod dialect;

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    ApplyCheckpoint, Claim, ClaimToken, ComponentId, Failure, FenceEpochs, PressureGauge, ProjectId,
    RecordReader, RowConflict, Sink, SinkOptions, SnapshotReader, TableName, TableSchema,
};
use oms_mysql::{
    connection::Endpoint,
    sink::{MetaTables, MysqlSink},
};

use crate::OceanBaseDialect;

/// An OceanBase tenant in MySQL mode as destination.
#[derive(Debug)]
pub struct OceanBaseSink {
    inner: MysqlSink,
}

impl OceanBaseSink {
    /// A tenant; the endpoint's user names it (`user@tenant#cluster`).
    pub fn new(endpoint: Endpoint) -> Self {
        Self::with_meta(endpoint, MetaTables::default())
    }

    /// With the hidden tables in another database.
    pub fn with_meta(endpoint: Endpoint, meta: MetaTables) -> Self {
        Self {
            inner: MysqlSink::with_dialect(endpoint, Arc::new(OceanBaseDialect::default()), meta),
        }
    }

    /// Journals the sink's writes, so that polling cycles of an [`crate::OceanBaseSource`] that reads the tenant can leave them out.
    #[must_use]
    pub fn journaling(self) -> Self {
        Self {
            inner: self.inner.journaling(),
        }
    }

    /// Sets whether apply workers add an index to a table without a key before they update or delete its rows.
    #[must_use]
    pub fn with_lookup_indexes(self, wanted: bool) -> Self {
        Self {
            inner: self.inner.with_lookup_indexes(wanted),
        }
    }

    /// Sets whether safe mode stops at another row with the same unique value instead of deleting it.
    #[must_use]
    pub fn protecting_other_rows(self, wanted: bool) -> Self {
        Self {
            inner: self.inner.protecting_other_rows(wanted),
        }
    }

    /// Makes referential actions find their rows by the source's collations.
    #[must_use]
    pub fn with_collator(self, collator: Option<Arc<dyn oms_core::Collator>>) -> Self {
        Self {
            inner: self.inner.with_collator(collator),
        }
    }

    /// The hidden tables, which must not be migrated.
    pub fn meta(&self) -> &MetaTables {
        self.inner.meta()
    }
}

#[async_trait]
impl Sink for OceanBaseSink {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<Option<TableSchema>>, Failure> {
        self.inner.load_tables(names).await
    }

    async fn load_foreign_keys(&self, tables: &mut [TableSchema]) -> Result<(), Failure> {
        self.inner.load_foreign_keys(tables).await
    }

    async fn has_rows(&self, name: &TableName) -> Result<bool, Failure> {
        self.inner.has_rows(name).await
    }

    async fn execute_ddl(&self, database: Option<&str>, statement: &str) -> Result<(), Failure> {
        self.inner.execute_ddl(database, statement).await
    }

    async fn claim(&self, token: ClaimToken, options: SinkOptions) -> Result<Arc<dyn Claim>, Failure> {
        self.inner.claim(token, options).await
    }

    async fn adopt_claim(
        &self,
        token: ClaimToken,
        number: oms_core::ClaimNumber,
        options: SinkOptions,
    ) -> Result<Arc<dyn Claim>, Failure> {
        self.inner.adopt_claim(token, number, options).await
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        self.inner.applied(component).await
    }

    async fn fence_epochs(&self, project: &ProjectId) -> Result<Option<FenceEpochs>, Failure> {
        self.inner.fence_epochs(project).await
    }

    fn records(&self, component: &ComponentId) -> Option<Arc<dyn RecordReader>> {
        self.inner.records(component)
    }

    async fn restore(&self, conflict: &RowConflict, counters: &[String]) -> Result<(), Failure> {
        self.inner.restore(conflict, counters).await
    }

    fn pressure_gauge(&self) -> Option<Box<dyn PressureGauge>> {
        self.inner.pressure_gauge()
    }

    async fn direct_load_obstacle(&self) -> Result<Option<String>, Failure> {
        self.inner.direct_load_obstacle().await
    }

    async fn drop_lookup_indexes(&self, tables: &[TableName]) -> Result<usize, Failure> {
        self.inner.drop_lookup_indexes(tables).await
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        self.inner.forget(component).await
    }

    async fn forget_except_conflicts(&self, component: &ComponentId) -> Result<(), Failure> {
        self.inner.forget_except_conflicts(component).await
    }

    fn keeps(&self, component: &ComponentId) -> String {
        self.inner.keeps(component)
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        self.inner.open_snapshot().await
    }
}
