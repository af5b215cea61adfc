//! Begins and ends the decoder's transactions.

use std::iter::once_with;

use oms_core::{CapturedRecord, DdlContext, EventCoordinates, Failure, Gtid, LogEvent, LoggedDdl};

use super::{BinlogDecoder, no_position};
use crate::capture::{
    bytes_reader::BytesReader,
    event::{error::EventError, event_header::EventHeader, event_kind},
    statement::effects::IndirectWrites,
};

/// Table maps that are kept for the next transaction.
const KEPT_TABLE_MAPS: usize = 4096;

/// The transaction that is being decoded.
#[derive(Debug, Default)]
pub(super) struct OpenTransaction {
    pub(super) id: Option<Gtid>,
    /// `Begin` was given.
    pub(super) begun: bool,
    /// The transaction bears the mark of a writer whose transactions are left out.
    pub(super) own: bool,
    /// The transaction changed rows of the project that are left out.
    pub(super) left_out: bool,
    /// The indirect writes that the capture recorded for the next statement.
    pub(super) effects: Option<Box<IndirectWrites>>,
    /// The transaction's only statement, if it consists of one.
    pub(super) statement: Option<Box<LoggedStatement>>,
}

/// A statement that is a group of its own.
#[derive(Debug)]
pub(super) struct LoggedStatement {
    pub(super) defines: bool,
    pub(super) database: String,
    pub(super) text: String,
    pub(super) context: DdlContext,
}

impl BinlogDecoder {
    pub(super) fn begin_transaction(&mut self) {
        self.transaction += 1;
        self.open = Some(OpenTransaction::default());
        if let Some(at) = &mut self.coordinates {
            *at = EventCoordinates::default();
        }
        if self.maps.len() > KEPT_TABLE_MAPS {
            self.maps.clear();
        }
    }

    pub(super) fn end(&mut self, header: &EventHeader, body: &[u8]) -> Result<(), EventError> {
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

    pub(super) fn finish(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let position = record.position.clone().ok_or_else(|| no_position(&self.last))?;
        let source_time_us = record.source_time_us;
        self.last.clone_from(&position);
        // A transaction of rows, as nearly all are: nothing of it has to be moved out.
        if self.open.as_ref().is_some_and(|open| open.begun && !open.own) {
            self.open = None;
            out.extend(once_with(|| LogEvent::Commit {
                position,
                source_time_us,
            }));
            return Ok(());
        }
        let open = self.open.take().unwrap_or_default();
        if let Some(own) = self.own.as_ref().filter(|_| open.own) {
            own.count(open.left_out);
        }
        if let Some(logged) = open.statement
            && !open.begun
        {
            out.push(if logged.defines {
                LogEvent::Ddl(Box::new(LoggedDdl {
                    database: logged.database,
                    statement: logged.text,
                    position,
                    source_time_us,
                    context: logged.context,
                }))
            } else {
                LogEvent::Heartbeat {
                    position,
                    source_time_us,
                }
            });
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
