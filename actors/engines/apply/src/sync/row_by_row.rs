//! Identifies the change that a destination rejects by applying changes one at a time. A normal statement holds the
//! rows of many transactions, so its error does not identify the change.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    Applier, ApplyCheckpoint, ChunkReceipt, ChunkWriter, Claim, ClaimNumber, Failure, LaneId, LaneState,
    RecordWriter, RowOp, TableName,
};
use parking_lot::Mutex;

use super::{CommitOrder, SyncConfig};

type RejectedChange = Arc<Mutex<Option<RowOp>>>;

/// A claim whose appliers write one change at a time and keep the one that fails. For a run with
/// [`RowByRowClaim::config`].
#[derive(Debug)]
pub struct RowByRowClaim {
    claim: Arc<dyn Claim>,
    refused: RejectedChange,
}

impl RowByRowClaim {
    /// Wraps a claim.
    pub fn new(claim: Arc<dyn Claim>) -> Self {
        Self {
            claim,
            refused: RejectedChange::default(),
        }
    }

    /// Settings under which each transaction commits alone and in order, and each change names its transaction.
    pub fn config(usual: &SyncConfig) -> SyncConfig {
        SyncConfig {
            lanes: 1,
            adaptive: None,
            commit_order: CommitOrder::Relaxed,
            batch_rows: 1,
            origins: true,
            ..usual.clone()
        }
    }

    /// The change at which the run failed, if it failed at one. Where a commit failed for a table's constraint, it has no rows and
    /// names only the transaction.
    pub fn refused(&self) -> Option<RowOp> {
        self.refused.lock().take()
    }
}

#[async_trait]
impl Claim for RowByRowClaim {
    fn number(&self) -> ClaimNumber {
        self.claim.number()
    }

    async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure> {
        self.claim.checkpoint().await
    }

    async fn initialize(&self, state: &LaneState) -> Result<(), Failure> {
        self.claim.initialize(state).await
    }

    async fn applier(&self, lane: LaneId) -> Result<Box<dyn Applier>, Failure> {
        Ok(Box::new(RowByRowApplier {
            applier: self.claim.applier(lane).await?,
            refused: self.refused.clone(),
            last: None,
        }))
    }

    fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        self.claim.record_writer()
    }

    async fn chunk_writer(&self) -> Result<Box<dyn ChunkWriter>, Failure> {
        self.claim.chunk_writer().await
    }

    async fn receipts(
        &self,
        table: &TableName,
        first: u64,
        limit: usize,
    ) -> Result<Vec<ChunkReceipt>, Failure> {
        self.claim.receipts(table, first, limit).await
    }

    async fn clear_table(&self, table: u32) -> Result<(), Failure> {
        self.claim.clear_table(table).await
    }
}

struct RowByRowApplier {
    applier: Box<dyn Applier>,
    refused: RejectedChange,
    /// The last change of the open transaction, without its rows.
    last: Option<RowOp>,
}

#[async_trait]
impl Applier for RowByRowApplier {
    // Without the usual time limit, which is meant for whole batches.
    async fn begin(&mut self) -> Result<(), Failure> {
        self.applier.begin_streamed().await
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        for op in ops {
            if let Err(failure) = self.applier.write(std::slice::from_ref(op)).await {
                *self.refused.lock() = Some(op.clone());
                return Err(failure);
            }
        }
        if let Some(op) = ops.last() {
            self.last = Some(RowOp {
                before: None,
                after: None,
                ..op.clone()
            });
        }
        Ok(())
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        let (last, committed) = (self.last.take(), self.applier.commit(state).await);
        if committed.as_ref().is_err_and(|failure| failure.table().is_some()) {
            *self.refused.lock() = last;
        }
        committed
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.applier.rollback().await
    }
}
