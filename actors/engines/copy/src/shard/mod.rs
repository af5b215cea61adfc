//! An import's shard: copies the chunks that the coordinator's workers order, with its own connections.

pub(super) mod delegate;
mod protocol;

use std::sync::{Arc, atomic::Ordering};

use oms_core::{
    Claim, ClaimToken, Failure, ShardSession, Sink, SinkOptions, Source, TablePair, Throttle, ThrottleAmount,
    codes,
};
use oms_transform::FilterCounters;
use tokio::sync::{Mutex, Semaphore, watch};
use tracing::Instrument as _;

use self::protocol::{ChunkOrder, CopyDefinition, ShardReport};
use super::{
    ImportConfig, ImportProgress,
    pacing::load::WorkerLoad,
    pass::{ImportPass, LARGE_ROW_BUDGET_KIB, WorkerConnections},
    work::TableScheduler,
};

/// The two databases of an import, opened as its coordinator opens them.
#[derive(Clone, Debug)]
pub struct ImportShardSettings {
    /// The source.
    pub source: Arc<dyn Source>,
    /// The destination.
    pub sink: Arc<dyn Sink>,
    /// The coordinator's component and epoch.
    pub token: ClaimToken,
    /// Sizes and policies. The tuning is not used: the coordinator enforces it.
    pub config: ImportConfig,
    /// Must equal the coordinator's [`ImportShards::fingerprint`](super::ImportShards::fingerprint).
    pub fingerprint: String,
    /// The counters of the source's filters.
    pub left_out: Option<Arc<FilterCounters>>,
}

/// Copies chunks under the coordinator's claim. It plans nothing, and never claims.
#[derive(Debug)]
pub struct ImportShard {
    settings: ImportShardSettings,
    tables: Arc<Vec<TablePair>>,
    room: Arc<Semaphore>,
    claim: Mutex<Option<Arc<dyn Claim>>>,
}

fn refusal(detail: impl Into<String>) -> Failure {
    Failure::new(codes::cluster::SHARD_UNAVAILABLE, detail)
}

impl ImportShard {
    /// A shard for these tables.
    pub fn new(settings: ImportShardSettings, tables: Vec<TablePair>) -> Self {
        Self {
            settings,
            tables: Arc::new(tables),
            room: Arc::new(Semaphore::new(LARGE_ROW_BUDGET_KIB as usize)),
            claim: Mutex::default(),
        }
    }

    /// Reports to a worker the failure that ends its session.
    pub async fn refuse(session: &ShardSession, failure: &Failure) {
        // The worker may be gone.
        let _ = session.send(&ShardReport::Failed(failure.to_string())).await;
    }

    /// Copies the chunks that one worker orders, until the session closes. Nothing is repeated here.
    ///
    /// # Errors
    /// The first failure of a chunk.
    pub async fn serve(&self, session: &mut ShardSession) -> Result<(), Failure> {
        let Ok(mut order) = session.receive::<ChunkOrder>().await else {
            return Ok(());
        };
        let claim = self.adopt(&order).await?;
        let delegation = claim
            .delegation()
            .ok_or_else(|| refusal("the destination takes no shards"))?;
        let slot = order.slot;
        let (throttle, mut relay) = Throttle::relayed();
        let pass = self.pass(delegation.in_slot(slot), throttle);
        let mut connections = WorkerConnections::default();
        loop {
            let (table, pair) = self.table(&order.definition)?;
            let range = order.range()?;
            let copying = pass.copy_range(table, pair, order.number, &range, &mut connections);
            let copying = Box::pin(copying.instrument(pass.span(pair, order.number)));
            let report = |amount: ThrottleAmount| ShardReport::Batch {
                rows: amount.rows,
                bytes: amount.bytes,
                slowest_us: pass.load.slowest_us.swap(0, Ordering::Relaxed),
            };
            let copied = relay.run(session, copying, report).await??;
            let committed = ShardReport::Committed {
                copied,
                turn: delegation.turn(slot),
                left_out: self
                    .settings
                    .left_out
                    .as_ref()
                    .map_or(0, |counters| counters.take_rows()),
            };
            session.send(&committed).await?;
            match session.receive::<ChunkOrder>().await {
                Ok(next) => order = next,
                Err(_) => return Ok(()),
            }
        }
    }

    /// The coordinator's claim, which all sessions share. The orders of one session name the same claim and slot.
    async fn adopt(&self, order: &ChunkOrder) -> Result<Arc<dyn Claim>, Failure> {
        let mut known = self.claim.lock().await;
        if let Some(claim) = known.as_ref().filter(|claim| claim.number() == order.claim) {
            return Ok(claim.clone());
        }
        let options = SinkOptions {
            tables: self.tables.clone(),
            lanes: 0,
        };
        let ImportShardSettings { sink, token, .. } = &self.settings;
        let claim = sink.adopt_claim(token.clone(), order.claim, options).await?;
        *known = Some(claim.clone());
        Ok(claim)
    }

    fn table(&self, ordered: &CopyDefinition) -> Result<(usize, &TablePair), Failure> {
        let name = &ordered.source.name;
        let found = self
            .tables
            .iter()
            .enumerate()
            .find(|(_, pair)| pair.source.name == *name);
        found
            .filter(|(_, pair)| CopyDefinition::new(pair, &self.settings.fingerprint) == *ordered)
            .ok_or_else(|| {
                refusal(format!(
                    "{name} or a data source has changed since the import began"
                ))
            })
    }

    /// Builds the pass that a shard needs to copy ranges.
    fn pass(&self, claim: Arc<dyn Claim>, throttle: Throttle) -> ImportPass {
        let settings = &self.settings;
        ImportPass {
            component: settings.token.component.clone(),
            groups: Default::default(),
            source: settings.source.clone(),
            sink: settings.sink.clone(),
            claim,
            tables: self.tables.clone(),
            config: settings.config.clone(),
            work: Arc::new(TableScheduler::new(&[], |_| 1)),
            throttle: Arc::new(throttle),
            back_pressure: Arc::default(),
            tuning: watch::channel(settings.config.tuning).1,
            load: WorkerLoad::default(),
            room: self.room.clone(),
            counters: Arc::default(),
            progress: Arc::new(ImportProgress::new(&[])),
            resume: None,
            shards: None,
        }
    }
}
