//! Decodes rows events.

use std::iter::once_with;

use oms_core::{LogEvent, RowChange, codes};

use super::{BinlogDecoder, table_maps::TableRole, table_plan::TablePlan};
use crate::capture::{
    bytes_reader::BytesReader,
    event::{error::EventError, rows_event::RowsEvent},
};

impl BinlogDecoder {
    #[inline(never)]
    pub(super) fn rows(&mut self, kind: u8, body: &[u8], out: &mut Vec<LogEvent>) -> Result<(), EventError> {
        let Some(id) = RowsEvent::table_id(body)? else {
            return Ok(());
        };
        let (plan, marks) = match self.maps.get(&id) {
            Some(table) if table.transaction == self.transaction => match &table.holds {
                TableRole::Rows(plan) => (plan, false),
                TableRole::Marks(plan) => (plan, true),
                TableRole::Notes(plan) => return self.notes(&plan.clone(), kind, body, out),
                TableRole::Nothing => return Ok(()),
            },
            _ => {
                return Err(EventError::corrupt(format!(
                    "rows of table number {id}, which has no table map"
                )));
            }
        };
        if let Some(open) = self.open.as_mut().filter(|open| open.own) {
            open.left_out |= !marks;
            return Ok(());
        }
        let event = RowsEvent::parse(kind, body, self.limit)?;
        if event.columns != plan.event_columns() {
            return Err(EventError::corrupt(format!(
                "{}: rows and table map differ",
                plan.name
            )));
        }
        let carried = event.present.count() + event.present_after.count();
        if event.rows.is_empty() || carried == 0 {
            // Rows of no columns take no bytes: there is no telling how many they are.
            return Err(EventError::with_code(
                codes::src::ROW_IMAGE,
                format!(
                    "{}: the log holds rows without any column (binlog_row_image)",
                    plan.name
                ),
            ));
        }
        if self.refuse_partial_rows && !marks {
            let missing = plan
                .first_missing_column(event.present)
                .or_else(|| plan.first_missing_column(event.present_after));
            if let Some(column) = missing {
                return Err(EventError::with_code(
                    codes::src::ROW_IMAGE,
                    format!(
                        "{}: the log holds rows without column {column} (binlog_row_image was not FULL in the \
                         session that wrote them)",
                        plan.name
                    ),
                ).about_table(&plan.name));
            }
        }
        let Some(open) = &mut self.open else {
            return Err(EventError::corrupt("rows outside of a transaction"));
        };
        if !open.begun && !marks {
            open.begun = true;
            out.extend(once_with(|| LogEvent::Begin { id: open.id.take() }));
        }
        if let Some(at) = self.coordinates.as_ref().filter(|_| !marks) {
            out.push(LogEvent::Coordinates(Box::new(at.clone())));
        }
        let mut r = BytesReader::new(&event.rows);
        let mut before_rest = usize::MAX;
        while !r.is_empty() {
            // A row without any column takes no bytes and would come for ever.
            if r.len() == before_rest {
                return Err(EventError::corrupt(format!(
                    "{}: rows without columns",
                    plan.name
                )));
            }
            before_rest = r.len();
            if !marks {
                // Read into its place: moving a row about costs as much as reading a number.
                out.extend(once_with(|| LogEvent::Row(RowChange::EMPTY)));
                if let Some(LogEvent::Row(change)) = out.last_mut() {
                    change.table = plan.index;
                    if let Err(error) = plan.read_change(&mut r, &event, &mut self.scratch, change) {
                        out.pop();
                        return Err(error.about_table(&plan.name));
                    }
                }
                continue;
            }
            let mut mark = RowChange::EMPTY;
            plan.read_change(&mut r, &event, &mut self.scratch, &mut mark)?;
            let made = match &self.own {
                Some(own) => own.is_own_change(&mark)?,
                None => false,
            };
            // The reader already has changes of this transaction, and cannot undo them.
            if made && open.begun {
                return Err(EventError::with_code(
                    codes::src::MARK_TOO_LATE,
                    "a transaction of the other direction of this link has changes before its loop-prevention marker",
                ));
            }
            open.own |= made;
        }
        Ok(())
    }

    fn notes(
        &mut self,
        plan: &TablePlan,
        kind: u8,
        body: &[u8],
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let (Some(own), Some(open)) = (&self.own, self.open.as_mut().filter(|open| open.own)) else {
            return Ok(());
        };
        let event = RowsEvent::parse(kind, body, self.limit)?;
        if event.columns != plan.event_columns() {
            return Err(EventError::corrupt(format!(
                "{}: rows and table map differ",
                plan.name
            )));
        }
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
