//! Loads a run's tables from the source's catalog, for a log that has no DDL.
//!
//! Such a log names or checksums the columns of its rows, so a decoder notices a wrong definition. The definitions that are
//! stored at the destination serve while the source is unreachable, and for rows with a column that was dropped since.

use std::sync::Arc;

use oms_apply::EventSource as _;
use oms_core::{Failure, LogEvent, Position, TableName, TableNameMapping, TablePair, codes};
use oms_transform::MergedTables;

use super::{
    IncrSync, table_map,
    tables::{RunStart, RunTables, earlier, earliest},
};
use crate::{
    Context,
    definitions::{CatalogTables, HistorySettings},
    table_sync::outcome::{CatalogChanges, PreparedTables},
};

/// Bytes of rows that are read at a time.
const READ_BYTES: usize = 1 << 20;

/// The tables that take part in a run.
struct TableSelection {
    /// The tables to pair with the destination's. One table stands for all that are merged with it.
    mappings: Vec<TableNameMapping>,
    /// The source's tables whose definitions are read.
    source_names: Vec<TableName>,
    /// The position at which the tables must be read again.
    until: Option<Position>,
}

impl IncrSync {
    /// The tables of the next run. `None` means that a schema change was replicated, and that they must be read again.
    pub(super) async fn catalog_tables(
        &self,
        context: &Context,
        history: &HistorySettings,
        start: &RunStart,
    ) -> Result<Option<RunTables>, Failure> {
        let mut selection = self.select_tables(history, start)?;
        let stored = CatalogTables::load(&*self.records(context)?).await?;
        let present = CatalogTables::read(&history.source, &selection.source_names).await;

        // Schema changes are looked for after the definitions are read, because any later one shows in the log.
        let is_source_unreachable = present.as_ref().is_err_and(Failure::is_transient);
        if !is_source_unreachable && Box::pin(self.follow_catalog()).await? == CatalogChanges::Found {
            return Ok(None);
        }

        if let Some(stored) = &stored
            && self.needs_stored(stored, &present)
        {
            stored.install(&history.source);
            if let Some(tables) = self.pair_stored(context, &selection, &present, start).await? {
                return Ok(Some(tables));
            }
        }

        if let Some(table_sync) = &self.table_sync {
            let prepared = Box::pin(table_sync.catalog.alter_in_place(&start.at, self.safe_until())).await?;
            if prepared == PreparedTables::Outdated {
                return Ok(None);
            }
            selection.until = earlier(selection.until, table_sync.catalog.alteration_position());
        }

        let failure = match self.pair_present(history, &selection, present, stored).await {
            Ok(tables) => return Ok(Some(tables)),
            Err(failure) => failure,
        };

        // A table may have changed since the catalog was compared.
        if self.follows_catalog() && Box::pin(self.follow_catalog()).await? == CatalogChanges::Found {
            return Ok(None);
        }
        Err(Box::pin(self.cause_of(failure, &selection.mappings)).await)
    }

    /// Selects the tables that have joined by `start` and are not detached, and tells the source which of them are merged.
    fn select_tables(&self, history: &HistorySettings, start: &RunStart) -> Result<TableSelection, Failure> {
        let mut waiting = history.joined.clone();
        waiting.retain(|_, joins_at| start.at < *joins_at);

        let mut absent = self.detached();
        absent.extend(waiting.keys().cloned());

        let mut mappings = self.listed_tables()?;
        mappings.retain(|table| !absent.contains(&table.source));

        let members = if self.follows_catalog() {
            &mappings
        } else {
            &history.tables
        };
        let source_names = members
            .iter()
            .filter(|table| !absent.contains(&table.source))
            .map(|table| table.source.clone())
            .collect();

        if let Some(source) = &self.schema.merged {
            let merged = MergedTables::of(mappings.iter().map(|table| (&table.source, &table.destination)));
            mappings.retain(|table| !merged.is_hidden(&table.source));
            source.regroup(merged);
        }

        Ok(TableSelection {
            mappings,
            source_names,
            until: earliest(waiting.into_values()),
        })
    }

    /// The project's tables. Where the catalog is followed, the metadata records which were added and removed, and lists all
    /// that are merged.
    fn listed_tables(&self) -> Result<Vec<TableNameMapping>, Failure> {
        match &self.table_sync {
            Some(table_sync) if self.follows_catalog() => table_sync.catalog.listed_tables(),
            _ => Ok(self.settings.tables.clone()),
        }
    }

    /// Whether the stored definitions must be tried before the present ones.
    fn needs_stored(&self, stored: &CatalogTables, present: &Result<CatalogTables, Failure>) -> bool {
        match present {
            // A dropped column is altered in place together with other changes, which earlier rows may need.
            Ok(_) if self.follows_catalog() && !self.settings.publishes => false,
            Ok(present) => present.lacks_columns_of(stored),
            Err(failure) => failure.is_transient(),
        }
    }

    /// Pairs the stored definitions, which must be installed. Returns `None` if they fit the destination or the log no more.
    async fn pair_stored(
        &self,
        context: &Context,
        selection: &TableSelection,
        present: &Result<CatalogTables, Failure>,
        start: &RunStart,
    ) -> Result<Option<RunTables>, Failure> {
        let pairs = match self.pair(&selection.mappings).await {
            Ok(pairs) => pairs,
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(_) => return Ok(None),
        };

        if let Err(failure) = present {
            let message = format!("going on with the stored definitions: {failure}");
            context.log.warn(message);
            return Ok(Some(RunTables::new(pairs, selection.until.clone())));
        }

        let Some(end) = self
            .last_decodable(context, &pairs, &start.checkpoint.position)
            .await?
        else {
            return Ok(None);
        };
        let until = earlier(selection.until.clone(), Some(end));
        Ok(Some(RunTables::new(pairs, until)))
    }

    /// Installs and pairs the present definitions. They are to be saved if they differ from the stored ones.
    async fn pair_present(
        &self,
        history: &HistorySettings,
        selection: &TableSelection,
        present: Result<CatalogTables, Failure>,
        stored: Option<CatalogTables>,
    ) -> Result<RunTables, Failure> {
        let present = present?;
        present.install(&history.source);
        let pairs = self.pair(&selection.mappings).await?;

        let is_stored = stored.is_some_and(|stored| stored.has_schemas_of(&present));
        Ok(RunTables {
            pairs,
            until: selection.until.clone(),
            unsaved: if is_stored { None } else { Some(present) },
        })
    }

    /// The cause of definitions that do not fit. To the destination a renamed column looks like a missing one, and the log shows
    /// the renaming only to a run that has begun.
    async fn cause_of(&self, failure: Failure, tables: &[TableNameMapping]) -> Failure {
        let Some(columns) = &self.schema.columns else {
            return failure;
        };
        if failure.is_transient() {
            return failure;
        }

        let names: Vec<_> = tables.iter().map(|table| table.source.clone()).collect();
        match columns.redefined(&names).await {
            Ok(Some((table, how))) => {
                Failure::new(codes::apply::DDL_NOT_FOLLOWED, format!("{table} {how}")).of_table(&table)
            }
            Err(other) if other.is_transient() => other,
            Ok(None) | Err(_) => failure,
        }
    }

    /// Acts on the changes in the source's catalog, if single tables can be copied.
    pub(super) async fn follow_catalog(&self) -> Result<CatalogChanges, Failure> {
        match &self.table_sync {
            Some(table_sync) => table_sync.catalog.follow_catalog().await,
            None => Ok(CatalogChanges::NotFound),
        }
    }

    /// The end of the last transaction after `from` that these definitions can decode.
    async fn last_decodable(
        &self,
        context: &Context,
        pairs: &[TablePair],
        from: &Position,
    ) -> Result<Option<Position>, Failure> {
        let end = self.source.current_position().await?;
        let log = self.feed(
            context,
            Arc::new(table_map(pairs)),
            Arc::default(),
            Arc::default(),
        );

        // Any failure ends the search. If the definitions are not its cause, the run meets it again.
        let Ok(mut feed) = log.open(from).await else {
            return Ok(None);
        };

        let mut last = None;
        while let Ok(Some(events)) = feed.next(READ_BYTES).await {
            for event in events {
                match event {
                    LogEvent::Commit { position, .. } if position <= end => last = Some(position),
                    LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. }
                        if position >= end =>
                    {
                        return Ok(last);
                    }
                    _ => {}
                }
            }
        }
        Ok(last)
    }
}
