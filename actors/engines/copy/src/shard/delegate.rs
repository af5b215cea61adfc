//! Delegates the copy of a chunk to a shard, and fences a shard that fails (`node/docs/design/shards.md`).

use std::{collections::BTreeSet, convert::Infallible, fmt, sync::Arc, time::Duration};

use oms_core::{
    ChunkRange, Claim, Failure, Retry, Row, ShardBalancer, ShardSession, Shards, TablePair, WorkerPlacement,
    WriterDelegation, WriterSlot, codes,
};
use oms_transform::{FilterCounters, FilterCounts};
use parking_lot::Mutex;

use super::protocol::{ChunkOrder, CopyDefinition, ShardReport};
use crate::{
    copy_keyed::ChunkTotals,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// A smaller import ends before other nodes could help.
const MIN_SHARDED_BYTES: u64 = 32 << 20;
/// The interval at which the copied bytes are compared with [`MIN_SHARDED_BYTES`].
const SIZE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A change in a shard's state, for the component's log.
#[derive(Debug)]
pub enum ShardEvent<'a> {
    /// The shard on this node has committed its first chunk, or its first since it failed.
    Working(u64),
    /// A chunk of the shard on this node is taken back.
    Failed(u64, &'a Failure),
}

/// The shards that an import may use.
#[derive(Clone)]
pub struct ImportShards {
    /// Access to them.
    pub shards: Arc<dyn Shards>,
    /// Names the servers and the state of the source that is read. A shard works only if its own is equal.
    pub fingerprint: String,
    /// Also counts the rows that the shards' filters leave out.
    pub left_out: Option<Arc<FilterCounters>>,
    /// Receives shard events. Must not block.
    pub listener: Arc<dyn Fn(ShardEvent<'_>) + Send + Sync>,
}

impl fmt::Debug for ImportShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ImportShards").field(&self.shards).finish()
    }
}

/// The use of shards under one claim.
pub(crate) struct PassShards {
    settings: ImportShards,
    balancer: Arc<ShardBalancer>,
    /// Slots that are in use or revoked.
    slots: Mutex<BTreeSet<u32>>,
    /// Nodes whose last chunk was committed.
    working: Mutex<BTreeSet<u64>>,
}

impl PassShards {
    /// `None` unless there are shards and the claim can fence them.
    pub(crate) fn new(settings: Option<&ImportShards>, claim: &dyn Claim) -> Option<Arc<Self>> {
        let settings = settings.filter(|_| claim.delegation().is_some())?;
        Some(Arc::new(Self {
            balancer: ShardBalancer::new(settings.shards.clone()),
            settings: settings.clone(),
            slots: Mutex::default(),
            working: Mutex::default(),
        }))
    }

    fn reserve_slot(self: &Arc<Self>) -> SlotReservation {
        let mut slots = self.slots.lock();
        let number = (0..u32::MAX).find(|n| !slots.contains(n)).unwrap_or(u32::MAX);
        slots.insert(number);
        SlotReservation {
            shards: self.clone(),
            slot: WriterSlot(number),
            is_idle: true,
        }
    }

    fn note_failure(&self, node: u64, placement: &mut WorkerPlacement, failure: &Failure) {
        placement.note_failure();
        self.working.lock().remove(&node);
        (self.settings.listener)(ShardEvent::Failed(node, failure));
    }

    fn note_success(&self, node: u64, placement: &WorkerPlacement) {
        placement.note_success();
        let is_new = self.working.lock().insert(node);
        if is_new {
            (self.settings.listener)(ShardEvent::Working(node));
        }
    }
}

struct SlotReservation {
    shards: Arc<PassShards>,
    slot: WriterSlot,
    /// Every order through it was committed, so its writer begins nothing more and another may follow.
    is_idle: bool,
}

impl Drop for SlotReservation {
    fn drop(&mut self) {
        if self.is_idle {
            self.shards.slots.lock().remove(&self.slot.0);
        }
    }
}

struct RemoteWriter {
    node: u64,
    session: ShardSession,
    reservation: SlotReservation,
}

/// The node on which a worker copies, and its session there.
#[derive(Default)]
pub(crate) struct WorkerShard {
    placement: Option<WorkerPlacement>,
    writer: Option<RemoteWriter>,
}

impl WorkerShard {
    /// Counts the worker on this node, which is about to write with its own connection.
    pub(crate) fn make_local(&mut self, pass: &ImportPass) {
        if let Some(shards) = &pass.shards {
            self.writer = None;
            self.placement
                .get_or_insert_with(|| shards.balancer.add_worker())
                .make_local();
        }
    }
}

impl ImportPass {
    /// Asks for shards once the import is known to be large: by the source's estimates, or by what was copied.
    pub(crate) async fn request_shards(self: Arc<Self>) -> Infallible {
        if let Some(shards) = &self.shards {
            let keyed = self.tables.iter().filter(|pair| pair.key.is_some());
            let estimated = keyed
                .map(|pair| pair.source.estimated_bytes)
                .fold(0, u64::saturating_add);
            while estimated.max(self.counters.read().bytes) < MIN_SHARDED_BYTES {
                tokio::time::sleep(SIZE_CHECK_INTERVAL).await;
            }
            shards.settings.shards.request().await;
        }
        std::future::pending().await
    }

    /// Has the worker's shard copy a chunk. `None`: the chunk is not committed, no shard can commit it, and the caller copies it.
    pub(crate) async fn copy_on_shard(
        &self,
        pair: &TablePair,
        number: u64,
        range: &ChunkRange,
        connections: &mut WorkerConnections,
    ) -> Result<Option<ChunkTotals>, CopyFailure> {
        let (Some(shards), Some(delegation)) = (&self.shards, self.claim.delegation()) else {
            return Ok(None);
        };
        self.back_pressure.released().await;
        let WorkerShard { placement, writer } = &mut connections.shard;
        let placement = placement.get_or_insert_with(|| shards.balancer.add_worker());
        let Some(node) = placement.choose() else {
            return Ok(None);
        };
        let reusable = writer.take().filter(|remote| remote.node == node);
        let mut remote = match reusable {
            Some(remote) => remote,
            None => {
                let session = match shards.settings.shards.open(node).await {
                    Ok(session) => session,
                    Err(failure) => {
                        shards.note_failure(node, placement, &failure);
                        return Ok(None);
                    }
                };
                let reservation = shards.reserve_slot();
                // The worker's own connection meets the same error, and knows what to do about it.
                if delegation.grant(reservation.slot).await.is_err() {
                    return Ok(None);
                }
                RemoteWriter {
                    node,
                    session,
                    reservation,
                }
            }
        };
        let slot = remote.reservation.slot;
        let bound = |key: &Option<Row>| key.as_ref().map(|key| key.as_bytes().to_vec());
        let order = ChunkOrder {
            claim: self.claim.number(),
            slot,
            definition: CopyDefinition::new(pair, &shards.settings.fingerprint),
            number,
            after: bound(&range.after),
            through: bound(&range.through),
        };
        remote.reservation.is_idle = false;
        let outcome = self
            .follow_order(shards, delegation, &order, &mut remote.session)
            .await;
        match outcome {
            Ok(copied) => {
                shards.note_success(node, placement);
                remote.reservation.is_idle = true;
                *writer = Some(remote);
                connections.drop_writer();
                Ok(Some(copied))
            }
            Err(failure) => {
                drop(remote);
                shards.note_failure(node, placement, &failure);
                self.take_back(delegation, slot, pair, number).await
            }
        }
    }

    /// Sends an order, and passes the shard's batches through the throttle until it has committed.
    async fn follow_order(
        &self,
        shards: &PassShards,
        delegation: &dyn WriterDelegation,
        order: &ChunkOrder,
        session: &mut ShardSession,
    ) -> Result<ChunkTotals, Failure> {
        session.send(order).await?;
        loop {
            let report = session.receive::<ShardReport>().await?;
            match report {
                ShardReport::Batch {
                    rows,
                    bytes,
                    slowest_us,
                } => {
                    self.throttle.pass(rows, bytes).await;
                    self.load
                        .record_write(rows, bytes, Duration::from_micros(slowest_us));
                    session.send(&()).await?;
                }
                ShardReport::Committed {
                    copied,
                    turn,
                    left_out,
                } => {
                    delegation.note_turn(order.slot, turn);
                    if let Some(counters) = &shards.settings.left_out {
                        counters.add(FilterCounts {
                            rows: left_out,
                            ..FilterCounts::default()
                        });
                    }
                    return Ok(copied);
                }
                ShardReport::Failed(text) => {
                    return Err(Failure::new(codes::cluster::SHARD_UNAVAILABLE, text));
                }
            }
        }
    }

    /// Fences a shard's writer, and returns its chunk's result if it had committed.
    async fn take_back(
        &self,
        delegation: &dyn WriterDelegation,
        slot: WriterSlot,
        pair: &TablePair,
        number: u64,
    ) -> Result<Option<ChunkTotals>, CopyFailure> {
        let mut retries = Retry::new(self.config.retry);
        loop {
            let revoked = delegation.revoke(slot).await;
            let receipts = match revoked {
                Ok(()) => self.claim.receipts(&pair.source.name, number, 1).await,
                Err(failure) => Err(failure),
            };
            match receipts {
                Ok(receipts) => {
                    let receipt = receipts.iter().find(|receipt| receipt.number == number);
                    return Ok(receipt.map(|receipt| ChunkTotals {
                        rows: receipt.rows,
                        bytes: receipt.bytes,
                        ..ChunkTotals::default()
                    }));
                }
                // The import must not finish while the writer may still commit, so this ends more than the table.
                Err(failure) => retries
                    .pause(failure, |f| self.progress.retry(Some(f)))
                    .await
                    .map_err(CopyFailure::Pass)?,
            }
        }
    }
}
