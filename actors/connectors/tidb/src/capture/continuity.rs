//! Checks that a topic is still the one that a position was read from. Offsets cannot show this, because a recreated
//! topic reuses them.

use std::time::{Duration, Instant};

use oms_core::{Failure, MessageProof, TsoPosition, codes};
use oms_kafka::TopicMessage;

use super::changefeed::{Changefeed, blocking};

const POLL_TIMEOUT: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn proof_of(message: TopicMessage<'_>) -> MessageProof {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(message.key);
    hasher.update(message.value);
    MessageProof {
        partition: message.partition,
        offset: message.offset,
        crc: hasher.finalize(),
    }
}

/// The proof by the newest message of a partition; `None` of an empty topic.
pub(crate) async fn newest_message(changefeed: &Changefeed) -> Result<Option<MessageProof>, Failure> {
    let mut watermarks = changefeed.watermarks().await?.into_iter().enumerate();
    match watermarks.find(|(_, (low, high))| low < high) {
        Some((partition, (_, high))) => read(changefeed, partition, high - 1, proof_of).await.map(Some),
        None => Ok(None),
    }
}

/// As [`oms_core::Source::check_continuity`].
pub(crate) async fn check(changefeed: &Changefeed, at: &TsoPosition) -> Result<(), Failure> {
    let Some(proof) = at.proof.0.filter(|_| at.topic == changefeed.topic.name()) else {
        return Ok(());
    };
    let MessageProof {
        partition, offset, ..
    } = proof;
    let holds = match changefeed.watermarks().await?.get(partition) {
        Some((low, _)) if offset < *low => true,
        Some((_, high)) if offset < *high => read(changefeed, partition, offset, proof_of).await? == proof,
        _ => false,
    };
    holds.then_some(()).ok_or_else(|| {
        let message = format!(
            "topic `{}` was read up to {at}, but no longer has the message at offset {offset} of partition {partition}: it was created again or truncated",
            at.topic
        );
        Failure::new(codes::src::LOG_DIVERGED, message)
    })
}

/// Reads one message.
pub(crate) async fn read<T: Send + 'static>(
    changefeed: &Changefeed,
    partition: usize,
    offset: i64,
    see: fn(TopicMessage<'_>) -> T,
) -> Result<T, Failure> {
    let topic = changefeed.topic.clone();
    blocking(move || {
        let (reader, begun) = (topic.reader()?, Instant::now());
        reader.start_one(partition, offset)?;
        while begun.elapsed() < TIMEOUT {
            if let Some(seen) = reader.poll(POLL_TIMEOUT, see)? {
                return Ok(seen);
            }
        }
        let message = format!(
            "offset {offset} of partition {partition} of topic `{}` was not sent",
            topic.name()
        );
        Err(Failure::new(codes::src::UNREACHABLE, message))
    })
    .await
}
