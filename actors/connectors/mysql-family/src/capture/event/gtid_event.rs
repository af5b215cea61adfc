//! Parses GTID events, which identify transactions.

use oms_core::Gtid;
use uuid::Uuid;

use super::{error::EventError, event_header::EventHeader, event_kind};
use crate::capture::bytes_reader::BytesReader;

/// The MariaDB transaction is one statement without BEGIN and COMMIT.
const MARIADB_STANDALONE: u8 = 1;
const MARIADB_GROUP_COMMIT_ID: u8 = 2;

/// An event that identifies a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GtidEvent {
    /// `None`: MySQL with `gtid_mode=OFF`.
    pub(crate) gtid: Option<Gtid>,
    /// Whether BEGIN was left out, because this event says that a transaction begins. MariaDB's do unless the transaction is
    /// a single statement.
    pub(crate) begins: bool,
    /// When this server committed it, in microseconds since the epoch, if it says so.
    pub(crate) committed_us: Option<i64>,
}

impl GtidEvent {
    /// Reads the body of an event of one of the four types.
    pub(crate) fn parse(header: &EventHeader, body: &[u8]) -> Result<Self, EventError> {
        let reader = BytesReader::new(body);
        match header.kind {
            event_kind::GTID | event_kind::ANONYMOUS_GTID => parse_mysql(header, reader),
            event_kind::GTID_TAGGED => parse_tagged(reader),
            event_kind::MARIADB_GTID => parse_mariadb(header, reader),
            other => Err(EventError::unknown(format!("type {other} names no transaction"))),
        }
    }
}

fn parse_mysql(header: &EventHeader, mut reader: BytesReader<'_>) -> Result<GtidEvent, EventError> {
    let _flags = reader.u8()?;
    let server = Uuid::from_bytes(reader.array()?);
    let number = reader.u64()?;
    let gtid = if header.kind == event_kind::ANONYMOUS_GTID {
        None
    } else {
        check_number(number)?;
        let tag = Box::default();
        Some(Gtid::Mysql { server, tag, number })
    };

    // From MySQL 5.7: two logical time stamps after a type byte; from 8.0 the time of
    // the commit. The top bit says that the original server's time follows.
    let committed_us = match reader.u8() {
        Ok(2) => reader
            .take(16)
            .and_then(|_| reader.uint(7))
            .ok()
            .map(|time| (time & !(1 << 55)) as i64),
        _ => None,
    };
    Ok(GtidEvent {
        gtid,
        begins: false,
        committed_us,
    })
}

fn parse_mariadb(header: &EventHeader, mut reader: BytesReader<'_>) -> Result<GtidEvent, EventError> {
    let sequence = reader.u64()?;
    let domain = reader.u32()?;
    let flags = reader.u8()?;
    if flags & MARIADB_GROUP_COMMIT_ID != 0 {
        reader.u64()?;
    }
    Ok(GtidEvent {
        gtid: Some(Gtid::MariaDb {
            domain,
            server: header.server_id,
            sequence,
        }),
        begins: flags & MARIADB_STANDALONE == 0,
        committed_us: None,
    })
}

fn check_number(number: u64) -> Result<(), EventError> {
    if number == 0 || number >= i64::MAX as u64 {
        return Err(EventError::corrupt(format!("transaction number {number}")));
    }
    Ok(())
}

/// The event in the format of MySQL's serialization library: version, size, last field that must
/// be understood, then pairs of field number and value
/// (<https://dev.mysql.com/doc/dev/mysql-server/latest/PageLibsMysqlSerialization.html>).
fn parse_tagged(mut reader: BytesReader<'_>) -> Result<GtidEvent, EventError> {
    const FIELD_UUID: u64 = 1;
    const FIELD_NUMBER: u64 = 2;
    const FIELD_TAG: u64 = 3;
    const FIELD_COMMIT_TIME: u64 = 6;

    let version = reader.u8()? >> 1;
    if version != 1 {
        return Err(EventError::unknown(format!(
            "tagged GTID event of version {version}"
        )));
    }
    let _size = reader.varlen()?;
    let last_required = reader.varlen()?;

    let mut server = None;
    let mut number = None;
    let mut tag = "";
    let mut committed_us = None;
    while !reader.is_empty() {
        match reader.varlen()? {
            FIELD_UUID => server = Some(read_tagged_uuid(&mut reader)?),
            FIELD_NUMBER => number = Some(reader.varlen_signed()?),
            FIELD_TAG => {
                let length = reader.varlen()?;
                let bytes = reader.take(usize::try_from(length).unwrap_or(usize::MAX))?;
                tag = std::str::from_utf8(bytes).map_err(|_| EventError::corrupt("GTID tag"))?;
            }
            FIELD_COMMIT_TIME => committed_us = i64::try_from(reader.varlen()?).ok(),

            // The other known fields are skipped, each by its type.
            0 => {
                reader.u8()?;
            }
            4 | 5 => {
                reader.varlen_signed()?;
            }
            7..=11 => {
                reader.varlen()?;
            }
            field if field > last_required => break,
            field => {
                return Err(EventError::unknown(format!(
                    "field {field} of a tagged GTID event"
                )));
            }
        }
    }

    let (Some(server), Some(number)) = (server, number) else {
        return Err(EventError::corrupt(
            "tagged GTID event without server UUID or number",
        ));
    };
    let number = u64::try_from(number).map_err(|_| EventError::corrupt("negative transaction number"))?;
    check_number(number)?;
    Ok(GtidEvent {
        gtid: Some(Gtid::Mysql {
            server,
            tag: tag.into(),
            number,
        }),
        begins: false,
        committed_us,
    })
}

/// Reads a UUID of which each byte is a variable-length number.
fn read_tagged_uuid(reader: &mut BytesReader<'_>) -> Result<Uuid, EventError> {
    let mut bytes = [0u8; 16];
    for byte in &mut bytes {
        let value = reader.varlen()?;
        *byte = u8::try_from(value).map_err(|_| EventError::corrupt("server UUID"))?;
    }
    Ok(Uuid::from_bytes(bytes))
}
