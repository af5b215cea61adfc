//! Tracks the offset, time and session of the event that is being decoded.

use oms_core::EventCoordinates;

use crate::capture::event::{
    event_header::EventHeader, event_kind, gtid_event::GtidEvent, query_event::QueryEvent,
};

/// In a GTID event, the commit times follow the flags, the GTID and the logical clock.
const COMMIT_TIMES_AT: usize = 1 + 16 + 8 + 1 + 16;

/// Updates the coordinates for the next event of their transaction. Malformed events are left to the decoder.
pub(crate) fn advance(coordinates: &mut EventCoordinates, header: &EventHeader, body: &[u8]) {
    // Events in a compressed transaction have no offset, and keep that of the whole.
    if header.end != 0 {
        coordinates.offset = header.end.wrapping_sub(header.size).into();
    }
    if !coordinates.has_commit_time {
        coordinates.time_us = i64::from(header.timestamp) * 1_000_000;
    }
    coordinates.server_id = header.server_id;

    let begins = match header.kind {
        event_kind::GTID | event_kind::GTID_TAGGED => {
            let committed_us = match header.kind {
                event_kind::GTID => original_commit_us(body),
                _ => GtidEvent::parse(header, body)
                    .ok()
                    .and_then(|event| event.committed_us),
            };
            coordinates.time_us = committed_us.filter(|us| *us != 0).unwrap_or(coordinates.time_us);
            coordinates.has_commit_time = true;
            true
        }
        event_kind::ANONYMOUS_GTID | event_kind::MARIADB_GTID => true,
        event_kind::QUERY => {
            let word = QueryEvent::framing_word(header, body).ok().flatten();
            let begins = word.is_some_and(|word| word.eq_ignore_ascii_case(b"BEGIN"));
            if begins {
                coordinates.thread = body.first_chunk::<4>().map(|bytes| u32::from_le_bytes(*bytes));
            }
            begins
        }
        _ => false,
    };

    if begins {
        coordinates.begin_offset = coordinates.offset;
        coordinates.begin_time_us = coordinates.time_us;
    }
}

/// The commit time at the server that first ran the transaction. MySQL logs it from 8.0 on.
fn original_commit_us(body: &[u8]) -> Option<i64> {
    const ORIGINAL_FOLLOWS: i64 = 1 << 55;
    let time = |offset: usize| {
        let bytes = body.get(offset..offset + 7)?;
        Some(
            bytes
                .iter()
                .rev()
                .fold(0i64, |time, byte| (time << 8) | i64::from(*byte)),
        )
    };
    match time(COMMIT_TIMES_AT)? {
        immediate if immediate & ORIGINAL_FOLLOWS == 0 => Some(immediate),
        _ => time(COMMIT_TIMES_AT + 7),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(kind: u8, timestamp: u32, end: u32) -> EventHeader {
        EventHeader {
            timestamp,
            kind,
            server_id: 7,
            size: 40,
            end,
            flags: 0,
        }
    }

    fn begin(thread: u32) -> Vec<u8> {
        [&thread.to_le_bytes()[..], &[0; 10][..], &b"BEGIN"[..]].concat()
    }

    #[test]
    fn without_gtids_an_event_has_the_time_of_its_statement() {
        let mut at = EventCoordinates::default();
        advance(&mut at, &header(event_kind::ANONYMOUS_GTID, 12, 140), &[]);
        advance(&mut at, &header(event_kind::QUERY, 10, 180), &begin(33));
        advance(&mut at, &header(event_kind::WRITE_ROWS, 11, 300), &[]);
        assert_eq!((at.offset, at.time_us), (260, 11_000_000));
        assert_eq!((at.begin_offset, at.begin_time_us), (140, 10_000_000));
        assert_eq!((at.server_id, at.thread), (7, Some(33)));
    }

    #[test]
    fn with_gtids_events_have_the_original_commit_time() {
        let time = |us: i64| us.to_le_bytes()[..7].to_vec();
        let own = [vec![0; COMMIT_TIMES_AT], time(12_000_345)].concat();
        let replicated = [vec![0; COMMIT_TIMES_AT], time(99 | (1 << 55)), time(12_000_345)].concat();
        let old = vec![0; COMMIT_TIMES_AT];
        for (body, expected) in [(own, 12_000_345), (replicated, 12_000_345), (old, 12_000_000)] {
            let mut at = EventCoordinates::default();
            advance(&mut at, &header(event_kind::GTID, 12, 140), &body);
            advance(&mut at, &header(event_kind::TRANSACTION_PAYLOAD, 12, 180), &[]);
            advance(&mut at, &header(event_kind::WRITE_ROWS, 11, 0), &[]);
            assert_eq!((at.offset, at.time_us), (140, expected));
        }
    }
}
