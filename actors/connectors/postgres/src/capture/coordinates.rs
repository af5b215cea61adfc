//! Encodes and decodes the change-log frames that hold a transaction's id and the LSNs of its changes.

use bytes::{BufMut as _, BytesMut};
use oms_core::EventCoordinates;

use super::frame::{self, FieldReader};

/// Appends a [`frame::TRANSACTION`].
pub(super) fn put_transaction(out: &mut BytesMut, at: &EventCoordinates) {
    let mut body: Vec<u8> = Vec::with_capacity(28);
    body.put_u32(at.xid.unwrap_or_default());
    body.put_u64(at.begin_offset);
    body.put_u64(at.previous_commit.unwrap_or_default());
    body.put_i64(at.time_us);
    if let Some((name, lsn)) = &at.origin {
        body.put_u64(*lsn);
        body.put_slice(name.as_bytes());
    }
    frame::put(out, frame::TRANSACTION, &body);
}

/// Reads the body of a [`frame::TRANSACTION`].
pub(crate) fn read_transaction(body: &[u8]) -> Option<EventCoordinates> {
    let mut fields = FieldReader(body);
    let (xid, begin_offset, previous) = (fields.u32()?, fields.u64()?, fields.u64()?);
    let time_us = fields.u64()?.cast_signed();
    let origin_lsn = fields.u64();
    Some(EventCoordinates {
        time_us,
        has_commit_time: true,
        begin_offset,
        begin_time_us: time_us,
        xid: Some(xid),
        previous_commit: Some(previous),
        origin: origin_lsn.map(|lsn| (String::from_utf8_lossy(fields.0).into_owned(), lsn)),
        ..EventCoordinates::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_read_as_it_was_written() {
        for origin in [None, Some(("pg_16390".to_owned(), 77))] {
            let at = EventCoordinates {
                time_us: 5,
                has_commit_time: true,
                begin_offset: 900,
                begin_time_us: 5,
                xid: Some(u32::MAX),
                previous_commit: Some(800),
                origin,
                ..EventCoordinates::default()
            };
            let mut out = BytesMut::new();
            put_transaction(&mut out, &at);
            assert_eq!(read_transaction(&out[5..]), Some(at));
        }
        assert_eq!(read_transaction(&[0; 27]), None);
    }
}
