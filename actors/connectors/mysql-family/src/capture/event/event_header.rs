//! The header that every event starts with.

use bytes::Bytes;

use crate::capture::bytes_reader::{BytesReader, UnexpectedEnd};

/// Bytes of the header in binary log version 4 (MySQL 5.0 and later, all of MariaDB).
pub(crate) const HEADER_LENGTH: usize = 19;

/// The offset of the event's type in the header.
pub(crate) const KIND_OFFSET: usize = 4;

/// The statement used something of its session, such as a temporary table.
pub(crate) const FLAG_THREAD_SPECIFIC: u16 = 0x4;

/// The server generated the event for this connection; it is not in the file.
pub(crate) const FLAG_ARTIFICIAL: u16 = 0x20;

/// A reader that does not know the event's type may skip it.
pub(crate) const FLAG_IGNORABLE: u16 = 0x80;

/// An event's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventHeader {
    /// Seconds since the epoch; of events that a statement made, when the statement began.
    pub(crate) timestamp: u32,
    pub(crate) kind: u8,
    /// Where the event was first written.
    pub(crate) server_id: u32,
    /// Bytes of the event with this header and the checksum.
    pub(crate) size: u32,
    /// Low 32 bits of the offset after the event in its file; 0 when it is in none.
    pub(crate) end: u32,
    pub(crate) flags: u16,
}

impl EventHeader {
    /// Reads the header off the front of an event.
    pub(crate) fn parse(event: &[u8]) -> Result<(Self, &[u8]), UnexpectedEnd> {
        let mut reader = BytesReader::new(event);
        let header = Self {
            timestamp: reader.u32()?,
            kind: reader.u8()?,
            server_id: reader.u32()?,
            size: reader.u32()?,
            end: reader.u32()?,
            flags: reader.u16()?,
        };
        Ok((header, reader.rest()))
    }

    /// Builds an event that the capture adds to what the server logged.
    pub(crate) fn synthetic_event(kind: u8, timestamp: u32, flags: u16, body: &[u8]) -> Bytes {
        let size = u32::try_from(HEADER_LENGTH + body.len()).unwrap_or(u32::MAX);
        let mut event = Vec::with_capacity(HEADER_LENGTH + body.len());
        event.extend(timestamp.to_le_bytes());
        event.push(kind);
        event.extend([0; 4]);
        event.extend(size.to_le_bytes());
        event.extend([0; 4]);
        event.extend(flags.to_le_bytes());
        event.extend(body);
        event.into()
    }

    pub(crate) fn is_artificial(&self) -> bool {
        self.flags & FLAG_ARTIFICIAL != 0
    }
}
