//! Decodes captured records into row changes.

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
        event_header::{EventHeader, FLAG_IGNORABLE, HEADER_LENGTH},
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
/// A group that is a single statement (a definition, a grant) gives [`LogEvent::Ddl`] if it
/// concerns the project and [`LogEvent::Heartbeat`] if not, never `Begin` and `Commit`, so that the
/// number of commits does not depend on the tables of the project.
///
/// Memory: one event, and of a compressed transaction one event of those inside at a time.
#[derive(Debug)]
pub struct BinlogDecoder {
    tables: Arc<TableMap>,
    names: ProjectNames,
    /// By the number of the table. Few at a time: looked up twice for every event of rows.
    maps: BTreeMap<u64, MappedTable>,
    scratch: RowScratch,
    transaction: u64,
    open: Option<OpenTransaction>,
    payload: Option<PayloadReader>,
    last: Position,
    limit: usize,
    refuse_partial_rows: bool,
    /// Recognizes the transactions that loop prevention leaves out.
    own: Option<OwnWrites>,
    /// The current event's coordinates, if requested.
    coordinates: Option<EventCoordinates>,
}

impl BinlogDecoder {
    /// A decoder for records after `from`.
    pub fn new(tables: Arc<TableMap>, from: Position) -> Self {
        Self {
            names: ProjectNames::new(tables.clone()),
            tables,
            maps: BTreeMap::new(),
            scratch: RowScratch::default(),
            transaction: 0,
            open: None,
            payload: None,
            last: from,
            limit: (1 << 30) + (16 << 20),
            refuse_partial_rows: false,
            own: None,
            coordinates: None,
        }
    }

    /// Leaves the changes of these transactions out. Such a transaction begins and commits like others, so that transactions keep
    /// their numbers, and has no rows.
    pub fn leaving_out(mut self, own: Option<OwnWrites>) -> Self {
        if own.is_some() {
            self.names = self.names.with_marks(META_DATABASE);
        }
        self.own = own;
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
        format!("event of type {kind} ending at {end}, after {}", self.last)
    }

    /// Decodes a record that is content of a transaction and nothing else, as nearly all are. `None`: it is more than that.
    #[inline(always)]
    fn decode_transaction_content(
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
        self.content(*head.get(4)?, body, out)
    }

    #[cold]
    fn failed(&self, record: &CapturedRecord, error: EventError) -> Failure {
        match EventHeader::parse(&record.payload) {
            Ok((header, _)) => error.at(self.describe_event(header.kind, header.end)),
            Err(_) => error.at(format_args!("after {}", self.last)),
        }
    }

    fn decode_next_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        let flags = record.flags;
        if flags.has(RecordFlags::HEARTBEAT) {
            let position = record.position.clone().ok_or_else(|| no_position(&self.last))?;
            self.last.clone_from(&position);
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
            if self.open.take().is_some_and(|o| o.begun) {
                out.push(LogEvent::Abort);
            }
            return Ok(DecodeProgress::Done);
        }
        let (header, _) = EventHeader::parse(&record.payload).map_err(|e| self.failed(record, e.into()))?;
        let result = self.event_of_record(record, &header, out, max_bytes);
        let progress = result.map_err(|e| self.failed(record, e))?;
        if progress == DecodeProgress::Done && flags.has(RecordFlags::TXN_LAST) {
            self.finish(record, out)?;
        }
        Ok(progress)
    }

    fn event_of_record(
        &mut self,
        record: &CapturedRecord,
        header: &EventHeader,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, EventError> {
        if self.payload.is_none() {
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
                let alone = record.flags.has(RecordFlags::TXN_LAST);
                self.event(header, body, alone, out)?;
                return Ok(DecodeProgress::Done);
            }
            let body: Bytes = record.payload.slice(HEADER_LENGTH..);
            if let Some(at) = &mut self.coordinates {
                coordinates::advance(at, header, &body);
            }
            self.payload = Some(PayloadReader::open(&body, self.limit)?);
        }
        self.payload_events(out, max_bytes)
    }

    /// Continues with the events of a transaction payload until `out` has grown by about `max_bytes`.
    fn payload_events(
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
            self.event(&header, body, false, out).map_err(|e| {
                e.context(format_args!(
                    "event of type {} in a transaction payload",
                    header.kind
                ))
            })?;
            bytes += out
                .get(counted..)
                .unwrap_or_default()
                .iter()
                .map(size)
                .sum::<usize>();
            counted = out.len();
            if bytes >= max_bytes {
                self.payload = Some(payload);
                return Ok(DecodeProgress::More);
            }
        }
        Ok(DecodeProgress::Done)
    }

    /// Decodes an event of a kind that describes row changes. `None`: it is of another kind.
    // With each event, so that a call for each is all there is between the choice and the work.
    #[inline(always)]
    fn content(&mut self, kind: u8, body: &[u8], out: &mut Vec<LogEvent>) -> Option<Result<(), EventError>> {
        match kind {
            event_kind::TABLE_MAP => Some(self.table_map(body)),
            event_kind::MARIADB_ANNOTATE_ROWS | event_kind::ROWS_QUERY => Some(Ok(())),
            event_kind::WRITE_ROWS_V1..=event_kind::DELETE_ROWS_V1
            | event_kind::WRITE_ROWS..=event_kind::DELETE_ROWS => Some(self.rows(kind, body, out)),
            _ => None,
        }
    }

    fn event(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        last: bool,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        if let Some(at) = &mut self.coordinates {
            coordinates::advance(at, header, body);
        }
        if let Some(result) = self.content(header.kind, body, out) {
            return result;
        }
        match event_kind::role(header.kind) {
            EventRole::Gtid => {
                let named = GtidEvent::parse(header, body)?;
                if let Some(open) = &mut self.open {
                    open.id = named.gtid;
                }
                Ok(())
            }
            EventRole::Statement => self.statement(header, body, last, out),
            EventRole::Body => match header.kind {
                event_kind::TRANSACTION_CONTEXT | event_kind::VIEW_CHANGE => Ok(()),
                _ => self.rows(header.kind, body, out),
            },
            EventRole::End => self.end(header, body),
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
        match self.decode_transaction_content(record, out) {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) => return Err(self.failed(record, error)),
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
        match self.decode_transaction_content(record, out) {
            Some(Ok(())) => Ok(DecodeProgress::Done),
            Some(Err(error)) => Err(self.failed(record, error)),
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

fn size(event: &LogEvent) -> usize {
    match event {
        LogEvent::Row(change) => [&change.before, &change.after]
            .into_iter()
            .flatten()
            .map(|r| r.size() + 64)
            .sum(),
        LogEvent::Note(note) => note.len(),
        _ => 64,
    }
}
