//! The snapshot reader of the MySQL family.

mod chunk_end;
mod connection;
mod digests;
mod key_layouts;
mod key_queries;
mod lock_watch;
mod row_ids;
mod stream;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_core::{
    ChunkDigester, ChunkRange, Failure, KeyAccess, KeyEstimator, KeyOrder, Position, RangeReader, Row,
    RowBatch, RowBuilder, RowCondition, SnapshotReader, Source, StorageEngineClass, TableName, TableRead,
    TableSchema, codes,
};
use tokio::sync::Semaphore;

pub(super) use self::connection::prepare;
pub use self::row_ids::RowIdSnapshot;
use self::{
    key_layouts::KeyLayouts,
    lock_watch::{LockWatch, ReaderSession},
    stream::ActiveRead,
};
use super::{
    consistent, digest,
    json_types::JsonTypeResolver,
    key_column::Direction,
    sql_condition,
    statement::{self, QueryContext},
};
use crate::{
    connection::{Conn, Endpoint, Flavor, ServerAssertion, Side, failure},
    replicas::Standby,
};

/// Reads rows over one connection, by prepared statements, because only the binary protocol carries
/// floats and temporal values exactly.
///
/// Rows are read from the connection as they are asked for; the server waits meanwhile. Starting a
/// read while rows of the last one are unread drops the connection and opens a new one, because
/// reading a large rest only to forget it could take hours (inside a consistent snapshot the rest
/// is read: the connection *is* the snapshot).
#[derive(Debug)]
pub struct MysqlSnapshotReader {
    endpoint: Endpoint,
    side: Side,
    flavor: Flavor,
    conn: Option<Conn>,
    /// Identifies the connection's server, at a source that has replicas.
    server: Option<ServerAssertion>,
    /// Set at a source whose reads hold metadata locks.
    session: Option<ReaderSession>,
    /// Runs during a consistent snapshot, and while rows are unread.
    lock_watch: Option<LockWatch>,
    reading: Option<ActiveRead>,
    consistent: bool,
    /// Whether a lock may stand in for the snapshot that an engine does not have.
    may_lock: bool,
    /// For the position of consistent snapshots; a destination has none.
    source: Option<Arc<dyn Source>>,
    /// Each connection must see all transactions up to here.
    start: Option<Position>,
    builder: RowBuilder,
    /// The memory budget for large rows that readers share, and its total of permits.
    room: Option<(Arc<Semaphore>, u32)>,
    /// Whether the connection's server digests as it should; `None`: not tried yet.
    digests: Option<bool>,
    /// The checksum queries that the connection ran last.
    digested: Option<digest::ChunkHashQueries>,
    layouts: KeyLayouts,
    /// Conditions of the rows that are wanted, as SQL.
    only: BTreeMap<TableName, String>,
    /// The SCN or TSO as of which rows are read; `None` for current rows.
    as_of: Option<u64>,
    /// The `tidb_snapshot` that the connection has.
    session_as_of: Option<u64>,
    /// The table and the creation time that this connection has confirmed for a [`RowIdSnapshot`].
    confirmed: Option<(TableName, String)>,
    /// Set if the types in JSON documents are needed.
    json_types: Option<Box<JsonTypeResolver>>,
    /// Set if the server is a standby, which must admit each connection.
    standby: Option<Arc<Standby>>,
}

impl MysqlSnapshotReader {
    /// Opens a reader of a source (with positions for consistent snapshots) or, without `source`, of
    /// either side.
    pub fn open(
        endpoint: Endpoint,
        side: Side,
        source: Option<Arc<dyn Source>>,
    ) -> BoxFuture<'static, Result<Self, Failure>> {
        Box::pin(async move {
            let mut reader = Self::unconnected(endpoint, side, source);
            reader.conn().await?;
            Ok(reader)
        })
    }

    /// Opens a reader of a standby, which has no consistent snapshots.
    pub(crate) async fn of_standby(standby: Arc<Standby>) -> Result<Self, Failure> {
        let mut reader = Self::unconnected(standby.endpoint().clone(), Side::Source, None);
        reader.standby = Some(standby);
        reader.conn().await?;
        Ok(reader)
    }

    /// As [`Self::open`], but it connects when it is used.
    pub(crate) fn unconnected(endpoint: Endpoint, side: Side, source: Option<Arc<dyn Source>>) -> Self {
        Self {
            endpoint,
            side,
            flavor: Flavor::Mysql,
            conn: None,
            server: None,
            session: None,
            lock_watch: None,
            reading: None,
            consistent: false,
            may_lock: false,
            source,
            start: None,
            builder: RowBuilder::new(),
            room: None,
            digests: None,
            digested: None,
            layouts: KeyLayouts::default(),
            only: BTreeMap::new(),
            as_of: None,
            session_as_of: None,
            confirmed: None,
            json_types: None,
            standby: None,
        }
    }

    /// Ends what is being read, and lends the connection.
    pub async fn idle(&mut self) -> Result<(&mut Conn, Flavor), Failure> {
        self.stop_reading().await?;
        self.conn().await?;
        let flavor = self.flavor;
        Ok((self.conn().await?, flavor))
    }

    /// From the next read on, rows, keys and counts are read as of a system change number of OceanBase, or a TSO of
    /// TiDB. No other server can. `None`: as they are when they are asked for.
    pub fn read_as_of(&mut self, scn: Option<u64>) {
        self.as_of = scn;
    }

    /// Lets a consistent read of tables without transactions lock them until it ends.
    pub(crate) fn allow_locks(&mut self, allowed: bool) {
        self.may_lock = allowed;
    }

    /// Makes each new connection wait until it sees all transactions up to a position.
    pub(crate) fn require_visible(&mut self, start: Option<Position>) {
        self.start = start;
    }

    /// Whether the connection has unread rows.
    fn is_reading(&self) -> bool {
        self.reading.as_ref().is_some_and(|r| r.running.is_some())
    }

    /// `None` for engines with table locks, where any waiting write would end the read.
    fn watch_locks(&self, tables: &[TableSchema]) -> Option<LockWatch> {
        let is_transactional =
            |t: &TableSchema| StorageEngineClass::of(&t.engine) == StorageEngineClass::Transactional;
        let session = self
            .session
            .clone()
            .filter(|_| tables.iter().all(is_transactional))?;
        let names = tables.iter().map(|table| table.name.clone()).collect();
        Some(LockWatch::start(self.endpoint.clone(), session, names))
    }

    fn view(&self) -> QueryContext {
        QueryContext {
            flavor: self.flavor,
            as_of: self.as_of.filter(|_| self.flavor != Flavor::TiDb),
            server: self.server,
        }
    }
}

#[async_trait]
impl SnapshotReader for MysqlSnapshotReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        let key = self.key_for_bounds(table).await?;
        let least = self.first_key(&key, &[], Direction::Ascending).await?;
        let greatest = self.first_key(&key, &[], Direction::Descending).await?;
        Ok(least.zip(greatest))
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        Ok(self.key_for_bounds(table).await?.access())
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let key = self.key_for_bounds(table).await?;
        self.scan_to_chunk_end(&key, after, rows.max(1)).await
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        let key = self.key_for_rows(&table).await?;
        let only = self.only.get(&table.name).map(String::as_str);
        if order == KeyOrder::Any
            && self.room.is_some()
            && !self.consistent
            && let Some(sql) = statement::chunk_of_small(&key, range, self.view(), only)?
        {
            return self.start_sized(table, vec![sql], true).await;
        }
        let sql = statement::chunk(&key, range, order, self.view(), only)?;
        self.start(table, vec![sql]).await
    }

    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        match condition {
            Some(condition) => self.only.insert(table.clone(), sql_condition(condition)),
            None => self.only.remove(table),
        };
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        let key = self.key_for_list(&table, keys.len()).await?;
        let statements = statement::keys(&key, keys, self.view())?;
        self.start(table, statements).await
    }

    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        self.room = Some((room, permits));
    }

    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure> {
        self.end_consistent().await?;
        let Some(source) = self.source.clone() else {
            return Err(Failure::new(
                codes::import::SNAPSHOT_POSITION_UNKNOWN,
                "only a source has a log position",
            ));
        };
        self.conn().await?;
        let (flavor, may_lock) = (self.flavor, self.may_lock);
        let schemas = source.load_tables(tables).await?;
        let watch = self.watch_locks(&schemas);
        let conn = self.conn().await?;
        let position = consistent::begin(conn, flavor, source.as_ref(), schemas, may_lock).await?;
        self.lock_watch = watch;
        self.consistent = true;
        Ok(position)
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        if !self.consistent {
            return self.stop_reading().await;
        }
        // The connection's only use was the snapshot: a new one is as good and needs no clearing.
        (self.consistent, self.lock_watch) = (false, None);
        if self.is_reading() {
            return self.stop_reading().await;
        }
        self.reading = None;
        if let Some(mut conn) = self.conn.take() {
            conn.query_drop("ROLLBACK").await.map_err(|e| self.fail(e))?;
            if self.may_lock {
                conn.query_drop("UNLOCK TABLES").await.map_err(|e| self.fail(e))?;
            }
            self.conn = Some(conn);
        }
        Ok(())
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        let read = TableRead {
            estimated_rows: table.estimated_rows,
        };
        self.idle().await?;
        let sql = statement::all(
            &table,
            self.only.get(&table.name).map(String::as_str),
            self.view(),
        );
        self.start(table, vec![sql]).await?;
        Ok(read)
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        if let Some(interruption) = self.lock_watch.as_mut().and_then(LockWatch::interruption) {
            (self.reading, self.conn) = (None, None);
            return Err(interruption);
        }
        let batch = self.read_batch(max_bytes).await;
        if !self.consistent && !self.is_reading() {
            self.lock_watch = None;
        }
        let mut batch = batch?;
        // The query may have waited for an ALTER. Its chunk is not committed yet.
        if batch.is_none()
            && let Some(table) = self.reading.as_ref().map(|reading| reading.table.clone())
        {
            self.check_members(&table).await?;
        }
        let view = self.view();
        if let (Some(types), Some(reading), Some(batch)) = (&mut self.json_types, &self.reading, &mut batch) {
            let marked = types.mark(&reading.table, view, &mut batch.rows).await;
            marked.map_err(|e| e.context(&reading.table.name))?;
        }
        Ok(batch)
    }

    fn mark_json_types(&mut self) {
        self.json_types = Some(Box::new(JsonTypeResolver::new(self.endpoint.clone(), self.side)));
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        self.stop_reading().await?;
        let side = self.side;
        self.conn().await?;
        let (select, place) = (
            statement::select(table, self.view()),
            statement::place(table, self.view()),
        );
        let conn = self.conn().await?;
        let counted: Option<u64> = conn
            .query_first(format!("{select} COUNT(*) FROM {place}"))
            .await
            .map_err(|e| failure(e, side).context(&table.name))?;
        Ok(counted.unwrap_or(0))
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        Some(self)
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        Some(self)
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        // The readers of OceanBase and TiDB offer it, because they choose the snapshot.
        None
    }
}
