//! Caches and writes a component's notes (named values) under a claim.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use oms_core::{Failure, LaneId, Message, MessageClaim};
use parking_lot::Mutex;

/// A component's notes by name, shared by all their writers.
pub(crate) type SharedNotes = Arc<Mutex<BTreeMap<String, Bytes>>>;

/// Holds a component's notes under a claim, and writes them on a dedicated lane while other lanes carry changes.
#[derive(Debug)]
pub(crate) struct StateStore {
    claim: Arc<dyn MessageClaim>,
    lane: LaneId,
    notes: SharedNotes,
    /// One transaction at a time.
    turn: tokio::sync::Mutex<()>,
}

impl StateStore {
    /// The claim's state store, on a lane that nobody else uses.
    pub(crate) fn new(claim: Arc<dyn MessageClaim>, lane: LaneId) -> Self {
        let notes = Arc::new(Mutex::new(claim.notes().clone()));
        Self {
            claim,
            lane,
            notes,
            turn: tokio::sync::Mutex::default(),
        }
    }

    /// As they are now.
    pub(crate) fn notes(&self) -> &SharedNotes {
        &self.notes
    }

    /// Writes messages and notes in one transaction; `None` removes a note.
    ///
    /// # Errors
    /// Those of [`oms_core::MessageProducer`].
    pub(crate) async fn write(
        &self,
        messages: Vec<Message>,
        notes: Vec<(String, Option<Bytes>)>,
    ) -> Result<(), Failure> {
        if messages.is_empty() && notes.is_empty() {
            return Ok(());
        }
        let _turn = self.turn.lock().await;
        let mut producer = self.claim.producer(self.lane)?;
        producer.begin().await?;
        if !messages.is_empty() {
            producer.write(messages).await?;
        }
        producer.commit_notes(&notes).await?;
        let mut now = self.notes.lock();
        for (name, note) in notes {
            match note {
                Some(note) => now.insert(name, note),
                None => now.remove(&name),
            };
        }
        Ok(())
    }
}
