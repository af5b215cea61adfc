//! Runs the table worker concurrently with the main apply stream, and pauses that stream when the worker needs it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_apply::ApplyProgress;
use oms_core::{ApplyCheckpoint, Failure, Position, TableName, TablePair, codes, counted};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    TableSync,
    copy::{
        catch_up::CatchUp,
        worker::{CopySetMembers, TableWorker, is_outdated},
    },
    outcome::{Formation, PreparedTables, StateChange},
    state::record::{CopySet, TableStateRecord, rebuilt_table},
};
use crate::{Context, Progress, supervision::TaskSupervisor};

/// The interval between polls of requests and of the worker.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for the source to say where its log ends.
const SOURCE_QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after the source has failed to say that.
const SOURCE_RETRY_PAUSE: Duration = Duration::from_secs(1);

struct RunningWorker {
    members: Option<CopySetMembers>,
    task: AbortOnDropHandle<Result<CatchUp, Failure>>,
    /// Tells the worker the main stream's position.
    main: watch::Sender<Position>,
    supervisor: Arc<TaskSupervisor>,
}

/// The position that the main stream must reach before the next copy set begins. It has then seen all DDL that is in the
/// definitions which the copy set reads.
#[derive(Clone)]
struct EarliestStart {
    /// The states for which the position holds.
    record: Arc<TableStateRecord>,
    /// The end of the source's log when the tables had these states.
    log_end: Position,
}

/// Moves tables through their states, for one run of the component.
pub(crate) struct TableCoordinator {
    table_sync: Arc<TableSync>,
    worker: Option<RunningWorker>,
    earliest_start: Mutex<Option<EarliestStart>>,
    /// Tables that could not begin their copy once. DDL after the main stream's position may explain that.
    retried: BTreeSet<TableName>,
}

impl TableCoordinator {
    /// Reads the states under a new claim, finishes an interrupted swap, and takes the user's requests.
    pub(crate) async fn open(table_sync: Arc<TableSync>, context: &Context) -> Result<Self, Failure> {
        table_sync.load(context).await?;
        table_sync.copy_sets.forget_removed().await?;
        if table_sync.states.record().is_swapping() {
            Box::pin(table_sync.copy_sets.join()).await?;
        }
        table_sync.copy_sets.take_requests().await?;

        Ok(Self {
            table_sync,
            worker: None,
            earliest_start: Mutex::default(),
            retried: BTreeSet::new(),
        })
    }

    /// Notes the tables of the next run. They are outdated if some must leave it, because cascades tie them to detached ones.
    pub(crate) async fn detach_tied(
        &self,
        pairs: &Arc<Vec<TablePair>>,
        has_ties: bool,
    ) -> Result<PreparedTables, Failure> {
        let reproduces_actions = has_ties && !self.table_sync.settings.publishes();
        self.table_sync
            .policy
            .note_streaming(pairs.clone(), reproduces_actions);

        if self.table_sync.copy_sets.begin_replay(pairs).await? == StateChange::Changed {
            return Ok(PreparedTables::Outdated);
        }
        if self.table_sync.settings.publishes() {
            self.table_sync.topics.record_keys(pairs, has_ties).await?;
            let change = Box::pin(self.table_sync.topics.detach_children()).await?;
            return Ok(change.into());
        }

        if self.table_sync.states.record().tables.is_empty() {
            return Ok(PreparedTables::Current);
        }
        let ties = self.table_sync.policy.streaming_ties();
        let change = self.table_sync.copy_sets.follow_parents(&ties).await?;
        Ok(change.into())
    }

    /// Begins a copy set or its worker if that is due.
    pub(crate) async fn start(
        &mut self,
        context: &Context,
        checkpoint: &ApplyCheckpoint,
    ) -> Result<Formation, Failure> {
        self.table_sync.states.report().await?;
        let record = self.table_sync.states.record();
        let at = &checkpoint.watermark.position;

        let members = CopySetMembers::from_record(&record);
        if let Some(outdated) = self.worker.take_if(|worker| worker.members != members) {
            outdated.task.abort();
            drop(outdated.task.await);
            self.clean_up(context, &record).await?;
        }

        let Some(copy_set) = record.copy_set.clone() else {
            if record.needs_exact_start() && !checkpoint.above.is_empty() {
                return Ok(Formation::NotDue);
            }
            return self.begin_copy_set(at).await;
        };

        if let Some(worker) = &self.worker {
            worker.main.send_replace(at.clone());
        } else {
            Box::pin(self.table_sync.topics.check_copy_set_keys(&record, &copy_set)).await?;
            self.worker = Some(self.spawn_worker(context, record, copy_set, members, at)?);
        }
        Ok(Formation::NotDue)
    }

    fn spawn_worker(
        &self,
        context: &Context,
        record: Arc<TableStateRecord>,
        copy_set: CopySet,
        members: Option<CopySetMembers>,
        at: &Position,
    ) -> Result<RunningWorker, Failure> {
        let main = watch::Sender::new(at.clone());
        let supervisor = Arc::new(TaskSupervisor::new(context));
        let repair_checkpoints = self
            .table_sync
            .settings
            .repair_checkpoints(copy_set.repair_id())?;

        let worker = TableWorker {
            table_sync: self.table_sync.clone(),
            context: supervisor.context.clone(),
            record,
            copy_set,
            main: main.subscribe(),
            supervisor: supervisor.clone(),
            repair_checkpoints,
        };
        Ok(RunningWorker {
            members,
            task: AbortOnDropHandle::new(tokio::spawn(worker.run())),
            main,
            supervisor,
        })
    }

    /// Removes what a worker that has ended early has left: open transactions, and the shadow tables of parked tables.
    async fn clean_up(&self, context: &Context, record: &TableStateRecord) -> Result<(), Failure> {
        if record.copy_set.is_none() {
            self.table_sync.copy_sets.end_open_messages().await?;
        }

        let parked: Vec<_> = record
            .tables
            .iter()
            .filter(|(_, table)| table.is_parked() && table.may_have_shadow())
            .map(|(name, table)| rebuilt_table(name, table, false))
            .collect();
        let (_, claim) = self.table_sync.states.owner()?;
        self.table_sync
            .copy_sets
            .drop_shadows(context, &*claim, &parked)
            .await
    }

    /// Whether the next copy set may begin at this position. While the source is down it may not, and captured changes are
    /// applied.
    async fn may_begin(&self, at: &Position) -> bool {
        let record = self.table_sync.states.record();
        if record.copy_set.is_some() || record.waiting().next().is_none() {
            return false;
        }

        let known = self.earliest_start.lock().clone();
        if let Some(start) = known
            && Arc::ptr_eq(&start.record, &record)
        {
            return *at >= start.log_end;
        }

        let query = self.table_sync.settings.source_log_end();
        let Ok(Ok(log_end)) = tokio::time::timeout(SOURCE_QUERY_TIMEOUT, query).await else {
            tokio::time::sleep(SOURCE_RETRY_PAUSE).await;
            return false;
        };
        let is_reached = *at >= log_end;
        *self.earliest_start.lock() = Some(EarliestStart { record, log_end });
        is_reached
    }

    /// Begins the next copy set if that is due.
    async fn begin_copy_set(&mut self, at: &Position) -> Result<Formation, Failure> {
        if !self.may_begin(at).await {
            return Ok(Formation::NotDue);
        }

        let Err(failure) = Box::pin(self.table_sync.copy_sets.begin_copy_set(at)).await else {
            self.retried.clear();
            return Ok(Formation::Attempted);
        };

        // A table gets a second attempt, once the main stream has reached the present end of the source's log.
        let is_retried = match failure.table() {
            Some(name) if !failure.is_fenced() => self.retried.insert(name.clone()),
            _ => false,
        };
        *self.earliest_start.lock() = None;
        if !is_retried {
            self.table_sync.policy.park(failure).await?;
        }
        Ok(Formation::Attempted)
    }

    /// Brings finished copies to the main stream's checkpoint, and gives their tables: [`Self::join`] must follow before the
    /// checkpoint moves. `None` if no worker has ended; no tables if its copies cannot join.
    pub(crate) async fn finish(
        &mut self,
        checkpoint: &ApplyCheckpoint,
    ) -> Result<Option<Vec<TableName>>, Failure> {
        let finished = self
            .worker
            .take_if(|worker| worker.task.is_finished() && checkpoint.above.is_empty());
        let Some(worker) = finished else {
            return Ok(None);
        };
        let tables = match worker.members {
            Some(members) => members.tables,
            None => Vec::new(),
        };
        let outcome = worker
            .task
            .await
            .map_err(|e| Failure::new(codes::apply::INTERNAL, format!("a table worker broke off: {e}")))?;

        match Box::pin(catch_up_exactly(outcome, &checkpoint.watermark.position)).await {
            Ok(CatchUpEnd::Joinable) if self.table_sync.states.record().is_prefilling() => {
                self.table_sync
                    .states
                    .update(TableStateRecord::end_copy_set)
                    .await?;
            }
            Ok(CatchUpEnd::Joinable) => return Ok(Some(tables)),
            Ok(CatchUpEnd::NotJoinable) => {}
            Err(failure) => self.handle_worker_failure(failure, tables).await?,
        }
        Ok(Some(Vec::new()))
    }

    /// Decides whether the copy of these tables continues, begins again, or parks a table.
    async fn handle_worker_failure(&self, failure: Failure, tables: Vec<TableName>) -> Result<(), Failure> {
        let settings = &self.table_sync.settings;
        if settings.publishes() && failure.code() == codes::src::COLUMNS_CHANGED {
            // The next worker continues with the new columns.
            return Ok(());
        }

        let is_replicated_ddl =
            settings.new_tables.is_some() && failure.code() == codes::apply::DDL_NOT_FOLLOWED;
        if is_outdated(&failure) || is_replicated_ddl {
            let (context, _) = self.table_sync.states.owner()?;
            context.log.warn(format!("a copy begins again: {failure}"));
            let restarted = match failure.table() {
                Some(name) => vec![name.clone()],
                None => tables,
            };
            return self.restart(&restarted).await;
        }

        let added = self.table_sync.settings.being_added()?;
        self.table_sync
            .policy
            .park(attribute_to_table(failure, &tables, &added))
            .await?;

        let (context, _) = self.table_sync.states.owner()?;
        let record = self.table_sync.states.record();
        self.clean_up(&context, &record).await
    }

    /// Takes these tables out of the copy set; they are copied from the start.
    pub(crate) async fn restart(&self, tables: &[TableName]) -> Result<(), Failure> {
        self.table_sync
            .states
            .update(|record| {
                for name in tables {
                    record.restart(name);
                }
            })
            .await?;
        Ok(())
    }

    /// The tables that the user has asked for, perhaps after DDL that was not logged.
    pub(crate) fn requested(&self, tables: &[TableName]) -> BTreeSet<TableName> {
        let record = self.table_sync.states.record();
        tables
            .iter()
            .filter(|name| {
                record
                    .tables
                    .get(*name)
                    .is_some_and(|table| table.requested_at.is_some())
            })
            .cloned()
            .collect()
    }

    /// Hands the tables of [`Self::finish`] back to the main stream.
    pub(crate) async fn join(&self) -> Result<(), Failure> {
        Box::pin(self.table_sync.copy_sets.join()).await
    }

    /// Whether all tables are streaming, so that the checkpoint speaks for all of them.
    ///
    /// # Errors
    /// `OMS-APPLY-0019` if a table is parked or incomplete, since that does not end by itself.
    pub(crate) fn all_stream(&self) -> Result<bool, Failure> {
        self.table_sync.states.record().all_stream()
    }

    pub(crate) fn worker_progress(&self) -> Progress {
        match &self.worker {
            Some(worker) => worker.supervisor.progress(),
            None => Progress::default(),
        }
    }

    /// The position after which a copy still needs the change log.
    pub(crate) fn needs_log_after(&self) -> Option<Position> {
        let applied = self.worker_progress().applied;
        let from = self.table_sync.states.record().copy_set.as_ref()?.from.clone();
        Some(applied.unwrap_or(from))
    }

    /// Describes the worker's activity, with a leading comma; empty without a worker.
    pub(crate) fn describe(&self) -> String {
        let Some(worker) = &self.worker else {
            return String::new();
        };

        let count = worker.members.as_ref().map_or(0, |members| members.tables.len());
        let tables = counted(count, "table");
        if self.table_sync.states.record().is_catching_up() {
            format!(", {tables} catching up")
        } else {
            let rows = counted(self.worker_progress().rows, "row");
            format!(", copying {tables}: {rows}")
        }
    }

    /// Passes the main stream's position to the worker, and cancels `drain` when that must pause. Runs until it is dropped.
    pub(crate) async fn watch_main_stream(
        &self,
        progress: watch::Receiver<ApplyProgress>,
        drain: &CancellationToken,
    ) -> Result<(), Failure> {
        let mut was_catching_up = self.table_sync.states.record().is_catching_up();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let now = progress.borrow().clone();

            if let Some(worker) = &self.worker
                && let Some(durable) = now.durable
            {
                worker.main.send_replace(durable.position);
            }

            let may_begin = match &now.watermark {
                Some(watermark) => self.may_begin(&watermark.position).await,
                None => false,
            };
            let has_ended = self
                .worker
                .as_ref()
                .is_some_and(|worker| worker.task.is_finished());
            if may_begin || has_ended || !self.table_sync.copy_sets.pending_requests()?.is_empty() {
                drain.cancel();
            }

            let is_catching_up = self.table_sync.states.record().is_catching_up();
            if is_catching_up != was_catching_up {
                was_catching_up = is_catching_up;
                self.table_sync.states.report().await?;
            }
        }
    }
}

/// Whether a worker's copies can join the main stream at its checkpoint.
enum CatchUpEnd {
    /// They are exactly there, and past safe mode.
    Joinable,
    /// Another worker must go on with them.
    NotJoinable,
}

/// Applies the changes up to `at` to a worker's copies.
async fn catch_up_exactly(outcome: Result<CatchUp, Failure>, at: &Position) -> Result<CatchUpEnd, Failure> {
    let catch_up = outcome?;
    let reached = catch_up.run_to(at).await?;

    // A new change log may have no polling cycle that ends there.
    let is_short = at.ends_polling_cycle() && reached < *at;
    if reached <= *at && !is_short && catch_up.safe_until <= *at {
        Ok(CatchUpEnd::Joinable)
    } else {
        Ok(CatchUpEnd::NotJoinable)
    }
}

/// Names the table that the failure of a copy set of `tables` parks. A failure that names none is that of the first table,
/// if this is the only one or all are being `added`.
fn attribute_to_table(mut failure: Failure, tables: &[TableName], added: &BTreeSet<TableName>) -> Failure {
    if failure.table().is_none()
        && let Some(first) = tables.first()
        && (tables.len() == 1 || tables.iter().all(|name| added.contains(name)))
    {
        failure = failure.of_table(first);
    }

    match failure.table() {
        Some(name) if !added.contains(name) => {
            let activity = format!("copying {name} again");
            failure.context(activity)
        }
        _ => failure,
    }
}

#[cfg(test)]
mod tests;
