//! Withholds row events until it is known whether their transaction committed. No I/O.
//!
//! Servers log the rows of an XA transaction at XA PREPARE, and sometimes log rows that were later rolled back to a
//! savepoint. So rows are withheld from XA START or the first SAVEPOINT until the transaction ends. Rows before that pass
//! at once, because only a rollback of the whole transaction can undo them, and that is emitted as `TXN_ABORT`.
//!
//! Records are numbered within their transaction, and what was withheld or rolled back is kept as such numbers. The same
//! events are therefore emitted whether they were held in memory or are read from the log again.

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
/// The offset of the flags in the body of MariaDB's GTID event.
const MARIADB_FLAGS_OFFSET: usize = 12;
/// The flag of that event that stands for XA START.
const MARIADB_PREPARED_XA: u8 = 64;

/// The withheld part of a transaction.
#[derive(Debug)]
pub(super) struct WithheldEvents {
    /// The file and offset at which the transaction begins.
    pub(super) file: String,
    pub(super) offset: u64,
    /// The header of its first event, which identifies it when it is read again.
    pub(super) first_header: EventHeader,
    /// The number of the first record that is withheld, counted from 0.
    pub(super) first_withheld: u64,
    /// The numbers of records that were rolled back, ascending.
    pub(super) undone: Vec<Range<u64>>,
    /// The events with their numbers. `None`: they take too much memory, and are read again.
    pub(super) events: Option<Vec<(u64, Bytes)>>,
    /// The memory that `events` take.
    pub(super) bytes: usize,
}

impl WithheldEvents {
    pub(super) fn forget_events(&mut self) {
        self.events = None;
        self.bytes = 0;
    }

    /// Whether an event is emitted when the transaction commits.
    ///
    /// Statements have already been emitted where they stood; `with_statements` asks for them again. That includes those
    /// that were rolled back, because they may have written non-transactional tables.
    pub(super) fn is_emitted(&self, number: u64, event: &[u8], with_statements: bool) -> bool {
        let Ok((header, body)) = EventHeader::parse(event) else {
            return false;
        };
        if number < self.first_withheld {
            return false;
        }

        match event_kind::role(header.kind) {
            EventRole::Body => !self.is_undone(number) || header.kind == event_kind::TABLE_MAP,
            EventRole::Statement => {
                let text = QueryEvent::framing_word(&header, body).ok().flatten();
                with_statements && !text.is_some_and(is_framing)
            }
            _ => false,
        }
    }

    fn is_undone(&self, number: u64) -> bool {
        let index = self.undone.partition_point(|range| range.end <= number);
        self.undone
            .get(index)
            .is_some_and(|range| range.contains(&number))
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

/// A transaction whose rows are being withheld.
#[derive(Debug)]
struct OpenTransaction {
    withheld: WithheldEvents,
    savepoints: Savepoints,
    xid: Option<String>,
}

/// Tracks transaction outcomes, and withholds the rows of an XA transaction and those after a savepoint.
#[derive(Debug)]
pub(super) struct OutcomeTracker {
    /// How many bytes of one transaction are kept in memory.
    memory_budget: usize,
    /// The offset and the first event of the last transaction that began.
    begin: Option<(u64, EventHeader)>,
    /// The number of the current record in its transaction, counted from 0.
    number: u64,
    open: Option<Box<OpenTransaction>>,
}

/// The offset at which a transaction begins, given its first event and the position after that event.
pub(super) fn transaction_start(first: &EventHeader, position: &BinlogPosition) -> u64 {
    position.offset.saturating_sub(u64::from(first.size))
}

impl OutcomeTracker {
    pub(super) fn new(memory_budget: usize) -> Self {
        Self {
            memory_budget,
            begin: None,
            number: 0,
            open: None,
        }
    }

    /// The offset at which the last transaction began.
    pub(super) fn transaction_offset(&self) -> u64 {
        self.begin.map_or(0, |(offset, _)| offset)
    }

    /// Decides what to do with the next record. `position` is the one after it.
    #[inline]
    pub(super) fn accept(
        &mut self,
        record: &CapturedRecord,
        position: &BinlogPosition,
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
            self.begin = Some((transaction_start(&header, position), header));
            self.number = 0;
            if is_mariadb_xa_start(&header, body) {
                self.withhold(position)?;
            }
        }

        let role = event_kind::role(header.kind);
        if role == EventRole::Statement {
            let text = QueryEvent::framing_word(&header, body)?.unwrap_or_default();
            if let Some(action) = self.track_statement(text, position)? {
                return Ok(action);
            }
        }

        if flags.has(RecordFlags::TXN_LAST) {
            // The first byte of an XA_PREPARE event is set for XA COMMIT … ONE PHASE, which commits at once.
            let prepares = header.kind == event_kind::XA_PREPARE && body.first() == Some(&0);
            return self.end_transaction(prepares);
        }
        Ok(self.hold_if_withholding(record, role))
    }

    /// Keeps a copy of a row event or statement while rows are withheld, within the memory budget. Statements also pass.
    #[inline]
    fn hold_if_withholding(&mut self, record: &CapturedRecord, role: EventRole) -> RecordAction {
        let Some(open) = &mut self.open else {
            return RecordAction::Pass;
        };

        let withheld = &mut open.withheld;
        if let (EventRole::Body | EventRole::Statement, Some(events)) = (role, &mut withheld.events) {
            withheld.bytes += record.payload.len() + RECORD_OVERHEAD_BYTES;
            if withheld.bytes <= self.memory_budget {
                // A reference would keep alive the larger buffer that the payload is part of, outside the budget.
                events.push((self.number, Bytes::copy_from_slice(&record.payload)));
            } else {
                withheld.forget_events();
            }
        }

        if role == EventRole::Body {
            RecordAction::Withhold
        } else {
            RecordAction::Pass
        }
    }

    /// Tracks savepoint and XA statements. `None`: the record needs no special action.
    fn track_statement(
        &mut self,
        text: &[u8],
        position: &BinlogPosition,
    ) -> Result<Option<RecordAction>, EventError> {
        let text_after = |words: &str| {
            let rest = text.get(words.len()..).filter(|_| begins_with(text, words))?;
            Some(String::from_utf8_lossy(rest.trim_ascii()))
        };
        let number = self.number;

        if let Some(name) = text_after("SAVEPOINT") {
            self.withhold(position)?.savepoints.set(&unquoted(&name), number);
        } else if let Some(name) = text_after("ROLLBACK TO") {
            self.withhold(position)?
                .savepoints
                .roll_back(&unquoted(&name), number)?;
            return Ok(Some(RecordAction::Withhold));
        } else if begins_with(text, "XA START") || begins_with(text, "XA BEGIN") {
            self.withhold(position)?;
        } else if let Some(xid) = text_after("XA END") {
            self.withhold(position)?.xid = Some(xid.into_owned());
        } else if let Some(xid) = text_after("XA COMMIT") {
            if self.open.is_some() || number == 0 {
                return Err(EventError::unknown(
                    "an XA COMMIT that is not a transaction of its own",
                ));
            }
            return Ok(Some(RecordAction::Commit(xid.into_owned())));
        } else if let Some(xid) = text_after("XA ROLLBACK") {
            return Ok(Some(RecordAction::Rollback(xid.into_owned())));
        }
        Ok(None)
    }

    /// Withholds from the current record on, unless that has begun already.
    fn withhold(&mut self, position: &BinlogPosition) -> Result<&mut OpenTransaction, EventError> {
        let Some((offset, first_header)) = self.begin else {
            return Err(EventError::corrupt("a record outside of a transaction"));
        };
        let first_withheld = self.number;
        Ok(self.open.get_or_insert_with(|| {
            Box::new(OpenTransaction {
                withheld: WithheldEvents {
                    file: position.file.clone(),
                    offset,
                    first_header,
                    first_withheld,
                    undone: Vec::new(),
                    events: Some(Vec::new()),
                    bytes: 0,
                },
                savepoints: Savepoints::default(),
                xid: None,
            })
        }))
    }

    /// Ends the current transaction, which is committed unless it `prepares` an XA transaction.
    fn end_transaction(&mut self, prepares: bool) -> Result<RecordAction, EventError> {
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
        if prepares {
            Ok(RecordAction::Prepare(open.xid.ok_or_else(without_id)?, withheld))
        } else {
            Ok(RecordAction::Release(withheld))
        }
    }
}

/// Whether this is a GTID event with which MariaDB begins an XA transaction. It logs no XA START.
fn is_mariadb_xa_start(header: &EventHeader, body: &[u8]) -> bool {
    header.kind == event_kind::MARIADB_GTID
        && body
            .get(MARIADB_FLAGS_OFFSET)
            .is_some_and(|flags| flags & MARIADB_PREPARED_XA != 0)
}

/// Removes the quotes from a savepoint's name. Servers log it in UTF-8, whatever the client's character set.
fn unquoted(text: &str) -> String {
    let token = Tokens::new(text, ANSI_QUOTES).last();
    token
        .as_ref()
        .and_then(|token| token.name())
        .unwrap_or(text)
        .to_owned()
}
