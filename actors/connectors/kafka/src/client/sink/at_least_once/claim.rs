//! A claim on a component, recorded in its journal.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use oms_core::{ApplyCheckpoint, ClaimNumber, Failure, LaneId, MessageClaim, MessageProducer, codes};
use oms_publish::journal::{JournalWriter, checkpoint, notes};

use super::producer::PlainProducer;
use crate::client::{
    connection::{clients::ClientFactory, connect},
    sink::{blocking, producer::RdkafkaProducer},
};

/// A claim on a component.
#[derive(derive_more::Debug)]
#[debug("JournalClaim({})", self.book.by())]
pub(super) struct JournalClaim {
    book: Arc<JournalWriter>,
    checkpoint: Option<ApplyCheckpoint>,
    notes: BTreeMap<String, Bytes>,
    lanes: Vec<Arc<RdkafkaProducer>>,
}

impl JournalClaim {
    pub(super) async fn new(
        clients: ClientFactory,
        book: JournalWriter,
        lanes: u32,
    ) -> Result<Self, Failure> {
        let entries = book.entries().await;
        let lanes = blocking(move || {
            let config = connect::plain_producer(&clients.settings);
            (0..lanes.max(1))
                .map(|_| clients.producer(&config).map(Arc::new))
                .collect()
        });
        Ok(Self {
            book: Arc::new(book),
            checkpoint: checkpoint(&entries)?,
            notes: notes(&entries)?,
            lanes: lanes.await?,
        })
    }
}

impl MessageClaim for JournalClaim {
    fn number(&self) -> ClaimNumber {
        self.book.by().number
    }

    fn checkpoint(&self) -> Option<ApplyCheckpoint> {
        self.checkpoint.clone()
    }

    fn notes(&self) -> &BTreeMap<String, Bytes> {
        &self.notes
    }

    fn producer(&self, lane: LaneId) -> Result<Box<dyn MessageProducer>, Failure> {
        let internal = |what: &str| Failure::new(codes::apply::INTERNAL, format!("lane {} {what}", lane.0));
        let found = self
            .lanes
            .get(lane.0 as usize)
            .ok_or_else(|| internal("was not claimed"))?;
        if Arc::strong_count(found) > 1 {
            return Err(internal("has a producer already"));
        }
        Ok(Box::new(PlainProducer::new(
            self.book.clone(),
            found.clone(),
            lane,
        )))
    }
}
