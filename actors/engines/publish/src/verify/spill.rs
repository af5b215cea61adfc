//! Keeps the row events of a comparison in buckets by key, in a temporary file once they outgrow memory.

use std::path::PathBuf;

use bytes::{Buf as _, BufMut as _};
use oms_core::{Failure, Spill, codes};

use super::{
    fingerprint::RowFingerprint,
    fold::{EventKind, MessagePlace, RowEvent},
};

/// The buckets of rows.
pub(super) const BUCKETS: usize = 256;
/// A further bucket, for tombstones: they name no row.
pub(super) const TOMBSTONE_BUCKET: usize = BUCKETS;

/// Events in the order in which they were added to each bucket.
pub(super) struct EventSpill(Spill);

fn encode(event: &RowEvent, out: &mut Vec<u8>) {
    out.put_u8(event.kind as u8);
    out.put_u8(u8::from(event.is_recent));
    out.put_u32_le(event.table);
    out.put_u32_le(event.place.partition);
    out.put_u64_le(event.place.offset);
    out.put_u64_le(event.place.key_hash);
    out.put_u128_le(event.row.identity);
    out.put_u32_le(event.row.key.len() as u32);
    out.put_slice(event.row.key.as_bytes());
    out.put_u32_le(event.row.cells.len() as u32);
    for cell in &event.row.cells {
        out.put_u64_le(*cell);
    }
}

fn decode(input: &mut &[u8]) -> Option<RowEvent> {
    let kind = *EventKind::ALL.get(usize::from(input.try_get_u8().ok()?))?;
    let is_recent = input.try_get_u8().ok()? != 0;
    let table = input.try_get_u32_le().ok()?;
    let place = MessagePlace {
        partition: input.try_get_u32_le().ok()?,
        offset: input.try_get_u64_le().ok()?,
        key_hash: input.try_get_u64_le().ok()?,
    };
    let identity = input.try_get_u128_le().ok()?;
    let length = input.try_get_u32_le().ok()? as usize;
    let (key, rest) = (*input).split_at_checked(length)?;
    let key = std::str::from_utf8(key).ok()?.to_owned();
    *input = rest;
    let count = input.try_get_u32_le().ok()?;
    let cells = (0..count).map(|_| input.try_get_u64_le().ok());
    let cells = cells.collect::<Option<Vec<u64>>>()?;
    Some(RowEvent {
        kind,
        is_recent,
        table,
        place,
        row: RowFingerprint { identity, key, cells },
    })
}

impl EventSpill {
    pub(super) fn new(directory: PathBuf, memory_bytes: usize) -> Self {
        Self(Spill::new(
            directory,
            memory_bytes,
            codes::verify::TOPIC_NOT_COMPARABLE,
        ))
    }

    /// Adds an event to the bucket of its row. A truncation concerns all of them.
    pub(super) async fn push(&mut self, event: &RowEvent) -> Result<(), Failure> {
        let (first, count) = match event.kind {
            EventKind::Truncate => (0, BUCKETS),
            EventKind::Tombstone => (TOMBSTONE_BUCKET, 1),
            _ => (event.row.identity as usize % BUCKETS, 1),
        };
        for bucket in first..first + count {
            self.0.push(bucket, |out| encode(event, out)).await?;
        }
        Ok(())
    }

    /// The bytes of a bucket's events.
    pub(super) fn size(&self, bucket: usize) -> usize {
        self.0.size(bucket)
    }

    /// Hands a bucket's events to `visit`, in order.
    pub(super) async fn read(
        &mut self,
        bucket: usize,
        mut visit: impl FnMut(RowEvent) + Send,
    ) -> Result<(), Failure> {
        let mut cursor = 0;
        while let Some(block) = self.0.next_block(bucket, &mut cursor).await? {
            let mut rest = &block[..];
            while !rest.is_empty() {
                visit(decode(&mut rest).ok_or_else(|| self.0.damaged())?);
            }
        }
        Ok(())
    }
}
