//! Gives the apply engine a link's applier in place of the destination's own.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    Applier, ApplyCheckpoint, ChunkReceipt, ChunkWriter, Claim, ClaimNumber, Failure, LaneId, LaneState,
    RecordWriter, TableName,
};

use crate::link::Link;

/// A claim for a run with [`oms_apply::SyncConfig::resolving_conflicts`].
pub struct LinkClaim {
    /// The link.
    pub link: Arc<Link>,
    /// The claim of its destination.
    pub claim: Arc<dyn Claim>,
}

impl std::fmt::Debug for LinkClaim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.claim.fmt(f)
    }
}

/// The lane state that leaves a checkpoint as it is.
fn lane_state(
    ApplyCheckpoint {
        watermark,
        above,
        newest,
    }: ApplyCheckpoint,
) -> LaneState {
    LaneState {
        watermark,
        above,
        newest,
    }
}

#[async_trait]
impl Claim for LinkClaim {
    fn number(&self) -> ClaimNumber {
        self.claim.number()
    }

    async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure> {
        self.claim.checkpoint().await
    }

    async fn initialize(&self, state: &LaneState) -> Result<(), Failure> {
        self.claim.initialize(state).await
    }

    async fn applier(&self, _: LaneId) -> Result<Box<dyn Applier>, Failure> {
        let writer = self.claim.site_writer(self.link.tables.for_writer()?).await?;
        let checkpoint = self.claim.checkpoint().await?.map(lane_state);
        self.link.clone().applier(writer, checkpoint).await
    }

    async fn chunk_writer(&self) -> Result<Box<dyn ChunkWriter>, Failure> {
        self.claim.chunk_writer().await
    }

    fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        self.claim.record_writer()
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
