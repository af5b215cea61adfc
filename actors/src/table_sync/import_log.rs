//! Gives an import the project's change log, so that it can copy tables with cascading foreign keys by chunks.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource as _};
use oms_copy::{ImportLog, NewColumn};
use oms_core::{Failure, LoggedDdl, Position, Source, TableMap, TableNameMapping};
use oms_plan::{position, table_name};
use oms_types::ProjectId;

use crate::{
    ComponentLog, Context, Metadata,
    change_log::{log_feed::LogEventSource, log_registry::LogRegistry},
    definitions::ddl_tables,
};

/// The change log of a project, before an import knows where to begin in it.
pub(crate) struct ImportLogSettings {
    pub(crate) metadata: Metadata,
    pub(crate) log_registry: Arc<LogRegistry>,
    /// The project that owns the log.
    pub(crate) log_project: ProjectId,
    /// The source and the destination are the same database product.
    pub(crate) is_same_product: bool,
    /// Chunks may come from a standby.
    pub(crate) may_lag: bool,
    /// A position that precedes the first read of a row.
    pub(crate) start: Position,
}

impl ImportLogSettings {
    /// Opens it for a full import of these tables. A recopy of single tables begins where they were emptied, because their earlier
    /// changes may have other columns.
    pub(crate) async fn for_full_import(
        &self,
        context: &Context,
        source: Arc<dyn Source>,
        tables: &[TableNameMapping],
    ) -> Result<Arc<dyn ImportLog>, Failure> {
        let state = self.metadata.latest().await?;
        let record = state.project(context.id.project().as_str());
        let record = record.filter(|record| record.recopy.as_ref().is_some_and(|recopy| recopy.partial));
        let emptied = record.zip(tables.first()).and_then(|(record, first)| {
            let mut joined = record.joined.iter();
            joined.find(|j| {
                j.table
                    .as_ref()
                    .is_some_and(|name| table_name(name) == first.source)
            })
        });
        let start = position(emptied.map(|joined| joined.position.as_str()))?;
        Ok(self.open(context, source, start.unwrap_or_else(|| self.start.clone())))
    }

    pub(crate) fn open(
        &self,
        context: &Context,
        source: Arc<dyn Source>,
        start: Position,
    ) -> Arc<dyn ImportLog> {
        Arc::new(ProjectImportLog {
            log_registry: self.log_registry.clone(),
            project: self.log_project.clone(),
            reader: context.id.project().clone(),
            source,
            log: context.log.clone(),
            is_same_product: self.is_same_product,
            may_lag: self.may_lag,
            start,
        })
    }
}

struct ProjectImportLog {
    log_registry: Arc<LogRegistry>,
    project: ProjectId,
    reader: ProjectId,
    source: Arc<dyn Source>,
    log: Arc<ComponentLog>,
    is_same_product: bool,
    may_lag: bool,
    start: Position,
}

impl fmt::Debug for ProjectImportLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the change log of {} from {}", self.project, self.start)
    }
}

#[async_trait]
impl ImportLog for ProjectImportLog {
    fn start(&self) -> Position {
        self.start.clone()
    }

    fn is_same_product(&self) -> bool {
        self.is_same_product
    }

    async fn open(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        let events = LogEventSource {
            log_registry: self.log_registry.clone(),
            project: self.project.clone(),
            reader: self.reader.clone(),
            source: self.source.clone(),
            tables,
            marks: Arc::default(),
            link: Arc::default(),
            log: self.log.clone(),
        };
        events.open(from).await
    }

    fn added_columns(&self, ddl: &LoggedDdl) -> Option<Vec<NewColumn>> {
        ddl_tables::added_columns(ddl)
    }

    fn may_lag(&self) -> bool {
        self.may_lag
    }

    fn warn(&self, text: String) {
        self.log.warn(text);
    }
}
