//! Gives a run other appliers than those of the destination.

use std::sync::Arc;

use async_trait::async_trait;
use oms_types::ClaimNumber;

use super::{Applier, ChunkReceipt, ChunkWriter, Claim, LaneId, records::RecordWriter};
use crate::{ApplyCheckpoint, Failure, LaneState, TableName};

/// Opens the appliers of a [`LayeredClaim`].
#[async_trait]
pub trait ApplierLayer: Send + Sync {
    /// As [`Claim::applier`]. All writes must go through `claim`, which fences them.
    async fn applier(self: Arc<Self>, claim: &dyn Claim, lane: LaneId) -> Result<Box<dyn Applier>, Failure>;
}

/// A claim whose appliers come from a layer.
#[derive(derive_more::Debug)]
#[debug("{:?}", self.claim)]
pub struct LayeredClaim {
    /// The destination's claim.
    pub claim: Arc<dyn Claim>,
    /// The source of appliers.
    pub layer: Arc<dyn ApplierLayer>,
}

#[async_trait]
impl Claim for LayeredClaim {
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
        self.layer.clone().applier(&*self.claim, lane).await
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
