//! Copies a cascade set by chunks, and then refreshes the rows that changed meanwhile until it equals one snapshot.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_core::{Claim, Failure, Position, Retry, Sink, SnapshotReader, TableName, TablePair, codes, listed};
use tokio::time::Instant;

use super::{
    added_columns::has_same_columns_and_keys,
    markers::{CascadeMarker, MarkedState},
    refresh_log::LogCursor,
    refresh_plan::{CascadePlanner, RefreshPlan},
    refresh_rows::RowRefresher,
    sets::SnapshotSet,
    stale_rows::LoggedActions,
};
use crate::{
    ExistingPolicy, ImportConfig, ImportLog, TableState, merged_receipts,
    pass::{CopyFailure, ImportPass},
    snapshot::copy::SnapshotOutcome,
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
    watched: Vec<TableName>,
    /// All changes up to here are in the copy.
    from: Position,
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
    for &table in members {
        if let Some(pair) = tables.get(table) {
            marker.write(writer.as_mut(), table, pair).await?;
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

    /// Completes the group once all workers have ended. A failure of its own tables goes into the report.
    pub(crate) async fn finish(mut self, pass: &Arc<ImportPass>) -> Result<(), Failure> {
        let members = self.members.clone();
        let enter = |state: TableState| {
            for table in &members {
                if !pass.work.has_failed(*table) {
                    pass.progress.enter(*table, state);
                }
            }
        };
        if members.iter().any(|table| pass.work.has_failed(*table)) {
            enter(TableState::Waiting);
            return Ok(());
        }
        if !self.keyed.iter().all(|table| pass.work.is_copied(*table)) {
            let message = format!("{}: the workers have left chunks", names(&pass.tables, &members));
            return Err(Failure::new(codes::apply::INTERNAL, message));
        }
        enter(TableState::Running);
        let failure = match Box::pin(self.complete(pass)).await {
            Ok(snapshot) => {
                for table in &members {
                    pass.work.set_snapshot(*table, snapshot.clone());
                }
                enter(TableState::Finished);
                return Ok(());
            }
            Err(RefreshError::Keyless(table, failure)) => {
                enter(TableState::Waiting);
                pass.progress.enter(table, TableState::Failed);
                let failure = match pass.tables.get(table) {
                    Some(pair) => failure.context(&pair.source.name).about_table(&pair.source.name),
                    None => failure,
                };
                tracing::warn!(code = %failure.code(), "the import of a table failed: {failure}");
                pass.work.fail(table, failure);
                return Ok(());
            }
            Err(RefreshError::Failed(failure)) => failure,
            Err(RefreshError::Unusable(reason)) => Box::pin(self.abandon(pass, &reason, None)).await?,
            // The statement causes a rebuild after the import, so a copy before it would be in vain.
            Err(RefreshError::Redefined(reason, _))
                if self
                    .watched
                    .iter()
                    .all(|table| pass.config.rebuildable.contains(table)) =>
            {
                let group = names(&pass.tables, &members);
                self.log.warn(format!(
                    "{group}: left to incremental synchronization, because {reason}"
                ));
                enter(TableState::Waiting);
                return Ok(());
            }
            Err(RefreshError::Redefined(reason, snapshot)) => {
                match Box::pin(self.restart_method(pass)).await? {
                    RestartMethod::Chunks => Box::pin(self.abandon(pass, &reason, Some(snapshot))).await?,
                    RestartMethod::Snapshot => Box::pin(self.abandon(pass, &reason, None)).await?,
                    RestartMethod::NextRun(table) => {
                        enter(TableState::Waiting);
                        pass.progress.enter(table, TableState::Failed);
                        pass.work
                            .fail(table, Failure::new(codes::import::COPIED_AGAIN, reason));
                        return Ok(());
                    }
                }
            }
        };
        let failure = match CopyFailure::from(failure) {
            CopyFailure::Table(failure) if !failure.is_transient() => failure,
            CopyFailure::Table(failure) | CopyFailure::Pass(failure) => return Err(failure),
        };
        enter(TableState::Waiting);
        if let Some(first) = self.keyed.first() {
            pass.progress.enter(*first, TableState::Failed);
            let with = format!("reading changed rows of {} again", names(&pass.tables, &members));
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
        let mut method = RestartMethod::Chunks;
        for number in self.plan.watched() {
            let Some(read) = pass.tables.get(number).map(|pair| &pair.source) else {
                continue;
            };
            match present.iter().find(|table| table.name == read.name) {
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

    /// Makes all tables equal to one snapshot, records that, and returns its position.
    async fn complete(&mut self, pass: &Arc<ImportPass>) -> Result<Position, RefreshError> {
        let keyless = self.plan.keyless.clone();
        // The retries of the pass would never end, because each refresh counts as progress.
        let mut retries = Retry::new(pass.config.retry);
        let mut not_resumable = BTreeSet::new();
        loop {
            // Reading copied rows back can take long, so no snapshot is open yet.
            let (table, failure) = match Box::pin(pass.prepare_keyless(&keyless, &not_resumable)).await {
                Ok(members) => {
                    let (reader, snapshot) = Box::pin(self.refresh(pass)).await?;
                    match Box::pin(pass.copy_keyless(members, reader, &snapshot)).await {
                        Ok(SnapshotOutcome::NotResumable(table)) => {
                            not_resumable.insert(table);
                            continue;
                        }
                        Ok(_) => {
                            let marker = CascadeMarker::Complete(snapshot.clone());
                            mark(&*pass.claim, &pass.tables, &self.keyed, marker).await?;
                            return Ok(snapshot);
                        }
                        Err(failed) => failed,
                    }
                }
                Err(failed) => failed,
            };
            let waited = match failure {
                CopyFailure::Table(failure) => pass.wait_for_retry(&mut retries, failure).await,
                ended => Err(ended),
            };
            match waited {
                Ok(()) => not_resumable.clear(),
                Err(CopyFailure::Table(failure)) => return Err(RefreshError::Keyless(table, failure)),
                Err(CopyFailure::Pass(failure)) => return Err(RefreshError::Failed(failure)),
            }
        }
    }

    /// Follows the log until it reaches the position of the snapshot that rows are read in. Returns its reader and that position.
    async fn refresh(
        &mut self,
        pass: &ImportPass,
    ) -> Result<(Box<dyn SnapshotReader>, Position), RefreshError> {
        let (claim, tables) = (&*pass.claim, pass.tables.as_slice());
        let mut cursor = LogCursor::new(pass, &*self.log, &self.plan, self.from.clone());
        let mut rows = RowRefresher::open(pass, &self.plan, &self.watched).await?;
        let (mut round_end, mut began, mut before) = (rows.snapshot.clone(), Instant::now(), Duration::MAX);
        let mut keeps_snapshot = false;
        loop {
            if !cursor.is_in_transaction && !keeps_snapshot {
                rows.renew().await?;
            }
            let snapshot = rows.snapshot.clone();
            let (stale, is_last) = cursor.collect(&snapshot).await?;
            rows.refresh(stale).await?;
            // Reading the log is progress, too.
            pass.counters.add_transactions(1);
            pass.progress.retry(None);
            if cursor.is_in_transaction {
                continue;
            }
            for (table, state) in &mut self.states {
                let references = scanned_references(&self.plan, *table, cursor.seen);
                while !state.is_scanned && !references.is_empty() {
                    rows.renew().await?;
                    let after = state.scanned_to.take();
                    state.scanned_to = rows.refresh_orphans(*table, &references, after).await?;
                    state.is_scanned = state.scanned_to.is_none();
                    let marker = CascadeMarker::Scanned(state.scanned_to.clone());
                    mark(claim, tables, &[*table], marker).await?;
                    pass.counters.add_transactions(1);
                }
            }
            if is_last && rows.snapshot == snapshot {
                // If the tables without a key are interrupted, the refresh goes on from here.
                if !self.plan.keyless.is_empty() {
                    self.from = cursor.checkpoint();
                    mark(
                        claim,
                        tables,
                        &self.keyed,
                        CascadeMarker::Refreshed(self.from.clone()),
                    )
                    .await?;
                }
                return Ok((rows.into_source(), snapshot));
            }
            let marker = CascadeMarker::Refreshed(cursor.checkpoint());
            mark(claim, tables, &self.keyed, marker).await?;
            if cursor.reached >= round_end {
                // The source changes rows faster than they are refreshed, so only a snapshot that stays can be reached.
                let took = began.elapsed();
                keeps_snapshot |= took >= before;
                (round_end, began, before) = (rows.snapshot.clone(), Instant::now(), took);
            }
        }
    }
}

/// The references under which a table must be scanned for orphans. None until an action has made that necessary for one.
fn scanned_references(plan: &RefreshPlan, table: usize, seen: LoggedActions) -> Vec<usize> {
    let (mut numbers, mut is_due) = (Vec::new(), false);
    for (number, reference) in plan.references.iter().enumerate() {
        if reference.children.table == table && (reference.is_cyclic || reference.is_displaceable) {
            numbers.push(number);
            is_due |= (reference.is_cyclic && seen.deletes) || (reference.is_displaceable && seen.updates);
        }
    }
    if is_due { numbers } else { Vec::new() }
}
