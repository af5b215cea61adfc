//! A verification's shard: compares the chunks that the coordinator's workers order, with its own connections.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_core::{Failure, ShardSession, TableName, TableNameMapping, TablePair, Throttle};
use tokio::sync::Mutex;

use super::protocol::{ChunkOrder, ReadFingerprint, ShardReport, candidate_parts, table_fingerprint};
use crate::{
    Charsets, ReaderFactory, VerifyError,
    compare::TableRule,
    scan::{ChecksumHeuristic, ChunkScan, ChunkScanResult, ReadThrottle, ReaderPair},
};

/// Loads table definitions for a shard.
#[async_trait]
pub trait PairLoader: Send + Sync {
    /// Reads a table's definitions at both sides, and pairs them as the coordinator does.
    async fn load(&self, table: &TableNameMapping) -> Result<TablePair, Failure>;
}

/// Compares chunks for a verification on another node. It plans, re-checks and writes nothing.
pub struct VerifyShard {
    sides: Arc<dyn ReaderFactory>,
    loader: Arc<dyn PairLoader>,
    charsets: Arc<dyn Charsets>,
    fingerprint: ReadFingerprint,
    /// The tables, by source name.
    tables: Mutex<BTreeMap<TableName, Arc<LoadedTable>>>,
}

struct LoadedTable {
    fingerprint: String,
    rule: TableRule,
    digesting: ChecksumHeuristic,
}

impl VerifyShard {
    /// A shard that has connected to nothing yet.
    pub fn new(
        sides: Arc<dyn ReaderFactory>,
        loader: Arc<dyn PairLoader>,
        charsets: Arc<dyn Charsets>,
        fingerprint: ReadFingerprint,
    ) -> Self {
        Self {
            sides,
            loader,
            charsets,
            fingerprint,
            tables: Mutex::default(),
        }
    }

    /// Compares the chunks that one worker orders, until the worker closes the session. A chunk's failure is reported to the worker.
    ///
    /// # Errors
    /// `OMS-CLUSTER-0053` if a report cannot be sent.
    pub async fn serve(&self, mut session: ShardSession) -> Result<(), Failure> {
        let mut readers = None;
        loop {
            let Ok(order) = session.receive::<ChunkOrder>().await else {
                return Ok(());
            };
            let compared = Box::pin(self.compare(&order, &mut readers, &mut session)).await;
            let report = match compared {
                Ok(report) => report,
                Err(error) => {
                    readers = None;
                    ShardReport::Failed(Failure::from(error).to_string())
                }
            };
            session.send(&report).await?;
        }
    }

    /// Compares a chunk, and returns the last report on it.
    async fn compare(
        &self,
        order: &ChunkOrder,
        readers: &mut Option<ReaderPair>,
        session: &mut ShardSession,
    ) -> Result<ShardReport, VerifyError> {
        let Some(table) = self.table(order).await? else {
            return Ok(ShardReport::Refused);
        };
        let Some(key) = &table.rule.key else {
            return Ok(ShardReport::Refused);
        };
        let open = match readers {
            Some(open) => open,
            None => readers.insert(ReaderPair::open(self.sides.as_ref()).await?),
        };
        let (throttle, mut relay) = Throttle::relayed();
        let (pace, options, chunk) = (ReadThrottle::from(throttle), order.options(), order.chunk());
        let scan = ChunkScan {
            rule: &table.rule,
            key,
            options: &options,
            pace: &pace,
            digesting: &table.digesting,
        };
        let scanning = Box::pin(scan.run(open, &chunk, order.method));
        let scanned = relay.run(session, scanning, ShardReport::Read).await??;
        let ChunkScanResult::Done(outcome) = scanned else {
            return Ok(ShardReport::Disordered);
        };
        let compared = ShardReport::Compared {
            rows: outcome.rows,
            held: outcome.held,
            bytes: outcome.bytes,
            candidates: outcome.candidates.len(),
        };
        for part in candidate_parts(outcome.candidates) {
            session.send(&ShardReport::Candidates(part)).await?;
        }
        Ok(compared)
    }

    /// The order's table, loaded at its first chunk. `None`: it is not the table that the coordinator compares.
    async fn table(&self, order: &ChunkOrder) -> Result<Option<Arc<LoadedTable>>, VerifyError> {
        let mut tables = self.tables.lock().await;
        if let Some(table) = tables.get(&order.source)
            && table.fingerprint == order.fingerprint
        {
            return Ok(Some(table.clone()));
        }
        // Loading replaces what the source knows of the table.
        tables.remove(&order.source);
        let names = TableNameMapping {
            source: order.source.clone(),
            destination: order.destination.clone(),
        };
        let pair = self.loader.load(&names).await?;
        let options = order.options();
        let rule = TableRule::new(pair, self.charsets.clone(), !options.ignore_destination_only)?;
        let fingerprint = table_fingerprint(&rule, &options, &self.fingerprint);
        if fingerprint != order.fingerprint {
            return Ok(None);
        }
        let table = Arc::new(LoadedTable {
            fingerprint,
            rule,
            digesting: ChecksumHeuristic::default(),
        });
        tables.insert(names.source, table.clone());
        Ok(Some(table))
    }
}
