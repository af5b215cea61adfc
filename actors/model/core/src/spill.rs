//! Keeps records in buckets, in a temporary file once they outgrow memory.

use std::{
    io::{self, SeekFrom},
    path::PathBuf,
};

use bytes::Bytes;
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt},
};

use crate::{ErrorCode, Failure};

#[derive(Debug, Default)]
struct Bucket {
    /// The offsets and lengths of the blocks in the file.
    blocks: Vec<(u64, usize)>,
    /// The records after those blocks.
    buffer: Vec<u8>,
}

/// Records in the order in which they were added to each bucket. They are read in blocks of whole records, any number of times.
///
/// A spill must not be used after a call has failed or was dropped.
#[derive(Debug)]
pub struct Spill {
    buckets: Vec<Bucket>,
    buffered: usize,
    memory_bytes: usize,
    directory: PathBuf,
    code: ErrorCode,
    /// The file has no name, so it ends with the process.
    file: Option<File>,
}

impl Spill {
    /// An empty spill, whose errors have this code.
    pub fn new(directory: PathBuf, memory_bytes: usize, code: ErrorCode) -> Self {
        Self {
            buckets: Vec::new(),
            buffered: 0,
            memory_bytes,
            directory,
            code,
            file: None,
        }
    }

    /// Adds the record that `encode` appends.
    pub async fn push(&mut self, bucket: usize, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), Failure> {
        self.buckets
            .resize_with(self.buckets.len().max(bucket + 1), Bucket::default);
        if let Some(Bucket { buffer, .. }) = self.buckets.get_mut(bucket) {
            let before = buffer.len();
            encode(buffer);
            self.buffered += buffer.len() - before;
        }
        if self.buffered > self.memory_bytes {
            Box::pin(self.write())
                .await
                .map_err(|error| self.failure(error))?;
        }
        Ok(())
    }

    async fn write(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                tokio::fs::create_dir_all(&self.directory).await?;
                none.insert(File::from_std(tempfile::tempfile_in(&self.directory)?))
            }
        };
        let mut offset = file.seek(SeekFrom::End(0)).await?;
        for bucket in self.buckets.iter_mut().filter(|bucket| !bucket.buffer.is_empty()) {
            let block = std::mem::take(&mut bucket.buffer);
            file.write_all(&block).await?;
            bucket.blocks.push((offset, block.len()));
            offset += block.len() as u64;
        }
        self.buffered = 0;
        file.flush().await
    }

    /// The bytes of a bucket's records.
    pub fn size(&self, bucket: usize) -> usize {
        let size = |b: &Bucket| b.buffer.len() + b.blocks.iter().map(|block| block.1).sum::<usize>();
        self.buckets.get(bucket).map_or(0, size)
    }

    /// Reads the block of a bucket at `cursor`, which begins at 0, and advances that. `None` after the last block.
    pub async fn next_block(&mut self, bucket: usize, cursor: &mut usize) -> Result<Option<Bytes>, Failure> {
        let number = std::mem::replace(cursor, *cursor + 1);
        let Some(bucket) = self.buckets.get(bucket) else {
            return Ok(None);
        };
        let Some((&(offset, length), file)) = bucket.blocks.get(number).zip(self.file.as_mut()) else {
            return Ok((number == bucket.blocks.len()).then(|| Bytes::copy_from_slice(&bucket.buffer)));
        };
        let mut block = vec![0; length];
        let reading = async {
            file.seek(SeekFrom::Start(offset)).await?;
            file.read_exact(&mut block).await
        };
        reading.await.map_err(|error| self.failure(error))?;
        Ok(Some(block.into()))
    }

    /// The failure for a record that cannot be decoded.
    pub fn damaged(&self) -> Failure {
        self.failure(io::ErrorKind::InvalidData)
    }

    fn failure(&self, error: impl std::fmt::Display) -> Failure {
        Failure::new(
            self.code,
            format!("a temporary file in {}: {error}", self.directory.display()),
        )
    }
}
