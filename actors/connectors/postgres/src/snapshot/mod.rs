//! PostgreSQL's snapshot reader: reads rows by COPY.

mod key_queries;
mod lock_watch;
mod page_ranges;
mod query;
mod rows;
mod table_key;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    ChunkDigester, ChunkRange, Failure, KeyAccess, KeyEstimator, KeyOrder, LsnPosition, Position,
    RangeReader, Row, RowBatch, RowCondition, SnapshotReader, TableName, TableRead, TableSchema, codes,
};
use tokio_util::task::AbortOnDropHandle;

use self::{lock_watch::ReaderSession, query::TableQuery, rows::CopyRows, table_key::Direction};
use crate::{
    capture::{slot::Slot, wal},
    catalog::{self, Table},
    connection::{Endpoint, ReplicationConnection, Session, Side},
    dialect,
    sql::{self, FORCE_INDEXES, RESET_PLANNER},
};

/// Reads rows over one connection.
pub(crate) struct PostgresSnapshotReader {
    endpoint: Endpoint,
    session: Session,
    /// The project's slot: with one, a consistent snapshot must have an exact position.
    slot: Option<Slot>,
    /// Each connection must see all transactions up to here.
    start: Option<LsnPosition>,
    /// Definitions as they were first read.
    tables: BTreeMap<TableName, Arc<Table>>,
    restrictions: BTreeMap<TableName, RowCondition>,
    /// The schemas that follow `pg_catalog` in the session's `search_path`.
    search_path: String,
    /// Whether the session has the settings of [`FORCE_INDEXES`].
    forces_indexes: bool,
    reading: Option<CopyRows>,
    in_snapshot: bool,
    watched: Option<ReaderSession>,
    /// Runs from a snapshot's first read to its end, and while rows are unread.
    lock_watch: Option<AbortOnDropHandle<()>>,
}

impl PostgresSnapshotReader {
    pub(crate) async fn open(endpoint: &Endpoint, side: Side, slot: Option<Slot>) -> Result<Self, Failure> {
        let session = Session::open(endpoint, side).await?;
        Ok(Self {
            endpoint: endpoint.clone(),
            watched: ReaderSession::read(endpoint, &session).await?,
            lock_watch: None,
            session,
            slot,
            start: None,
            tables: BTreeMap::new(),
            restrictions: BTreeMap::new(),
            search_path: String::new(),
            forces_indexes: false,
            reading: None,
            in_snapshot: false,
        })
    }

    /// Refuses this and any later connection to a server that has not reached the start of capture.
    pub(crate) async fn captured_from(self, start: Option<LsnPosition>) -> Result<Self, Failure> {
        wal::require_reached(&self.session, start).await?;
        Ok(Self { start, ..self })
    }

    /// Gives up what was not read.
    async fn stop_reading(&mut self) -> Result<(), Failure> {
        // The driver reads the rest of a COPY before the next answer. Only a snapshot is worth that.
        if self.reading.take().is_some() && !self.in_snapshot {
            let session = Session::open(&self.endpoint, self.session.side).await?;
            wal::require_reached(&session, self.start).await?;
            self.watched = ReaderSession::read(&self.endpoint, &session).await?;
            (self.session, self.lock_watch) = (session, None);
            self.search_path.clear();
            self.forces_indexes = false;
        }
        Ok(())
    }

    async fn query(&mut self, schema: &TableSchema) -> Result<TableQuery, Failure> {
        self.stop_reading().await?;
        if !self.tables.contains_key(&schema.name) {
            self.force_indexes(false).await?;
            let loaded = catalog::load(&self.session, std::slice::from_ref(&schema.name)).await?;
            let loaded = self.session.values.convert(loaded)?;
            self.tables.extend(
                loaded
                    .into_iter()
                    .map(|table| (table.name().clone(), Arc::new(table))),
            );
        }
        let missing = || Failure::new(codes::src::TABLE_MISSING, schema.name.to_string());
        let table = self.tables.get(&schema.name).ok_or_else(missing)?;
        let query = TableQuery::new(table, schema, &self.session.values)?;
        if query.search_path != self.search_path {
            self.session
                .execute(&format!("SET search_path = pg_catalog{}", query.search_path))
                .await?;
            self.search_path.clone_from(&query.search_path);
        }
        Ok(query)
    }

    /// Sets whether the next queries must use an index.
    async fn force_indexes(&mut self, is_forced: bool) -> Result<(), Failure> {
        if is_forced != self.forces_indexes {
            let settings = if is_forced { FORCE_INDEXES } else { RESET_PLANNER };
            self.session.execute(settings).await?;
            self.forces_indexes = is_forced;
        }
        Ok(())
    }

    async fn start(
        &mut self,
        table: &TableName,
        query: &TableQuery,
        mut conditions: Vec<String>,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        if let Some(filter) = self.restrictions.get(table).filter(|c| query.can_evaluate(c)) {
            let mut filter = dialect::row_condition(filter);
            if !conditions.is_empty() {
                // Hides the filter from other indexes, which would find all matching rows for each chunk.
                filter = format!("({filter}) IS TRUE");
            }
            conditions.push(filter);
        }

        if self.lock_watch.is_none() {
            self.lock_watch = self.watched.clone().map(ReaderSession::watch_locks);
        }
        self.reading = Some(CopyRows::start(&self.session, query.rows(&conditions, order)).await?);
        Ok(())
    }

    /// Begins a transaction in the snapshot of a temporary slot, which is exactly that of the slot's LSN.
    async fn begin_at_slot(&self) -> Result<u64, Failure> {
        let mut exporter = ReplicationConnection::open(&self.endpoint, self.session.version).await?;
        let command = format!(
            "CREATE_REPLICATION_SLOT {} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT",
            Slot::temporary_name()
        );
        let [_, lsn, snapshot, ..] = &exporter.query(&command).await?[..] else {
            return Err(Failure::new(
                codes::import::SNAPSHOT_POSITION_UNKNOWN,
                "the server exported no snapshot",
            ));
        };

        let begin = format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT {}",
            sql::string(snapshot)
        );
        self.session.execute(&begin).await.map_err(retry_lost_snapshot)?;
        wal::lsn(lsn)
    }
}

/// Makes the refusal of a snapshot transient. The snapshot ends with its exporter's session, and a retry exports another.
fn retry_lost_snapshot(failure: Failure) -> Failure {
    // Its file is missing before and since PostgreSQL 17, or its process has ended.
    const LOST_SNAPSHOT_STATES: [&str; 3] = ["22023", "42704", "55000"];

    if !LOST_SNAPSHOT_STATES
        .iter()
        .any(|state| failure.is_server_error(state))
    {
        return failure;
    }
    Failure::new(
        codes::src::TRANSIENT,
        "the session that exported a snapshot has ended",
    )
    .with_fields_of(&failure)
}

#[async_trait]
impl SnapshotReader for PostgresSnapshotReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        let query = self.query(table).await?;
        let least = self.first_key(&query, None, 0, Direction::Ascending).await?;
        let greatest = self.first_key(&query, None, 0, Direction::Descending).await?;
        Ok(least.zip(greatest))
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        Ok(self.query(table).await?.key.access())
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let query = self.query(table).await?;
        if query.key.access() != KeyAccess::Ranges {
            return Ok(None);
        }

        // A table of one chunk is spared the statements.
        self.force_indexes(query.key.is_indexed && after.is_some())
            .await?;
        self.scan_to_chunk_end(&query, after, rows).await
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        let query = self.query(&table).await?;
        let conditions = query.key.within(range)?;
        let has_ranges = query.key.is_indexed && query.key.access() == KeyAccess::Ranges;
        self.force_indexes(has_ranges && !conditions.is_empty()).await?;
        self.start(&table.name, &query, conditions, order).await
    }

    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        match condition {
            Some(condition) => self.restrictions.insert(table.clone(), condition.clone()),
            None => self.restrictions.remove(table),
        };
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        let query = self.query(&table).await?;
        self.force_indexes(query.key.is_indexed).await?;
        self.start(&table.name, &query, vec![query.key.among(keys)], KeyOrder::Any)
            .await
    }

    async fn begin_consistent(&mut self, _: &[TableName]) -> Result<Position, Failure> {
        self.end_consistent().await?;
        self.force_indexes(false).await?;
        let end = wal::inserted(&self.session).await?.position;
        let is_captured = match &self.slot {
            Some(slot) => slot.state(&self.session).await?.is_some(),
            None => false,
        };
        let lsn = if is_captured {
            self.begin_at_slot().await?
        } else {
            // Without a slot no change is ever compared with the position, and the account need not be allowed to replicate.
            let level = self.session.since(90_100, "REPEATABLE READ", "SERIALIZABLE");
            self.session
                .execute(&format!("BEGIN ISOLATION LEVEL {level} READ ONLY; SELECT 1"))
                .await?;
            end.lsn
        };
        self.in_snapshot = true;
        Ok(LsnPosition { lsn, ..end }.into())
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.lock_watch = None;
        let was_in_snapshot = std::mem::take(&mut self.in_snapshot);
        if self.reading.is_some() {
            return self.stop_reading().await;
        }
        match was_in_snapshot {
            true => self.session.execute("COMMIT").await,
            false => Ok(()),
        }
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        let query = self.query(&table).await?;
        self.force_indexes(false).await?;
        self.start(&table.name, &query, Vec::new(), KeyOrder::Any).await?;
        Ok(TableRead {
            estimated_rows: table.estimated_rows,
        })
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let Some(reading) = &mut self.reading else {
            return Ok(None);
        };
        let batch = reading.next_batch(max_bytes).await?;
        if reading.has_ended() {
            self.lock_watch.take_if(|_| !self.in_snapshot);
            self.reading = None;
        }
        Ok(batch)
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        let query = self.query(table).await?;
        self.force_indexes(false).await?;
        let [count] = self.session.texts(&query.count()).await?;
        count.parse().map_err(|_| {
            Failure::new(
                codes::src::STATEMENT_FAILED,
                format!("{} has no count", table.name),
            )
        })
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        None
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        None
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        // Earlier releases scan the whole table for a range of `ctid`.
        if self.session.version < 140_000 {
            return None;
        }
        Some(self)
    }
}
