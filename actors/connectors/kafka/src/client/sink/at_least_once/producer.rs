//! The non-transactional producer: writes messages, then the checkpoint that covers them.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Failure, LaneId, LaneState, Message, MessageProducer, codes};
use oms_publish::journal::{JournalWriter, lane_entry, note_entry};
use rdkafka::producer::{Producer as _, PurgeConfig};

use crate::client::{
    connection::{failure::failure, native::flush_and_wait},
    sink::{
        blocking,
        handover::hand_over,
        producer::{CALL_TIMEOUT, RdkafkaProducer},
    },
};

const OPERATION: &str = "writing messages";
/// The name prefix of Debezium's headers. They repeat the key of another message, so nothing is lost without them.
const DISPENSABLE_HEADER_PREFIX: &str = "__debezium.";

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

    /// After an error the producer is unusable.
    fn void_on_error(&mut self, done: Result<(), Failure>) -> Result<(), Failure> {
        if done.is_err() {
            self.void = true;
            self.purge();
        }
        done
    }

    fn check_usable(&self) -> Result<(), Failure> {
        if self.void {
            let what = format!("lane {} was used after an error", self.id.0);
            return Err(Failure::new(codes::apply::INTERNAL, what));
        }
        Ok(())
    }

    /// Discards queued messages, which must not be sent after those of the next claim.
    fn purge(&self) {
        self.lane
            .purge(PurgeConfig::default().queue().inflight().non_blocking());
    }

    async fn send(&self, mut messages: Vec<Message>) -> Result<(), Failure> {
        self.check_usable()?;
        for message in &mut messages {
            message
                .headers
                .retain(|(name, _)| !name.starts_with(DISPENSABLE_HEADER_PREFIX));
            if let Some((name, _)) = message.headers.first() {
                return Err(no_headers(format!(
                    "a message to topic `{}` would be misread without `{name}`: it is a part of a larger one, or the \
                     source's log lacks columns of its row (log full row images)",
                    message.topic
                )));
            }
        }
        self.book.confirm().await?;
        self.lane.context().all_stored(OPERATION)?;
        hand_over(&self.lane, &messages)
            .await
            .map_err(|e| failure(OPERATION, e))
    }

    /// Returns when all messages are acknowledged.
    async fn flush(&self) -> Result<(), Failure> {
        self.check_usable()?;
        let lane = self.lane.clone();
        blocking(move || {
            let flushed = lane.flush(flush_and_wait(&lane, CALL_TIMEOUT));
            lane.context().all_stored(OPERATION)?;
            flushed.map_err(|e| failure(OPERATION, e))
        })
        .await
    }

    async fn end(&mut self, entries: Vec<(String, Option<String>)>) -> Result<(), Failure> {
        let done = match self.flush().await {
            Ok(()) => self.book.write(entries).await,
            failed => failed,
        };
        self.void_on_error(done)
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
        self.check_usable()
    }

    async fn write(&mut self, messages: Vec<Message>) -> Result<(), Failure> {
        let done = self.send(messages).await;
        self.void_on_error(done)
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

    /// Messages that were written stay visible to readers.
    async fn rollback(&mut self) -> Result<(), Failure> {
        let done = self.flush().await;
        self.void_on_error(done)
    }
}
