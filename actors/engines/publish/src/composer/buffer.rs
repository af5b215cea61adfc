//! Encodes and routes changes into a shared byte buffer, with their headers, tombstones and the parts of oversized payloads.

use std::{num::NonZeroUsize, ops::Range, sync::Arc};

use bytes::Bytes;
use oms_codec::{Change, ChangeMetadata, EncodeOutcome, Encoder, PartitionTarget};
use oms_core::{Failure, Message};

use super::ComposerContext;

/// Bytes of keys and contents after which messages are handed on: the rest of a call follows in another portion. They
/// are still in the processor's cache when the queue takes them.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// The header of a part: its number, from 1, and how many there are, as `2/5`.
pub(crate) const PART_HEADER: &str = "oms-part";
/// The header that all parts of one message have in common, and no part of another.
pub(crate) const PARTS_OF_HEADER: &str = "oms-parts-of";

/// Messages in the making: their bytes in one buffer.
#[derive(Default)]
pub(super) struct MessageBuffer {
    pub(super) bytes: Vec<u8>,
    /// Set when a message is split.
    pub(super) has_parts: bool,
    messages: Vec<BufferedMessage>,
}

struct BufferedMessage {
    topic: Arc<str>,
    partition: u32,
    key: Range<usize>,
    /// None or empty: the key is forgotten.
    value: Option<Range<usize>>,
    headers: Vec<(&'static str, Bytes)>,
}

impl MessageBuffer {
    /// With room for so many changes of about so many bytes, as far as they go into one portion.
    pub(super) fn with_room(changes: usize, usual_bytes: usize) -> Self {
        let all = changes.saturating_mul(usual_bytes);
        Self {
            bytes: Vec::with_capacity(all.saturating_add(all / 8).min(BATCH_BYTES + BATCH_BYTES / 8)),
            has_parts: false,
            messages: Vec::with_capacity(changes.min(BATCH_BYTES / usual_bytes.max(64))),
        }
    }

    pub(super) fn finish(self) -> Vec<Message> {
        let bytes = Bytes::from(self.bytes);
        self.messages
            .into_iter()
            .map(|p| Message {
                topic: p.topic,
                partition: p.partition,
                key: bytes.slice(p.key),
                value: p
                    .value
                    .filter(|value| !value.is_empty())
                    .map(|value| bytes.slice(value)),
                headers: p.headers,
            })
            .collect()
    }
}

/// Appends the messages about a change. `twin` is the other part of an update that was split.
pub(super) fn append(
    context: &ComposerContext,
    (topic, partitions): (&Arc<str>, u32),
    change: &Change<'_>,
    twin: Option<&Change<'_>>,
    metadata: &ChangeMetadata<'_>,
    buffer: &mut MessageBuffer,
) -> Result<(), Failure> {
    let start = buffer.bytes.len();
    let target = context.router.route(change, partitions, &mut buffer.bytes)?;
    let middle = buffer.bytes.len();
    let (outcome, replaced) = match context.encoder.encode(change, metadata, &mut buffer.bytes) {
        Err(_) if context.replaces_invalid_values => {
            context
                .encoder
                .encode_replacing(change, metadata, &mut buffer.bytes)?
        }
        encoded => (encoded?, Vec::new()),
    };
    if outcome == EncodeOutcome::Nothing {
        buffer.bytes.truncate(start);
        return Ok(());
    }
    let end = buffer.bytes.len();
    let mut headers = Vec::new();
    headers.extend(
        replaced
            .into_iter()
            .map(|(name, columns)| (name, Bytes::from(columns))),
    );
    let unchanged = context.encoder.unchanged(change);
    if !unchanged.is_empty() {
        headers.push((Encoder::UNCHANGED_HEADER, Bytes::from(unchanged.join(","))));
    }
    let replaced = context.encoder.replaced(change);
    if !replaced.is_empty() {
        headers.push((Encoder::REPLACED_HEADER, Bytes::from(replaced.join(","))));
    }
    if let Some(twin) = twin
        && let Some((name, key)) = context.router.twin_header(change, twin)?
    {
        headers.push((name, Bytes::from(key)));
    }
    if let Some(envelope) = &context.envelope {
        headers.extend_from_slice(&envelope.headers);
    }
    if !context.added_headers.is_empty() {
        let values = context.encoder.added_headers(change, metadata);
        let added = context.added_headers.iter().zip(values);
        headers.extend(added.filter_map(|(name, value)| Some((*name, Bytes::from(value?)))));
    }
    let forgets = context.encoder.settings().sends_tombstones() && context.router.has_tombstone(change);
    // Nearly every change is one message.
    if let (PartitionTarget::One(partition), None, false) = (target, context.split_bytes, forgets) {
        buffer.messages.push(BufferedMessage {
            topic: topic.clone(),
            partition,
            key: start..middle,
            value: Some(middle..end),
            headers,
        });
        return Ok(());
    }
    let parts = parts(middle..end, context.split_bytes);
    buffer.has_parts |= parts.len() > 1;
    let partitions = match target {
        PartitionTarget::One(partition) => partition..partition.saturating_add(1),
        PartitionTarget::Every => 0..partitions,
    };
    // Unlike any other message's of the run, and those of a later run are of a later time.
    let id = (parts.len() > 1)
        .then(|| context.sequence(metadata.processed_ms))
        .flatten()
        .map(|id| Bytes::from(id.get().to_string()));
    for partition in partitions {
        for (number, part) in (1..).zip(parts.clone()) {
            let mut headers = headers.clone();
            if let Some(id) = &id {
                headers.push((PART_HEADER, Bytes::from(format!("{number}/{}", parts.len()))));
                headers.push((PARTS_OF_HEADER, id.clone()));
            }
            buffer.messages.push(BufferedMessage {
                topic: topic.clone(),
                partition,
                key: start..middle,
                value: Some(part),
                headers,
            });
        }
        if forgets {
            buffer.messages.push(BufferedMessage {
                topic: topic.clone(),
                partition,
                key: start..middle,
                value: None,
                headers: headers.clone(),
            });
        }
    }
    Ok(())
}

/// The parts in which a content is sent: itself, where it is not too large.
fn parts(
    content: Range<usize>,
    most: Option<NonZeroUsize>,
) -> impl ExactSizeIterator<Item = Range<usize>> + Clone {
    let most = most.map_or(usize::MAX, NonZeroUsize::get);
    (0..content.len().div_ceil(most).max(1)).map(move |part| {
        let from = content.start + part * most;
        from..content.end.min(from.saturating_add(most))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::single_range_in_vec_init, reason = "one part")]
    fn parts_are_all_of_a_content_and_none_is_too_large() {
        let most = NonZeroUsize::new(4);
        let parts = |content, most| parts(content, most).collect::<Vec<_>>();
        assert_eq!(parts(3..103, None), [3..103]);
        assert_eq!(parts(3..7, most), [3..7]);
        assert_eq!(parts(3..8, most), [3..7, 7..8]);
        assert_eq!(parts(3..11, most), [3..7, 7..11]);
        assert_eq!(parts(3..3, most), [3..3]);
    }
}
