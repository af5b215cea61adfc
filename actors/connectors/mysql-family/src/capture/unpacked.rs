//! Expands the compressed transactions that the capture must process event by event.

use bytes::Bytes;
use oms_core::{CapturedRecord, RecordFlags};

use super::event::{
    error::EventError,
    event_header::{EventHeader, HEADER_LENGTH, KIND_OFFSET},
    event_kind::{self, EventRole},
    payload::PayloadReader,
    query_event::{QueryEvent, begins_with, ends_in_rollback, is_word},
};

/// The events of a compressed transaction as records, one in memory at a time.
#[derive(Debug)]
pub(super) struct UnpackedTransaction {
    reader: PayloadReader,
    /// The record of the whole transaction, whose time and position the events take.
    compressed: CapturedRecord,
    /// The event that was read ahead, to know which one is the last.
    next_event: Option<Bytes>,
}

impl UnpackedTransaction {
    /// Unpacks a compressed transaction that is more than rows and a commit: XA, a rollback, a statement as text. A
    /// damaged one is left to the decoder, which reports it.
    #[inline]
    pub(super) fn if_needed(record: &CapturedRecord, limit: usize) -> Option<Box<Self>> {
        if record.payload.get(KIND_OFFSET) != Some(&event_kind::TRANSACTION_PAYLOAD) {
            return None;
        }
        Self::if_any(record, limit, is_special_statement).ok().flatten()
    }

    /// Unpacks the record of a compressed transaction if `matches` holds for one of its events, given with header and body.
    pub(super) fn if_any(
        record: &CapturedRecord,
        limit: usize,
        matches: impl Fn(&EventHeader, &[u8]) -> Result<bool, EventError>,
    ) -> Result<Option<Box<Self>>, EventError> {
        let body = record.payload.slice(HEADER_LENGTH..);
        let mut search = PayloadReader::open(&body, limit)?;
        loop {
            let Some(event) = search.next()? else {
                return Ok(None);
            };
            let (header, body) = EventHeader::parse(event)?;
            if matches(&header, body)? {
                break;
            }
        }

        let mut reader = PayloadReader::open(&body, limit)?;
        let next_event = reader.next()?.map(Bytes::copy_from_slice);
        Ok(Some(Box::new(Self {
            reader,
            compressed: record.clone(),
            next_event,
        })))
    }

    /// The next record; `None` after the last, which ends the transaction.
    pub(super) fn next(&mut self) -> Result<Option<CapturedRecord>, EventError> {
        let Some(payload) = self.next_event.take() else {
            return Ok(None);
        };
        self.next_event = self.reader.next()?.map(Bytes::copy_from_slice);

        let mut record = CapturedRecord {
            flags: RecordFlags::default(),
            source_time_us: self.compressed.source_time_us,
            position: None,
            payload,
        };
        if self.next_event.is_none() {
            let (header, body) = EventHeader::parse(&record.payload)?;
            if QueryEvent::framing_word(&header, body)?.is_some_and(ends_in_rollback) {
                record.flags = RecordFlags::TXN_ABORT;
                record.payload = Bytes::new();
            } else {
                record.flags = RecordFlags::TXN_LAST;
                record.position = self.compressed.position.take();
            }
        }
        Ok(Some(record))
    }
}

/// Whether an event is a statement other than BEGIN, COMMIT and SAVEPOINT.
fn is_special_statement(header: &EventHeader, body: &[u8]) -> Result<bool, EventError> {
    if event_kind::role(header.kind) != EventRole::Statement {
        return Ok(false);
    }
    let text = QueryEvent::framing_word(header, body)?.unwrap_or_default();
    Ok(!(is_word(text, "BEGIN") || is_word(text, "COMMIT") || begins_with(text, "SAVEPOINT")))
}
