//! Turns the events of a dump into records: finds transaction boundaries, tracks positions, verifies checksums. Pure.
//!
//! Only the last record of a transaction, and a heartbeat between transactions, carry a position. A GTID is added to the
//! position only when its transaction has ended. A dump that resumes from any emitted position therefore begins with a
//! whole transaction, and skips none.
//!
//! A transaction that the log shows as rolled back, or that a new file cuts off, ends in `TXN_ABORT` and has no position.
//! A wrong checksum, an incident, an event out of order, and an unknown event that is not marked as ignorable are errors,
//! because passing over them could lose rows.

use std::collections::VecDeque;

use bytes::Bytes;
use oms_core::{BinlogPosition, CapturedRecord, Failure, Gtid, GtidState, Position, RecordFlags, codes};
use uuid::Uuid;

use super::{
    bytes_reader::BytesReader,
    event::{
        checksum::{self, CHECKSUM_LENGTH},
        error::EventError,
        event_header::{EventHeader, FLAG_IGNORABLE, HEADER_LENGTH, KIND_OFFSET},
        event_kind::{self, EventRole},
        format_description::FormatDescription,
        gtid_event::GtidEvent,
        query_event::{QueryEvent, begins_with, ends_in_rollback, is_word},
    },
    outcome::transaction_start,
    sampler::TransactionSampler,
};

/// Follows the events of one dump connection and turns them into records.
///
/// A record's payload is the event with its header and without its checksum, which was verified.
/// The size in the header still counts the checksum. Events that the server generates for the connection
/// are context or heartbeats and never part of a transaction.
#[derive(Debug)]
pub struct LogFollower {
    position: BinlogPosition,
    /// The requested start of the dump, if that is a position in this server's files.
    requested_start: Option<BinlogPosition>,
    /// The events of the current file end with a checksum.
    has_checksums: bool,
    has_format_description: bool,
    phase: TransactionPhase,
    /// The GTID event of the current transaction.
    gtid_event: Option<GtidEvent>,
    sampler: Option<TransactionSampler>,
}

/// Where the follower stands in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionPhase {
    /// Between two transactions.
    Between,
    /// In a transaction without BEGIN so far, which may turn out to be a single statement.
    Begun,
    /// After BEGIN.
    Inside,
}

impl LogFollower {
    /// Starts after a position, which lies between transactions. Its server is the one followed.
    pub fn new(from: BinlogPosition) -> Self {
        Self {
            position: from,
            requested_start: None,
            has_checksums: false,
            has_format_description: false,
            phase: TransactionPhase::Between,
            gtid_event: None,
            sampler: None,
        }
    }

    /// Notes that the start is a position in the files of the server that is followed.
    ///
    /// A dump by GTID begins at the head of a file and skips the transactions that the reader has. The heartbeats of some
    /// servers (MySQL 5.6) report the offset of the last event that was sent, which then lies before the start. Until the
    /// next transaction arrives, such heartbeats are given the start position.
    pub fn resumed(mut self) -> Self {
        self.requested_start = Some(self.position.clone());
        self
    }

    /// The position after the last event. Its [`BinlogPosition::gtid`] holds only complete transactions.
    pub fn place(&self) -> &BinlogPosition {
        &self.position
    }

    /// Whether no transaction is open.
    pub fn is_between_transactions(&self) -> bool {
        self.phase == TransactionPhase::Between
    }

    /// Takes the next event of the dump, as sent, and appends its records to `out`.
    ///
    /// `now_us` is the source's time now, for heartbeats, which carry none.
    ///
    /// # Errors
    /// `OMS-SRC-0009` for events that are not known, `OMS-SRC-0010` for damaged ones,
    /// `OMS-SRC-0008` where the server notes that it lost events. All name file and offset.
    pub fn accept(
        &mut self,
        event: Bytes,
        now_us: i64,
        out: &mut VecDeque<CapturedRecord>,
    ) -> Result<(), Failure> {
        let kind = event.get(KIND_OFFSET).copied().unwrap_or_default();
        self.accept_event(event, now_us, out)
            .map_err(|e| e.at(format_args!("event of type {kind} after {}", self.position)))
    }

    fn accept_event(
        &mut self,
        mut event: Bytes,
        now_us: i64,
        out: &mut VecDeque<CapturedRecord>,
    ) -> Result<(), EventError> {
        let (header, _) = EventHeader::parse(&event)?;
        if u32::try_from(event.len()) != Ok(header.size) {
            return Err(EventError::corrupt(format!(
                "{} bytes came for an event of {}",
                event.len(),
                header.size
            )));
        }

        let role = event_kind::role(header.kind);
        self.strip_checksum(&header, role, &mut event)?;

        let body = event.get(HEADER_LENGTH..).unwrap_or_default();
        match role {
            EventRole::Unknown => self.skip_if_ignorable(&header),
            EventRole::Heartbeat => {
                self.advance_by_heartbeat(&header, body)?;
                if self.phase == TransactionPhase::Between {
                    out.push_back(self.heartbeat_record(now_us));
                }
                Ok(())
            }
            EventRole::Context => {
                self.apply_context_event(&header, body, out)?;
                let source_time_us = match header.timestamp {
                    0 => now_us,
                    seconds => i64::from(seconds) * 1_000_000,
                };
                out.push_back(CapturedRecord {
                    flags: RecordFlags::CONTEXT,
                    source_time_us,
                    position: None,
                    payload: event,
                });
                Ok(())
            }
            _ => self.accept_transaction_event(&header, role, event, out),
        }
    }

    /// Skips an event of an unknown type, if the server allows that.
    fn skip_if_ignorable(&mut self, header: &EventHeader) -> Result<(), EventError> {
        if header.flags & FLAG_IGNORABLE != 0 || header.kind == event_kind::IGNORABLE {
            self.advance(header);
            return Ok(());
        }
        Err(EventError::unknown(format!(
            "events of type {} are not known",
            header.kind
        )))
    }

    /// Appends the record of an event that is neither context nor a heartbeat.
    #[inline]
    fn accept_transaction_event(
        &mut self,
        header: &EventHeader,
        role: EventRole,
        mut event: Bytes,
        out: &mut VecDeque<CapturedRecord>,
    ) -> Result<(), EventError> {
        if !self.has_format_description {
            return Err(EventError::corrupt("an event came before the format description"));
        }
        if header.is_artificial() {
            return Err(EventError::unknown(format!(
                "an artificial event of type {}",
                header.kind
            )));
        }

        self.advance(header);
        let body = event.get(HEADER_LENGTH..).unwrap_or_default();
        let Some(flags) = self.track_boundaries(header, role, body)? else {
            return Ok(());
        };

        // The proof and the GTID are updated before the position is copied, so that it covers its own transaction.
        self.update_proof(header, flags, &event);
        let mut source_time_us = i64::from(header.timestamp) * 1_000_000;
        let mut position = None;
        if flags.has(RecordFlags::TXN_LAST) {
            let committed_us = self
                .gtid_event
                .as_ref()
                .and_then(|gtid_event| gtid_event.committed_us);
            if let Some(us) = committed_us.filter(|us| *us > 0) {
                source_time_us = us;
            }
            self.finish_transaction();
            position = Some(self.current_position());
        } else if flags.has(RecordFlags::TXN_ABORT) {
            self.finish_transaction();
            event = Bytes::new();
        }

        // The event is moved, because a clone would update a reference count for every event of the log.
        out.push_back(CapturedRecord {
            flags,
            source_time_us,
            position,
            payload: event,
        });
        Ok(())
    }

    /// Finds whether an event begins or ends a transaction, and returns the flags of its record. `None`: it has no record.
    #[inline]
    fn track_boundaries(
        &mut self,
        header: &EventHeader,
        role: EventRole,
        body: &[u8],
    ) -> Result<Option<RecordFlags>, EventError> {
        let flags = match role {
            EventRole::Gtid => {
                if self.phase != TransactionPhase::Between {
                    return Err(EventError::corrupt("a transaction begins inside another"));
                }
                let gtid_event = GtidEvent::parse(header, body)?;
                self.phase = if gtid_event.begins {
                    TransactionPhase::Inside
                } else {
                    TransactionPhase::Begun
                };
                self.gtid_event = Some(gtid_event);
                RecordFlags::TXN_FIRST
            }
            EventRole::Statement => {
                let text = QueryEvent::framing_word(header, body)?;
                self.track_statement(text.unwrap_or_default())?
            }

            EventRole::End if self.phase == TransactionPhase::Between => {
                return Err(EventError::corrupt("a transaction ends that did not begin"));
            }
            EventRole::WholeTransaction if self.phase != TransactionPhase::Begun => {
                return Err(EventError::corrupt(
                    "a transaction payload without its GTID event",
                ));
            }
            EventRole::End | EventRole::WholeTransaction => RecordFlags::TXN_LAST,

            EventRole::StatementInput if self.phase == TransactionPhase::Between => {
                self.phase = TransactionPhase::Begun;
                RecordFlags::TXN_FIRST
            }
            EventRole::Body if self.phase == TransactionPhase::Between => {
                // Only the informational copy of a statement's text may come before BEGIN.
                return match header.kind {
                    event_kind::ROWS_QUERY | event_kind::MARIADB_ANNOTATE_ROWS => Ok(None),
                    _ => Err(EventError::corrupt("rows outside of a transaction")),
                };
            }
            EventRole::Incident => {
                return Err(EventError::with_code(
                    codes::src::LOG_PURGED,
                    "the server notes here that events were lost, so the log has a gap",
                ));
            }
            _ => RecordFlags::default(),
        };
        Ok(Some(flags))
    }

    /// Checksums each transaction, which then serves as the continuity proof of the positions after it.
    fn update_proof(&mut self, header: &EventHeader, flags: RecordFlags, event: &[u8]) {
        if flags.has(RecordFlags::TXN_FIRST) {
            let file = self.position.file_number().filter(|_| header.end != 0);
            self.sampler =
                file.map(|file| TransactionSampler::new(file, transaction_start(header, &self.position)));
        }
        if let Some(sampler) = &mut self.sampler {
            sampler.add(event);
        }
        if flags.has(RecordFlags::TXN_LAST) {
            self.position.proof.0.get_or_insert_default().last =
                self.sampler.take().map(|sampler| sampler.sample);
        }
    }

    /// Moves to an offset in a file. The proof's creation time belongs to the current file, so it is dropped with it.
    fn move_to(&mut self, file: String, offset: u64) {
        if let Some(proof) = self
            .position
            .proof
            .0
            .as_mut()
            .filter(|_| file != self.position.file)
        {
            proof.created = None;
        }
        self.position.file = file;
        self.position.offset = offset;
    }

    /// Verifies and removes the event's checksum.
    ///
    /// Events in the file have one if the format description says so. Events that the server generates have one if the
    /// connection asked for it, whatever the file says, so theirs is recognised by being correct.
    fn strip_checksum(
        &mut self,
        header: &EventHeader,
        role: EventRole,
        event: &mut Bytes,
    ) -> Result<(), EventError> {
        if header.kind == event_kind::FORMAT_DESCRIPTION {
            let body = event.get(HEADER_LENGTH..).unwrap_or_default();
            let description = FormatDescription::parse(body)?;
            self.has_checksums = description.checksums;
            self.has_format_description = true;
            if description.checksums && !header.is_artificial() && !checksum::matches(event) {
                return Err(EventError::corrupt(
                    "the checksum of the format description is wrong",
                ));
            }
            event.truncate(event.len().saturating_sub(description.trailer));
            return Ok(());
        }

        // A missing end position marks only a context event as generated: from MariaDB 11.4 on, the events inside a
        // transaction have none either.
        let is_outside_file = header.end == 0 && role == EventRole::Context;
        let is_generated = header.is_artificial() || is_outside_file || role == EventRole::Heartbeat;
        if is_generated {
            if checksum::matches(event) {
                event.truncate(event.len() - CHECKSUM_LENGTH);
            }
            return Ok(());
        }

        if self.has_checksums {
            checksum::verify_and_strip(event)?;
        }
        Ok(())
    }

    /// Moves after the event. Headers hold only the low 32 bits of the offset.
    fn advance(&mut self, header: &EventHeader) {
        if header.end == 0 || header.is_artificial() {
            return;
        }
        self.position.offset = unwrap_offset(self.position.offset, header.end);
    }

    /// Builds a heartbeat at the current position, which must be between transactions.
    pub(super) fn heartbeat_record(&self, now_us: i64) -> CapturedRecord {
        CapturedRecord {
            flags: RecordFlags::HEARTBEAT,
            source_time_us: now_us,
            position: Some(self.boundary_position()),
            payload: Bytes::new(),
        }
    }

    /// Moves to the position that a heartbeat reports, unless a transaction is open. Within a file it never moves back.
    fn advance_by_heartbeat(&mut self, header: &EventHeader, body: &[u8]) -> Result<(), EventError> {
        let (file, offset) = if header.kind == event_kind::HEARTBEAT_V2 {
            parse_heartbeat_v2(body)?
        } else {
            let base = if body == self.position.file.as_bytes() {
                self.position.offset
            } else {
                0
            };
            (body, unwrap_offset(base, header.end))
        };
        let file = file_name(file)?;

        if self.phase != TransactionPhase::Between {
            return Ok(());
        }
        if file == self.position.file {
            self.position.offset = self.position.offset.max(offset);
        } else if offset != 0 {
            self.move_to(file, offset);
        }
        Ok(())
    }

    /// Updates the position for a context event, and aborts a transaction that a new file cuts off.
    fn apply_context_event(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        out: &mut VecDeque<CapturedRecord>,
    ) -> Result<(), EventError> {
        let starts_file = header.kind == event_kind::FORMAT_DESCRIPTION && header.end != 0;
        if self.phase != TransactionPhase::Between && (starts_file || header.kind == event_kind::ROTATE) {
            // The server died while it wrote the transaction.
            self.finish_transaction();
            out.push_back(CapturedRecord {
                flags: RecordFlags::TXN_ABORT,
                source_time_us: i64::from(header.timestamp) * 1_000_000,
                position: None,
                payload: Bytes::new(),
            });
        }

        if header.kind == event_kind::FORMAT_DESCRIPTION && header.timestamp != 0 {
            self.position.proof.0.get_or_insert_default().created = Some(header.timestamp);
        }
        if header.kind == event_kind::ROTATE {
            return self.rotate(body);
        }

        // A dump that starts within a file is first sent that file's format description, which must not move the position.
        // MySQL clears its end offset, but OceanBase's Binlog Service leaves the one that it has in the file.
        if header.kind != event_kind::FORMAT_DESCRIPTION || u64::from(header.end) > self.position.offset {
            self.advance(header);
        }
        Ok(())
    }

    /// Moves to the file and offset that a ROTATE event names.
    fn rotate(&mut self, body: &[u8]) -> Result<(), EventError> {
        let mut reader = BytesReader::new(body);
        let offset = reader.u64()?;
        let file = file_name(reader.rest())?;
        if offset < 4 {
            return Err(EventError::corrupt(format!("rotation to offset {offset}")));
        }
        self.move_to(file, offset);
        Ok(())
    }

    /// Finds whether a statement begins or ends a transaction, and returns the flags of its record.
    fn track_statement(&mut self, text: &[u8]) -> Result<RecordFlags, EventError> {
        let begins = is_word(text, "BEGIN") || begins_with(text, "XA START") || begins_with(text, "XA BEGIN");
        match self.phase {
            TransactionPhase::Between if begins => {
                self.phase = TransactionPhase::Inside;
                Ok(RecordFlags::TXN_FIRST)
            }
            TransactionPhase::Between if is_word(text, "COMMIT") || is_word(text, "ROLLBACK") => {
                Err(EventError::corrupt("a transaction ends that did not begin"))
            }
            TransactionPhase::Between => Ok(RecordFlags::TXN_FIRST.with(RecordFlags::TXN_LAST)),

            TransactionPhase::Begun if begins => {
                self.phase = TransactionPhase::Inside;
                Ok(RecordFlags::default())
            }
            TransactionPhase::Begun => Ok(RecordFlags::TXN_LAST),

            TransactionPhase::Inside if is_word(text, "COMMIT") => Ok(RecordFlags::TXN_LAST),
            TransactionPhase::Inside if ends_in_rollback(text) => Ok(RecordFlags::TXN_ABORT),
            TransactionPhase::Inside => Ok(RecordFlags::default()),
        }
    }

    /// Ends the transaction, and adds its GTID to the position.
    fn finish_transaction(&mut self) {
        self.phase = TransactionPhase::Between;
        let Some(gtid_event) = self.gtid_event.take() else {
            return;
        };

        match gtid_event.gtid {
            Some(Gtid::Mysql { server, tag, number }) => {
                if let GtidState::Mysql(set) = &mut self.position.gtid {
                    set.insert(
                        server.hyphenated().encode_lower(&mut Uuid::encode_buffer()),
                        &tag,
                        number,
                    );
                }
            }
            // The GTID set cannot record this transaction, so a dump must no longer be requested by that set.
            None | Some(Gtid::OceanBase { .. }) => self.position.gtid = GtidState::None,
            Some(Gtid::MariaDb {
                domain,
                server,
                sequence,
            }) => {
                if let GtidState::MariaDb(position) = &mut self.position.gtid {
                    position.set(domain, server, sequence);
                }
            }
        }
    }

    fn current_position(&self) -> Position {
        Position::from(self.position.clone())
    }

    /// The position between two transactions, which never lies before the start.
    fn boundary_position(&self) -> Position {
        match &self.requested_start {
            Some(start) if start.gtid == self.position.gtid && self.position < *start => {
                Position::from(start.clone())
            }
            _ => self.current_position(),
        }
    }
}

/// The first offset at or after `base` whose low 32 bits are `low`.
fn unwrap_offset(base: u64, low: u32) -> u64 {
    let same_high = base & !0xffff_ffff | u64::from(low);
    if same_high < base {
        same_high + (1 << 32)
    } else {
        same_high
    }
}

/// Reads the file name and the offset from the body of a HEARTBEAT_V2 event.
fn parse_heartbeat_v2(body: &[u8]) -> Result<(&[u8], u64), EventError> {
    const FIELD_END: u64 = 0;
    const FIELD_FILE: u64 = 1;
    const FIELD_OFFSET: u64 = 2;

    let mut reader = BytesReader::new(body);
    let mut file = None;
    let mut offset = None;
    while !reader.is_empty() {
        let field = reader.lenenc()?;
        if field == FIELD_END {
            break;
        }
        let value = reader.lenenc_bytes()?;
        match field {
            FIELD_FILE => file = Some(value),
            FIELD_OFFSET => offset = Some(BytesReader::new(value).lenenc()?),
            _ => {}
        }
    }

    file.zip(offset)
        .ok_or_else(|| EventError::corrupt("heartbeat without position"))
}

fn file_name(bytes: &[u8]) -> Result<String, EventError> {
    match std::str::from_utf8(bytes) {
        Ok(name) if !name.is_empty() && !name.contains(char::is_control) => Ok(name.to_owned()),
        _ => Err(EventError::corrupt("the name of the log file is not readable")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ARTIFICIAL: u16 = 0x20;

    fn event(kind: u8, end: u32, flags: u16, body: &[u8]) -> Bytes {
        let mut event = vec![0; 4];
        event.push(kind);
        event.extend(1u32.to_le_bytes());
        event.extend((HEADER_LENGTH as u32 + body.len() as u32).to_le_bytes());
        event.extend(end.to_le_bytes());
        event.extend(flags.to_le_bytes());
        event.extend(body);
        event.into()
    }

    fn rests(follower: &mut LogFollower, events: &[Bytes]) -> Vec<u64> {
        let mut out = VecDeque::new();
        for event in events {
            follower.accept(event.clone(), 0, &mut out).unwrap();
        }
        let offset = |r: CapturedRecord| match r.position {
            Some(Position::Binlog(p)) => Some(p.offset),
            _ => None,
        };
        out.into_iter().filter_map(offset).collect()
    }

    #[test]
    fn an_event_without_an_end_position_is_held_to_its_checksum() {
        const WRITE_ROWS_V1: u8 = 23;
        let mut intact = event(WRITE_ROWS_V1, 0, 0, b"some rows....").to_vec();
        let summed = intact.len() - CHECKSUM_LENGTH;
        let sum = crc32fast::hash(&intact[..summed]);
        intact[summed..].copy_from_slice(&sum.to_le_bytes());
        let mut damaged = intact.clone();
        damaged[HEADER_LENGTH] ^= 1;

        let mut follower = LogFollower::new(BinlogPosition {
            server: "s".into(),
            file: "log.000001".into(),
            offset: 4,
            gtid: GtidState::None,
            proof: oms_core::ContinuityProof::default(),
        });
        follower.has_format_description = true;
        follower.has_checksums = true;
        follower.phase = TransactionPhase::Inside;
        let mut out = VecDeque::new();
        follower.accept(intact.into(), 0, &mut out).unwrap();
        assert_eq!(out[0].payload.len(), summed);
        let failure = follower.accept(damaged.into(), 0, &mut out).unwrap_err();
        assert_eq!(failure.code(), codes::src::CORRUPT_EVENT);
    }

    /// In heartbeats, MySQL 5.6 reports the offset of the last event that it sent, not of those it skipped.
    #[test]
    fn heartbeats_do_not_go_back_behind_the_start() {
        let file = b"log.000007";
        let head = [&4u64.to_le_bytes()[..], file].concat();
        let events = [
            event(event_kind::ROTATE, 0, ARTIFICIAL, &head),
            event(event_kind::HEARTBEAT, 199, 0, file),
            event(event_kind::HEARTBEAT, 2_000, 0, file),
        ];
        let start = BinlogPosition {
            server: "s".into(),
            file: "log.000007".into(),
            offset: 1_000,
            gtid: GtidState::Mysql("6f6d736e-6f64-4500-8000-000000000001:1-5".parse().unwrap()),
            proof: oms_core::ContinuityProof::default(),
        };
        let mut here = LogFollower::new(start.clone()).resumed();
        assert_eq!(rests(&mut here, &events), [1_000, 2_000]);
        // A place in the files of another server says nothing about those of this one.
        let mut elsewhere = LogFollower::new(start);
        assert_eq!(rests(&mut elsewhere, &events), [199, 2_000]);
    }
}
