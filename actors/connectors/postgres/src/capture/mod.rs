//! Captures changes from a replication slot with pgoutput.

mod assembler;
mod continuity;
pub(crate) mod coordinates;
pub(crate) mod decoder;
mod follower;
pub(crate) mod frame;
mod generated;
pub(crate) mod key_guard;
mod large_objects;
mod other_relations;
pub(crate) mod slot;
mod standby_guard;
mod visibility;
pub(crate) mod wal;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use async_trait::async_trait;
use oms_core::{
    Capture, CapturedRecord, CapturedTables, ContinuityProof, Failure, LsnPosition, Position, WalProof, codes,
};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

pub(crate) use self::standby_guard::matches_omsnode;
use self::{
    continuity::OverlapCheck,
    follower::ReplicationWorker,
    slot::{SchemaWatcher, Slot},
};
use crate::{
    connection::{Endpoint, ReplicationConnection, Session, Side},
    sql,
};

/// How a capture gets its slot, which has one reader at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlotUse {
    /// Takes the slot from whoever holds it.
    Own,
    /// Reads a temporary copy, or borrows the slot where there can be none.
    Copy,
}

struct SlotCapture {
    batches: mpsc::Receiver<Result<Vec<CapturedRecord>, Failure>>,
    batch: std::vec::IntoIter<CapturedRecord>,
    /// The LSN up to which the Store's log is durable.
    acknowledged: u64,
    /// The LSN to which the slot may advance.
    confirmed: Arc<AtomicU64>,
    /// While another publication is read: the LSN from which the project's own can be.
    switches_at: Option<u64>,
    /// The LSN of the last complete transaction or heartbeat that was given.
    given: u64,
    _follower: AbortOnDropHandle<()>,
}

/// Checks that the server's history contains a position of its cluster. Needs no slot, which a promoted standby may lack.
pub(crate) async fn check_timeline(
    endpoint: &Endpoint,
    version: u32,
    at: LsnPosition,
) -> Result<(), Failure> {
    let mut replication = ReplicationConnection::open(endpoint, version).await?;
    continuity::timeline(&mut replication, at).await.map(drop)
}

/// Begins to read after a position.
pub(crate) async fn open(
    endpoint: &Endpoint,
    slot: Slot,
    slot_use: SlotUse,
    mut from: LsnPosition,
    tables: &CapturedTables,
    with_coordinates: bool,
) -> Result<Box<dyn Capture>, Failure> {
    // The replication connection logs in anew, so its server must be checked by a new login too.
    endpoint.pool.refresh();
    let session = Session::open(endpoint, Side::Source).await?;
    slot.check(&session, from).await?;
    let mut replication = ReplicationConnection::open(endpoint, session.version).await?;
    let timeline = continuity::timeline(&mut replication, from).await?;
    let mut adoption = slot.adoption(&session).await?;
    if let Some(passed) = adoption.take_if(|adoption| from.lsn >= adoption.until) {
        // The project's publication cannot read an earlier transaction again.
        from.proof.0.take_if(|proof| proof.since < passed.until);
    }
    let (since, committed_us) = from
        .proof
        .0
        .map_or((from.lsn, None), |proof| (proof.since, proof.committed_us));
    let name = match slot_use {
        SlotUse::Own => {
            slot.refuse_borrowed(&session).await?;
            slot.take_over(&session).await?;
            slot.name().to_owned()
        }
        // These releases cannot copy a slot. The Store waits meanwhile, and this reader confirms nothing.
        SlotUse::Copy if session.version < 120_000 => {
            replication
                .query(&format!(
                    "SET application_name = '{}'",
                    Slot::TEMPORARY_READER_NAME
                ))
                .await?;
            slot.take_over(&session).await?;
            slot.name().to_owned()
        }
        SlotUse::Copy => {
            let name = Slot::temporary_name();
            replication
                .query(&format!(
                    "SELECT 1 FROM pg_copy_logical_replication_slot('{}', '{name}', true)",
                    slot.name()
                ))
                .await?;
            name
        }
    };
    // Version 1 sends a transaction only after its commit; the server keeps large ones on its disk until then.
    let command = format!(
        "START_REPLICATION SLOT {name} LOGICAL {} (proto_version '1', publication_names '{}')",
        sql::lsn_text(since),
        sql::identifier(
            adoption
                .as_ref()
                .map_or(slot.name(), |adoption| &adoption.publication)
        )
        .replace('\'', "''")
    );
    replication.start(&command).await?;
    // The former holder may have advanced it since the first check.
    let overlap = OverlapCheck::new(from, slot.check(&session, from).await?);
    let from = LsnPosition {
        proof: ContinuityProof(Some(WalProof {
            timeline,
            since,
            committed_us,
        })),
        ..from
    };
    let (sender, batches) = mpsc::channel(2);
    let confirmed = Arc::new(AtomicU64::new(0));
    let followed = (slot_use == SlotUse::Own && tables.has_ddl()).then(|| tables.clone());
    let watch = SchemaWatcher::new(slot, followed);
    let mut follower = ReplicationWorker::new(session, replication, watch, from, overlap, confirmed.clone());
    follower.assembler.with_coordinates = with_coordinates;
    let switches_at = adoption.as_ref().map(|adoption| adoption.until);
    follower.other_relations = adoption
        .map(|adoption| adoption.other_relations)
        .unwrap_or_default();
    Ok(Box::new(SlotCapture {
        batches,
        batch: Vec::new().into_iter(),
        acknowledged: from.lsn,
        confirmed,
        switches_at: switches_at.filter(|_| slot_use == SlotUse::Own),
        given: from.lsn,
        _follower: AbortOnDropHandle::new(tokio::spawn(Box::pin(follower.run(sender)))),
    }))
}

#[async_trait]
impl Capture for SlotCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        if self.switches_at.is_some_and(|lsn| self.given >= lsn) {
            // The caller drops this call to acknowledge. Only then does it open the next capture at this position.
            if self.acknowledged < self.given {
                return std::future::pending().await;
            }
            let message =
                "the WAL from before the project is read; capture goes on with the project's own publication";
            return Err(Failure::new(codes::src::TRANSIENT, message));
        }
        loop {
            if let Some(record) = self.batch.next() {
                if let Some(Position::Lsn(at)) = &record.position
                    && at.part == 0
                {
                    self.given = at.lsn;
                }
                return Ok(record);
            }
            let ended = || Failure::new(codes::src::UNREACHABLE, "the replication has ended");
            self.batch = self.batches.recv().await.ok_or_else(ended)??.into_iter();
        }
    }

    async fn acknowledge(&mut self, position: &Position) -> Result<(), Failure> {
        self.acknowledged = wal::lsn_position(position)?.lsn;
        Ok(())
    }

    fn confirm(&mut self, applied: &Position) {
        // The Store continues at the end of its own log, which the destination may be ahead of.
        if let Position::Lsn(applied) = applied {
            self.confirmed
                .fetch_max(applied.lsn.min(self.acknowledged), Ordering::Relaxed);
        }
    }

    fn is_repeatable(&self) -> bool {
        true
    }
}
