//! The sink for destinations that speak the MySQL protocol.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    ApplyCheckpoint, CONFLICTS, Claim, ClaimToken, ComponentId, Epoch, Failure, FenceEpochs, MissingParent,
    PressureGauge, ProjectId, RecordReader, RowConflict, Sink, SinkOptions, SnapshotReader, TableName,
    TableSchema, TableSet, site_component,
};

use super::{
    applier::lookup_index,
    claim,
    dialect::{Dialect, MysqlDialect},
    direct_load,
    encoding::literal,
    gauge::MysqlGauge,
    meta::{
        MetaTables, fence,
        record::{self, MysqlRecordReader},
    },
    orphans, restore,
    session::{Session, SinkContext},
};
use crate::{
    catalog::Catalog,
    connection::{self, Endpoint, ServerInfo, Side},
    snapshot::MysqlSnapshotReader,
};

/// Rows that one statement of `forget` removes at most.
const FORGET_ROWS: u64 = 1_000;

/// A destination that speaks the MySQL protocol.
#[derive(Debug)]
pub struct MysqlSink {
    shared: Arc<SinkContext>,
}

impl MysqlSink {
    fn from_context(context: SinkContext) -> Self {
        Self {
            shared: Arc::new(context),
        }
    }

    /// A MySQL or MariaDB server.
    pub fn new(endpoint: Endpoint) -> Self {
        Self::with_dialect(endpoint, Arc::new(MysqlDialect), MetaTables::default())
    }

    /// A server of another dialect, or with the hidden tables in another database.
    pub fn with_dialect(endpoint: Endpoint, dialect: Arc<dyn Dialect>, meta: MetaTables) -> Self {
        Self::from_context(SinkContext {
            endpoint,
            dialect,
            meta,
            journals: false,
            protects_other_rows: false,
            with_kept_rows: Arc::default(),
            lookup_indexes: None,
            collator: None,
            refusals: Arc::default(),
            last_plans: Arc::default(),
        })
    }

    /// Journals the writes of the apply workers, for a reader of the server that sees rows and no transactions ([`super::journal`]).
    /// Its tables must have keys whose values are the same bytes at both ends.
    #[must_use]
    pub fn journaling(self) -> Self {
        Self::from_context(SinkContext {
            journals: true,
            ..(*self.shared).clone()
        })
    }

    /// Sets whether apply workers add an index to a table without a key before they update or delete its rows.
    #[must_use]
    pub fn with_lookup_indexes(self, wanted: bool) -> Self {
        Self::from_context(SinkContext {
            lookup_indexes: wanted.then(Arc::default),
            ..(*self.shared).clone()
        })
    }

    /// Sets whether safe mode stops at another row with the same unique value instead of deleting it: in all tables, or
    /// in those with kept rows.
    #[must_use]
    pub fn protecting_other_rows(self, in_all: bool, with_kept_rows: TableSet) -> Self {
        Self::from_context(SinkContext {
            protects_other_rows: in_all,
            with_kept_rows: Arc::new(with_kept_rows),
            ..(*self.shared).clone()
        })
    }

    /// Makes referential actions find their rows by the source's collations.
    #[must_use]
    pub fn with_collator(self, collator: Option<Arc<dyn oms_core::Collator>>) -> Self {
        Self::from_context(SinkContext {
            collator,
            ..(*self.shared).clone()
        })
    }

    /// The hidden tables, which must not be migrated.
    pub fn meta(&self) -> &MetaTables {
        &self.shared.meta
    }

    /// Creates the hidden tables if they are missing. An account that may not create them works when
    /// somebody else has.
    async fn prepare(&self, session: &mut Session) -> Result<(), Failure> {
        let missing = match session.run(self.shared.meta.probe().as_bytes()).await {
            Ok(_) => false,
            // Without the right to see the database, 1142 or 1044 may be the answer to its absence.
            Err(error) if matches!(error.number, Some(1146 | 1049 | 1142 | 1044)) => true,
            Err(error) => return Err(error.failure.context("the hidden tables")),
        };

        let mut create = if missing {
            self.shared.meta.create().to_vec()
        } else {
            Vec::new()
        };
        if self.shared.journals {
            create.push(self.shared.meta.create_journal());
        }
        for statement in create {
            session
                .run(statement.as_bytes())
                .await
                .map_err(|e| e.failure.context("creating the hidden tables"))?;
        }

        if missing {
            self.await_tables(session).await?;
        }
        Ok(())
    }

    /// Waits until the session sees the hidden tables. Where another project creates them at the same time, OceanBase says that
    /// they exist shortly before it shows them.
    async fn await_tables(&self, session: &mut Session) -> Result<(), Failure> {
        let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(30);
        let probe = self.shared.meta.probe();
        while let Err(error) = session.run(probe.as_bytes()).await {
            if !error.is_missing_table() {
                // A missing privilege is reported by the statement that needs it.
                break;
            }
            if tokio::time::Instant::now() >= deadline {
                return Err(error.failure.context("the hidden tables"));
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        Ok(())
    }
}

/// Removes a component's hidden rows. `records` is appended to the condition for its records.
async fn forget(shared: &Arc<SinkContext>, component: &ComponentId, records: &str) -> Result<(), Failure> {
    let mut session = Session::open(shared).await?;
    delete_hidden_rows(&mut session, component, records).await?;
    if direct_load::applies(&session.server, component) {
        Box::pin(direct_load::forget(&mut session, component)).await?;
    }

    // The site's state goes with the last writer of its topology. Ids have only letters, digits and `_`.
    let table = shared.meta.fence();
    let family = component.project().family();
    let writers = format!(
        "SELECT 1 FROM {table} WHERE component>'{family}' AND component<'{family}~' AND lane=0 LIMIT 1"
    );
    match session.rows::<(u8,)>(writers).await {
        Ok(writers) if writers.is_empty() => {
            delete_hidden_rows(&mut session, &site_component(component.project()), "").await
        }
        Err(error) if !error.is_missing_table() => Err(error.into()),
        _ => Ok(()),
    }
}

async fn delete_hidden_rows(
    session: &mut Session,
    component: &ComponentId,
    records: &str,
) -> Result<(), Failure> {
    let component = fence::component_literal(component);
    let meta = session.meta().clone();

    // The fence rows go first, so that no writer can bring back what is removed after them.
    let unless_ended = format!(" AND (lane<>{} OR epoch<>{})", fence::COMPONENT_ROW, Epoch::ENDED);
    for (table, condition) in [
        (meta.fence(), unless_ended.as_str()),
        (meta.receipt(), ""),
        // The journal is not last: it is often missing, and a session whose last write has failed is not pooled.
        (meta.journal(), ""),
        (meta.record(), records),
    ] {
        let sql = format!("DELETE FROM {table} WHERE component={component}{condition} LIMIT {FORGET_ROWS}");
        loop {
            match session.run(sql.as_bytes()).await {
                // Nothing was ever written here.
                Err(error) if error.is_missing_table() => break,
                Err(error) => return Err(error.into()),
                Ok(outcome) if outcome.affected < FORGET_ROWS => break,
                Ok(_) => {}
            }
        }
    }

    Ok(())
}

#[async_trait]
impl Sink for MysqlSink {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<Option<TableSchema>>, Failure> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let mut conn = connection::connect(&self.shared.endpoint, Side::Destination).await?;
        let request = async {
            let server = ServerInfo::probe(&mut conn, Side::Destination).await?;
            self.shared.dialect.check_flavor(&server)?;
            Catalog::new(&mut conn, server.flavor, Side::Destination)
                .find_tables(names)
                .await
        };
        connection::unless_lost(&self.shared.endpoint, Side::Destination, request).await
    }

    async fn load_foreign_keys(&self, tables: &mut [TableSchema]) -> Result<(), Failure> {
        if tables.is_empty() {
            return Ok(());
        }
        let mut conn = connection::connect(&self.shared.endpoint, Side::Destination).await?;
        let request = async {
            let server = ServerInfo::probe(&mut conn, Side::Destination).await?;
            Catalog::new(&mut conn, server.flavor, Side::Destination)
                .load_foreign_keys(tables)
                .await
        };
        connection::unless_lost(&self.shared.endpoint, Side::Destination, request).await
    }

    async fn has_rows(&self, name: &TableName) -> Result<bool, Failure> {
        let mut session = Session::open(&self.shared).await?;
        let rows: Vec<(u8,)> = session
            .rows(format!("SELECT 1 FROM {name} LIMIT 1"))
            .await
            .map_err(|e| e.failure.context(name))?;
        Ok(!rows.is_empty())
    }

    async fn execute_ddl(&self, database: Option<&str>, statement: &str) -> Result<(), Failure> {
        let mut session = Session::open(&self.shared.unpooled()).await?;
        if let Some(database) = database {
            let mut select = b"USE ".to_vec();
            literal::identifier(&mut select, database);
            session.run(&select).await?;
        }
        session.run(statement.as_bytes()).await?;
        Ok(())
    }

    async fn claim(&self, token: ClaimToken, options: SinkOptions) -> Result<Arc<dyn Claim>, Failure> {
        let session = &mut Session::open(&self.shared).await?.with_deadline();
        self.prepare(session).await?;
        let claim = claim::take(session, &self.shared, token, options).await?;

        // Every claim ends earlier loads, even if direct load is now off: a former owner's swap must not follow this one's writes.
        if let Some(loader) = claim.loader() {
            loader.recover().await?;
        }
        Ok(Arc::new(claim))
    }

    async fn adopt_claim(
        &self,
        token: ClaimToken,
        number: oms_core::ClaimNumber,
        options: SinkOptions,
    ) -> Result<Arc<dyn Claim>, Failure> {
        let session = Session::open(&self.shared).await?;
        Ok(Arc::new(claim::adopt(
            &session,
            &self.shared,
            token,
            number,
            options,
        )?))
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        let mut session = Session::open(&self.shared).await?;
        fence::read_checkpoint(&mut session, component).await
    }

    async fn fence_epochs(&self, project: &ProjectId) -> Result<Option<FenceEpochs>, Failure> {
        let mut session = Session::open(&self.shared).await?;
        fence::read_epochs(&mut session, project).await
    }

    fn records(&self, component: &ComponentId) -> Option<Arc<dyn RecordReader>> {
        Some(Arc::new(MysqlRecordReader::new(
            self.shared.clone(),
            component.clone(),
        )))
    }

    async fn records_of_ended(&self, list: &str) -> Result<Vec<bytes::Bytes>, Failure> {
        record::read_of_ended(&mut Session::open(&self.shared).await?, list).await
    }

    async fn restore(&self, conflict: &RowConflict, counters: &[String]) -> Result<(), Failure> {
        restore::write(&mut Session::open(&self.shared).await?, conflict, counters).await
    }

    async fn has_orphans(&self, parent: &MissingParent) -> Result<bool, Failure> {
        orphans::remain(&mut Session::open(&self.shared).await?, parent).await
    }

    async fn reassign_orphans(&self, parent: &MissingParent) -> Result<u64, Failure> {
        orphans::reassign(&mut Session::open(&self.shared).await?, parent).await
    }

    fn pressure_gauge(&self) -> Option<Box<dyn PressureGauge>> {
        Some(Box::new(MysqlGauge::new(self.shared.clone())))
    }

    async fn direct_load_obstacle(&self) -> Result<Option<String>, Failure> {
        direct_load::server_obstacle(&mut Session::open(&self.shared).await?).await
    }

    async fn drop_lookup_indexes(&self, tables: &[TableName]) -> Result<usize, Failure> {
        lookup_index::drop_all(&mut Session::open(&self.shared).await?, tables).await
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        forget(&self.shared, component, "").await
    }

    async fn forget_except_conflicts(&self, component: &ComponentId) -> Result<(), Failure> {
        let records = format!(" AND list_name<>'{CONFLICTS}'");
        forget(&self.shared, component, &records).await
    }

    fn keeps(&self, component: &ComponentId) -> String {
        let SinkContext { endpoint, meta, .. } = &*self.shared;
        format!(
            "the rows with component = '{component}' in {}, {}, {} and, if it is there, {} at {}:{}",
            meta.fence(),
            meta.receipt(),
            meta.record(),
            meta.journal(),
            endpoint.host,
            endpoint.port
        )
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let endpoint = self.shared.endpoint.clone();
        Ok(Box::new(
            MysqlSnapshotReader::open(endpoint, Side::Destination, None).await?,
        ))
    }
}
