//! Begins and ends the decoder's transactions.
//!
//! `Begin` is emitted with the first row of the project, or else just before `Commit`. So a transaction has both whether or
//! not it concerns the project, and the number of commits does not depend on the project's tables. The exception is a
//! transaction that is a single statement, which becomes DDL or a heartbeat. In every case the last event carries the
//! position after the transaction.

use std::iter::once_with;

use oms_core::{CapturedRecord, DdlContext, EventCoordinates, Failure, Gtid, LogEvent, LoggedDdl, Position};

use super::{BinlogDecoder, no_position};
use crate::capture::{
    bytes_reader::BytesReader,
    event::{error::EventError, event_header::EventHeader, event_kind},
    statement::effects::IndirectWrites,
};

/// How many table maps are kept for the next transaction.
const KEPT_TABLE_MAPS: usize = 4096;

/// The transaction that is being decoded.
#[derive(Debug, Default)]
pub(super) struct OpenTransaction {
    pub(super) id: Option<Gtid>,
    /// `Begin` has been emitted.
    pub(super) begun: bool,
    /// The transaction has the loop-prevention marker of this topology, so its rows are left out.
    pub(super) is_own: bool,
    /// The transaction changed rows of the project that are left out.
    pub(super) left_out: bool,
    /// The indirect writes that the capture recorded for the next statement.
    pub(super) effects: Option<Box<IndirectWrites>>,
    /// The transaction's only statement, if it consists of one.
    pub(super) statement: Option<Box<LoggedStatement>>,
}

/// A statement that is a transaction of its own.
#[derive(Debug)]
pub(super) struct LoggedStatement {
    /// The statement is emitted as DDL. Otherwise it becomes a heartbeat.
    pub(super) is_ddl: bool,
    pub(super) database: String,
    pub(super) text: String,
    pub(super) context: DdlContext,
}

impl LoggedStatement {
    fn into_event(self, position: Position, source_time_us: i64) -> LogEvent {
        if !self.is_ddl {
            return LogEvent::Heartbeat {
                position,
                source_time_us,
            };
        }
        LogEvent::Ddl(Box::new(LoggedDdl {
            database: self.database,
            statement: self.text,
            position,
            source_time_us,
            context: self.context,
        }))
    }
}

impl BinlogDecoder {
    pub(super) fn begin_transaction(&mut self) {
        self.transaction_number += 1;
        self.open = Some(OpenTransaction::default());
        if let Some(coordinates) = &mut self.coordinates {
            *coordinates = EventCoordinates::default();
        }
        if self.table_maps.len() > KEPT_TABLE_MAPS {
            self.table_maps.clear();
        }
    }

    /// Refuses a transaction that has emitted rows and is only prepared, because it may still be rolled back.
    pub(super) fn check_not_prepared(&mut self, header: &EventHeader, body: &[u8]) -> Result<(), EventError> {
        if header.kind != event_kind::XA_PREPARE {
            return Ok(());
        }
        let one_phase = BytesReader::new(body).u8()? != 0;
        match &self.open {
            // A capture moves the rows to the commit. They are still here in a file and in the change log of an older version.
            Some(open) if open.begun && !one_phase => Err(EventError::unknown(
                "the rows of a prepared XA transaction were captured by an older version, which cannot tell whether \
                 it was committed",
            )),
            _ => Ok(()),
        }
    }

    /// Emits the end of the open transaction, with the position of its last record.
    pub(super) fn finish_transaction(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), Failure> {
        let position = record
            .position
            .clone()
            .ok_or_else(|| no_position(&self.last_position))?;
        let source_time_us = record.source_time_us;
        self.last_position.clone_from(&position);

        // The fast path, for a transaction with rows: its state is dropped in place instead of being moved out.
        if self.open.as_ref().is_some_and(|open| open.begun && !open.is_own) {
            self.open = None;
            out.extend(once_with(|| LogEvent::Commit {
                position,
                source_time_us,
            }));
            return Ok(());
        }

        let open = self.open.take().unwrap_or_default();
        if let Some(own) = self.own_writes.as_ref().filter(|_| open.is_own) {
            own.count(open.left_out);
        }

        if let Some(logged) = open.statement
            && !open.begun
        {
            out.push(logged.into_event(position, source_time_us));
            return Ok(());
        }

        if !open.begun {
            out.push(LogEvent::Begin { id: open.id });
        }
        out.push(LogEvent::Commit {
            position,
            source_time_us,
        });
        Ok(())
    }
}
