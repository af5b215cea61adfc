//! Resolves the table ids of rows events to tables of the project.
//!
//! A server reuses table ids, for example after a restart, so an id is valid only in the transaction that has mapped it.
//! Plans are cached across transactions, but one is used again only when a new table map has exactly the same bytes.

use std::sync::Arc;

use oms_core::codes;

use super::{BinlogDecoder, table_plan::TablePlan};
use crate::capture::event::{error::EventError, table_map::TableMapEvent};

/// The table that a table id refers to.
#[derive(Debug)]
pub(super) struct MappedTable {
    /// The number of the transaction that mapped it last, which is the only one in which the id is valid.
    pub(super) transaction_number: u64,
    /// The table map without its id and flags.
    map: Vec<u8>,
    pub(super) role: TableRole,
}

/// The role of a table in the project.
#[derive(Clone, Debug)]
pub(super) enum TableRole {
    /// A table whose rows are skipped.
    Ignored,
    /// A table of the project.
    Replicated(Arc<TablePlan>),
    /// The fence table, whose rows are the loop-prevention markers.
    Markers(Arc<TablePlan>),
    /// The table in which links publish notes.
    Notes(Arc<TablePlan>),
}

impl BinlogDecoder {
    /// Maps a table id for the current transaction.
    #[inline(never)]
    pub(super) fn decode_table_map(&mut self, body: &[u8]) -> Result<(), EventError> {
        let (id, map) = TableMapEvent::split(body)?;
        if let Some(cached) = self.table_maps.get_mut(&id)
            && cached.map == map
        {
            cached.transaction_number = self.transaction_number;
            return Ok(());
        }

        let event = TableMapEvent::parse(body)?;
        let index = self.tables.find(&event.name()?);

        let mut map = map.to_vec();
        let is_own = self.open.as_ref().is_some_and(|open| open.is_own);
        let role = match index.and_then(|index| Some((index, self.tables.get(index)?))) {
            Some((index, schema)) => match TablePlan::new(index, schema, &event) {
                Ok(plan) => TableRole::Replicated(Arc::new(plan)),
                // These rows are left out, whatever their schema. Clearing the map keeps later transactions from reusing
                // the entry, which would skip their rows too.
                Err(_) if is_own => {
                    map.clear();
                    TableRole::Ignored
                }
                Err(error) => return Err(error.about_table(&schema.name)),
            },
            None => self.role_outside_project(&event)?,
        };

        let mapped = MappedTable {
            transaction_number: self.transaction_number,
            map,
            role,
        };
        self.table_maps.insert(event.table_id, mapped);
        Ok(())
    }

    /// Fails if the rows that the change log has left out here are needed.
    pub(super) fn check_omitted_table(&self, body: &[u8]) -> Result<(), EventError> {
        let name = TableMapEvent::parse(body)?.name()?;
        let is_own = self.open.as_ref().is_some_and(|open| open.is_own);
        if is_own || self.tables.find(&name).is_none() {
            return Ok(());
        }

        let detail = format!("{name} was not selected when this change was captured");
        Err(EventError::with_code(codes::store::ROWS_OMITTED, detail).about_table(&name))
    }

    /// The role of a table that is not replicated. Loop prevention reads two such tables.
    fn role_outside_project(&self, event: &TableMapEvent<'_>) -> Result<TableRole, EventError> {
        let Some(own) = &self.own_writes else {
            return Ok(TableRole::Ignored);
        };
        Ok(match (own.markers_plan(event)?, own.notes_plan(event)?) {
            (Some(plan), _) => TableRole::Markers(Arc::new(plan)),
            (_, Some(plan)) => TableRole::Notes(Arc::new(plan)),
            _ => TableRole::Ignored,
        })
    }
}
