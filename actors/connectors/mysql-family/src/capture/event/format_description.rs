//! Parses the format description event, which gives the layout of the other events in its file.

use super::{checksum::CHECKSUM_LENGTH, error::EventError, event_header::HEADER_LENGTH, event_kind};
use crate::capture::bytes_reader::BytesReader;

/// The relevant fields of a format description event. The lengths of the events' fixed parts are checked against those
/// that this crate expects, so no other code needs them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FormatDescription {
    /// Whether the events of the file end with a CRC32.
    pub(crate) checksums: bool,
    /// The bytes that the description reserves at its end for a checksum, used or not.
    pub(crate) trailer: usize,
    /// The server's version text.
    pub(crate) server_version: String,
}

/// Lengths of fixed parts that decoding relies on. A server that does not know a type lists none.
const RELIED_ON: [(u8, u8); 13] = [
    (event_kind::QUERY, 13),
    (event_kind::ROTATE, 8),
    (event_kind::TABLE_MAP, 8),
    (event_kind::WRITE_ROWS_V1, 8),
    (event_kind::UPDATE_ROWS_V1, 8),
    (event_kind::DELETE_ROWS_V1, 8),
    (event_kind::WRITE_ROWS, 10),
    (event_kind::UPDATE_ROWS, 10),
    (event_kind::DELETE_ROWS, 10),
    (event_kind::PARTIAL_UPDATE_ROWS, 10),
    (event_kind::MARIADB_GTID, 19),
    (event_kind::MARIADB_QUERY_COMPRESSED, 13),
    (event_kind::MARIADB_WRITE_ROWS_COMPRESSED_V1, 8),
];

impl FormatDescription {
    /// Reads the body (everything after the event header). A checksum may follow it or not.
    pub(crate) fn parse(body: &[u8]) -> Result<Self, EventError> {
        let mut reader = BytesReader::new(body);
        let version = reader.u16()?;
        if version != 4 {
            return Err(EventError::unknown(format!("binary log version {version}")));
        }

        let name = reader.take(50)?;
        let name = name.split(|b| *b == 0).next().unwrap_or_default();
        let _created = reader.u32()?;
        let header_length = usize::from(reader.u8()?);
        if header_length != HEADER_LENGTH {
            return Err(EventError::unknown(format!(
                "event headers of {header_length} bytes"
            )));
        }
        let server_version = String::from_utf8_lossy(name).into_owned();

        // After the lengths: one byte for the checksum algorithm and four for a checksum, which
        // are there even if the other events have none.
        let rest = reader.rest();
        let knows_checksums = knows_checksums(&server_version);
        let lengths_end = if knows_checksums {
            rest.len().checked_sub(1 + CHECKSUM_LENGTH)
        } else {
            Some(rest.len())
        };
        let lengths_end = lengths_end
            .ok_or_else(|| EventError::unknown("a format description without checksum algorithm"))?;
        let (lengths, tail) = rest.split_at(lengths_end);
        let checksums = match tail.first() {
            None | Some(0) => false,
            Some(1) => true,
            other => return Err(EventError::unknown(format!("checksum algorithm {other:?}"))),
        };

        check_fixed_lengths(lengths)?;
        Ok(Self {
            checksums,
            trailer: if knows_checksums { CHECKSUM_LENGTH } else { 0 },
            server_version,
        })
    }
}

/// Checks the lengths of the events' fixed parts, which are listed by event type from 1.
fn check_fixed_lengths(lengths: &[u8]) -> Result<(), EventError> {
    for (kind, expected) in RELIED_ON {
        match lengths.get(usize::from(kind).wrapping_sub(1)) {
            Some(&length) if length != expected && length != 0 => {
                return Err(EventError::unknown(format!(
                    "fixed part of {length} bytes in events of type {kind}, expected {expected}"
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Only the version shows whether a description ends with a checksum algorithm: from MySQL 5.6.1 and MariaDB 5.3 on.
fn knows_checksums(version: &str) -> bool {
    let numbers = version.split(|c: char| !c.is_ascii_digit()).take(3);
    let numbers: Vec<u32> = numbers.map_while(|n| n.parse().ok()).collect();
    let first = if version.contains("MariaDB") {
        [5, 3, 0]
    } else {
        [5, 6, 1]
    };
    numbers.len() < 3 || numbers.as_slice() >= first.as_slice()
}
