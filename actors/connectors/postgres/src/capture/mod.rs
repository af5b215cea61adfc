//! Captures changes from a replication slot with pgoutput.

mod assembler;
mod continuity;
mod follower;
pub(crate) mod frame;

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

use self::{continuity::OverlapCheck, follower::ReplicationWorker};
use crate::{
    connection::{Endpoint, ReplicationConnection, Session, Side},
    slot::{SchemaWatcher, Slot},
    sql, wal,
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
    _follower: AbortOnDropHandle<()>,
}

/// Begins to read behind a position.
pub(crate) async fn open(
    endpoint: &Endpoint,
    slot: Slot,
    slot_use: SlotUse,
    from: LsnPosition,
    tables: &CapturedTables,
) -> Result<Box<dyn Capture>, Failure> {
    let session = Session::open(endpoint, Side::Source).await?;
    slot.check(&session, from).await?;
    let mut replication = ReplicationConnection::open(endpoint, session.version).await?;
    let timeline = continuity::timeline(&mut replication, from).await?;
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
                .query(&format!("SET application_name = '{}'", Slot::BORROWER))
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
        slot.name()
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
    let follower = ReplicationWorker::new(session, replication, watch, from, overlap, confirmed.clone());
    Ok(Box::new(SlotCapture {
        batches,
        batch: Vec::new().into_iter(),
        acknowledged: from.lsn,
        confirmed,
        _follower: AbortOnDropHandle::new(tokio::spawn(Box::pin(follower.run(sender)))),
    }))
}

#[async_trait]
impl Capture for SlotCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
            if let Some(record) = self.batch.next() {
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
