//! Loads the tables of each apply run, with the definitions that are valid at its start position.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Failure, Position, TableName, TableNameMapping, TablePair, Watermark};

use super::{
    IncrSync,
    apply_loop::{ApplySession, Step},
    schema_origin::SchemaOrigin,
};
use crate::{
    Context,
    change_log::log_feed::LogEventSource,
    definitions::{CatalogTables, StopPolicy},
    pairs::{load_pairs, with_reproduced_keys},
    table_sync::outcome::PreparedTables,
};

/// The start of the next run.
pub(super) struct RunStart {
    /// All rows up to here are applied. Only heartbeats lie between the checkpoint and this.
    pub(super) at: Position,
    pub(super) checkpoint: Watermark,
}

impl RunStart {
    pub(super) fn at_checkpoint(checkpoint: Watermark) -> Self {
        Self {
            at: checkpoint.position.clone(),
            checkpoint,
        }
    }
}

/// The tables of a run.
pub(super) struct RunTables {
    pub(super) pairs: Arc<Vec<TablePair>>,
    /// The position at which they must be read again, although no DDL ends the run there.
    pub(super) until: Option<Position>,
    /// Definitions to store once the run has claimed.
    pub(super) unsaved: Option<CatalogTables>,
}

impl RunTables {
    /// Tables whose definitions need not be stored.
    pub(super) fn new(pairs: Arc<Vec<TablePair>>, until: Option<Position>) -> Self {
        Self {
            pairs,
            until,
            unsaved: None,
        }
    }
}

/// The earliest of positions of one log.
pub(super) fn earliest(positions: impl IntoIterator<Item = Position>) -> Option<Position> {
    positions.into_iter().reduce(|a, b| if b < a { b } else { a })
}

/// The earlier of two optional positions of one log.
pub(super) fn earlier(first: Option<Position>, second: Option<Position>) -> Option<Position> {
    earliest([first, second].into_iter().flatten())
}

impl IncrSync {
    /// Takes the user's requests for single tables, and reads the tables of the next run.
    pub(super) async fn prepare_run(
        &self,
        context: &Context,
        session: &mut ApplySession,
        origin: &mut SchemaOrigin,
        start: &RunStart,
    ) -> Result<Step<RunTables>, Failure> {
        if let Some(table_sync) = &self.table_sync {
            Box::pin(table_sync.copy_sets.take_requests()).await?;
            self.renew_topics().await?;
        }

        // Reading the tables may wait for the change log.
        let reading = Box::pin(self.read_tables(context, origin, start));
        let Some(tables) = context.cancel.run_until_cancelled(reading).await else {
            return Ok(Step::Stopped);
        };
        let mut tables = tables?;

        // A replay resolves no conflicts, so it is a run of its own.
        let replay_end = self.replay_end(&start.at)?;
        session.resolution.is_replay = replay_end.is_some();
        tables.until = earlier(tables.until, replay_end);
        if let Some(end) = self.final_position() {
            // A position after the end of the log is never reached.
            tables.until = tables.until.filter(|until| until <= end);
        }

        if let Some(coordinator) = &session.coordinator {
            let has_cascades = tables.pairs.iter().any(|pair| !pair.source.cascades.is_empty());
            let has_unlogged_cascades = has_cascades && !self.source.logs_cascades().await?;
            let prepared = Box::pin(coordinator.detach_tied(&tables.pairs, has_unlogged_cascades)).await?;
            if prepared == PreparedTables::Outdated {
                return Ok(Step::TablesChanged);
            }
        }

        tables.pairs = with_reproduced_keys(tables.pairs, &*self.source, Some(&self.cascades)).await?;
        Ok(Step::Ready(tables))
    }

    /// The tables of the next run. DDL replication that was turned on late begins here as soon as it can.
    async fn read_tables(
        &self,
        context: &Context,
        origin: &mut SchemaOrigin,
        start: &RunStart,
    ) -> Result<RunTables, Failure> {
        let log = self.ddl_log(context);
        let from = &start.checkpoint.position;

        if let SchemaOrigin::Manual(policy) = origin {
            let tables = self.recorded_tables(policy, &log, start).await?;
            let Some(replication) = &self.schema.replication else {
                return Ok(tables);
            };
            if !policy.hand_over(replication, &log, from).await? {
                return Ok(tables);
            }

            let history = policy.history.clone();
            *origin = self
                .open_replicator(context, replication, history, &start.checkpoint)
                .await?;
        }

        if let SchemaOrigin::Replicated(replicator, _) = origin {
            let until = replicator.stand_at(&start.at, &log, from).await?;
            let pairs = Box::pin(replicator.pairs_at(&log, from)).await?;
            return Ok(RunTables::new(pairs, until));
        }

        let Some(history) = &self.schema.history else {
            let pairs = self.pair(&self.settings.tables).await?;
            return Ok(RunTables::new(pairs, None));
        };
        loop {
            if let Some(tables) = Box::pin(self.catalog_tables(context, history, start)).await? {
                return Ok(tables);
            }
        }
    }

    /// The tables under `incremental.ddl: stop`, without those that are detached or join later.
    async fn recorded_tables(
        &self,
        policy: &StopPolicy,
        log: &LogEventSource,
        start: &RunStart,
    ) -> Result<RunTables, Failure> {
        let detached = self.detached();
        let waiting = policy
            .stand_at(&start.at, log, &start.checkpoint, &detached)
            .await?;

        let mut tables = self.settings.tables.clone();
        tables.retain(|table| !waiting.contains_key(&table.source) && !detached.contains(&table.source));

        let pairs = self.pair_recorded(policy, &tables).await?;
        Ok(RunTables::new(pairs, earliest(waiting.into_values())))
    }

    /// Pairs the history's definitions with the destination's.
    ///
    /// The user may have applied later statements already, or some merged tables may not have their statement yet. That does
    /// no harm unless such a table has rows before the statement, so only those rows are refused.
    async fn pair_recorded(
        &self,
        policy: &StopPolicy,
        tables: &[TableNameMapping],
    ) -> Result<Arc<Vec<TablePair>>, Failure> {
        let failure = match self.pair(tables).await {
            Ok(pairs) => return Ok(pairs),
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => failure,
        };
        let Ok(changed) = policy.changed_since().await else {
            return Err(failure);
        };

        let members = match &self.schema.history {
            Some(history) => history.tables.as_slice(),
            None => &[],
        };
        for member in members {
            if let Some(present) = changed.get(&member.source)
                && let Some(table) = tables
                    .iter()
                    .find(|table| table.destination == member.destination)
                && let Err(misfit) = self.pair(std::slice::from_ref(table)).await
            {
                policy.refuse_rows(&member.source, present.clone(), &misfit);
            }
        }

        match self.pair(tables).await {
            Ok(pairs) => Ok(pairs),
            Err(other) if other.is_transient() => Err(other),
            Err(_) => Err(failure),
        }
    }

    pub(super) async fn pair(&self, tables: &[TableNameMapping]) -> Result<Arc<Vec<TablePair>>, Failure> {
        load_pairs(&*self.source, &*self.sink, tables).await
    }

    /// The tables whose changes the main stream does not apply now.
    pub(super) fn detached(&self) -> BTreeSet<TableName> {
        match &self.table_sync {
            Some(table_sync) => table_sync.states.detached(),
            None => BTreeSet::new(),
        }
    }
}
