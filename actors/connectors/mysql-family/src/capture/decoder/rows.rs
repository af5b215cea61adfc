//! Decodes rows events into row changes, loop-prevention markers and notes.
//!
//! The rows of a project's table are left out in one case only: a marker earlier in their transaction shows that this
//! topology wrote them. A sink writes its marker first, so a marker after emitted rows is an error. So are rows without a
//! table map in their transaction, and rows whose columns differ from that map.

use std::iter::once_with;

use oms_core::{LogEvent, RowChange, codes};

use super::{
    BinlogDecoder,
    own_writes::OwnWrites,
    table_maps::TableRole,
    table_plan::{RowScratch, TablePlan},
    transaction::OpenTransaction,
};
use crate::capture::{
    bytes_reader::BytesReader,
    event::{
        error::EventError,
        rows_event::{NO_TABLE, RowsEvent},
    },
};

impl BinlogDecoder {
    /// Decodes a rows event according to the role of its table.
    #[inline(never)]
    pub(super) fn decode_rows(
        &mut self,
        kind: u8,
        body: &[u8],
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let id = RowsEvent::table_id(body)?;
        let (plan, is_marker) = match self.table_maps.get(&id) {
            Some(table) if table.transaction_number == self.transaction_number => match &table.role {
                TableRole::Replicated(plan) => (plan, false),
                TableRole::Markers(plan) => (plan, true),
                TableRole::Notes(plan) => return self.decode_note(&plan.clone(), kind, body, out),
                TableRole::Ignored => return Ok(()),
            },
            _ if id == NO_TABLE => return Ok(()),
            _ => {
                return Err(EventError::corrupt(format!(
                    "rows of table number {id}, which has no table map"
                )));
            }
        };

        if let Some(open) = self.open.as_mut().filter(|open| open.is_own) {
            open.left_out |= !is_marker;
            return Ok(());
        }

        let event = RowsEvent::parse(kind, body, self.max_event)?;
        check_column_count(plan, &event)?;
        check_image_not_empty(plan, &event)?;
        if self.refuse_partial_rows && !is_marker {
            check_full_image(plan, &event)?;
        }

        let Some(open) = &mut self.open else {
            return Err(EventError::corrupt("rows outside of a transaction"));
        };
        if is_marker {
            return read_markers(plan, &event, &mut self.scratch, self.own_writes.as_ref(), open);
        }

        if !open.begun {
            open.begun = true;
            out.extend(once_with(|| LogEvent::Begin { id: open.id.take() }));
        }
        if let Some(coordinates) = &self.coordinates {
            out.push(LogEvent::Coordinates(Box::new(coordinates.clone())));
        }
        read_changes(plan, &event, &mut self.scratch, out)
    }

    /// Emits the note that a row of the record table publishes, if this topology wrote its transaction.
    fn decode_note(
        &mut self,
        plan: &TablePlan,
        kind: u8,
        body: &[u8],
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let (Some(own), Some(open)) = (&self.own_writes, self.open.as_mut().filter(|open| open.is_own))
        else {
            return Ok(());
        };
        let event = RowsEvent::parse(kind, body, self.max_event)?;
        check_column_count(plan, &event)?;

        // A note is the only row of its statement.
        let mut change = RowChange::EMPTY;
        plan.read_change(
            &mut BytesReader::new(&event.rows),
            &event,
            &mut self.scratch,
            &mut change,
        )?;

        if let Some(note) = own.note(&change) {
            if !std::mem::replace(&mut open.begun, true) {
                out.push(LogEvent::Begin { id: open.id.take() });
            }
            out.push(LogEvent::Note(note));
        }
        Ok(())
    }
}

/// Appends the changes of an event to `out`.
#[inline(always)]
fn read_changes(
    plan: &TablePlan,
    event: &RowsEvent<'_>,
    scratch: &mut RowScratch,
    out: &mut Vec<LogEvent>,
) -> Result<(), EventError> {
    let mut reader = BytesReader::new(&event.rows);
    while !reader.is_empty() {
        let bytes_before = reader.len();

        // The row is decoded in place, because moving it would cost as much as decoding a number.
        out.extend(once_with(|| LogEvent::Row(RowChange::EMPTY)));
        if let Some(LogEvent::Row(change)) = out.last_mut() {
            change.table = plan.index;
            if let Err(error) = plan.read_change(&mut reader, event, scratch, change) {
                out.pop();
                return Err(error.about_table(&plan.name));
            }
        }

        if reader.len() == bytes_before {
            return Err(empty_row_error(plan));
        }
    }
    Ok(())
}

/// Reads changes of the fence table, and marks the transaction as our own if this topology made one of them.
fn read_markers(
    plan: &TablePlan,
    event: &RowsEvent<'_>,
    scratch: &mut RowScratch,
    own_writes: Option<&OwnWrites>,
    open: &mut OpenTransaction,
) -> Result<(), EventError> {
    let mut reader = BytesReader::new(&event.rows);
    while !reader.is_empty() {
        let bytes_before = reader.len();
        let mut marker = RowChange::EMPTY;
        plan.read_change(&mut reader, event, scratch, &mut marker)?;

        let is_own = match own_writes {
            Some(own_writes) => own_writes.is_own_change(&marker)?,
            None => false,
        };
        // The consumer already has changes of this transaction, and cannot undo them.
        if is_own && open.begun {
            return Err(EventError::with_code(
                codes::src::MARK_TOO_LATE,
                "a transaction of the other direction of this link has changes before its loop-prevention marker",
            ));
        }
        open.is_own |= is_own;

        if reader.len() == bytes_before {
            return Err(empty_row_error(plan));
        }
    }
    Ok(())
}

/// The error for a row that takes no bytes, and would therefore be read for ever.
#[cold]
fn empty_row_error(plan: &TablePlan) -> EventError {
    EventError::corrupt(format!("{}: rows without columns", plan.name))
}

#[inline(always)]
fn check_column_count(plan: &TablePlan, event: &RowsEvent<'_>) -> Result<(), EventError> {
    if event.columns != plan.event_columns() {
        return Err(EventError::corrupt(format!(
            "{}: rows and table map differ",
            plan.name
        )));
    }
    Ok(())
}

/// Refuses rows without any column. They take no bytes, so their number is unknown.
#[inline(always)]
fn check_image_not_empty(plan: &TablePlan, event: &RowsEvent<'_>) -> Result<(), EventError> {
    let logged_columns = event.present.count() + event.present_after.count();
    if event.rows.is_empty() || logged_columns == 0 {
        return Err(EventError::with_code(
            codes::src::ROW_IMAGE,
            format!(
                "{}: the log holds rows without any column (binlog_row_image)",
                plan.name
            ),
        ));
    }
    Ok(())
}

/// Refuses rows that lack a column which a full image has.
#[inline(always)]
fn check_full_image(plan: &TablePlan, event: &RowsEvent<'_>) -> Result<(), EventError> {
    let missing = plan
        .first_missing_column(event.present)
        .or_else(|| plan.first_missing_column(event.present_after));
    let Some(column) = missing else { return Ok(()) };

    let detail = format!(
        "{}: the log holds rows without column {column} (binlog_row_image was not FULL in the \
         session that wrote them)",
        plan.name
    );
    Err(EventError::with_code(codes::src::ROW_IMAGE, detail).about_table(&plan.name))
}
