//! Decodes captured records into row changes.
//!
//! The decoder depends on no record before the current transaction, so decoding may start again at any transaction: a
//! table id is valid only in the transaction of its table map ([`table_maps`]). Rows are read only by a plan that has checked
//! the table's schema against that map ([`table_plan`]), so a layout that differs is an error instead of misread values.
//! Rows are emitted as they arrive, and count only once `Commit` follows with the position; `Abort` withdraws them
//! ([`transaction`]). A change of the project's rows that was logged as text stops the decoder ([`statements`]), and so does
//! an unknown event that is not marked as ignorable.
//!
//! This is the hot path. Nearly all records take the fast path to [`rows`], without their header being parsed.

mod column_plan;
mod coordinates;
mod decimal;
mod json;
pub(super) mod own_writes;
mod rows;
mod statements;
mod table_maps;
mod table_plan;
mod temporal;
mod transaction;
mod value_reader;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use oms_core::{
    CapturedRecord, DecodeProgress, EventCoordinates, Failure, LogDecoder, LogEvent, Position, RecordFlags,
    TableMap, codes,
};

use self::{
    own_writes::OwnWrites, table_maps::MappedTable, table_plan::RowScratch, transaction::OpenTransaction,
};
use super::{
    event::{
        error::EventError,
        event_header::{EventHeader, FLAG_IGNORABLE, HEADER_LENGTH, KIND_OFFSET},
        event_kind::{self, EventRole},
        gtid_event::GtidEvent,
        payload::PayloadReader,
    },
    statement::{ProjectNames, effects::IndirectWrites},
};
use crate::sink::META_DATABASE;

/// Decodes the records of a [`super::LogFollower`] for the tables of a project.
///
/// The decoder needs no record before a `TXN_FIRST`: what events look like follows from their types, and the follower
/// refuses logs in which it does not.
///
/// A transaction that is a single statement (DDL, a grant) gives [`LogEvent::Ddl`] if it concerns the project and
/// [`LogEvent::Heartbeat`] if not, never `Begin` and `Commit`, so that the number of commits does not depend on the
/// tables of the project.
///
/// Memory: one event, and of a compressed transaction one event of those inside at a time.
#[derive(Debug)]
pub struct BinlogDecoder {
    tables: Arc<TableMap>,
    names: ProjectNames,
    /// By table id. There are few at a time, and each rows event needs two lookups.
    table_maps: BTreeMap<u64, MappedTable>,
    scratch: RowScratch,
    /// Counts the transactions that have begun.
    transaction_number: u64,
    open: Option<OpenTransaction>,
    /// A compressed transaction that is partly decoded.
    payload: Option<PayloadReader>,
    /// The position after the last transaction or heartbeat.
    last_position: Position,
    /// The largest size to which an event may be decompressed, in bytes.
    max_event: usize,
    refuse_partial_rows: bool,
    /// Recognizes the transactions that loop prevention leaves out.
    own_writes: Option<OwnWrites>,
    /// The current event's coordinates, if requested.
    coordinates: Option<EventCoordinates>,
}

impl BinlogDecoder {
    /// A decoder for records after `from`.
    pub fn new(tables: Arc<TableMap>, from: Position) -> Self {
        Self {
            names: ProjectNames::new(tables.clone()),
            tables,
            table_maps: BTreeMap::new(),
            scratch: RowScratch::default(),
            transaction_number: 0,
            open: None,
            payload: None,
            last_position: from,
            max_event: (1 << 30) + (16 << 20),
            refuse_partial_rows: false,
            own_writes: None,
            coordinates: None,
        }
    }

    /// Leaves out the changes of these transactions. Such a transaction has no rows, but begins and commits like any
    /// other, so that transactions keep their numbers.
    pub fn leaving_out(mut self, own: Option<OwnWrites>) -> Self {
        if own.is_some() {
            self.names = self.names.with_marker_database(META_DATABASE);
        }
        self.own_writes = own;
        self
    }

    /// Whether rows that lack columns stop the decoder (`OMS-SRC-0015`) instead of being decoded in part.
    pub fn refuse_partial_rows(mut self, refuse: bool) -> Self {
        self.refuse_partial_rows = refuse;
        self
    }

    /// Whether rows follow a [`LogEvent::Coordinates`], and statements have [`DdlContext::coordinates`].
    pub fn with_coordinates(mut self, wanted: bool) -> Self {
        self.coordinates = wanted.then(EventCoordinates::default);
        self
    }

    fn describe_event(&self, kind: u8, end: u32) -> String {
        format!(
            "event of type {kind} ending at {end}, after {}",
            self.last_position
        )
    }

    /// The fast path: decodes a table map or rows in the middle of a transaction, as nearly all records are.
    /// `None`: the record needs the general path.
    #[inline(always)]
    fn decode_fast(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
    ) -> Option<Result<(), EventError>> {
        if record.flags != RecordFlags::default() || self.open.is_none() || self.payload.is_some() {
            return None;
        }
        if self.coordinates.is_some() {
            return None;
        }

        let (head, body) = record.payload.split_at_checked(HEADER_LENGTH)?;
        self.decode_row_content(*head.get(KIND_OFFSET)?, body, out)
    }

    /// Adds the record's location to an error.
    #[cold]
    fn failure_at(&self, record: &CapturedRecord, error: EventError) -> Failure {
        match EventHeader::parse(&record.payload) {
            Ok((header, _)) => error.at(self.describe_event(header.kind, header.end)),
            Err(_) => error.at(format_args!("after {}", self.last_position)),
        }
    }

    /// The general path: decodes any record, or about `max_bytes` more of a compressed transaction.
    fn decode_next_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        let flags = record.flags;
        if flags.has(RecordFlags::HEARTBEAT) {
            let position = record
                .position
                .clone()
                .ok_or_else(|| no_position(&self.last_position))?;
            self.last_position.clone_from(&position);
            out.push(LogEvent::Heartbeat {
                position,
                source_time_us: record.source_time_us,
            });
            return Ok(DecodeProgress::Done);
        }
        if flags.has(RecordFlags::CONTEXT) {
            return Ok(DecodeProgress::Done);
        }
        if flags.has(RecordFlags::TXN_ABORT) {
            self.payload = None;
            if self.open.take().is_some_and(|open| open.begun) {
                out.push(LogEvent::Abort);
            }
            return Ok(DecodeProgress::Done);
        }

        let (header, _) =
            EventHeader::parse(&record.payload).map_err(|e| self.failure_at(record, e.into()))?;
        let result = self.decode_record(record, &header, out, max_bytes);
        let progress = result.map_err(|e| self.failure_at(record, e))?;
        if progress == DecodeProgress::Done && flags.has(RecordFlags::TXN_LAST) {
            self.finish_transaction(record, out)?;
        }
        Ok(progress)
    }

    /// Decodes a record that is part of a transaction.
    fn decode_record(
        &mut self,
        record: &CapturedRecord,
        header: &EventHeader,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, EventError> {
        // The caller passes the record of a compressed transaction again until it is done.
        if self.payload.is_some() {
            return self.decode_payload(out, max_bytes);
        }

        if record.flags.has(RecordFlags::TXN_FIRST) {
            if self.open.is_some() {
                return Err(EventError::corrupt("a transaction begins inside another"));
            }
            self.begin_transaction();
        } else if self.open.is_none() {
            return Err(EventError::corrupt("a record outside of a transaction"));
        }

        if header.kind != event_kind::TRANSACTION_PAYLOAD {
            let body = record.payload.get(HEADER_LENGTH..).unwrap_or_default();
            let is_last = record.flags.has(RecordFlags::TXN_LAST);
            self.decode_event(header, body, is_last, out)?;
            return Ok(DecodeProgress::Done);
        }

        let body: Bytes = record.payload.slice(HEADER_LENGTH..);
        if let Some(current) = &mut self.coordinates {
            coordinates::advance(current, header, &body);
        }
        self.payload = Some(PayloadReader::open(&body, self.max_event)?);
        self.decode_payload(out, max_bytes)
    }

    /// Continues with the events of a transaction payload until `out` has grown by about `max_bytes`.
    fn decode_payload(
        &mut self,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, EventError> {
        let Some(mut payload) = self.payload.take() else {
            return Ok(DecodeProgress::Done);
        };

        let mut counted = out.len();
        let mut bytes = 0usize;
        while let Some(event) = payload.next()? {
            let (header, body) = EventHeader::parse(event)?;
            let allowed = matches!(
                event_kind::role(header.kind),
                EventRole::Body | EventRole::Statement | EventRole::StatementInput
            ) || header.kind == event_kind::XID;
            if !allowed {
                return Err(EventError::unknown(format!(
                    "an event of type {} in a transaction payload",
                    header.kind
                )));
            }

            self.decode_event(&header, body, false, out).map_err(|e| {
                e.context(format_args!(
                    "event of type {} in a transaction payload",
                    header.kind
                ))
            })?;

            bytes += out
                .get(counted..)
                .unwrap_or_default()
                .iter()
                .map(approximate_size)
                .sum::<usize>();
            counted = out.len();
            if bytes >= max_bytes {
                self.payload = Some(payload);
                return Ok(DecodeProgress::More);
            }
        }
        Ok(DecodeProgress::Done)
    }

    /// Decodes a table map or an uncompressed rows event, and skips their statement's text. `None`: it is another event.
    // Inlined, so that an event costs a single call.
    #[inline(always)]
    fn decode_row_content(
        &mut self,
        kind: u8,
        body: &[u8],
        out: &mut Vec<LogEvent>,
    ) -> Option<Result<(), EventError>> {
        match kind {
            event_kind::TABLE_MAP => Some(self.decode_table_map(body)),
            event_kind::OMITTED_TABLE => Some(self.check_omitted_table(body)),
            event_kind::MARIADB_ANNOTATE_ROWS | event_kind::ROWS_QUERY => Some(Ok(())),
            event_kind::WRITE_ROWS_V1..=event_kind::DELETE_ROWS_V1
            | event_kind::WRITE_ROWS..=event_kind::DELETE_ROWS => Some(self.decode_rows(kind, body, out)),
            _ => None,
        }
    }

    /// Decodes one event of the open transaction. `is_last`: the event ends that transaction.
    fn decode_event(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        is_last: bool,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        if let Some(current) = &mut self.coordinates {
            coordinates::advance(current, header, body);
        }
        if let Some(result) = self.decode_row_content(header.kind, body, out) {
            return result;
        }

        match event_kind::role(header.kind) {
            EventRole::Gtid => {
                let gtid_event = GtidEvent::parse(header, body)?;
                if let Some(open) = &mut self.open {
                    open.id = gtid_event.gtid;
                }
                Ok(())
            }
            EventRole::Statement => self.decode_statement(header, body, is_last, out),
            EventRole::Body => match header.kind {
                event_kind::TRANSACTION_CONTEXT | event_kind::VIEW_CHANGE => Ok(()),
                _ => self.decode_rows(header.kind, body, out),
            },
            EventRole::End => self.check_not_prepared(header, body),
            EventRole::StatementInput => Ok(()),

            _ if header.kind == IndirectWrites::KIND => {
                if let Some(open) = &mut self.open {
                    open.effects = Some(Box::new(IndirectWrites::parse(body)?));
                }
                Ok(())
            }
            _ if header.flags & FLAG_IGNORABLE != 0 => Ok(()),
            _ => Err(EventError::unknown(format!(
                "events of type {} are not known here",
                header.kind
            ))),
        }
    }
}

impl LogDecoder for BinlogDecoder {
    #[inline]
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        match self.decode_fast(record, out) {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) => return Err(self.failure_at(record, error)),
            None => {}
        }
        while self.decode_next_part(record, out, usize::MAX)? == DecodeProgress::More {}
        Ok(())
    }

    fn decode_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        match self.decode_fast(record, out) {
            Some(Ok(())) => Ok(DecodeProgress::Done),
            Some(Err(error)) => Err(self.failure_at(record, error)),
            None => self.decode_next_part(record, out, max_bytes),
        }
    }
}

fn no_position(last: &Position) -> Failure {
    Failure::new(
        codes::src::CORRUPT_EVENT,
        format!("a record that needs a position has none, after {last}"),
    )
}

/// The memory that an event takes, roughly.
fn approximate_size(event: &LogEvent) -> usize {
    match event {
        LogEvent::Row(change) => [&change.before, &change.after]
            .into_iter()
            .flatten()
            .map(|row| row.size() + 64)
            .sum(),
        LogEvent::Note(note) => note.len(),
        _ => 64,
    }
}
