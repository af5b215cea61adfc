//! The positions topic, which stores a component's claim, its apply workers' states and its notes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bytes::Bytes;
use oms_core::{ApplyCheckpoint, ClaimNumber, ComponentId, Epoch, Failure, LaneState, codes};
use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::Consumer,
    error::{KafkaError, RDKafkaErrorCode},
    message::BorrowedMessage,
};
use serde::{Deserialize, Serialize};

use crate::client::connection::{clients::ClientFactory, failure::failure};

/// How long reading the positions may take.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The key of the claim; the others are numbers of lanes.
pub(crate) const CLAIM_KEY: &str = "claim";
/// The key prefix of notes.
const NOTE_PREFIX: &str = "note/";

/// The key of a note.
pub(crate) fn note_key(name: &str) -> String {
    format!("{NOTE_PREFIX}{name}")
}

/// The topic of a component.
pub(crate) fn topic_of(component: &ComponentId) -> String {
    format!("__omsnode.{component}")
}

/// The transactional id of a lane.
pub(crate) fn transactional_id(component: &ComponentId, lane: u32) -> String {
    format!("omsnode.{component}.{lane}")
}

/// The stored claim, which identifies the current writer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClaimRecord {
    pub(crate) epoch: Epoch,
    pub(crate) number: ClaimNumber,
    /// How many lanes any claim has had.
    pub(crate) lanes: u32,
}

/// The contents of the positions topic.
#[derive(Debug, Default)]
pub(crate) struct StoredPositions {
    pub(crate) claim: ClaimRecord,
    lanes: BTreeMap<String, LaneState>,
    pub(crate) notes: BTreeMap<String, Bytes>,
}

impl StoredPositions {
    pub(crate) fn checkpoint(&self) -> Option<ApplyCheckpoint> {
        ApplyCheckpoint::from_lanes(self.lanes.values().cloned())
    }
}

/// Hands the records of a topic's first partition to `see`, from an offset or its beginning to where it ends now, as far as
/// transactions are decided. Blocks.
pub(crate) fn scan(
    clients: &ClientFactory,
    topic: &str,
    from: Option<i64>,
    mut see: impl FnMut(&BorrowedMessage<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let doing = format!("reading positions from topic `{topic}`");
    let failed = |error| failure(&doing, error);
    let reader = clients.reader()?;
    // A topic that is written all the time is never idle: the messages that existed at the start are enough. A reader that
    // begins at a number need not ask for it, which librdkafka does half a second later if it does not know the leader yet.
    let (first, behind) = match reader.fetch_watermarks(topic, 0, READ_TIMEOUT) {
        Ok((first, behind)) => (Offset::Offset(first), behind),
        Err(_) => (Offset::Beginning, i64::MAX),
    };
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, from.map_or(first, Offset::Offset))
        .map_err(failed)?;
    reader.assign(&list).map_err(failed)?;
    let end = Instant::now() + READ_TIMEOUT;
    let mut reached = false;
    loop {
        if reached {
            return Ok(());
        }
        if Instant::now() > end {
            return Err(Failure::new(
                codes::dst::TRANSIENT,
                format!("{doing}: no end within {READ_TIMEOUT:?}"),
            ));
        }
        let message = match reader.poll(Duration::from_millis(200)) {
            None => continue,
            Some(Err(KafkaError::PartitionEOF(_))) => return Ok(()),
            // Who reads a partition by its number needs no group, and librdkafka asks for the group's coordinator all the same.
            Some(Err(error))
                if error.rdkafka_error_code() == Some(RDKafkaErrorCode::GroupAuthorizationFailed) =>
            {
                continue;
            }
            Some(Err(error)) => return Err(failed(error)),
            Some(Ok(message)) => message,
        };
        reached = message.offset().saturating_add(1) >= behind;
        see(&message)?;
    }
}

/// Reads the topic to where it ends now, as far as transactions are decided. Blocks.
pub(crate) fn read(clients: &ClientFactory, topic: &str) -> Result<StoredPositions, Failure> {
    let mut positions = StoredPositions::default();
    scan(clients, topic, None, |message| {
        let broken = |what: &str| {
            Failure::new(
                codes::apply::INTERNAL,
                format!("reading positions from topic `{topic}`: {what}"),
            )
        };
        let key = message.key().and_then(|k| std::str::from_utf8(k).ok());
        let key = key.ok_or_else(|| broken("a record without a key"))?;
        if let Some(name) = key.strip_prefix(NOTE_PREFIX) {
            match message.payload() {
                Some(note) => positions
                    .notes
                    .insert(name.to_owned(), Bytes::copy_from_slice(note)),
                None => positions.notes.remove(name),
            };
            return Ok(());
        }
        let value = message
            .payload()
            .ok_or_else(|| broken("a record without content"))?;
        if key == CLAIM_KEY {
            positions.claim =
                serde_json::from_slice(value).map_err(|_| broken("a claim that cannot be read"))?;
        } else {
            let state = serde_json::from_slice(value).map_err(|_| broken("a state that cannot be read"))?;
            positions.lanes.insert(key.to_owned(), state);
        }
        Ok(())
    })?;
    Ok(positions)
}
