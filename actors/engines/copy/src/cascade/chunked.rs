//! A cascade set that is copied by chunks: its checkpoints, and the ways in which its copy begins and ends.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{ChunkWriter, Claim, Failure, Position, Sink, TableName, TablePair, codes, listed};

use super::{
    added_columns::has_same_columns_and_keys,
    markers::{CascadeMarker, MarkedState},
    refresh_plan::{CascadePlanner, RefreshPlan},
    refresh_rows::RowRefresher,
    sets::SnapshotSet,
    stale_rows::LoggedActions,
};
use crate::{
    ExistingPolicy, ImportConfig, ImportLog, TableState, merged_receipts,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The reason why a refresh ended early.
#[derive(Debug)]
pub(crate) enum RefreshError {
    Failed(Failure),
    /// The chunks cannot be made exact, for this reason.
    Unusable(String),
    /// The same because of DDL, which the snapshot at this position includes.
    Redefined(String, Position),
    /// This table without a key cannot be copied, and no retry is left.
    Keyless(usize, Failure),
}

impl From<Failure> for RefreshError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// How a group is copied again after DDL.
enum RestartMethod {
    Chunks,
    /// By chunks, in the next run of the import, because it needs the new definition of this table. Its failure is transient.
    NextRun(usize),
    Snapshot,
}

/// A cascade set whose tables with a key are copied like others.
pub(crate) struct ChunkedCascadeSet {
    log: Arc<dyn ImportLog>,
    pub(crate) plan: RefreshPlan,
    members: Vec<usize>,
    /// The members with a key. Only they have markers.
    keyed: Vec<usize>,
    pub(super) watched: Vec<TableName>,
    /// All changes up to here are in the copy.
    pub(super) from: Position,
    /// The destination's checkpoints have that position.
    is_stored: bool,
    pub(super) seen: LoggedActions,
    states: BTreeMap<usize, MarkedState>,
}

/// Commits a marker for each of these tables. It connects each time, because an idle connection could time out between two calls.
async fn mark(
    claim: &dyn Claim,
    tables: &[TablePair],
    members: &[usize],
    marker: CascadeMarker,
) -> Result<(), Failure> {
    let mut writer = claim.chunk_writer().await?;
    write_markers(writer.as_mut(), tables, members, marker).await
}

async fn write_markers(
    writer: &mut dyn ChunkWriter,
    tables: &[TablePair],
    members: &[usize],
    marker: CascadeMarker,
) -> Result<(), Failure> {
    for &table in members {
        if let Some(pair) = tables.get(table) {
            marker.write(writer, table, pair).await?;
        }
    }
    Ok(())
}

fn names(tables: &[TablePair], members: &[usize]) -> String {
    let pairs = members.iter().filter_map(|table| tables.get(*table));
    let names: Vec<String> = pairs.map(|pair| pair.source.name.to_string()).collect();
    listed(&names)
}

impl ChunkedCascadeSet {
    /// Begins or resumes the copy of a group. `None`: it is copied in one snapshot, or is complete.
    pub(crate) async fn begin(
        group: &SnapshotSet,
        planner: &CascadePlanner<'_>,
        tables: &[TablePair],
        config: &ImportConfig,
        log: Option<&Arc<dyn ImportLog>>,
        sink: &dyn Sink,
        claim: &dyn Claim,
    ) -> Result<Option<Self>, Failure> {
        let members = group.tables.as_slice();
        let (mut states, mut has_keyless_receipts) = (BTreeMap::new(), false);
        for &table in members {
            if let Some(pair) = tables.get(table) {
                let receipts = merged_receipts::read(claim, &pair.source.name).await?;
                if pair.key.is_some() {
                    states.insert(table, MarkedState::from_receipts(receipts));
                } else {
                    has_keyless_receipts |= !receipts.is_empty();
                }
            }
        }
        let keyed: Vec<usize> = states.keys().copied().collect();
        let is_started = states.values().any(|state| state.is_started);
        let complete = states.values().next().and_then(|state| state.complete.clone());
        // Without markers, the rows of a table without a key are from a copy in one snapshot.
        if states.values().any(|state| state.needs_snapshot)
            || (has_keyless_receipts && !is_started)
            || (complete.is_some() && states.values().all(|state| state.complete == complete))
        {
            return Ok(None);
        }
        let has_chunks = states.values().any(|state| state.has_chunks);
        let positions: Option<Vec<Position>> = states.values().map(|state| state.refreshed.clone()).collect();
        let earliest = positions.and_then(|all| all.into_iter().reduce(|a, b| if b < a { b } else { a }));
        let planned = log.map(|log| {
            if has_chunks && earliest.is_none() {
                return Err("only some of them were emptied".to_owned());
            }
            if !is_started && config.existing == ExistingPolicy::Ignore {
                return Err("`full.on_existing_rows` is `ignore`".to_owned());
            }
            planner.plan(members, log.is_same_product())
        });
        if let Some((log, Err(reason))) = log.zip(planned.as_ref()) {
            log.warn(format!(
                "{}: copied in one snapshot, and read from the start after an interruption, because {reason}",
                names(tables, members)
            ));
        }
        let Some((log, plan)) = log.zip(planned.and_then(Result::ok)) else {
            if is_started {
                mark(claim, tables, &keyed, CascadeMarker::Abandoned).await?;
            }
            return Ok(None);
        };
        for &table in members {
            // The copy in one snapshot reports rows that are not the import's.
            if let Some(pair) = tables.get(table)
                && !is_started
                && (pair.key.is_some() || config.check_empty)
                && sink.has_rows(&pair.destination.name).await?
            {
                return Ok(None);
            }
        }
        // In a cycle a row can take its ancestor's unique value before all of that one's children are refreshed. An
        // interruption then leaves orphans.
        for reference in plan.references.iter().filter(|reference| reference.is_cyclic) {
            let parent = plan.members.get(&reference.parent);
            if let Some(state) = states.get_mut(&reference.children.table)
                && parent.is_some_and(|parent| !parent.unique.is_empty())
            {
                (state.is_scanned, state.scanned_to) = (false, None);
            }
        }
        let from = match earliest {
            Some(position) => position,
            None => {
                mark(claim, tables, &keyed, CascadeMarker::Started).await?;
                mark(claim, tables, &keyed, CascadeMarker::Refreshed(log.start())).await?;
                log.start()
            }
        };
        Ok(Some(Self {
            log: log.clone(),
            plan,
            members: group.tables.clone(),
            keyed,
            watched: group.watched.clone(),
            from,
            is_stored: true,
            seen: LoggedActions::default(),
            states,
        }))
    }

    /// Abandons the chunks for one snapshot if the failure reports a value of the group whose children could not be found.
    pub(crate) async fn abandon_after(&self, pass: &ImportPass, failure: &Failure) -> Result<(), Failure> {
        let fields = failure.fields();
        let is_own = self
            .members
            .iter()
            .filter_map(|table| pass.tables.get(*table))
            .any(|pair| {
                pair.source.name.database == fields.database && pair.source.name.table == fields.table
            });
        if is_own && failure.code() == codes::import::COPIED_AGAIN {
            mark(&*pass.claim, &pass.tables, &self.keyed, CascadeMarker::Abandoned).await?;
            self.log.warn(failure.to_string());
        }
        Ok(())
    }

    fn enter(&self, pass: &ImportPass, state: TableState) {
        for table in &self.members {
            if !pass.work.has_failed(*table) {
                pass.progress.enter(*table, state);
            }
        }
    }

    /// Call it once all workers have ended. `false`: one of its tables has failed, so it is not refreshed.
    pub(super) fn begin_refresh(&self, pass: &ImportPass) -> Result<bool, Failure> {
        if self.members.iter().any(|table| pass.work.has_failed(*table)) {
            self.enter(pass, TableState::Waiting);
            return Ok(false);
        }
        if !self.keyed.iter().all(|table| pass.work.is_copied(*table)) {
            let message = format!(
                "{}: the workers have left chunks",
                names(&pass.tables, &self.members)
            );
            return Err(Failure::new(codes::apply::INTERNAL, message));
        }

        self.enter(pass, TableState::Running);
        Ok(true)
    }

    /// Reports why the refresh has ended, or prepares another copy and fails with `OMS-IMPORT-0006`.
    pub(super) async fn give_up(&self, pass: &ImportPass, error: RefreshError) -> Result<(), Failure> {
        let failure = match error {
            RefreshError::Keyless(table, failure) => {
                self.enter(pass, TableState::Waiting);
                pass.progress.enter(table, TableState::Failed);
                let failure = match pass.tables.get(table) {
                    Some(pair) => failure.context(&pair.source.name).about_table(&pair.source.name),
                    None => failure,
                };
                tracing::warn!(code = %failure.code(), "the import of a table failed: {failure}");
                pass.work.fail(table, failure);
                return Ok(());
            }
            RefreshError::Failed(failure) => failure,
            RefreshError::Unusable(reason) => Box::pin(self.abandon(pass, &reason, None)).await?,
            // The statement causes a rebuild after the import, so a copy before it would be in vain.
            RefreshError::Redefined(reason, _)
                if self
                    .watched
                    .iter()
                    .all(|table| pass.config.rebuildable.contains(table)) =>
            {
                let group = names(&pass.tables, &self.members);
                self.log.warn(format!(
                    "{group}: left to incremental synchronization, because {reason}"
                ));
                self.enter(pass, TableState::Waiting);
                return Ok(());
            }
            RefreshError::Redefined(reason, snapshot) => match Box::pin(self.restart_method(pass)).await? {
                RestartMethod::Chunks => Box::pin(self.abandon(pass, &reason, Some(snapshot))).await?,
                RestartMethod::Snapshot => Box::pin(self.abandon(pass, &reason, None)).await?,
                RestartMethod::NextRun(table) => {
                    self.enter(pass, TableState::Waiting);
                    pass.progress.enter(table, TableState::Failed);
                    pass.work
                        .fail(table, Failure::new(codes::import::COPIED_AGAIN, reason));
                    return Ok(());
                }
            },
        };

        let failure = CopyFailure::permanent(failure)?;
        self.enter(pass, TableState::Waiting);
        if let Some(first) = self.keyed.first() {
            pass.progress.enter(*first, TableState::Failed);
            let with = format!(
                "reading changed rows of {} again",
                names(&pass.tables, &self.members)
            );
            pass.work.fail(*first, failure.context(with));
        }
        Ok(())
    }

    /// Chooses how to copy the group after DDL. There is only one new copy by chunks, so that recurring DDL cannot repeat it for ever.
    async fn restart_method(&self, pass: &ImportPass) -> Result<RestartMethod, Failure> {
        if self.log.may_lag() || self.states.values().any(|state| state.is_restarted) {
            return Ok(RestartMethod::Snapshot);
        }
        let present = match pass.source.load_tables(&self.watched).await {
            Ok(present) => present,
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(_) => return Ok(RestartMethod::Snapshot),
        };
        let present: BTreeMap<_, _> = present.iter().map(|table| (&table.name, table)).collect();
        let mut method = RestartMethod::Chunks;
        for number in self.plan.watched() {
            let Some(read) = pass.tables.get(number).map(|pair| &pair.source) else {
                continue;
            };
            match present.get(&read.name) {
                Some(now) if !has_same_columns_and_keys(now, read) => {
                    return Ok(RestartMethod::NextRun(number));
                }
                // The import leaves out some cascades, so the next run could differ again.
                Some(now) if now.cascades == read.cascades => {}
                _ => method = RestartMethod::Snapshot,
            }
        }
        Ok(method)
    }

    /// Gives the chunks up, and returns the failure that ends the pass. The next one copies the group by chunks and refreshes it
    /// from this position, or else copies it in one snapshot.
    async fn abandon(
        &self,
        pass: &ImportPass,
        reason: &str,
        from: Option<Position>,
    ) -> Result<Failure, Failure> {
        let (claim, tables) = (&*pass.claim, pass.tables.as_slice());
        // Also before a restart, because an interrupted emptying leaves checkpoints without their rows.
        mark(claim, tables, &self.keyed, CascadeMarker::Abandoned).await?;
        let group = names(tables, &self.members);
        let failure = Failure::new(codes::import::COPIED_AGAIN, format!("{group}: {reason}"));
        let Some(from) = from else {
            self.log.warn(failure.to_string());
            return Ok(failure);
        };
        self.log
            .warn(format!("{group}: copied again by chunks, because {reason}"));
        // The tables without a key are compared with the next snapshot, or emptied, anyway.
        for &table in &self.keyed {
            claim
                .clear_table(u32::try_from(table).unwrap_or(u32::MAX))
                .await?;
            pass.progress.set(table, 0, 0);
            pass.progress.enter(table, TableState::Waiting);
            pass.counters.add_transactions(1);
            mark(claim, tables, &[table], CascadeMarker::Restarted).await?;
            mark(claim, tables, &[table], CascadeMarker::Refreshed(from.clone())).await?;
        }
        Ok(failure)
    }

    /// Notes that the copy has all changes up to this position.
    pub(super) fn advance(&mut self, position: &Position) {
        if *position > self.from {
            self.from = position.clone();
            self.is_stored = false;
        }
    }

    /// Records the position of [`Self::advance`] at the destination.
    pub(super) async fn store_checkpoint(
        &mut self,
        pass: &ImportPass,
        connections: &mut WorkerConnections,
    ) -> Result<(), Failure> {
        if self.is_stored {
            return Ok(());
        }

        let writer = connections.writer(pass).await?;
        write_markers(
            writer.as_mut(),
            &pass.tables,
            &self.keyed,
            CascadeMarker::Refreshed(self.from.clone()),
        )
        .await?;
        self.is_stored = true;
        pass.counters.add_transactions(1);
        Ok(())
    }

    /// Records that all tables equal this snapshot.
    pub(super) async fn complete(
        &self,
        pass: &ImportPass,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<(), Failure> {
        let writer = connections.writer(pass).await?;
        write_markers(
            writer.as_mut(),
            &pass.tables,
            &self.keyed,
            CascadeMarker::Complete(snapshot.clone()),
        )
        .await?;
        pass.counters.add_transactions(1);

        for table in &self.members {
            pass.work.set_snapshot(*table, snapshot.clone());
        }
        self.enter(pass, TableState::Finished);
        Ok(())
    }

    /// The tables in which the actions so far may have left orphans, and that are not scanned yet.
    pub(super) fn due_scans(&self) -> Vec<usize> {
        let mut due = Vec::new();
        for (table, member) in &self.plan.members {
            let mut references = member
                .scanned_references
                .iter()
                .filter_map(|n| self.plan.references.get(*n));
            let may_have_orphans = references
                .any(|r| (r.is_cyclic && self.seen.deletes) || (r.is_displaceable && self.seen.updates));
            if may_have_orphans && !self.states.get(table).is_some_and(|state| state.is_scanned) {
                due.push(*table);
            }
        }
        due
    }

    /// Refreshes the orphans in a table's next chunk, and returns whether it was the last.
    pub(super) async fn scan_chunk(
        &mut self,
        pass: &ImportPass,
        rows: &mut RowRefresher<'_>,
        table: usize,
    ) -> Result<bool, RefreshError> {
        let state = self.states.entry(table).or_default();
        state.scanned_to = rows
            .refresh_orphans(&self.plan, table, state.scanned_to.clone())
            .await?;
        state.is_scanned = state.scanned_to.is_none();

        let marker = CascadeMarker::Scanned(state.scanned_to.clone());
        mark(&*pass.claim, &pass.tables, &[table], marker).await?;
        pass.counters.add_transactions(1);
        Ok(state.is_scanned)
    }
}
