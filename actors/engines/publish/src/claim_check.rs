//! The claim-check pattern: an oversized payload is stored in a separate topic, and its message refers to it.

use std::{
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use oms_codec::murmur2;
use oms_core::{Failure, Message, MessageProducer, codes};
use serde::Serialize;

use crate::composer::{PART_HEADER, PARTS_OF_HEADER};

/// The header of a message whose content lies elsewhere. It holds what all parts of the content have in
/// [`PARTS_OF_HEADER`].
pub(crate) const HEADER: &str = "oms-claim-check";

/// Moves oversized payloads to a separate topic.
#[derive(Debug)]
pub(crate) struct ClaimCheck {
    topic: Arc<str>,
    partitions: u32,
    /// Contents of more bytes are put aside, in parts of at most so many.
    most: NonZeroUsize,
    /// Distinguishes the contents of a claim.
    run: String,
    next: AtomicU64,
}

/// The reference that a message carries instead of its payload.
#[derive(Serialize)]
struct ClaimCheckReference<'a> {
    claim_check: PayloadLocation<'a>,
}

/// Where a content is: its first part, and how much follows.
#[derive(Serialize)]
struct PayloadLocation<'a> {
    topic: &'a str,
    partition: u32,
    offset: u64,
    parts: usize,
    bytes: usize,
}

impl ClaimCheck {
    /// Puts contents into a topic of so many partitions. `run` is a name that no other claim has.
    pub(crate) fn new(topic: &str, partitions: u32, most: NonZeroUsize, run: String) -> Self {
        Self {
            topic: topic.into(),
            partitions: partitions.max(1),
            most,
            run,
            next: AtomicU64::new(1),
        }
    }

    /// Writes oversized payloads to the claim-check topic, in the producer's transaction and before their messages.
    ///
    /// # Errors
    /// Those of the producer.
    pub(crate) async fn put(
        &self,
        mut messages: Vec<Message>,
        producer: &mut dyn MessageProducer,
    ) -> Result<Vec<Message>, Failure> {
        for message in &mut messages {
            let content = message.value.take();
            message.value = match content {
                Some(content) if content.len() > self.most.get() => {
                    let id = format!("{}.{}", self.run, self.next.fetch_add(1, Ordering::Relaxed));
                    let ticket = self.put_one(&message.key, &id, &content, producer).await?;
                    message.headers.push((HEADER, Bytes::from(id)));
                    Some(ticket)
                }
                content => content,
            };
        }
        Ok(messages)
    }

    async fn put_one(
        &self,
        key: &[u8],
        id: &str,
        content: &Bytes,
        producer: &mut dyn MessageProducer,
    ) -> Result<Bytes, Failure> {
        let partition = (murmur2(key) & 0x7fff_ffff) % self.partitions;
        let parts = content.len().div_ceil(self.most.get());
        let mut messages = Vec::with_capacity(parts);
        for number in 0..parts {
            let from = number * self.most.get();
            let end = content.len().min(from + self.most.get());
            messages.push(Message {
                topic: self.topic.clone(),
                partition,
                // Unlike any other, so that a compacted topic forgets none.
                key: Bytes::from(format!("{id}/{}", number + 1)),
                value: Some(content.slice(from..end)),
                headers: vec![
                    (PART_HEADER, Bytes::from(format!("{}/{parts}", number + 1))),
                    (PARTS_OF_HEADER, Bytes::from(id.to_owned())),
                ],
            });
        }
        let offset = producer.place(&messages).await?;
        let ticket = ClaimCheckReference {
            claim_check: PayloadLocation {
                topic: &self.topic,
                partition,
                offset,
                parts,
                bytes: content.len(),
            },
        };
        serde_json::to_vec(&ticket)
            .map(Bytes::from)
            .map_err(|e| Failure::new(codes::apply::INTERNAL, "writing where a content is").with_source(e))
    }
}
