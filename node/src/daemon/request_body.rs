//! Bounds the memory that request bodies take: their size, their number of values, and how many large ones are held at once.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt as _;
use oms_core::{Failure, codes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout_at},
};

/// A decoded value takes many times its encoded size, so the size of a body alone bounds little.
pub(crate) const MAX_VALUES: usize = 2_000_000;
/// A body up to this size never waits.
const SMALL_BYTES: usize = 64 << 10;
/// A client that stalls must not keep its slot.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
/// The depth at which prost refuses a message.
const MAX_DEPTH: usize = 100;

static LARGE_BODY_SLOTS: Semaphore = Semaphore::const_new(2);

/// The slot of a large body. Keep it for as long as anything that was decoded from the body.
pub(crate) type BodySlot = Option<SemaphorePermit<'static>>;

fn invalid(message: String) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, message)
}

/// Reads a body of at most `limit` bytes. A large one waits for a slot before the rest of it is read.
pub(crate) async fn read(body: Body, limit: usize) -> Result<(Bytes, BodySlot), Failure> {
    let (mut chunks, mut bytes, mut slot) = (body.into_data_stream(), Vec::new(), None);
    let mut deadline = Instant::now() + READ_TIMEOUT;
    loop {
        let next = timeout_at(deadline, chunks.next()).await.map_err(|_| {
            let seconds = READ_TIMEOUT.as_secs();
            invalid(format!(
                "the request has not arrived within {seconds} s; send it again"
            ))
        })?;
        let Some(chunk) = next else {
            return Ok((bytes.into(), slot));
        };
        let chunk = chunk.map_err(|e| invalid(format!("the request cannot be read: {e}")))?;
        let length = bytes.len() + chunk.len();
        if length > limit {
            return Err(too_large(&format!("{} MiB", limit >> 20)));
        }
        if length > SMALL_BYTES && slot.is_none() {
            // The semaphore is never closed.
            slot = LARGE_BODY_SLOTS.acquire().await.ok();
            deadline = Instant::now() + READ_TIMEOUT;
        }
        bytes.extend_from_slice(&chunk);
    }
}

fn too_large(limit: &str) -> Failure {
    invalid(format!(
        "the request has more than {limit}; select whole databases or use rules instead of listing tables"
    ))
}

fn check_values(count: usize) -> Result<(), Failure> {
    match count > MAX_VALUES {
        true => Err(too_large(&format!("{MAX_VALUES} values"))),
        false => Ok(()),
    }
}

/// Refuses JSON with too many values. Commas in strings count, because OMS also writes lists that way.
pub(crate) fn check_json(text: &[u8]) -> Result<(), Failure> {
    check_values(
        text.iter()
            .filter(|byte| matches!(byte, b',' | b'[' | b'{'))
            .count(),
    )
}

/// Refuses a gRPC request whose repeated fields have too many items.
pub(crate) fn check_grpc(input: &MessageDescriptor, body: &[u8]) -> Result<(), Failure> {
    // The message follows a flag and a length, and an item takes at least one byte.
    match body.get(5..).filter(|message| message.len() > MAX_VALUES) {
        Some(message) => check_values(items(input, message, MAX_DEPTH)),
        None => Ok(()),
    }
}

/// Counts the items of repeated fields up to the first malformed field, where decoding ends too.
fn items(descriptor: &MessageDescriptor, mut rest: &[u8], depth: usize) -> usize {
    let mut count = 0;
    while let Ok((number, wire_type)) = decode_key(&mut rest) {
        let field = descriptor.get_field(number);
        // The audit's decoder keeps unknown fields in a list.
        let is_item = field
            .as_ref()
            .is_none_or(|field| field.is_list() || field.is_map());
        count += usize::from(is_item);
        if wire_type != WireType::LengthDelimited {
            let before = rest.len();
            if skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_err() {
                return count + before * usize::from(wire_type == WireType::StartGroup);
            }
            if wire_type == WireType::StartGroup {
                count += before - rest.len();
            }
            continue;
        }
        let length = decode_varint(&mut rest)
            .ok()
            .and_then(|length| usize::try_from(length).ok());
        let Some(length) = length else { break };
        // A decoder reads a truncated message as far as it goes.
        let (value, after) = rest.split_at(length.min(rest.len()));
        rest = after;
        count += match field.map(|field| field.kind()) {
            Some(Kind::Message(inner)) if depth > 0 => items(&inner, value, depth - 1),
            Some(Kind::Message(_) | Kind::String | Kind::Bytes) | None => 0,
            // Packed numbers.
            Some(_) => value.len(),
        };
    }
    count
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use oms_proto::v1::{CreateProjectRequest, ProjectSpec};
    use prost::Message as _;
    use prost_reflect::DescriptorPool;

    use super::*;

    #[tokio::test]
    async fn large_bodies_wait_for_a_slot_and_small_ones_do_not() {
        let of = |length: usize| read(Body::from(vec![0_u8; length]), 1 << 20);
        assert!(of((1 << 20) + 1).await.is_err());
        let first = of(1 << 20).await.unwrap();
        let _second = of(SMALL_BYTES + 1).await.unwrap();
        let mut third = Box::pin(of(SMALL_BYTES + 1));
        assert!(third.as_mut().now_or_never().is_none());
        assert_eq!(of(SMALL_BYTES).await.unwrap().0.len(), SMALL_BYTES);
        drop(first);
        assert_eq!(third.await.unwrap().0.len(), SMALL_BYTES + 1);
    }

    #[test]
    fn nested_items_of_a_grpc_request_are_limited() {
        let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
        let input = pool.get_message_by_name("oms.v1.CreateProjectRequest").unwrap();
        for (labels, is_accepted) in [(MAX_VALUES, true), (MAX_VALUES + 1, false)] {
            let spec = Some(ProjectSpec {
                labels: vec![String::new(); labels],
                ..ProjectSpec::default()
            });
            let body = [vec![0; 5], CreateProjectRequest { spec }.encode_to_vec()].concat();
            assert_eq!(check_grpc(&input, &body).is_ok(), is_accepted);
        }
    }
}
