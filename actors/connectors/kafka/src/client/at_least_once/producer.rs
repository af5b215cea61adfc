//! The non-transactional producer: writes messages, then the checkpoint that covers them.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Failure, LaneId, LaneState, Message, MessageProducer, codes};
use oms_publish::journal::{JournalWriter, lane_entry, note_entry};
use rdkafka::producer::{Producer as _, PurgeConfig};

use crate::client::{
    failure::failure,
    handover::hand_over,
    native::settle,
    producer::{CALL_BOUND, RdkafkaProducer},
    sink::blocking,
};

const DOING: &str = "writing messages";
/// What the names of Debezium's headers begin with. They repeat the key of another message, so nothing is lost without them.
const DISPENSABLE: &str = "__debezium.";

/// The producer of one apply worker. Its transactions give no isolation: consumers see messages as soon as they are
/// sent.
pub(super) struct PlainProducer {
    book: Arc<JournalWriter>,
    lane: Arc<RdkafkaProducer>,
    id: LaneId,
    /// Whether a call has failed.
    void: bool,
}

fn no_headers(what: String) -> Failure {
    Failure::new(
        codes::message::BROKER_REFUSED,
        format!("brokers before 0.11 drop headers, and {what}"),
    )
}

impl PlainProducer {
    pub(super) fn new(book: Arc<JournalWriter>, lane: Arc<RdkafkaProducer>, id: LaneId) -> Self {
        Self {
            book,
            lane,
            id,
            void: false,
        }
    }

    /// After an error the lane is void.
    fn judge(&mut self, done: Result<(), Failure>) -> Result<(), Failure> {
        if done.is_err() {
            self.void = true;
            self.purge();
        }
        done
    }

    fn usable(&self) -> Result<(), Failure> {
        if self.void {
            let what = format!("lane {} was used after an error", self.id.0);
            return Err(Failure::new(codes::apply::INTERNAL, what));
        }
        Ok(())
    }

    /// What waits must not be sent behind the messages of the next claim.
    fn purge(&self) {
        self.lane
            .purge(PurgeConfig::default().queue().inflight().non_blocking());
    }

    async fn send(&self, mut messages: Vec<Message>) -> Result<(), Failure> {
        self.usable()?;
        for message in &mut messages {
            message.headers.retain(|(name, _)| !name.starts_with(DISPENSABLE));
            if let Some((name, _)) = message.headers.first() {
                return Err(no_headers(format!(
                    "a message to topic `{}` would be misread without `{name}`: it is a part of a larger one, or the \
                     source's log lacks columns of its row (log full row images)",
                    message.topic
                )));
            }
        }
        self.book.confirm().await?;
        self.lane.context().all_stored(DOING)?;
        hand_over(&self.lane, &messages)
            .await
            .map_err(|e| failure(DOING, e))
    }

    /// Returns when all messages are acknowledged.
    async fn flush(&self) -> Result<(), Failure> {
        self.usable()?;
        let lane = self.lane.clone();
        blocking(move || {
            let flushed = lane.flush(settle(&lane, CALL_BOUND));
            lane.context().all_stored(DOING)?;
            flushed.map_err(|e| failure(DOING, e))
        })
        .await
    }

    async fn end(&mut self, entries: Vec<(String, Option<String>)>) -> Result<(), Failure> {
        let done = match self.flush().await {
            Ok(()) => self.book.write(entries).await,
            failed => failed,
        };
        self.judge(done)
    }
}

impl Drop for PlainProducer {
    fn drop(&mut self) {
        if self.lane.in_flight_count() > 0 {
            self.purge();
        }
    }
}

#[async_trait]
impl MessageProducer for PlainProducer {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.usable()
    }

    async fn write(&mut self, messages: Vec<Message>) -> Result<(), Failure> {
        let done = self.send(messages).await;
        self.judge(done)
    }

    async fn place(&mut self, _: &[Message]) -> Result<u64, Failure> {
        Err(no_headers("`kafka.oversized: claim_check` needs them".to_owned()))
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        let entry = lane_entry(self.id, state)?;
        self.end(vec![entry]).await
    }

    async fn commit_notes(&mut self, notes: &[(String, Option<Bytes>)]) -> Result<(), Failure> {
        let entries = notes.iter().map(|(name, note)| note_entry(name, note.as_ref()));
        self.end(entries.collect()).await
    }

    /// What was written stays with readers.
    async fn rollback(&mut self) -> Result<(), Failure> {
        let done = self.flush().await;
        self.judge(done)
    }
}
