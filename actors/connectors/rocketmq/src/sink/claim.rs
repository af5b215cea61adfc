//! A claim on a component, recorded in its journal.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use oms_core::{ApplyCheckpoint, ClaimNumber, Failure, LaneId, MessageClaim, MessageProducer, codes};
use oms_publish::journal::{JournalWriter, checkpoint, notes};

use super::producer::{ClaimContext, LaneProducer};

/// A claim on a component.
#[derive(Debug)]
pub(crate) struct RocketmqClaim {
    post: Arc<ClaimContext>,
    checkpoint: Option<ApplyCheckpoint>,
    notes: BTreeMap<String, Bytes>,
    /// One for each lane, which its producer holds, too.
    lanes: Vec<Arc<()>>,
}

impl RocketmqClaim {
    pub(crate) async fn new(post: ClaimContext, book: &JournalWriter, lanes: u32) -> Result<Self, Failure> {
        let entries = book.entries().await;
        Ok(Self {
            checkpoint: checkpoint(&entries)?,
            notes: notes(&entries)?,
            post: Arc::new(post),
            lanes: (0..lanes.max(1)).map(|_| Arc::new(())).collect(),
        })
    }
}

impl MessageClaim for RocketmqClaim {
    fn number(&self) -> ClaimNumber {
        self.post.claim_stamp().number
    }

    fn checkpoint(&self) -> Option<ApplyCheckpoint> {
        self.checkpoint.clone()
    }

    fn notes(&self) -> &BTreeMap<String, Bytes> {
        &self.notes
    }

    fn producer(&self, lane: LaneId) -> Result<Box<dyn MessageProducer>, Failure> {
        let internal = |what: String| Failure::new(codes::apply::INTERNAL, what);
        let found = self
            .lanes
            .get(lane.0 as usize)
            .ok_or_else(|| internal(format!("lane {} was not claimed", lane.0)))?;
        if Arc::strong_count(found) > 1 {
            return Err(internal(format!("lane {} has a producer already", lane.0)));
        }
        Ok(Box::new(LaneProducer::new(
            self.post.clone(),
            found.clone(),
            lane,
        )))
    }
}
