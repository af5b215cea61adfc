//! Bindings to the librdkafka calls that the rdkafka crate does not expose. `node/docs/design/kafka-delivery.md`
//! describes their benefit.
#![expect(
    unsafe_code,
    reason = "every message, transaction and token goes through them"
)]

use std::{
    ffi::{CString, c_char, c_void},
    ptr::null_mut,
    time::{Duration, Instant},
};

use oms_core::{Failure, Message, codes};
use rdkafka::{
    ClientContext,
    bindings::{self, rd_kafka_message_t, rd_kafka_resp_err_t as Answer},
    client::{Client, OAuthToken},
    error::{KafkaError, RDKafkaErrorCode},
    producer::Producer,
};

use crate::client::sink::producer::RdkafkaProducer;

/// Flushes all messages, waits until brokers have answered or the time is over, and returns the time left. Every
/// acknowledgement has reached the lane's context: librdkafka counts a message until then. Blocks.
///
/// To be called before each call that would `flush`. While rdkafka's own waits, librdkafka keeps waiting for more messages, as
/// long as `linger.ms` says. So a transaction of ten messages would take 29 ms, and takes 7 or 8.
pub(crate) fn flush_and_wait(lane: &RdkafkaProducer, bound: Duration) -> Duration {
    let end = Instant::now() + bound;
    let bound = i32::try_from(bound.as_millis()).unwrap_or(i32::MAX);
    // SAFETY: any thread may call it with the handle of a producer, and `lane` keeps the handle for the whole call. It calls
    // nothing back: the lane's own thread takes the news of deliveries.
    let _ = unsafe { bindings::rd_kafka_flush(lane.client().native_ptr(), bound) };
    end.saturating_duration_since(Instant::now())
}

/// Hands over messages without headers that all go where the first goes, with one look for the topic, the partition and the time.
/// Gives how many of them, from the first on, the queue had room for. Does not block.
///
/// # Errors
/// One is refused. Others may have been taken, also after it: the transaction must not be committed.
pub(crate) fn enqueue(lane: &RdkafkaProducer, messages: &[&Message]) -> Result<usize, KafkaError> {
    let Some(first) = messages.first() else {
        return Ok(0);
    };
    let refused = KafkaError::MessageProduction;
    let name = CString::new(&*first.topic)?;
    let partition =
        i32::try_from(first.partition).map_err(|_| refused(RDKafkaErrorCode::UnknownPartition))?;
    let count = i32::try_from(messages.len()).map_err(|_| refused(RDKafkaErrorCode::InvalidArgument))?;
    let mut batch: Vec<_> = (lane.context().take_numbers(messages.len())..)
        .zip(messages)
        .map(|(number, message)| to_native_message(message, number))
        .collect();
    // SAFETY: `lane` keeps the producer's handle, and the topic's is given back after its only use. `batch` has `count` entries, whose
    // pointers are null or into `messages`; with the flag librdkafka copies what they point to before it returns, and writes only `err`.
    unsafe {
        let topic = bindings::rd_kafka_topic_new(lane.client().native_ptr(), name.as_ptr(), null_mut());
        if topic.is_null() {
            return Err(refused(RDKafkaErrorCode::InvalidTopic));
        }
        bindings::rd_kafka_produce_batch(
            topic,
            partition,
            bindings::RD_KAFKA_MSG_F_COPY,
            batch.as_mut_ptr(),
            count,
        );
        bindings::rd_kafka_topic_destroy(topic);
    }
    let taken = batch
        .iter()
        .take_while(|m| m.err == Answer::RD_KAFKA_RESP_ERR_NO_ERROR)
        .count();
    // After the first that finds the queue full librdkafka takes none; if it did, sending the rest again would double that one.
    match batch
        .iter()
        .skip(taken)
        .find(|m| m.err != Answer::RD_KAFKA_RESP_ERR__QUEUE_FULL)
    {
        None => Ok(taken),
        Some(message) => Err(refused(message.err.into())),
    }
}

/// Gives a client the token for its next logins. rdkafka does that only when a client is polled, which an admin client never is.
pub(crate) fn set_token<C: ClientContext>(client: &Client<C>, token: &OAuthToken) -> Result<(), Failure> {
    let unusable = || {
        Failure::new(
            codes::dst::TRANSIENT,
            "the token has just expired, or is no bearer token",
        )
    };
    let text = CString::new(&*token.token).map_err(|_| unusable())?;
    let principal = CString::new(&*token.principal_name).map_err(|_| unusable())?;
    let mut error_buffer: [c_char; 256] = [0; 256];
    // SAFETY: `client` keeps the handle. librdkafka copies both texts, reads no extensions, and writes at most `words.len()` bytes.
    let answer = unsafe {
        bindings::rd_kafka_oauthbearer_set_token(
            client.native_ptr(),
            text.as_ptr(),
            token.lifetime_ms,
            principal.as_ptr(),
            null_mut(),
            0,
            error_buffer.as_mut_ptr(),
            error_buffer.len(),
        )
    };
    match answer {
        Answer::RD_KAFKA_RESP_ERR_NO_ERROR => Ok(()),
        _ => Err(unusable()),
    }
}

fn to_native_message(message: &Message, number: usize) -> rd_kafka_message_t {
    let parts = |bytes: Option<&[u8]>| {
        bytes.map_or((null_mut(), 0), |b| {
            (b.as_ptr().cast_mut().cast::<c_void>(), b.len())
        })
    };
    let (payload, len) = parts(message.value.as_deref());
    let (key, key_len) = parts(Some(&*message.key).filter(|key| !key.is_empty()));
    rd_kafka_message_t {
        err: Answer::RD_KAFKA_RESP_ERR_NO_ERROR,
        rkt: null_mut(),
        partition: 0,
        payload,
        len,
        key,
        key_len,
        offset: 0,
        // Comes back with the message's delivery.
        _private: std::ptr::without_provenance_mut(number),
    }
}
