//! MySQL's compressed transactions (`binlog_transaction_compression`).

use std::io::Read;

use bytes::{Buf, Bytes, buf::Reader as BufReader};
use zstd::stream::read::Decoder;

use super::{error::EventError, event_header::HEADER_LENGTH};
use crate::capture::bytes_reader::BytesReader;

/// Iterates over the events of a transaction payload. Holds one event and the decompressor's window in memory.
#[derive(derive_more::Debug)]
#[debug("PayloadReader({left:?})")]
pub(crate) struct PayloadReader {
    stream: PayloadStream,
    event: Vec<u8>,
    left: u64,
    limit: usize,
}

enum PayloadStream {
    Plain(BufReader<Bytes>),
    Zstd(Box<Decoder<'static, std::io::BufReader<BufReader<Bytes>>>>),
}

const FIELD_END: u64 = 0;
const FIELD_SIZE: u64 = 1;
const FIELD_COMPRESSION: u64 = 2;
const FIELD_UNCOMPRESSED_SIZE: u64 = 3;

const COMPRESSION_ZSTD: u64 = 0;
const COMPRESSION_NONE: u64 = 255;

/// The fields before the payload.
#[derive(Default)]
struct PayloadHeader {
    size: Option<u64>,
    compression: Option<u64>,
    uncompressed_size: Option<u64>,
}

impl PayloadHeader {
    fn parse(reader: &mut BytesReader<'_>) -> Result<Self, EventError> {
        let mut header = Self::default();
        loop {
            let field = reader.lenenc()?;
            if field == FIELD_END {
                break;
            }
            let value = reader.lenenc_bytes()?;
            let number = BytesReader::new(value).lenenc()?;
            match field {
                FIELD_SIZE => header.size = Some(number),
                FIELD_COMPRESSION => header.compression = Some(number),
                FIELD_UNCOMPRESSED_SIZE => header.uncompressed_size = Some(number),
                other => {
                    return Err(EventError::unknown(format!(
                        "field {other} of a transaction payload"
                    )));
                }
            }
        }
        Ok(header)
    }
}

impl PayloadReader {
    /// Opens the body of a TRANSACTION_PAYLOAD event. Events above `limit` bytes are refused.
    pub(crate) fn open(body: &Bytes, limit: usize) -> Result<Self, EventError> {
        let mut reader = BytesReader::new(body);
        let header = PayloadHeader::parse(&mut reader)?;
        if header.size != Some(reader.len() as u64) {
            return Err(EventError::corrupt(
                "a transaction payload has another size than announced",
            ));
        }

        let payload = body.slice(body.len() - reader.len()..);
        let stream = match header.compression {
            Some(COMPRESSION_NONE) => PayloadStream::Plain(payload.reader()),
            Some(COMPRESSION_ZSTD) => Decoder::new(payload.reader())
                .map(|decoder| PayloadStream::Zstd(Box::new(decoder)))
                .map_err(|e| EventError::corrupt(format!("a transaction payload: {e}")))?,
            other => {
                return Err(EventError::unknown(format!(
                    "compression {other:?} of a transaction payload"
                )));
            }
        };

        let left = match (header.compression, header.uncompressed_size) {
            (_, Some(n)) => n,
            (Some(COMPRESSION_NONE), None) => reader.len() as u64,
            _ => return Err(EventError::corrupt("a transaction payload without its size")),
        };
        Ok(Self {
            stream,
            event: Vec::new(),
            left,
            limit,
        })
    }

    /// The next event; `None` at the end. Events have no checksums of their own.
    pub(crate) fn next(&mut self) -> Result<Option<&[u8]>, EventError> {
        if self.left == 0 {
            let mut one = [0u8; 1];
            return match self.read(&mut one)? {
                0 => Ok(None),
                _ => Err(EventError::corrupt(
                    "a transaction payload is longer than announced",
                )),
            };
        }

        let mut head = [0u8; HEADER_LENGTH];
        self.read_exact(&mut head)?;
        let size = BytesReader::new(head.get(9..).unwrap_or_default()).u32()? as usize;
        if size < HEADER_LENGTH || size > self.limit || size as u64 > self.left {
            return Err(EventError::corrupt(format!(
                "an event of {size} bytes in a transaction payload with {} left",
                self.left
            )));
        }
        self.left -= size as u64;

        let mut event = std::mem::take(&mut self.event);
        event.clear();
        event.extend(head);
        // The buffer grows as it is filled, because a damaged event may announce any size.
        while event.len() < size {
            let filled = event.len();
            event.resize(size.min(filled + (1 << 20)), 0);
            self.read_exact(event.get_mut(filled..).unwrap_or_default())?;
        }
        self.event = event;
        Ok(Some(&self.event))
    }

    fn read(&mut self, out: &mut [u8]) -> Result<usize, EventError> {
        let result = match &mut self.stream {
            PayloadStream::Plain(stream) => stream.read(out),
            PayloadStream::Zstd(stream) => stream.read(out),
        };
        result.map_err(|e| EventError::corrupt(format!("a transaction payload cannot be inflated: {e}")))
    }

    fn read_exact(&mut self, out: &mut [u8]) -> Result<(), EventError> {
        let mut filled = 0;
        while let Some(rest) = out.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.read(rest)? {
                0 => return Err(EventError::corrupt("a transaction payload ends too early")),
                n => filled += n,
            }
        }
        Ok(())
    }
}
