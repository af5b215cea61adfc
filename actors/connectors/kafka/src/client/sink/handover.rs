//! Enqueues messages in librdkafka's producer queue.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use bytes::Bytes;
use foldhash::fast::FixedState;
use oms_core::Message;
use rdkafka::{
    error::{KafkaError, RDKafkaErrorCode},
    message::{Header, OwnedHeaders},
    producer::{BaseRecord, Producer as _},
};

use super::producer::{CALL_TIMEOUT, RdkafkaProducer};
use crate::client::connection::native::enqueue;

/// The interval between polls of a queue that is full.
const QUEUE_FULL_DELAY: Duration = Duration::from_millis(1);
const QUEUE_FULL: KafkaError = KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull);

/// Hands messages over, partition by partition and those of each in their order; waits while the queue is full. After an error or a
/// dropped call any of them may have been taken.
///
/// Runs on the thread that built the messages: another thread would have to be woken, and to fetch them from this one's
/// cache.
pub(crate) async fn hand_over(lane: &RdkafkaProducer, messages: &[Message]) -> Result<(), KafkaError> {
    for partition in by_partition(messages) {
        // Only a message that is handed over alone can have headers.
        for mut rest in partition.chunk_by(|a, b| a.headers.is_empty() && b.headers.is_empty()) {
            let mut full_since = None;
            while !rest.is_empty() {
                let taken = match rest {
                    [m] => try_enqueue(
                        lane,
                        &m.topic,
                        m.partition,
                        &m.key,
                        m.value.as_deref(),
                        &m.headers,
                    )?
                    .into(),
                    _ => enqueue(lane, rest)?,
                };
                rest = rest.get(taken..).unwrap_or_default();
                if taken > 0 {
                    full_since = None;
                } else if full_since.get_or_insert_with(Instant::now).elapsed() < CALL_TIMEOUT {
                    tokio::time::sleep(QUEUE_FULL_DELAY).await;
                } else {
                    return Err(QUEUE_FULL);
                }
            }
        }
    }
    // A queue with room never makes this task wait, and others need the thread, too.
    tokio::task::yield_now().await;
    Ok(())
}

/// The messages of each partition, in their order.
fn by_partition(messages: &[Message]) -> Vec<Vec<&Message>> {
    let mut partitions: HashMap<_, Vec<_>, FixedState> = HashMap::default();
    for message in messages {
        partitions
            .entry((&*message.topic, message.partition))
            .or_default()
            .push(message);
    }
    partitions.into_values().collect()
}

/// Hands a message over; waits while the queue is full. Blocks.
pub(crate) fn send(
    lane: &RdkafkaProducer,
    topic: &str,
    partition: u32,
    key: &[u8],
    value: Option<&[u8]>,
    headers: &[(&'static str, Bytes)],
) -> Result<(), KafkaError> {
    let begun = Instant::now();
    while !try_enqueue(lane, topic, partition, key, value, headers)? {
        if begun.elapsed() >= CALL_TIMEOUT {
            return Err(QUEUE_FULL);
        }
        std::thread::sleep(QUEUE_FULL_DELAY);
    }
    Ok(())
}

/// Hands a message over if the queue has room for it.
fn try_enqueue(
    lane: &RdkafkaProducer,
    topic: &str,
    partition: u32,
    key: &[u8],
    value: Option<&[u8]>,
    headers: &[(&'static str, Bytes)],
) -> Result<bool, KafkaError> {
    let partition = i32::try_from(partition)
        .map_err(|_| KafkaError::MessageProduction(RDKafkaErrorCode::UnknownPartition))?;
    let mut record = BaseRecord::<[u8], [u8], usize>::with_opaque_to(topic, lane.context().take_numbers(1))
        .partition(partition);
    if !key.is_empty() {
        record = record.key(key);
    }
    if let Some(value) = value {
        record = record.payload(value);
    }
    if !headers.is_empty() {
        let mut all = OwnedHeaders::new_with_capacity(headers.len());
        for (name, content) in headers {
            all = all.insert(Header {
                key: name,
                value: Some(content.as_ref()),
            });
        }
        record = record.headers(all);
    }
    match lane.send(record) {
        Ok(()) => Ok(true),
        Err((error, _)) if error == QUEUE_FULL => Ok(false),
        Err((error, _)) => Err(error),
    }
}
