//! A server of the MySQL family as a source.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
};

use async_trait::async_trait;
use futures::TryFutureExt;
use oms_core::{
    BackfillValues, Capture, Failure, LogDecoder, LogRetention, LogScope, NamedPositions, Position,
    RetentionReport, SnapshotReader, Source, SourceExtensions, TableMap, TableName, TableSchema, TimeSearch,
};

use crate::{
    capture::{self, BinlogCapture, BinlogDecoder, CaptureOptions, FilteredCapture},
    catalog::Catalog,
    connection::{Conn, Endpoint, ServerInfo, Side, connect, failure, unless_lost},
    precheck::check_filters,
    replicas::{Standby, StandbyReader},
    snapshot::{MysqlSnapshotReader, await_visible},
};

/// Reads from MySQL or MariaDB. Cloning is cheap and gives the same source.
#[derive(Clone, Debug)]
pub struct MysqlSource {
    inner: Arc<SourceState>,
    may_lock: bool,
    standby: Option<Arc<Standby>>,
    /// Where capture began.
    start: Option<Position>,
    /// The databases whose changes are needed.
    databases: Arc<[String]>,
    log_scope: Option<Arc<dyn LogScope>>,
}

#[derive(Debug)]
struct SourceState {
    endpoint: Endpoint,
    capture: CaptureOptions,
    /// Snapshot readers opened so far.
    readers: AtomicU32,
    /// No managed service decides how long the log is kept.
    unmanaged: AtomicBool,
}

impl MysqlSource {
    /// A source at this address. From `capture.server_id`, which must not be 0, every capture draws a number
    /// of its own below 2^31; the numbers above are for the short looks into the log that snapshot readers
    /// take. Nothing is opened yet.
    pub fn new(endpoint: Endpoint, capture: CaptureOptions) -> Self {
        Self {
            inner: Arc::new(SourceState {
                endpoint,
                capture,
                readers: AtomicU32::new(0),
                unmanaged: AtomicBool::new(false),
            }),
            may_lock: false,
            standby: None,
            start: None,
            databases: Arc::default(),
            log_scope: None,
        }
    }

    /// Makes readers lock tables without transactions for a consistent read instead of refusing it.
    #[must_use]
    pub fn locking_tables(self) -> Self {
        Self {
            may_lock: true,
            ..self
        }
    }

    /// Makes readers use a standby where its lag does no harm. Positions, definitions and the log stay the
    /// primary's.
    #[must_use]
    pub fn reading_standby(self, standby: Endpoint) -> Self {
        let standby = Standby::new(self.inner.endpoint.clone(), standby);
        Self {
            standby: Some(Arc::new(standby)),
            ..self
        }
    }

    /// Lets readers use only a server at which everything before the start of capture is visible.
    #[must_use]
    pub fn captured_from(self, start: Option<Position>) -> Self {
        Self { start, ..self }
    }

    /// Refuses to continue at another server whose log leaves out one of these databases.
    #[must_use]
    pub fn capturing(self, databases: &[&str]) -> Self {
        let databases = databases.iter().map(|name| (*name).to_owned()).collect();
        Self { databases, ..self }
    }

    /// Makes captures leave out what a change log of this scope must not keep.
    #[must_use]
    pub fn with_log_scope(self, log_scope: Option<Arc<dyn LogScope>>) -> Self {
        Self { log_scope, ..self }
    }

    /// A copy of the source with another server id as a log reader.
    fn for_reader(&self) -> Self {
        let mut capture = self.inner.capture.clone();
        let reader = self.inner.readers.fetch_add(1, Ordering::Relaxed);
        // Spread, so that sources with neighbouring numbers do not meet.
        let offset = reader.wrapping_mul(0x9E37_79B1) >> 1;
        capture.server_id = capture.server_id.wrapping_add(offset) | 0x8000_0000;
        // Rows that the other direction wrote are in a snapshot or not, like all others.
        capture.own_writes = None;
        Self::new(self.inner.endpoint.clone(), capture)
    }

    /// The options of one capture, under a number that no earlier one had.
    ///
    /// A server ends an older dump with the same number before it begins a new one. That older one may be
    /// writing to a machine that is gone: MariaDB then waits until `net_write_timeout` (a minute) is over,
    /// and a Store that begins elsewhere would wait with it.
    fn for_capture(&self) -> CaptureOptions {
        let mut capture = self.inner.capture.clone();
        // Each has random keys of its own: also two nodes that start at the same time differ.
        let random = RandomState::new().hash_one(capture.server_id) as u32;
        capture.server_id = match capture.server_id {
            // Not set; refused where it is used.
            0 => 0,
            base => ((base ^ random) & 0x7fff_ffff).max(1),
        };
        capture
    }

    /// The server's endpoint.
    pub fn endpoint(&self) -> &Endpoint {
        &self.inner.endpoint
    }

    /// Queries the server's flavor and version.
    pub async fn info(&self) -> Result<ServerInfo, Failure> {
        Ok(self.open().await?.1)
    }

    /// The answer to a question, unless the server is lost meanwhile.
    async fn unless_server_lost<T>(
        &self,
        question: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        unless_lost(&self.inner.endpoint, Side::Source, question).await
    }

    async fn open(&self) -> Result<(Conn, ServerInfo), Failure> {
        let mut conn = connect(&self.inner.endpoint, Side::Source).await?;
        let info = self
            .unless_server_lost(ServerInfo::probe(&mut conn, Side::Source))
            .await?;
        Ok((conn, info))
    }
}

#[async_trait]
impl Source for MysqlSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let (mut conn, info) = self.open().await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let mut tables = self.unless_server_lost(catalog.load_tables(names)).await?;
        if !self.unless_server_lost(catalog.logs_cascades()).await? {
            self.unless_server_lost(catalog.load_cascades(&mut tables))
                .await?;
        }
        Ok(tables)
    }

    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let (mut conn, info) = self.open().await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let values = self
            .unless_server_lost(catalog.backfill_values(tables, std::convert::identity))
            .await?;
        Ok(values)
    }

    async fn logs_cascades(&self) -> Result<bool, Failure> {
        let (mut conn, info) = self.open().await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let logs = self.unless_server_lost(catalog.logs_cascades()).await?;
        Ok(logs)
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        let (mut conn, info) = self.open().await?;
        self.unless_server_lost(capture::current_position(&mut conn, &info))
            .await
    }

    async fn log_end(&self) -> Result<Position, Failure> {
        let (mut conn, info) = self.open().await?;
        self.unless_server_lost(capture::log_end(&mut conn, &info)).await
    }

    async fn reset_count(&self) -> Result<Option<u64>, Failure> {
        let (mut conn, _) = self.open().await?;
        let counter = conn.query_first::<(String, u64), _>("SHOW GLOBAL STATUS LIKE 'Com_reset'");
        let counter = self
            .unless_server_lost(counter.map_err(|e| failure(e, Side::Source)))
            .await?;
        Ok(counter.map(|(_, count)| count))
    }

    async fn start_position(&self) -> Result<Position, Failure> {
        let (mut conn, info) = self.open().await?;
        let position = self
            .unless_server_lost(capture::start_position(&mut conn, &info))
            .await?;
        self.unless_server_lost(capture::with_proof(self.endpoint(), info.flavor, position))
            .await
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        let (mut conn, info) = self.open().await?;
        self.unless_server_lost(capture::check_position(&mut conn, &info, position))
            .await?;
        if matches!(position, Position::Binlog(p) if p.server != info.server) {
            let databases: Vec<&str> = self.databases.iter().map(String::as_str).collect();
            self.unless_server_lost(check_filters(&mut conn, &info, &databases))
                .await?;
        }
        Ok(())
    }

    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        let Position::Binlog(at) = position else {
            return Ok(());
        };
        if !at.proof.is_none() {
            // The proof is read over a new login, which must reach the same server as the queries.
            self.endpoint().pool.refresh();
        }
        let (mut conn, info) = self.open().await?;
        self.unless_server_lost(Box::pin(capture::check_continuity(
            self.endpoint(),
            &mut conn,
            &info,
            at,
        )))
        .await?;
        Ok(())
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        let capture = BinlogCapture::open(&self.inner.endpoint, &self.for_capture(), from).await?;
        Ok(FilteredCapture::wrap(capture, self.log_scope.clone()))
    }

    fn decoder(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        let refuse = self.inner.capture.refuse_partial_rows;
        Ok(Box::new(
            BinlogDecoder::new(tables, from.clone())
                .refuse_partial_rows(refuse)
                .with_coordinates(self.inner.capture.coordinates)
                .leaving_out(self.inner.capture.own_writes.clone()),
        ))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let source: Arc<dyn Source> = Arc::new(self.for_reader());
        let endpoint = self.inner.endpoint.clone();

        let mut reader = MysqlSnapshotReader::unconnected(endpoint, Side::Source, Some(source));
        reader.allow_locks(self.may_lock);
        reader.require_visible(self.start.clone());
        let Some(standby) = self.standby.clone() else {
            reader.idle().await?;
            return Ok(Box::new(reader));
        };
        // The standby waits for what the primary has committed by now.
        if let Some(Position::Binlog(start)) = &self.start {
            let mut conn = connect(self.endpoint(), Side::Source).await?;
            self.unless_server_lost(Box::pin(await_visible(&mut conn, start)))
                .await?;
        }
        let standby = MysqlSnapshotReader::of_standby(standby).await?;
        Ok(Box::new(StandbyReader::new(standby, reader)))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions {
            time_search: Some(self),
            named_positions: Some(self),
            retention: Some(self),
            comparisons: Some(&self.inner.endpoint),
            ..SourceExtensions::default()
        }
    }
}

#[async_trait]
impl TimeSearch for MysqlSource {
    async fn position_at(&self, time_us: i64) -> Result<Position, Failure> {
        let position = capture::position_at(&self.inner.endpoint, &self.for_capture(), time_us).await?;
        let flavor = self.info().await?.flavor;
        self.unless_server_lost(capture::with_proof(self.endpoint(), flavor, position))
            .await
    }
}

#[async_trait]
impl NamedPositions for MysqlSource {
    async fn shared_position(&self, read: &Position) -> Result<Option<Position>, Failure> {
        let (mut conn, info) = self.open().await?;
        let shared = self
            .unless_server_lost(capture::shared_position(&mut conn, &info, read))
            .await?;
        Ok(shared)
    }

    async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        let position = Box::pin(capture::position_named(
            &self.inner.endpoint,
            &self.for_capture(),
            text,
        ))
        .await?;
        let flavor = self.info().await?.flavor;
        self.unless_server_lost(capture::with_proof(self.endpoint(), flavor, position))
            .await
    }
}

#[async_trait]
impl RetentionReport for MysqlSource {
    async fn kept_for(&self, _: &Position) -> Result<Option<std::time::Duration>, Failure> {
        Ok(None)
    }

    async fn log_retention(&self) -> Result<LogRetention, Failure> {
        let (mut conn, _) = self.open().await?;
        let age = self
            .unless_server_lost(capture::expiry(&mut conn, &self.inner.unmanaged))
            .await?;
        Ok(LogRetention { age, bytes: None })
    }
}
