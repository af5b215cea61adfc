//! Delegates chunks to shards, and takes back those that they do not finish (`node/docs/design/shards.md`).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_core::{Failure, PoolWorker, ShardAccess, ShardPool, ShardSession, TableName, TableSchema, codes};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::protocol::{ChunkOrder, ReadFingerprint, ShardReport};
use crate::{
    ReaderFactory, VerifyError, VerifyOptions, VerifyProgress,
    scan::{ChunkOutcome, ChunkScan, ChunkScanMethod, ChunkScanResult, NextChunk, ReadThrottle, ReaderPair},
};

/// A smaller run ends before other nodes could help.
const MIN_RUN_BYTES: u64 = 32 << 20;
/// Rows read of both sides that prove low estimates wrong. Bytes do not, as servers may compute checksums.
const MIN_RUN_ROWS: u64 = 500_000;
/// A smaller table is not worth loading its definitions on another node.
const MIN_TABLE_BYTES: u64 = 4 << 20;
/// Rows compared that prove a table's low estimate wrong.
const MIN_TABLE_ROWS: u64 = 100_000;
/// The first chunks are taken before any shard runs, and the last ones leave nodes idle, so each must be a small part of a table.
const CHUNKS_PER_WORKER: u64 = 32;
/// Chunks are not made smaller than this for shards.
const MIN_CHUNK_BYTES: u64 = 512 << 10;
const MIN_CHUNK_ROWS: u64 = 100;

/// How long a shard gets no chunk of a table that it has refused.
const REFUSAL_PAUSE: Duration = Duration::from_secs(300);
/// A worker's own connections are replaced after so long, as a server or proxy may close idle ones.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);

/// The shards that a verification may use.
#[derive(Clone)]
pub struct VerifyShards {
    /// Access to them.
    pub access: ShardAccess,
    /// A shard compares a table only if its own fingerprint of it is equal.
    pub fingerprint: ReadFingerprint,
}

/// The use of shards by one run.
pub(crate) struct RunShards {
    settings: VerifyShards,
    pool: Arc<ShardPool>,
    /// The size of the tables that are compared by chunks.
    estimated_bytes: u64,
    progress: Arc<VerifyProgress>,
    /// When a node last refused a table.
    refusals: Mutex<BTreeMap<(u64, TableName), Instant>>,
}

impl RunShards {
    pub(crate) fn new(
        settings: VerifyShards,
        estimated_bytes: u64,
        progress: Arc<VerifyProgress>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pool: ShardPool::new(settings.access.clone()),
            settings,
            estimated_bytes,
            progress,
            refusals: Mutex::default(),
        })
    }

    pub(crate) fn add_worker(self: &Arc<Self>) -> WorkerShard {
        WorkerShard {
            run: self.clone(),
            placement: self.pool.add_worker(),
            session: None,
            idle_since: None,
        }
    }

    fn is_large(&self) -> bool {
        let read = self.progress.counters.read();
        self.estimated_bytes.max(read.bytes / 2) >= MIN_RUN_BYTES || read.rows >= MIN_RUN_ROWS
    }

    fn has_refused(&self, node: u64, table: &TableName) -> bool {
        let at = self.refusals.lock().get(&(node, table.clone())).copied();
        at.is_some_and(|at| at.elapsed() < REFUSAL_PAUSE)
    }
}

/// Asks for shards once the run is known to be large.
pub(crate) async fn request_shards(run: Option<&RunShards>) -> ! {
    if let Some(run) = run {
        run.pool.request_when(|| run.is_large()).await;
    }
    std::future::pending().await
}

/// The rows of a chunk of a table that shards share, of which so many rows are compared.
pub(crate) fn shared_chunk_rows(table: &TableSchema, compared: u64, options: &VerifyOptions) -> u64 {
    let row_bytes = (table.estimated_bytes / table.estimated_rows.max(1)).max(1);
    let least = (MIN_CHUNK_BYTES / row_bytes).max(MIN_CHUNK_ROWS);
    let share = table.estimated_rows.max(compared) / (options.workers.max(1) as u64 * CHUNKS_PER_WORKER);
    share.max(least).min(options.chunk_rows.max(1))
}

/// The node on which a worker compares, and its session there.
pub(crate) struct WorkerShard {
    run: Arc<RunShards>,
    placement: PoolWorker,
    /// Kept only between two orders, so that no report can be taken for that of another chunk.
    session: Option<(u64, ShardSession)>,
    /// Since when the worker's own readers have compared nothing.
    idle_since: Option<Instant>,
}

impl WorkerShard {
    /// Whether shards take part in a table of which so many rows are compared.
    pub(crate) fn shares(&self, table: &TableSchema, compared: u64) -> bool {
        (table.estimated_bytes >= MIN_TABLE_BYTES || compared >= MIN_TABLE_ROWS)
            && self.run.is_large()
            && self.run.pool.shards().are_possible()
    }

    /// Makes the worker's shard compare a chunk. `None`: nothing is known of the chunk, and the caller compares all of it.
    ///
    /// # Errors
    /// When the worker's own `readers` cannot be replaced.
    pub(crate) async fn compare(
        &mut self,
        scan: &ChunkScan<'_>,
        chunk: &NextChunk,
        method: ChunkScanMethod,
        sides: &dyn ReaderFactory,
        readers: &mut ReaderPair,
    ) -> Result<Option<ChunkScanResult>, VerifyError> {
        let table = &scan.rule.pair.source.name;
        let chosen = self.placement.choose();
        let Some(node) = chosen.filter(|node| !self.run.has_refused(*node, table)) else {
            self.session = None;
            self.idle_since = None;
            return Ok(None);
        };
        let idle_since = *self.idle_since.get_or_insert_with(Instant::now);
        let order = ChunkOrder::new(scan, chunk, method, &self.run.settings.fingerprint);
        let result = self.delegate(node, &order, scan.pace).await;
        match &result {
            Ok(_) => self.placement.note_success(),
            Err(failure) if failure.code() == codes::verify::SHARD_DIFFERS => {
                self.run
                    .refusals
                    .lock()
                    .insert((node, table.clone()), Instant::now());
                self.placement.note_refusal(failure);
            }
            Err(failure) => self.placement.note_failure(failure),
        }
        if idle_since.elapsed() >= MAX_IDLE_TIME {
            *readers = ReaderPair::open(sides).await?;
            self.idle_since = None;
        }
        Ok(result.ok())
    }

    async fn delegate(
        &mut self,
        node: u64,
        order: &ChunkOrder,
        throttle: &ReadThrottle,
    ) -> Result<ChunkScanResult, Failure> {
        let reusable = self.session.take().filter(|(at, _)| *at == node);
        let mut session = match reusable {
            Some((_, session)) => session,
            None => self.run.pool.shards().open(node).await?,
        };
        let result = follow_order(&mut session, order, throttle).await?;
        // A scan that found disorder has left its readers in the middle of a result.
        if matches!(result, ChunkScanResult::Done(_)) {
            self.session = Some((node, session));
        }
        Ok(result)
    }
}

/// Sends an order, and passes the shard's reads through the throttle until its result is complete.
async fn follow_order(
    session: &mut ShardSession,
    order: &ChunkOrder,
    throttle: &ReadThrottle,
) -> Result<ChunkScanResult, Failure> {
    session.send(order).await?;
    let mut received = Vec::new();
    loop {
        let report = session.receive::<ShardReport>().await?;
        match report {
            ShardReport::Read(amount) => {
                throttle.pass(amount).await;
                session.send(&()).await?;
            }
            ShardReport::Candidates(part) => received.extend(part),
            ShardReport::Compared {
                rows,
                held,
                bytes,
                candidates,
            } => {
                if candidates != received.len() {
                    let detail = "the chunk's result is incomplete";
                    return Err(Failure::new(codes::cluster::SHARD_UNAVAILABLE, detail));
                }
                return Ok(ChunkScanResult::Done(ChunkOutcome {
                    rows,
                    held,
                    bytes,
                    candidates: received,
                }));
            }
            ShardReport::Disordered => return Ok(ChunkScanResult::Disordered),
            ShardReport::Refused => {
                return Err(Failure::new(
                    codes::verify::SHARD_DIFFERS,
                    order.source.to_string(),
                ));
            }
            ShardReport::Failed(text) => return Err(Failure::new(codes::cluster::SHARD_UNAVAILABLE, text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tables_of_few_chunks_get_smaller_ones() {
        let rows_of = |estimated_rows: u64, row_bytes: u64, compared: u64| {
            let table = TableSchema {
                name: TableName::new("d", "t"),
                engine: String::new(),
                columns: Vec::new().into(),
                keys: Vec::new(),
                estimated_rows,
                estimated_bytes: estimated_rows * row_bytes,
                cascades: Vec::new(),
            };
            shared_chunk_rows(&table, compared, &VerifyOptions::default())
        };
        assert_eq!(rows_of(100_000_000, 1_024, 0), 10_000);
        assert_eq!(rows_of(128_000, 1_024, 0), 1_000);
        assert_eq!(rows_of(40_000, 1_024, 0), 512);
        assert_eq!(rows_of(1_000, 1 << 20, 0), 100);
        assert_eq!(rows_of(200_000, 40, 0), 10_000);
        assert_eq!(rows_of(16, 1_024, 2_000_000), 10_000, "the estimate was wrong");
        assert_eq!(rows_of(0, 0, 0), 10_000);
    }
}
