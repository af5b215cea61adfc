//! Assembles pgoutput messages into change-log records. No I/O.

use std::collections::{BTreeMap, HashMap};

use bytes::{Bytes, BytesMut};
use oms_core::{
    CapturedRecord, EventCoordinates, Failure, LsnPosition, META_DATABASE, RecordFlags, TableName, codes,
};

use super::{
    coordinates::put_transaction,
    frame::{self, FieldReader, Truncation},
    slot::Redefinition,
};

/// A record is ended when it has so many bytes.
const RECORD_BYTES: usize = 256 << 10;
/// PostgreSQL counts from 2000-01-01.
pub(super) const EPOCH_US: i64 = 946_684_800_000_000;

/// Maps a relation's OID to the table whose rows it holds, and to the relations that may hold that table's rows now.
pub(super) type TableLookup<'t> = &'t dyn Fn(u32) -> Option<(TableName, Vec<u32>)>;

struct OpenTransaction {
    /// Where the transaction's commit record begins.
    lsn: u64,
    time_us: i64,
    origin: Option<Bytes>,
    /// The event coordinates, if they are stored.
    coordinates: Option<EventCoordinates>,
    /// The parts that are ended. Each TRUNCATE ends one of rows and one of its own.
    parts: u32,
    /// Whether the present part has frames, and whether a record of it was given.
    is_open: bool,
    is_begun: bool,
}

struct RelationDescription {
    frame: Vec<u8>,
    /// The last part that has it.
    part: u64,
}

/// Builds records deterministically: equal messages yield equal transactions at equal positions. Transactions without
/// changes yield nothing.
pub(super) struct RecordAssembler {
    /// The last position that was given.
    last: LsnPosition,
    transaction: Option<OpenTransaction>,
    relations: HashMap<u32, RelationDescription>,
    /// Counts the parts of all transactions.
    part: u64,
    payload: BytesMut,
    redefinitions: Vec<Redefinition>,
    pub(super) records: Vec<CapturedRecord>,
    /// Whether records hold transaction ids and the LSN of each change.
    pub(super) with_coordinates: bool,
    /// The LSN of the message that is taken next.
    pub(super) message_lsn: u64,
    /// The LSN after the last commit; at first, where capture began.
    last_commit: u64,
}

impl RecordAssembler {
    pub(super) fn new(from: LsnPosition) -> Self {
        Self {
            last: from,
            transaction: None,
            relations: HashMap::new(),
            part: 0,
            payload: BytesMut::new(),
            redefinitions: Vec::new(),
            records: Vec::new(),
            with_coordinates: false,
            message_lsn: 0,
            last_commit: from.lsn,
        }
    }

    /// The LSN of the commit of the transaction that is being received.
    pub(super) fn pending_commit_lsn(&self) -> Option<u64> {
        self.transaction.as_ref().map(|transaction| transaction.lsn)
    }

    /// Redefinitions go before the next change or heartbeat.
    pub(super) fn queue_redefinitions(&mut self, redefinitions: Vec<Redefinition>) {
        self.redefinitions.extend(redefinitions);
    }

    /// Between transactions: all that commit before this LSN have been taken.
    pub(super) fn heartbeat(&mut self, lsn: u64, time_us: i64) {
        let advances = lsn > self.last.lsn;
        if advances {
            self.last = LsnPosition {
                lsn,
                part: 0,
                ..self.last
            };
        }
        let mut flags = RecordFlags::HEARTBEAT;
        // Heartbeats have no payload, and other records need a position of their own.
        if advances && !self.redefinitions.is_empty() {
            self.put_redefinitions();
            flags = RecordFlags::TXN_FIRST | RecordFlags::TXN_LAST;
        }
        self.emit(flags, time_us, Some(self.last));
    }

    pub(super) fn take(&mut self, message: &Bytes, table_of: TableLookup<'_>) -> Result<(), Failure> {
        let (&tag, body) = message.split_first().unwrap_or((&0, &[]));
        if let (frame::INSERT | frame::UPDATE | frame::DELETE | b'T', Some(transaction), Some(proof)) =
            (tag, &self.transaction, &mut self.last.proof.0)
        {
            (proof.since, proof.committed_us) = (transaction.lsn, Some(transaction.time_us));
        }
        let taken = match tag {
            b'B' => self.begin(FieldReader(body)),
            b'C' => self.commit(FieldReader(body)),
            b'O' => self.transaction.as_mut().and_then(|transaction| {
                let mut fields = FieldReader(body);
                let (lsn, name) = (fields.u64()?, fields.name()?);
                transaction.origin = Some(Bytes::copy_from_slice(name.as_bytes()));
                if let Some(at) = &mut transaction.coordinates {
                    at.origin = Some((name.to_owned(), lsn));
                }
                Some(())
            }),
            b'R' => return self.relation(body, table_of),
            // The name of a type; the catalogue says more.
            b'Y' => Some(()),
            frame::INSERT | frame::UPDATE | frame::DELETE => self.change(tag, body),
            b'T' => self.truncate(FieldReader(body), table_of),
            _ => {
                return Err(Failure::new(
                    codes::src::UNKNOWN_EVENT,
                    format!("message {tag} of pgoutput after {}", self.last),
                ));
            }
        };
        taken.ok_or_else(|| self.corrupt(tag))
    }

    fn corrupt(&self, tag: u8) -> Failure {
        Failure::new(
            codes::src::CORRUPT_EVENT,
            format!("message {:?} of pgoutput after {}", char::from(tag), self.last),
        )
    }

    fn begin(&mut self, mut fields: FieldReader<'_>) -> Option<()> {
        let (lsn, time_us) = (
            fields.u64()?,
            fields.u64()?.cast_signed().saturating_add(EPOCH_US),
        );
        let transaction = OpenTransaction {
            lsn,
            time_us,
            origin: None,
            coordinates: self.with_coordinates.then(|| EventCoordinates {
                time_us,
                begin_offset: self.message_lsn,
                xid: fields.u32(),
                previous_commit: Some(self.last_commit),
                ..EventCoordinates::default()
            }),
            parts: 0,
            is_open: false,
            is_begun: false,
        };
        (lsn >= self.last.lsn && self.transaction.replace(transaction).is_none()).then_some(())
    }

    fn commit(&mut self, mut fields: FieldReader<'_>) -> Option<()> {
        let (_flags, lsn, end) = (fields.byte()?, fields.u64()?, fields.u64()?);
        (self.pending_commit_lsn() == Some(lsn) && end > lsn).then_some(())?;
        self.end_part(LsnPosition {
            lsn: end,
            part: 0,
            ..self.last
        });
        self.transaction = None;
        self.last_commit = end;
        Some(())
    }

    fn relation(&mut self, body: &[u8], table_of: TableLookup<'_>) -> Result<(), Failure> {
        let mut fields = FieldReader(body);
        let (Some(oid), Some(schema), Some(name)) = (fields.u32(), fields.name(), fields.name()) else {
            return Err(self.corrupt(b'R'));
        };
        let own = TableName::new(schema, name);
        let table = match table_of(oid) {
            Some((table, _)) => table,
            None if schema == META_DATABASE => own,
            None => {
                return Err(Failure::new(
                    codes::src::UNKNOWN_EVENT,
                    format!(
                        "changes of {own} after {}, which belongs to no table of the project: a partition that was dropped before it was seen, or a table that was added to the publication",
                        self.last
                    ),
                ));
            }
        };
        let frame = [
            table.database.as_bytes(),
            &[0],
            table.table.as_bytes(),
            &[0],
            body,
        ]
        .concat();
        self.relations.insert(oid, RelationDescription { frame, part: 0 });
        Ok(())
    }

    /// The position after so many further parts of the transaction.
    fn position_after(&self, parts: u32) -> Option<LsnPosition> {
        let transaction = self.transaction.as_ref()?;
        Some(LsnPosition {
            lsn: transaction.lsn,
            part: transaction.parts.checked_add(parts)?,
            ..self.last
        })
    }

    fn change(&mut self, tag: u8, body: &[u8]) -> Option<()> {
        // A capture that begins within a transaction is sent all of it.
        if self.position_after(1)? <= self.last {
            return Some(());
        }
        let transaction = self.transaction.as_mut()?;
        if !std::mem::replace(&mut transaction.is_open, true) {
            self.part += 1;
            frame::put(&mut self.payload, frame::BEGIN, &transaction.lsn.to_be_bytes());
            if let Some(origin) = &transaction.origin {
                frame::put(&mut self.payload, frame::ORIGIN, origin);
            }
            if let Some(at) = &transaction.coordinates {
                put_transaction(&mut self.payload, at);
            }
        }
        if self.payload.len() >= RECORD_BYTES {
            let first = !std::mem::replace(&mut transaction.is_begun, true);
            let time_us = transaction.time_us;
            self.emit(
                if first {
                    RecordFlags::TXN_FIRST
                } else {
                    RecordFlags::NONE
                },
                time_us,
                None,
            );
        }
        self.put_redefinitions();
        let described = self.relations.get_mut(&FieldReader(body).u32()?)?;
        if std::mem::replace(&mut described.part, self.part) != self.part {
            frame::put(&mut self.payload, frame::RELATION, &described.frame);
        }
        if self.with_coordinates {
            frame::put(&mut self.payload, frame::LSN, &self.message_lsn.to_be_bytes());
        }
        frame::put(&mut self.payload, tag, body);
        Some(())
    }

    /// Statements stand between transactions, so TRUNCATE divides its own.
    fn truncate(&mut self, mut fields: FieldReader<'_>, table_of: TableLookup<'_>) -> Option<()> {
        let (count, _options) = (fields.u32()?, fields.byte()?);
        let mut left: BTreeMap<TableName, Vec<u32>> = BTreeMap::new();
        for _ in 0..count {
            let relation = fields.u32()?;
            if let Some((table, leaves)) = table_of(relation) {
                left.entry(table)
                    .or_insert(leaves)
                    .retain(|leaf| *leaf != relation);
            }
        }
        let mut truncation = Truncation::default();
        for (table, left) in left {
            if left.is_empty() {
                &mut truncation.tables
            } else {
                &mut truncation.partly
            }
            .push(table);
        }
        let (rows_end, end) = (self.position_after(1)?, self.position_after(2)?);
        self.end_part(rows_end);
        let transaction = self.transaction.as_mut()?;
        transaction.parts = end.part;
        let time_us = transaction.time_us;
        if end > self.last {
            self.put_redefinitions();
            if let Some(at) = self
                .transaction
                .as_ref()
                .and_then(|open| open.coordinates.as_ref())
            {
                put_transaction(&mut self.payload, at);
                frame::put(&mut self.payload, frame::LSN, &self.message_lsn.to_be_bytes());
            }
            frame::put_json(&mut self.payload, frame::TRUNCATE, &truncation);
            self.emit(RecordFlags::TXN_FIRST | RecordFlags::TXN_LAST, time_us, Some(end));
        }
        Some(())
    }

    fn end_part(&mut self, end: LsnPosition) {
        let Some(transaction) = self
            .transaction
            .as_mut()
            .filter(|transaction| transaction.is_open)
        else {
            return;
        };
        let first = if transaction.is_begun {
            RecordFlags::NONE
        } else {
            RecordFlags::TXN_FIRST
        };
        (transaction.is_open, transaction.is_begun) = (false, false);
        let time_us = transaction.time_us;
        self.emit(first | RecordFlags::TXN_LAST, time_us, Some(end));
    }

    fn put_redefinitions(&mut self) {
        for redefinition in self.redefinitions.drain(..) {
            frame::put_json(&mut self.payload, frame::REDEFINITION, &redefinition);
        }
    }

    fn emit(&mut self, flags: RecordFlags, source_time_us: i64, position: Option<LsnPosition>) {
        self.last = position.unwrap_or(self.last);
        self.records.push(CapturedRecord {
            flags,
            source_time_us,
            position: position.map(Into::into),
            payload: self.payload.split().freeze(),
        });
    }
}
