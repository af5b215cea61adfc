//! Blocking sequential reads of durable records from segment files.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;

use bytes::Bytes;

use crate::{ChangeLogError, EncodedPosition, LogRecord, LogSeq, Result};

use super::engine::{ReadableSegment, SegmentEngine};
use super::frame::{FrameHead, HEAD_BYTES, checksum};
use super::seek_points::SeekPoint;

/// The most unread bytes with which a cursor counts as near the end.
const NEAR_END_BYTES: u64 = 32 << 10;

/// A reader may end after a few records, so its buffer begins with this size and doubles with each read.
const FIRST_BUFFER_BYTES: usize = 8 << 10;

/// A read position in the durable part of the log. Blocking; modifies nothing but itself.
#[derive(Debug)]
pub(crate) struct SegmentCursor {
    next: LogSeq,
    open: Option<OpenSegment>,
    /// The initial capacity of the next batch, estimated from the previous one.
    usual: usize,
    /// The size of the next buffer, unless the configured one is smaller.
    buffer_bytes: usize,
}

#[derive(Debug)]
struct OpenSegment {
    file: File,
    segment: ReadableSegment,
    offset: u64,
    /// The number of the frame at `offset`; less than `next` while a reader that began in the middle skips.
    seq: LogSeq,
}

/// The limit on how much one read returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadLimit {
    /// At most one buffer; nothing when the next record is larger.
    Buffer,
    /// One buffer, or one record when that is larger.
    AtLeastOne,
}

impl SegmentCursor {
    pub(crate) fn new(next: LogSeq) -> Self {
        Self {
            next,
            open: None,
            usual: 0,
            buffer_bytes: FIRST_BUFFER_BYTES,
        }
    }

    /// Whether the open segment is the last one and has at most `NEAR_END_BYTES` unread. No I/O.
    pub(crate) fn is_near_end(&self, engine: &SegmentEngine) -> bool {
        let state = engine.state();
        let (Some(open), Some(last)) = (&self.open, state.segments.back()) else {
            return false;
        };
        open.segment.first == last.first() && last.len.saturating_sub(open.offset) <= NEAR_END_BYTES
    }

    /// Reads the next records. Returns none at the durable end, or when the next record exceeds `amount`.
    pub(crate) fn read(&mut self, engine: &SegmentEngine, amount: ReadLimit) -> Result<Vec<LogRecord>> {
        let mut records = Vec::with_capacity(self.usual);
        while records.is_empty() {
            let Some(segment) = engine.readable(self.next)? else {
                break;
            };
            let open = match &mut self.open {
                Some(open) if open.segment.first == segment.first => {
                    open.segment = segment;
                    open
                }
                open => {
                    let start = engine.seek_points.before_record(&segment, self.next);
                    open.insert(OpenSegment::new(segment, start)?)
                }
            };
            let buffer = engine.config.read_ahead.min(self.buffer_bytes).max(HEAD_BYTES) as u64;
            self.buffer_bytes = self.buffer_bytes.saturating_mul(2);

            let skips = open.seq < self.next;
            let next = open.read(engine.seed, buffer, amount, self.next, &mut records)?;
            if skips && !records.is_empty() {
                let point = SeekPoint {
                    segment: open.segment.first,
                    seq: open.seq,
                    offset: open.offset,
                };
                engine.seek_points.remember(point, None);
            }
            if next == self.next && amount == ReadLimit::Buffer && records.is_empty() {
                break;
            }
            self.next = next;
        }
        // With a margin: growing would move all of them.
        self.usual = records.len() + records.len() / 8;
        Ok(records)
    }
}

impl OpenSegment {
    fn new(segment: ReadableSegment, start: SeekPoint) -> Result<Self> {
        let file = File::open(&segment.path).map_err(|error| ChangeLogError::io(&segment.path, error))?;
        let SeekPoint { offset, seq, .. } = start;
        Ok(Self {
            file,
            segment,
            offset,
            seq,
        })
    }

    /// Reads one buffer and appends its records from `wanted` on to `out`. Returns the next sequence number to read.
    fn read(
        &mut self,
        seed: u32,
        buffer: u64,
        amount: ReadLimit,
        wanted: LogSeq,
        out: &mut Vec<LogRecord>,
    ) -> Result<LogSeq> {
        let left = self.segment.len.saturating_sub(self.offset);
        let mut bytes = self.read_bytes(left.min(buffer))?;
        let mut next = wanted;
        loop {
            let mut used = 0;
            while let Some(head) = self.parse_frame_head(&bytes, used)? {
                let rest = bytes.len() - used;
                let Some(len) = usize::try_from(head.frame_len()).ok().filter(|len| *len <= rest) else {
                    break;
                };
                let record = self.decode_record(seed, &head, &bytes, used..used + len)?;
                used += len;
                self.offset += len as u64;
                self.seq = self.seq.next();
                if record.seq >= next {
                    next = record.seq.next();
                    out.push(record);
                }
            }
            if used > 0 {
                return Ok(next);
            }
            let Some(head) = self.parse_frame_head(&bytes, 0)? else {
                return Err(self.corruption_error("the record is incomplete"));
            };
            if amount == ReadLimit::Buffer && self.seq >= wanted {
                return Ok(next);
            }
            bytes = self.read_bytes(head.frame_len())?;
        }
    }

    /// Parses the frame head at offset `at` and validates its sequence number and length; `None` when it is truncated.
    fn parse_frame_head(&self, bytes: &Bytes, at: usize) -> Result<Option<FrameHead>> {
        let Some(bytes) = bytes.get(at..).filter(|bytes| bytes.len() >= HEAD_BYTES) else {
            return Ok(None);
        };
        let head = FrameHead::decode(bytes).map_err(|reason| self.corruption_error(reason))?;
        if head.seq != self.seq {
            return Err(self.corruption_error("another record is in its place"));
        }
        if head.frame_len() > self.segment.len.saturating_sub(self.offset) {
            return Err(self.corruption_error("the record is incomplete"));
        }
        Ok(Some(head))
    }

    fn decode_record(
        &self,
        seed: u32,
        head: &FrameHead,
        bytes: &Bytes,
        frame: Range<usize>,
    ) -> Result<LogRecord> {
        if checksum(seed, bytes.get(frame.start + 4..frame.end).unwrap_or_default()) != head.crc {
            return Err(self.corruption_error("the record does not pass its check"));
        }
        let head_end = frame.start + HEAD_BYTES;
        let body = head_end + head.position_len as usize;
        let position =
            (head.position_len > 0).then(|| EncodedPosition::from_bytes(bytes.slice(head_end..body)));
        Ok(LogRecord {
            seq: head.seq,
            flags: head.flags,
            source_time_us: head.source_time_us,
            position,
            payload: bytes.slice(body..frame.end),
        })
    }

    fn read_bytes(&self, len: u64) -> Result<Bytes> {
        let io = |error| ChangeLogError::io(&self.segment.path, error);
        let mut bytes = Vec::with_capacity(len as usize);
        let mut file = &self.file;
        file.seek(SeekFrom::Start(self.offset)).map_err(io)?;
        file.take(len).read_to_end(&mut bytes).map_err(io)?;
        if bytes.len() as u64 != len {
            return Err(self.corruption_error("the file is shorter than it was"));
        }
        Ok(Bytes::from(bytes))
    }

    fn corruption_error(&self, reason: &'static str) -> ChangeLogError {
        ChangeLogError::Corrupt {
            file: self.segment.path.clone(),
            offset: self.offset,
            seq: self.seq,
            reason,
        }
    }
}
