//! Identifies the change that a destination rejects by applying changes one at a time. A normal statement holds the
//! rows of many transactions, so its error does not identify the change.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Applier, ApplierLayer, Claim, Failure, LaneId, LaneState, RowOp};
use parking_lot::Mutex;

use super::{CommitOrder, SyncConfig};

type RejectedChange = Arc<Mutex<Option<RowOp>>>;

/// A layer whose appliers write one change at a time and keep the one that fails. For a run with
/// [`RowByRow::config`].
#[derive(Debug, Default)]
pub struct RowByRow {
    refused: RejectedChange,
}

impl RowByRow {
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
impl ApplierLayer for RowByRow {
    async fn applier(self: Arc<Self>, claim: &dyn Claim, lane: LaneId) -> Result<Box<dyn Applier>, Failure> {
        Ok(Box::new(RowByRowApplier {
            applier: claim.applier(lane).await?,
            refused: self.refused.clone(),
            last: None,
        }))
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
