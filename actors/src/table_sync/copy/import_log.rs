//! Gives an import the project's change log, so that it can copy tables with cascading foreign keys by chunks.

use std::sync::Arc;

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource as _};
use oms_copy::{ImportLog, NewColumn};
use oms_core::{Failure, LoggedDdl, Position, TableMap, TableName};

use super::fill::CopySetFill;
use crate::definitions::ddl_tables;

/// The change log as an import reads it.
#[derive(derive_more::Debug)]
#[debug("the change log of {} from {}", self.fill.settings.log_project, self.start)]
pub(crate) struct ProjectImportLog {
    pub(crate) fill: CopySetFill,
    /// A position that precedes the first read of a row.
    pub(crate) start: Position,
}

#[async_trait]
impl ImportLog for ProjectImportLog {
    fn start(&self) -> Position {
        self.start.clone()
    }

    fn is_same_product(&self) -> bool {
        self.fill.settings.is_same_product
    }

    async fn open(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        let CopySetFill {
            settings,
            context,
            copy_set,
        } = &self.fill;
        let events = settings.change_log(context, copy_set.source.clone(), tables);
        events.open(from).await
    }

    fn added_columns(&self, ddl: &LoggedDdl) -> Option<Vec<NewColumn>> {
        ddl_tables::added_columns(ddl)
    }

    fn changed_tables(&self, ddl: &LoggedDdl, tables: &TableMap) -> Vec<TableName> {
        ddl_tables::changed_among(ddl, tables)
    }

    fn may_lag(&self) -> bool {
        self.fill.settings.may_lag
    }

    fn warn(&self, text: String) {
        self.fill.context.log.warn(text);
    }
}
