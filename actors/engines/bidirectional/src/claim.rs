//! Gives the apply engine a link's applier in place of the destination's own.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Applier, ApplierLayer, ApplyCheckpoint, Claim, Failure, LaneId, LaneState};

use crate::link::Link;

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

/// For a run with [`oms_apply::SyncConfig::resolving_conflicts`].
#[async_trait]
impl ApplierLayer for Link {
    async fn applier(self: Arc<Self>, claim: &dyn Claim, _: LaneId) -> Result<Box<dyn Applier>, Failure> {
        let writer = claim.site_writer(self.writer_tables()?).await?;
        let checkpoint = claim.checkpoint().await?.map(lane_state);
        Link::applier(self, writer, checkpoint).await
    }
}
