//! Resolves the table ids of rows events to tables of the project.

use std::sync::Arc;

use oms_core::TableName;

use super::{BinlogDecoder, table_plan::TablePlan};
use crate::capture::event::{error::EventError, table_map::TableMapEvent};

/// The table that a table id refers to.
#[derive(Debug)]
pub(super) struct MappedTable {
    /// The transaction that used it last. A number is only valid in the transaction of its map.
    pub(super) transaction: u64,
    pub(super) map: Vec<u8>,
    pub(super) holds: TableRole,
}

/// The role of a table in the project.
#[derive(Clone, Debug)]
pub(super) enum TableRole {
    /// Nothing.
    Nothing,
    /// A table of it.
    Rows(Arc<TablePlan>),
    /// The table in which its own writes are marked.
    Marks(Arc<TablePlan>),
    /// The table in which links publish notes.
    Notes(Arc<TablePlan>),
}

impl BinlogDecoder {
    #[inline(never)]
    pub(super) fn table_map(&mut self, body: &[u8]) -> Result<(), EventError> {
        let (id, map) = TableMapEvent::split(body)?;
        if let Some(known) = self.maps.get_mut(&id)
            && known.map == map
        {
            known.transaction = self.transaction;
            return Ok(());
        }
        let event = TableMapEvent::parse(body)?;
        let (Ok(database), Ok(table)) = (
            std::str::from_utf8(event.database),
            std::str::from_utf8(event.table),
        ) else {
            return Err(EventError::corrupt("the name of a table is not UTF-8"));
        };
        let known = self.tables.find(&TableName::new(database, table));
        let (mut map, is_own) = (map.to_vec(), self.open.as_ref().is_some_and(|open| open.own));
        let holds = match known.and_then(|index| Some((index, self.tables.get(index)?))) {
            Some((index, schema)) => match TablePlan::new(index, schema, &event) {
                Ok(plan) => TableRole::Rows(Arc::new(plan)),
                // These rows are left out, whatever their definition. Without its map, the entry serves no other transaction.
                Err(_) if is_own => {
                    map.clear();
                    TableRole::Nothing
                }
                Err(error) => return Err(error.about_table(&schema.name)),
            },
            None => match &self.own {
                Some(own) => match (own.plan(&event)?, own.notes_plan(&event)?) {
                    (Some(plan), _) => TableRole::Marks(Arc::new(plan)),
                    (_, Some(plan)) => TableRole::Notes(Arc::new(plan)),
                    _ => TableRole::Nothing,
                },
                None => TableRole::Nothing,
            },
        };
        self.maps.insert(
            event.table_id,
            MappedTable {
                transaction: self.transaction,
                map,
                holds,
            },
        );
        Ok(())
    }
}
