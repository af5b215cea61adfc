//! The payload of records: frames of a tag, a length of four bytes and a body. Change logs store it.
//!
//! A transaction describes every relation that it changes, so that a log can be decoded from any position.

use bytes::{BufMut as _, BytesMut};
use oms_core::TableName;
use serde::{Deserialize, Serialize};

/// A transaction begins: the LSN of its commit record.
pub(crate) const BEGIN: u8 = b'B';
/// The name of the transaction's replication origin.
pub(crate) const ORIGIN: u8 = b'O';
/// Schema and name of the table whose rows the relation holds, each ended by NUL, then pgoutput's Relation message.
pub(crate) const RELATION: u8 = b'R';
/// pgoutput's messages.
pub(crate) const INSERT: u8 = b'I';
pub(crate) const UPDATE: u8 = b'U';
pub(crate) const DELETE: u8 = b'D';
/// A [`Truncation`] as JSON; never in a transaction.
pub(crate) const TRUNCATE: u8 = b'T';
/// A [`super::slot::Redefinition`] as JSON.
pub(crate) const REDEFINITION: u8 = b'N';
/// The id, first LSN and origin of the transaction whose changes or TRUNCATE follow. Feature level 8, and only on request.
pub(crate) const TRANSACTION: u8 = b'X';
/// The LSN of the change or TRUNCATE that follows. Only after a [`TRANSACTION`].
pub(crate) const LSN: u8 = b'L';

/// The tables that one TRUNCATE has emptied.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Truncation {
    pub(crate) tables: Vec<TableName>,
    /// Tables of which only some partitions were emptied.
    pub(crate) partly: Vec<TableName>,
}

pub(crate) fn put(out: &mut BytesMut, tag: u8, body: &[u8]) {
    out.put_u8(tag);
    // No message of the server exceeds 1 GiB.
    out.put_u32(body.len() as u32);
    out.put_slice(body);
}

pub(crate) fn put_json(out: &mut BytesMut, tag: u8, body: &impl Serialize) {
    put(out, tag, &serde_json::to_vec(body).unwrap_or_default());
}

/// Reads the fields of frames and messages; each gives `None` where too few bytes are left.
pub(crate) struct FieldReader<'b>(pub(crate) &'b [u8]);

impl<'b> FieldReader<'b> {
    pub(crate) fn bytes(&mut self, count: usize) -> Option<&'b [u8]> {
        self.0.split_off(..count)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.bytes(2)?.try_into().ok()?))
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.bytes(4)?.try_into().ok()?))
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(self.bytes(8)?.try_into().ok()?))
    }

    /// Reads length-prefixed bytes.
    pub(crate) fn length_prefixed(&mut self) -> Option<&'b [u8]> {
        let length = self.u32()?;
        self.bytes(length as usize)
    }

    /// A text that NUL ends.
    pub(crate) fn name(&mut self) -> Option<&'b str> {
        let name = self.bytes(memchr::memchr(0, self.0)?)?;
        self.byte()?;
        std::str::from_utf8(name).ok()
    }
}
