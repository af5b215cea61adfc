//! Delegates the copy of a chunk to a shard, and fences a shard that fails (`node/docs/design/shards.md`).

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_core::{
    ChunkRange, Claim, Failure, PoolWorker, Retry, Row, ShardAccess, ShardPool, ShardSession, TablePair,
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

/// The shards that an import may use.
#[derive(Clone, Debug)]
pub struct ImportShards {
    /// Access to them.
    pub access: ShardAccess,
    /// Names the servers and the state of the source that is read. A shard works only if its own is equal.
    pub fingerprint: String,
    /// Also counts the rows that the shards' filters leave out.
    pub left_out: Option<Arc<FilterCounters>>,
}

/// The use of shards under one claim.
pub(crate) struct PassShards {
    settings: ImportShards,
    pool: Arc<ShardPool>,
    /// Slots that are in use or revoked.
    slots: Mutex<BTreeSet<u32>>,
}

impl PassShards {
    /// `None` unless there are shards and the claim can fence them.
    pub(crate) fn new(settings: Option<&ImportShards>, claim: &dyn Claim) -> Option<Arc<Self>> {
        let settings = settings.filter(|_| claim.delegation().is_some())?;
        Some(Arc::new(Self {
            pool: ShardPool::new(settings.access.clone()),
            settings: settings.clone(),
            slots: Mutex::default(),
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
    placement: Option<PoolWorker>,
    writer: Option<RemoteWriter>,
}

impl WorkerShard {
    /// Counts the worker on this node, which is about to write with its own connection.
    pub(crate) fn make_local(&mut self, pass: &ImportPass) {
        if let Some(shards) = &pass.shards {
            self.writer = None;
            self.placement
                .get_or_insert_with(|| shards.pool.add_worker())
                .make_local();
        }
    }
}

impl ImportPass {
    /// Asks for shards once the import is known to be large: by the source's estimates, or by what was copied.
    pub(crate) async fn request_shards(self: Arc<Self>) -> ! {
        if let Some(shards) = &self.shards {
            let keyed = self.tables.iter().filter(|pair| pair.key.is_some());
            let estimated = keyed
                .map(|pair| pair.source.estimated_bytes)
                .fold(0, u64::saturating_add);
            shards
                .pool
                .request_when(|| estimated.max(self.counters.read().bytes) >= MIN_SHARDED_BYTES)
                .await;
        }
        std::future::pending().await
    }

    /// Makes the worker's shard copy a chunk. `None`: the chunk is not committed, no shard can commit it, and the
    /// caller copies it.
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
        let placement = placement.get_or_insert_with(|| shards.pool.add_worker());
        let Some(node) = placement.choose() else {
            return Ok(None);
        };
        let reusable = writer.take().filter(|remote| remote.node == node);
        let mut remote = match reusable {
            Some(remote) => remote,
            None => {
                let session = match shards.pool.shards().open(node).await {
                    Ok(session) => session,
                    Err(failure) => {
                        placement.note_failure(&failure);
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
                placement.note_success();
                remote.reservation.is_idle = true;
                *writer = Some(remote);
                connections.drop_writer();
                Ok(Some(copied))
            }
            Err(failure) => {
                drop(remote);
                placement.note_failure(&failure);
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
