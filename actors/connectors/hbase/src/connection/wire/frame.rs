//! Reads and writes RPC frames: a length, delimited messages, and cells. Cells are read one at a time, so a frame need
//! not fit into memory.

use std::{io, time::Duration};

use bytes::Bytes;
use oms_core::{Failure, codes};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _, BufReader};

use super::{Cell, malformed};

/// `HBas`, version 0, simple authentication.
pub(crate) const PREAMBLE: &[u8] = b"HBas\0\x50";
/// Longest silence within a frame. A server that scans long says so every 30 s.
const READ_TIMEOUT: Duration = Duration::from_secs(55);
/// Longest message or cell.
const MAX_MESSAGE_BYTES: usize = 256 << 20;

/// A frame without cells.
pub(crate) fn frame(header: &impl Message, body: &impl Message) -> Vec<u8> {
    let messages = [
        header.encode_length_delimited_to_vec(),
        body.encode_length_delimited_to_vec(),
    ]
    .concat();
    let length = u32::try_from(messages.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], &messages].concat()
}

/// Reads the frames of a connection. No call is cancel safe.
pub(crate) struct FrameReader<R> {
    reader: BufReader<R>,
    /// Bytes of the present frame that were not read.
    left: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(reader: R) -> Self {
        Self {
            reader: BufReader::with_capacity(64 << 10, reader),
            left: 0,
        }
    }

    /// Whether the connection begins with [`PREAMBLE`].
    pub(crate) async fn has_preamble(&mut self) -> Result<bool, Failure> {
        self.left = PREAMBLE.len();
        Ok(self.bytes(PREAMBLE.len()).await? == PREAMBLE)
    }

    /// Waits for the next frame, however long. The one before must have been read to its end.
    pub(crate) async fn begin(&mut self) -> Result<(), Failure> {
        self.left = self.reader.read_u32().await.map_err(io_failure)? as usize;
        Ok(())
    }

    /// As [`FrameReader::begin`], for an answer that is due.
    pub(super) async fn begin_answer(&mut self) -> Result<(), Failure> {
        self.left = with_read_timeout(self.reader.read_u32()).await? as usize;
        Ok(())
    }

    /// Bytes of the frame that were not read.
    pub(crate) fn remaining(&self) -> usize {
        self.left
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.left == 0
    }

    /// The message that fills the rest of the frame.
    pub(crate) async fn last_message<M: Message + Default>(&mut self) -> Result<M, Failure> {
        M::decode(self.bytes(self.left).await?).map_err(malformed)
    }

    /// The next message, which has its length before it.
    pub(crate) async fn message<M: Message + Default>(&mut self) -> Result<M, Failure> {
        let mut length = 0usize;
        for shift in (0..32).step_by(7) {
            self.count(1)?;
            let byte = with_read_timeout(self.reader.read_u8()).await?;
            length |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return M::decode(self.bytes(length).await?).map_err(malformed);
            }
        }
        Err(malformed("a length does not end"))
    }

    /// The next cell; `None` at the end of the frame.
    pub(crate) async fn cell(&mut self) -> Result<Option<Cell>, Failure> {
        if self.is_at_end() {
            return Ok(None);
        }
        self.count(4)?;
        let length = with_read_timeout(self.reader.read_u32()).await?;
        let cell = Cell::parse(self.bytes(length as usize).await?);
        cell.map(Some)
            .ok_or_else(|| malformed("the lengths of a cell do not add up"))
    }

    /// Drops the rest of the frame.
    pub(crate) async fn skip(&mut self) -> Result<(), Failure> {
        while !self.is_at_end() {
            self.bytes(self.left.min(64 << 10)).await?;
        }
        Ok(())
    }

    fn count(&mut self, length: usize) -> Result<(), Failure> {
        let left = self
            .left
            .checked_sub(length)
            .filter(|_| length <= MAX_MESSAGE_BYTES);
        self.left = left.ok_or_else(|| malformed(format!("a part of {length} bytes is too long")))?;
        Ok(())
    }

    async fn bytes(&mut self, length: usize) -> Result<Bytes, Failure> {
        self.count(length)?;
        let mut bytes = Vec::new();
        // In steps: a length alone takes no memory, and a slow link is no silence.
        while bytes.len() < length {
            let known = bytes.len();
            bytes.resize(length.min(known + (1 << 20)), 0);
            with_read_timeout(self.reader.read_exact(bytes.get_mut(known..).unwrap_or_default())).await?;
        }
        Ok(bytes.into())
    }
}

pub(super) async fn with_read_timeout<T>(io: impl Future<Output = io::Result<T>>) -> Result<T, Failure> {
    let done = tokio::time::timeout(READ_TIMEOUT, io).await;
    done.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .map_err(io_failure)
}

fn io_failure(error: io::Error) -> Failure {
    Failure::new(codes::src::UNREACHABLE, error.to_string())
}
