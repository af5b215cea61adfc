//! Keeps the row events of a comparison in buckets by key, in a temporary file once they outgrow memory.

use std::{io::SeekFrom, path::PathBuf};

use bytes::{Buf as _, BufMut as _};
use oms_core::{Failure, codes};
use tokio::{
    fs::File,
    io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _},
};

use super::{
    fingerprint::RowFingerprint,
    fold::{EventKind, MessagePlace, RowEvent},
};

/// The buckets of rows.
pub(super) const BUCKETS: usize = 256;
/// A further bucket, for tombstones: they name no row.
pub(super) const TOMBSTONE_BUCKET: usize = BUCKETS;

#[derive(Default)]
struct EventBucket {
    /// Offsets and lengths of its blocks in the file.
    blocks: Vec<(u64, usize)>,
    /// The events after those.
    buffer: Vec<u8>,
}

/// Events in the order in which they were added to each bucket.
pub(super) struct EventSpill {
    buckets: Vec<EventBucket>,
    buffered: usize,
    /// The bytes that are buffered at most.
    limit: usize,
    directory: PathBuf,
    /// It has no name, so it ends with the process.
    file: Option<File>,
    written: u64,
}

fn encode(event: &RowEvent, out: &mut Vec<u8>) {
    out.put_u8(event.kind as u8);
    out.put_u8(u8::from(event.is_recent));
    out.put_u32_le(event.table);
    out.put_u32_le(event.place.partition);
    out.put_u64_le(event.place.offset);
    out.put_i64_le(event.place.time_ms);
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
        time_ms: input.try_get_i64_le().ok()?,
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
    pub(super) fn new(directory: PathBuf, limit: usize) -> Self {
        Self {
            buckets: (0..=TOMBSTONE_BUCKET).map(|_| EventBucket::default()).collect(),
            buffered: 0,
            limit,
            directory,
            file: None,
            written: 0,
        }
    }

    fn failure(&self, error: &std::io::Error) -> Failure {
        let message = format!("a temporary file in {}: {error}", self.directory.display());
        Failure::new(codes::verify::TOPIC_NOT_COMPARABLE, message)
    }

    /// Adds an event to the bucket of its row. A truncation concerns all of them.
    pub(super) async fn push(&mut self, event: &RowEvent) -> Result<(), Failure> {
        let own = event.row.identity as usize % BUCKETS;
        let (first, count) = match event.kind {
            EventKind::Truncate => (0, BUCKETS),
            EventKind::Tombstone => (TOMBSTONE_BUCKET, 1),
            _ => (own, 1),
        };
        for bucket in self.buckets.iter_mut().skip(first).take(count) {
            let before = bucket.buffer.len();
            encode(event, &mut bucket.buffer);
            self.buffered += bucket.buffer.len() - before;
        }
        if self.buffered > self.limit
            && let Err(error) = self.write().await
        {
            return Err(self.failure(&error));
        }
        Ok(())
    }

    async fn write(&mut self) -> std::io::Result<()> {
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                tokio::fs::create_dir_all(&self.directory).await?;
                File::from_std(tempfile::tempfile_in(&self.directory)?)
            }
        };
        let file = self.file.insert(file);
        file.seek(SeekFrom::Start(self.written)).await?;
        for bucket in &mut self.buckets {
            let block = std::mem::take(&mut bucket.buffer);
            if !block.is_empty() {
                file.write_all(&block).await?;
                bucket.blocks.push((self.written, block.len()));
                self.written += block.len() as u64;
            }
        }
        self.buffered = 0;
        file.flush().await
    }

    /// The bytes of a bucket's events.
    pub(super) fn size(&self, bucket: usize) -> usize {
        let size = |b: &EventBucket| b.buffer.len() + b.blocks.iter().map(|block| block.1).sum::<usize>();
        self.buckets.get(bucket).map_or(0, size)
    }

    /// Hands a bucket's events to `visit`, in order.
    pub(super) async fn read(
        &mut self,
        bucket: usize,
        mut visit: impl FnMut(RowEvent) + Send,
    ) -> Result<(), Failure> {
        let Self { buckets, file, .. } = self;
        let Some(bucket) = buckets.get(bucket) else {
            return Ok(());
        };
        let mut visit_all = |mut block: &[u8]| -> std::io::Result<()> {
            while !block.is_empty() {
                visit(decode(&mut block).ok_or(std::io::ErrorKind::InvalidData)?);
            }
            Ok(())
        };
        let read = async {
            if let Some(file) = file {
                for &(offset, length) in &bucket.blocks {
                    let mut block = vec![0; length];
                    file.seek(SeekFrom::Start(offset)).await?;
                    file.read_exact(&mut block).await?;
                    visit_all(&block)?;
                }
            }
            visit_all(&bucket.buffer)
        };
        let outcome: std::io::Result<()> = read.await;
        outcome.map_err(|error| self.failure(&error))
    }
}
