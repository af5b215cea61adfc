//! Groups and entries, the framing of a log stream.
//!
//! Each header and payload has a checksum, and each group a running checksum over all earlier ones. So a [`Chain`] accepts no group that
//! is damaged, repeated, out of order or from another log. Entry SCNs rise, so nothing after a group has an SCN up to the group's.

use twox_hash::XxHash64;

use super::wire::{Cursor, checksum};
use super::{Dialect, Malformed, ensure};

/// The log bytes in one file of the server. Every block begins with a group.
pub(crate) const BLOCK_BYTES: u64 = (64 << 20) - 4096;

const GROUP_MAGIC: u16 = u16::from_be_bytes(*b"GR");
const ENTRY_MAGIC: u16 = u16::from_be_bytes(*b"LH");
const ENTRY_HEADER_BYTES: u64 = 32;

const TRANSACTION_KIND: u16 = 1;
const STREAM_STATE_KIND: u16 = 9;
const OFFLINE_STATE: [u8; 4] = [0, 1, 0, 2];
const REPLAY_BARRIER_FLAGS: u32 = 0b11 << 30;

/// A group whose header is checked.
#[derive(Debug)]
pub(crate) struct Group<'a> {
    pub(crate) lsn: u64,
    pub(crate) end_lsn: u64,
    /// The greatest SCN of its entries.
    pub(crate) scn: u64,
    version: u16,
    running_checksum: u64,
    /// Empty for padding.
    body: &'a [u8],
}

impl<'a> Group<'a> {
    /// Reads the group at the cursor, which is at `lsn`.
    pub(crate) fn read(cursor: &mut Cursor<'a>, lsn: u64) -> Result<Self, Malformed> {
        let mut fields = cursor.clone();
        ensure(fields.u16()? == GROUP_MAGIC, "no group begins here")?;
        let version = fields.u16()?;
        let length = u64::from(fields.u32()?);

        // Version 3 has no proposal id.
        let header_bytes = if version == 3 { 48 } else { 56 };
        let is_padding = check_header(cursor.take(header_bytes)?)?;
        fields.take(header_bytes - 40)?;
        let scn = fields.u64()?;
        let running_checksum = fields.u64()?;

        let body = cursor.take(length)?;
        let end_lsn = lsn
            .checked_add(header_bytes + length)
            .ok_or_else(|| Malformed::new("an LSN has more than 64 bits"))?;
        Ok(Self {
            lsn,
            end_lsn,
            scn,
            version,
            running_checksum,
            body: if is_padding { &[] } else { body },
        })
    }

    /// Its entries, each with its checksums checked.
    pub(crate) fn entries(&self) -> Result<Vec<Entry<'a>>, Malformed> {
        let mut cursor = Cursor::new(self.body);
        let mut entries = Vec::new();
        while !cursor.is_empty() {
            let lsn = self.end_lsn - cursor.rest().len() as u64;
            entries.push(Entry::read(&mut cursor, lsn)?);
        }
        Ok(entries)
    }
}

/// An entry whose checksums hold.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) lsn: u64,
    pub(crate) scn: u64,
    checksum: u64,
    payload: &'a [u8],
}

/// What an entry means to the reader.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Content<'a> {
    /// Records of one transaction.
    Block(&'a [u8]),
    /// The end of a dropped stream.
    Offline,
    /// A keep-alive, or the entry of another service of the server. Only its SCN counts: rows change in transactions alone.
    Other,
}

impl<'a> Entry<'a> {
    /// Reads the entry at the cursor, which is at `lsn`.
    pub(crate) fn read(cursor: &mut Cursor<'a>, lsn: u64) -> Result<Self, Malformed> {
        let header = cursor.take(ENTRY_HEADER_BYTES)?;
        let mut fields = Cursor::new(header);
        ensure(fields.u16()? == ENTRY_MAGIC, "no entry begins here")?;
        check_header(header)?;

        let _version = fields.u16()?;
        let payload = cursor.take(fields.u32()?.into())?;
        let scn = fields.u64()?;
        let stated = fields.u64()?;
        ensure(
            u64::from(checksum(0, payload)) == stated,
            "an entry's checksum is wrong",
        )?;

        Ok(Self {
            lsn,
            scn,
            checksum: stated,
            payload,
        })
    }

    pub(crate) fn content(&self) -> Result<Content<'a>, Malformed> {
        let mut cursor = Cursor::new(self.payload);
        let _version = cursor.u16()?;
        let kind = cursor.u16()?;
        let flags = cursor.u32()?;
        let _replay_hint = cursor.u64()?;
        ensure(
            flags & !REPLAY_BARRIER_FLAGS == 0,
            "an entry is compressed, or has unknown flags",
        )?;

        Ok(match kind {
            TRANSACTION_KIND => Content::Block(cursor.rest()),
            STREAM_STATE_KIND if cursor.rest().starts_with(&OFFLINE_STATE) => Content::Offline,
            _ => Content::Other,
        })
    }
}

/// Checks the header of a group or entry, and tells whether it marks padding.
fn check_header(header: &[u8]) -> Result<bool, Malformed> {
    let mut fields = Cursor::new(header);
    let magic = fields.u16()?;
    let version = fields.u16()?;
    let length = fields.u32()?;
    let flags = header.last_chunk().copied().map_or(0, u64::from_be_bytes);

    match version {
        1 => {
            let parity = header.iter().fold(0, |folded, byte| folded ^ byte).count_ones() % 2;
            ensure(parity == 0, "a header's parity is wrong")?;
            Ok(flags & 0b10 != 0)
        }
        2 | 3 => {
            // The server hashes the header as it lies in memory, with zeros in place of the hash.
            let mut in_memory = Vec::with_capacity(header.len());
            in_memory.extend_from_slice(&magic.to_le_bytes());
            in_memory.extend_from_slice(&version.to_le_bytes());
            in_memory.extend_from_slice(&length.to_le_bytes());
            while fields.rest().len() > 8 {
                in_memory.extend_from_slice(&fields.u64()?.to_le_bytes());
            }
            in_memory.extend_from_slice(&(flags & !0xFFFF).to_le_bytes());

            ensure(
                XxHash64::oneshot(0, &in_memory) & 0xFFFF == flags & 0xFFFF,
                "a header's checksum is wrong",
            )?;
            Ok(flags >> 62 & 1 == 1)
        }
        _ => Err(Malformed(format!("a header has the unknown version {version}"))),
    }
}

/// The place up to which a stream has been read and checked.
#[derive(Debug)]
pub(crate) struct Chain {
    /// Where the next group begins.
    pub(crate) lsn: u64,
    /// The SCN of the last group; 0 before the first.
    pub(crate) scn: u64,
    running_checksum: Option<u32>,
}

impl Chain {
    pub(crate) fn starting_at(lsn: u64) -> Self {
        Self {
            lsn,
            scn: 0,
            running_checksum: None,
        }
    }

    /// Checks that the group at the cursor continues the stream, moves past it, and returns its entries.
    pub(crate) fn advance<'a>(
        &mut self,
        cursor: &mut Cursor<'a>,
        dialect: Dialect,
    ) -> Result<Vec<Entry<'a>>, Malformed> {
        let group = Group::read(cursor, self.lsn)?;
        ensure(
            (group.version == 3) == (dialect == Dialect::SeekDb14),
            "the version of the groups does not fit the server's protocol",
        )?;

        let entries = group.entries()?;
        ensure(
            entries
                .iter()
                .all(|entry| self.scn < entry.scn && entry.scn <= group.scn),
            "the SCNs of the entries do not rise",
        )?;

        if let Some(previous) = self.running_checksum {
            let folded = entries
                .iter()
                .fold(0, |folded, entry| checksum(folded, &entry.checksum.to_le_bytes()));
            let expected = checksum(previous, &u64::from(folded).to_le_bytes());
            ensure(
                u64::from(expected) == group.running_checksum,
                "the running checksum is wrong",
            )?;
        }

        self.lsn = group.end_lsn;
        self.scn = self.scn.max(group.scn);
        self.running_checksum = Some(group.running_checksum as u32);
        Ok(entries)
    }
}
