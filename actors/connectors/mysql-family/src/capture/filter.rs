//! Leaves out of a capture what a change log must not keep: the rows of other tables, and passwords.
//!
//! Transactions, positions and DDL stay as they are, so a decoder gives the same events for the tables that are kept. Where rows
//! are left out their table map stays, as [`event_kind::OMITTED_TABLE`]: a decoder that needs them stops instead of missing them.
//! An event that cannot be read is passed on, for the decoder to report.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Capture, CapturedRecord, Failure, LogScope, Position, RecordFlags};

use super::{
    CaptureOptions,
    event::{
        error::EventError,
        event_header::{EventHeader, HEADER_LENGTH, KIND_OFFSET},
        event_kind::{self, EventRole},
        query_event::{QueryEvent, is_framing},
        rows_event::RowsEvent,
        table_map::TableMapEvent,
    },
    statement::{redaction::redacted, statement_text::StatementText},
    unpacked::UnpackedTransaction,
};
use crate::sink::META_DATABASE;

/// A capture of a binary log whose records may be stored.
#[derive(derive_more::Debug)]
#[debug("FilteredCapture({scope:?})")]
pub struct FilteredCapture<C> {
    inner: C,
    scope: Arc<dyn LogScope>,
    max_event: usize,
    /// The table ids of the current transaction whose rows are left out.
    omitted: BTreeSet<u64>,
    /// A compressed transaction that is filtered event by event.
    unpacked: Option<Box<UnpackedTransaction>>,
}

impl<C: Capture + 'static> FilteredCapture<C> {
    /// Filters a capture for a change log of this scope. Without a scope it stays as it is.
    pub fn wrap(inner: C, scope: Option<Arc<dyn LogScope>>) -> Box<dyn Capture> {
        let Some(scope) = scope else {
            return Box::new(inner);
        };
        Box::new(Self {
            inner,
            scope,
            max_event: CaptureOptions::default().max_event,
            omitted: BTreeSet::new(),
            unpacked: None,
        })
    }

    /// The record as it may be stored; `None` if it is left out. The first and last record of a transaction always stay.
    fn filter(&mut self, mut record: CapturedRecord) -> Option<CapturedRecord> {
        if record.flags.has(RecordFlags::TXN_FIRST) {
            self.omitted.clear();
        }
        let Ok((header, body)) = EventHeader::parse(&record.payload) else {
            return Some(record);
        };

        let replacement = match event_kind::role(header.kind) {
            EventRole::Body if header.kind == event_kind::TABLE_MAP => {
                let is_omitted = self.note_table_map(body);
                is_omitted.then(|| with_body(&record.payload, event_kind::OMITTED_TABLE, body))
            }
            EventRole::Body if record.flags == RecordFlags::NONE && self.is_omitted(header.kind, body) => {
                return None;
            }
            EventRole::Statement => self.redacted_statement(&record, &header, body),
            // User variables and the files of LOAD DATA, which no decoder reads.
            EventRole::StatementInput => Some(with_body(&record.payload, header.kind, &[])),
            EventRole::WholeTransaction => return Some(self.unpack_if_needed(record)),
            _ => None,
        };

        if let Some(payload) = replacement {
            record.payload = payload;
        }
        Some(record)
    }

    /// Decides on the rows that follow a table map, and says whether they are left out.
    fn note_table_map(&mut self, body: &[u8]) -> bool {
        let Ok(map) = TableMapEvent::parse(body) else {
            return false;
        };

        let is_omitted = self.omits(&map);
        match is_omitted {
            true => self.omitted.insert(map.table_id),
            false => self.omitted.remove(&map.table_id),
        };
        is_omitted
    }

    /// Our own database has the markers of loop prevention, and the notes of links.
    fn omits(&self, map: &TableMapEvent<'_>) -> bool {
        map.name()
            .is_ok_and(|name| !name.database.eq_ignore_ascii_case(META_DATABASE) && !self.scope.keeps(&name))
    }

    /// Whether an event in the middle of a transaction is left out.
    fn is_omitted(&self, kind: u8, body: &[u8]) -> bool {
        match kind {
            _ if is_copy_of_statement(kind) => true,
            event_kind::TRANSACTION_CONTEXT | event_kind::VIEW_CHANGE => false,
            _ => RowsEvent::table_id(body).is_ok_and(|id| self.omitted.contains(&id)),
        }
    }

    fn redacted_statement(
        &self,
        record: &CapturedRecord,
        header: &EventHeader,
        body: &[u8],
    ) -> Option<Bytes> {
        let event = QueryEvent::parse(header, body, self.max_event).ok()?;
        if is_framing(event.statement.trim_ascii()) {
            return None;
        }

        let statement = StatementText::from_event(header, &event, record.flags.has(RecordFlags::TXN_LAST));
        let text = redacted(&String::from_utf8_lossy(event.database), &statement)?;
        let body = QueryEvent::plain_body(event.database, &text)?;
        Some(with_body(&record.payload, event_kind::QUERY, &body))
    }

    /// A compressed transaction stays whole unless it holds something to leave out. Then its events follow an empty one with its
    /// header, from which they take their coordinates.
    fn unpack_if_needed(&mut self, record: CapturedRecord) -> CapturedRecord {
        let must_change = |header: &EventHeader, body: &[u8]| -> Result<bool, EventError> {
            Ok(match header.kind {
                event_kind::TABLE_MAP => self.omits(&TableMapEvent::parse(body)?),
                kind => is_copy_of_statement(kind),
            })
        };
        let Ok(Some(unpacked)) = UnpackedTransaction::if_any(&record, self.max_event, must_change) else {
            return record;
        };

        self.unpacked = Some(unpacked);
        CapturedRecord {
            flags: RecordFlags::NONE,
            source_time_us: record.source_time_us,
            position: None,
            payload: with_body(&record.payload, event_kind::ROWS_QUERY, &[]),
        }
    }

    fn next_unpacked(&mut self) -> Result<Option<CapturedRecord>, Failure> {
        let Some(unpacked) = &mut self.unpacked else {
            return Ok(None);
        };

        let record = unpacked.next().map_err(|e| e.at("a compressed transaction"))?;
        if record.is_none() {
            self.unpacked = None;
        }
        Ok(record)
    }
}

#[async_trait]
impl<C: Capture + 'static> Capture for FilteredCapture<C> {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
            let record = match self.next_unpacked()? {
                Some(record) => record,
                None => self.inner.next().await?,
            };
            if let Some(record) = self.filter(record) {
                return Ok(record);
            }
        }
    }

    async fn acknowledge(&mut self, position: &Position) -> Result<(), Failure> {
        self.inner.acknowledge(position).await
    }

    fn is_repeatable(&self) -> bool {
        self.inner.is_repeatable()
    }
}

/// Whether events of this type hold, for people, the text of the statement whose rows follow.
fn is_copy_of_statement(kind: u8) -> bool {
    matches!(kind, event_kind::ROWS_QUERY | event_kind::MARIADB_ANNOTATE_ROWS)
}

/// An event with another type and body. Its header keeps the size and end, which give its place in the source's log.
fn with_body(event: &[u8], kind: u8, body: &[u8]) -> Bytes {
    let before_kind = event.get(..KIND_OFFSET).unwrap_or_default();
    let after_kind = event.get(KIND_OFFSET + 1..HEADER_LENGTH).unwrap_or_default();
    [before_kind, &[kind], after_kind, body].concat().into()
}
