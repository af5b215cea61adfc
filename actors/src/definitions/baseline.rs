//! Reads a schema baseline from the source's catalog, and scans the DDL logged between an earlier position and that
//! read.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_apply::EventSource;
use oms_connector::{SchemaReader, SourceDefinitions, SourceFacts};
use oms_core::{Failure, LogEvent, LoggedDdl, Position, Source, TableName, TableSchema};
use serde::{Deserialize, Serialize};

use super::{
    history_source::{HistorySource, RunTable},
    history_state::is_before,
};
use crate::ComponentLog;

/// Bytes of the log that are read at once.
const READ_BYTES: usize = 1 << 20;
/// How long the source may take to confirm settings that are stored.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// Table schemas read from the source's catalog, by their names in the selection.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CatalogTables {
    #[serde(with = "super::archive::pairs")]
    pub(super) schemas: BTreeMap<TableName, Arc<TableSchema>>,
    decoder_states: Vec<(TableName, String)>,
}

impl CatalogTables {
    pub(crate) async fn read(source: &HistorySource, names: &[TableName]) -> Result<Self, Failure> {
        Self::read_at(&*source.server, names).await
    }

    async fn read_at(server: &dyn Source, names: &[TableName]) -> Result<Self, Failure> {
        let loaded = server.load_tables(names).await?;

        let mut tables = Self::default();
        for name in names {
            if let Some(state) = server.decoder_state(name) {
                tables.decoder_states.push((name.clone(), state));
            }
        }

        for (name, schema) in names.iter().zip(loaded) {
            // Estimates change without DDL, and must not make two reads differ.
            let schema = TableSchema {
                estimated_rows: 0,
                estimated_bytes: 0,
                ..schema
            };
            tables.schemas.insert(name.clone(), Arc::new(schema));
        }
        Ok(tables)
    }

    /// Makes them the definitions of the next run.
    pub(crate) fn install(&self, source: &HistorySource) {
        for (name, state) in &self.decoder_states {
            source.server.restore_decoder_state(name, state);
        }

        let tables = self
            .schemas
            .iter()
            .map(|(name, schema)| (name.clone(), RunTable::decodable(schema.clone())))
            .collect();
        source.set_tables(tables);
    }

    /// Whether both have the same tables, with the same schemas and column defaults.
    pub(crate) fn has_schemas_of(&self, other: &Self) -> bool {
        let mut pairs = self.schemas.values().zip(other.schemas.values());
        self.schemas == other.schemas && pairs.all(|(a, b)| a.has_defaults_of(b))
    }

    /// Whether one of the tables lacks a column that it has in `earlier`.
    pub(crate) fn lacks_columns_of(&self, earlier: &Self) -> bool {
        for (name, old) in &earlier.schemas {
            let Some(new) = self.schemas.get(name) else {
                continue;
            };
            if old
                .columns
                .iter()
                .any(|column| new.column_index(&column.name).is_none())
            {
                return true;
            }
        }
        false
    }
}

/// One read of the source's catalog. It is also valid at an earlier position for each table that no DDL has changed in
/// between.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Baseline {
    pub(super) tables: CatalogTables,
    /// The full definitions, to which statements can be applied; `None` if the source does not give them.
    pub(super) parsed: Option<(SourceFacts, SourceDefinitions)>,
    /// The end of the log after the reading.
    pub(super) read_at: Position,
}

/// Reads baselines.
#[derive(Clone)]
pub(crate) struct BaselineReader {
    /// The source without filters and merged tables.
    pub(crate) server: Arc<dyn Source>,
    pub(crate) schema: Option<Arc<dyn SchemaReader>>,
}

impl BaselineReader {
    /// Reads these tables. If the source refuses their full definitions, the baseline has none, and the catalog is read
    /// again after each DDL statement.
    pub(crate) async fn read(&self, names: &[TableName], log: &ComponentLog) -> Result<Baseline, Failure> {
        let tables = CatalogTables::read_at(&*self.server, names).await?;

        let parsed = match self.parse(names).await {
            Ok(parsed) => parsed,
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => {
                log.warn(format!("the schema history cannot track DDL: {failure}"));
                None
            }
        };

        let read_at = match &parsed {
            Some((_, definitions)) => definitions.read_at.clone(),
            None => self.server.current_position().await?,
        };

        Ok(Baseline {
            tables,
            parsed,
            read_at,
        })
    }

    async fn parse(&self, names: &[TableName]) -> Result<Option<(SourceFacts, SourceDefinitions)>, Failure> {
        let Some(schema) = &self.schema else {
            return Ok(None);
        };

        let names = names.iter().cloned().collect();
        let facts = schema.facts().await?;
        let definitions = schema.read_source(&databases_of(&names), Some(&names)).await?;
        Ok(Some((facts, definitions)))
    }
}

pub(super) fn databases_of(tables: &BTreeSet<TableName>) -> Vec<String> {
    let names: BTreeSet<&String> = tables.iter().map(|name| &name.database).collect();
    names.into_iter().cloned().collect()
}

/// The source's answer, or the stored one if it gives none: captured changes must apply without it.
pub(super) async fn refreshed<T>(
    stored: Option<T>,
    asking: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let Some(stored) = stored else { return asking.await };

    match tokio::time::timeout(REFRESH_TIMEOUT, asking).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(_)) | Err(_) => Ok(stored),
    }
}

/// Visits the statements of the log in `(from, to]`, in order. Waits until the log reaches `to`.
pub(crate) async fn for_each_ddl(
    log: &dyn EventSource,
    from: &Position,
    to: &Position,
    mut visit: impl FnMut(LoggedDdl) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if from >= to {
        return Ok(());
    }

    let mut feed = log.open(from).await?;
    while let Some(events) = feed.next(READ_BYTES).await? {
        for event in events {
            let reached = match event {
                LogEvent::Ddl(ddl) => {
                    let position = ddl.position.clone();
                    if is_before(&position, ddl.context.in_transaction, to)? {
                        visit(*ddl)?;
                    }
                    position
                }
                LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } => position,
                LogEvent::Begin { .. }
                | LogEvent::Coordinates(_)
                | LogEvent::Note(_)
                | LogEvent::Row(_)
                | LogEvent::Abort => {
                    continue;
                }
            };

            if !is_before(&reached, true, to)? {
                return Ok(());
            }
        }
    }
    Ok(())
}
