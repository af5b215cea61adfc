//! Withholds row events until it is known whether their transaction committed. No I/O.

use std::ops::Range;

use bytes::Bytes;
use oms_core::{BinlogPosition, CapturedRecord, RecordFlags};

use super::{
    event::{
        error::EventError,
        event_header::EventHeader,
        event_kind::{self, EventRole},
        query_event::{QueryEvent, begins_with, is_framing},
    },
    savepoints::Savepoints,
    statement::tokens::{ANSI_QUOTES, Tokens},
};

/// The memory that a record takes beside its bytes.
const RECORD_OVERHEAD_BYTES: usize = 96;
/// The flag of MariaDB's GTID event that stands for XA START, and where it is in the body.
const MARIADB_PREPARED_XA: (usize, u8) = (12, 64);

/// The withheld part of a transaction.
#[derive(Debug)]
pub(super) struct WithheldEvents {
    /// Where the transaction begins, and with which event.
    pub(super) file: String,
    pub(super) offset: u64,
    pub(super) first: EventHeader,
    /// The number of the first record that is withheld, counted from 0.
    pub(super) from: u64,
    /// The numbers of records that were rolled back, ascending.
    pub(super) undone: Vec<Range<u64>>,
    /// The events with their numbers. `None`: they take too much memory, and are read again.
    pub(super) events: Option<Vec<(u64, Bytes)>>,
    /// The memory that `events` take.
    pub(super) bytes: usize,
}

impl WithheldEvents {
    pub(super) fn forget_events(&mut self) {
        (self.events, self.bytes) = (None, 0);
    }

    /// Whether an event is given when the transaction is committed. Statements were given where they stood; `statements`
    /// asks for them again. Those that were rolled back count, too: they may have written tables without transactions.
    pub(super) fn is_emitted(&self, number: u64, event: &[u8], statements: bool) -> bool {
        let Ok((header, body)) = EventHeader::parse(event) else {
            return false;
        };
        let at = self.undone.partition_point(|range| range.end <= number);
        let undone = self.undone.get(at).is_some_and(|range| range.contains(&number));
        number >= self.from
            && match event_kind::role(header.kind) {
                EventRole::Body => !undone || header.kind == event_kind::TABLE_MAP,
                EventRole::Statement => {
                    let word = QueryEvent::framing_word(&header, body).ok().flatten();
                    statements && !word.is_some_and(is_framing)
                }
                _ => false,
            }
    }
}

/// The action to take for a record.
#[derive(Debug)]
pub(super) enum RecordAction {
    /// Emit the record.
    Pass,
    /// Drop or defer the record.
    Withhold,
    /// The record commits a transaction: emit these events first.
    Release(Box<WithheldEvents>),
    /// Emit the record, which prepares the XA transaction of this id.
    Prepare(String, Box<WithheldEvents>),
    /// The record is the XA COMMIT of a transaction that was prepared before.
    Commit(String),
    /// Emit the record, the XA ROLLBACK of a transaction that was prepared before.
    Rollback(String),
}

#[derive(Debug)]
struct OpenTransaction {
    withheld: WithheldEvents,
    savepoints: Savepoints,
    xid: Option<String>,
}

/// Tracks transaction outcomes, and withholds the rows of an XA transaction and those after a savepoint.
#[derive(Debug)]
pub(super) struct OutcomeTracker {
    /// Bytes of one transaction that are kept in memory.
    memory: usize,
    /// The offset and the first event of the last transaction that began.
    begin: Option<(u64, EventHeader)>,
    number: u64,
    open: Option<Box<OpenTransaction>>,
}

/// Where the transaction begins whose first record has led to `place`.
pub(super) fn transaction_start(first: &EventHeader, place: &BinlogPosition) -> u64 {
    place.offset.saturating_sub(u64::from(first.size))
}

impl OutcomeTracker {
    pub(super) fn new(memory: usize) -> Self {
        Self {
            memory,
            begin: None,
            number: 0,
            open: None,
        }
    }

    /// Where the last transaction began in its file.
    pub(super) fn offset(&self) -> u64 {
        self.begin.map_or(0, |(offset, _)| offset)
    }

    /// Takes the next record. `place` is after it.
    #[inline]
    pub(super) fn accept(
        &mut self,
        record: &CapturedRecord,
        place: &BinlogPosition,
    ) -> Result<RecordAction, EventError> {
        let flags = record.flags;
        if flags.has(RecordFlags::CONTEXT) || flags.has(RecordFlags::HEARTBEAT) {
            return Ok(RecordAction::Pass);
        }
        if flags.has(RecordFlags::TXN_ABORT) {
            self.open = None;
            return Ok(RecordAction::Pass);
        }
        let (header, body) = EventHeader::parse(&record.payload)?;
        self.number += 1;
        if flags.has(RecordFlags::TXN_FIRST) {
            (self.begin, self.number) = (Some((transaction_start(&header, place), header)), 0);
            let (at, bit) = MARIADB_PREPARED_XA;
            if header.kind == event_kind::MARIADB_GTID && body.get(at).is_some_and(|flags| flags & bit != 0) {
                self.withhold(place)?;
            }
        }
        let role = event_kind::role(header.kind);
        if role == EventRole::Statement {
            let text = QueryEvent::framing_word(&header, body)?.unwrap_or_default();
            if let Some(step) = self.statement(text, place)? {
                return Ok(step);
            }
        }
        if flags.has(RecordFlags::TXN_LAST) {
            let prepares = header.kind == event_kind::XA_PREPARE && body.first() == Some(&0);
            return self.end(prepares);
        }
        let Some(open) = &mut self.open else {
            return Ok(RecordAction::Pass);
        };
        let withheld = &mut open.withheld;
        if let (EventRole::Body | EventRole::Statement, Some(events)) = (role, &mut withheld.events) {
            withheld.bytes += record.payload.len() + RECORD_OVERHEAD_BYTES;
            if withheld.bytes <= self.memory {
                // A copy: the record is part of a larger buffer, which nothing would count.
                events.push((self.number, Bytes::copy_from_slice(&record.payload)));
            } else {
                withheld.forget_events();
            }
        }
        Ok(if role == EventRole::Body {
            RecordAction::Withhold
        } else {
            RecordAction::Pass
        })
    }

    fn statement(&mut self, text: &[u8], place: &BinlogPosition) -> Result<Option<RecordAction>, EventError> {
        let after = |words: &str| {
            let rest = text.get(words.len()..).filter(|_| begins_with(text, words))?;
            Some(String::from_utf8_lossy(rest.trim_ascii()))
        };
        let number = self.number;
        if let Some(name) = after("SAVEPOINT") {
            self.withhold(place)?.savepoints.set(&unquoted(&name), number);
        } else if let Some(name) = after("ROLLBACK TO") {
            self.withhold(place)?
                .savepoints
                .roll_back(&unquoted(&name), number)?;
            return Ok(Some(RecordAction::Withhold));
        } else if begins_with(text, "XA START") || begins_with(text, "XA BEGIN") {
            self.withhold(place)?;
        } else if let Some(xid) = after("XA END") {
            self.withhold(place)?.xid = Some(xid.into_owned());
        } else if let Some(xid) = after("XA COMMIT") {
            if self.open.is_some() || number == 0 {
                return Err(EventError::unknown(
                    "an XA COMMIT that is not a transaction of its own",
                ));
            }
            return Ok(Some(RecordAction::Commit(xid.into_owned())));
        } else if let Some(xid) = after("XA ROLLBACK") {
            return Ok(Some(RecordAction::Rollback(xid.into_owned())));
        }
        Ok(None)
    }

    /// Withholds from the current record on, unless that has begun already.
    fn withhold(&mut self, place: &BinlogPosition) -> Result<&mut OpenTransaction, EventError> {
        let Some((offset, first)) = self.begin else {
            return Err(EventError::corrupt("a record outside of a transaction"));
        };
        let from = self.number;
        Ok(self.open.get_or_insert_with(|| {
            Box::new(OpenTransaction {
                withheld: WithheldEvents {
                    file: place.file.clone(),
                    offset,
                    first,
                    from,
                    undone: Vec::new(),
                    events: Some(Vec::new()),
                    bytes: 0,
                },
                savepoints: Savepoints::default(),
                xid: None,
            })
        }))
    }

    fn end(&mut self, prepares: bool) -> Result<RecordAction, EventError> {
        let without_id = || EventError::unknown("an XA PREPARE without XA START and XA END");
        let Some(open) = self.open.take() else {
            return if prepares {
                Err(without_id())
            } else {
                Ok(RecordAction::Pass)
            };
        };
        let withheld = Box::new(WithheldEvents {
            undone: open.savepoints.into_undone(),
            ..open.withheld
        });
        match prepares {
            true => Ok(RecordAction::Prepare(open.xid.ok_or_else(without_id)?, withheld)),
            false => Ok(RecordAction::Release(withheld)),
        }
    }
}

/// Servers write the name of a savepoint in UTF-8, whatever the client speaks.
fn unquoted(text: &str) -> String {
    let token = Tokens::new(text, ANSI_QUOTES).last();
    token.as_ref().and_then(|t| t.name()).unwrap_or(text).to_owned()
}
