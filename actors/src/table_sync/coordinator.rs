//! Runs the table worker concurrently with the main apply stream, and pauses that stream when the worker needs it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_apply::ApplyProgress;
use oms_core::{ApplyCheckpoint, Failure, Position, TableName, TablePair, codes, counted};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    TableStates,
    copy::{
        catch_up::CatchUp,
        worker::{BatchMembers, TableWorker, is_outdated},
    },
    schema_change::policy::StreamingTables,
    state::{
        record::{TableStateRecord, rebuilt_table},
        transitions::CopyMode,
    },
};
use crate::{Context, Progress, supervision::TaskSupervisor};

/// The interval between polls of requests and of the worker.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For the source to say where its log ends.
const SOURCE_QUERY_TIMEOUT: Duration = Duration::from_secs(10);

struct RunningWorker {
    members: Option<BatchMembers>,
    task: AbortOnDropHandle<Result<CatchUp, Failure>>,
    main: watch::Sender<Position>,
    supervisor: Arc<TaskSupervisor>,
}

/// Moves tables through their states, for one run of the component.
pub(crate) struct TableCoordinator {
    states: Arc<TableStates>,
    worker: Option<RunningWorker>,
    /// The end of the source's log when the states were these. The next batch begins once the main stream is there, so that it
    /// has seen all DDL that is in the definitions which the batch reads.
    start_after: Mutex<Option<(Arc<TableStateRecord>, Position)>>,
    /// Tables that could not begin their copy once. DDL after the main stream's position may explain that.
    retried: BTreeSet<TableName>,
}

impl TableCoordinator {
    /// Reads the states under a new claim, finishes an interrupted swap, and takes the user's requests.
    pub(crate) async fn open(states: Arc<TableStates>, context: &Context) -> Result<Self, Failure> {
        states.load(context).await?;
        states.forget_removed().await?;
        if states
            .record()
            .batch
            .as_ref()
            .is_some_and(|batch| batch.swap.is_some())
        {
            Box::pin(states.join()).await?;
        }
        states.take_requests().await?;
        Ok(Self {
            states,
            worker: None,
            start_after: Mutex::default(),
            retried: BTreeSet::new(),
        })
    }

    /// Notes the tables of the next run. Says whether some must leave it, because cascades tie them to detached ones.
    pub(crate) async fn detach_tied(
        &self,
        pairs: &Arc<Vec<TablePair>>,
        has_ties: bool,
    ) -> Result<bool, Failure> {
        let streaming = StreamingTables::new(pairs.clone(), has_ties && !self.states.settings.publishes());
        *self.states.streaming.lock() = streaming;
        if self.states.begin_replay(pairs).await? {
            return Ok(true);
        }
        if self.states.settings.publishes() {
            self.states.record_keys(pairs, has_ties).await?;
            return Box::pin(self.states.detach_children()).await;
        }
        if self.states.record().tables.is_empty() {
            return Ok(false);
        }
        let ties = self.states.streaming.lock().ties();
        self.states.follow_parents(&ties).await
    }

    /// Begins a batch or its worker if that is due. Says whether the states have changed.
    pub(crate) async fn start(
        &mut self,
        context: &Context,
        checkpoint: &ApplyCheckpoint,
    ) -> Result<bool, Failure> {
        self.states.report().await?;
        let (record, at) = (self.states.record(), &checkpoint.watermark.position);
        let members = BatchMembers::from_record(&record);
        if let Some(outdated) = self.worker.take_if(|worker| worker.members != members) {
            outdated.task.abort();
            drop(outdated.task.await);
            self.clean_up(context, &record).await?;
        }
        let Some(batch) = record.batch.clone() else {
            // The worker would apply the transactions above the watermark again, to tables that no copy corrects.
            let needs_exact_start = record
                .tables
                .values()
                .any(|t| t.is_streamed() && t.mode == CopyMode::Changes);
            if needs_exact_start && !checkpoint.above.is_empty() {
                return Ok(false);
            }
            return self.begin_batch(at).await;
        };
        if let Some(worker) = &self.worker {
            worker.main.send_replace(at.clone());
        } else {
            let (main, supervisor) = (
                watch::Sender::new(at.clone()),
                Arc::new(TaskSupervisor::new(context)),
            );
            let repair_id = format!("batch {} from {}", batch.number, batch.from.encode());
            let repair_checkpoints = self.states.settings.repair_checkpoints(repair_id)?;
            let worker = TableWorker {
                states: self.states.clone(),
                context: supervisor.context.clone(),
                record,
                batch,
                main: main.subscribe(),
                supervisor: supervisor.clone(),
                repair_checkpoints,
            };
            self.worker = Some(RunningWorker {
                members,
                task: AbortOnDropHandle::new(tokio::spawn(worker.run())),
                main,
                supervisor,
            });
        }
        Ok(false)
    }

    /// Removes what a worker that has ended early has left: open transactions, and the shadow tables of parked tables.
    async fn clean_up(&self, context: &Context, record: &TableStateRecord) -> Result<(), Failure> {
        if record.batch.is_none() {
            self.states.end_open_messages().await?;
        }
        let parked = record
            .tables
            .iter()
            .filter(|(_, t)| t.is_parked() && t.mode == CopyMode::Rebuild && !t.is_view);
        let parked: Vec<_> = parked
            .map(|(name, table)| rebuilt_table(name, table, false))
            .collect();
        self.states
            .drop_shadows(context, &*self.states.owner()?.1, &parked)
            .await
    }

    /// Whether the next batch may begin at this position. While the source is down it may not, and captured changes are applied.
    async fn may_begin(&self, at: &Position) -> bool {
        let record = self.states.record();
        if record.batch.is_some() || record.waiting().next().is_none() {
            return false;
        }
        let known = self.start_after.lock().clone();
        if let Some((_, start)) = known.filter(|(then, _)| Arc::ptr_eq(then, &record)) {
            return *at >= start;
        }
        let asking = async { (self.states.settings.source)(None)?.current_position().await };
        let Ok(Ok(start)) = tokio::time::timeout(SOURCE_QUERY_TIMEOUT, asking).await else {
            tokio::time::sleep(10 * POLL_INTERVAL).await;
            return false;
        };
        let is_there = *at >= start;
        *self.start_after.lock() = Some((record, start));
        is_there
    }

    async fn begin_batch(&mut self, at: &Position) -> Result<bool, Failure> {
        if !self.may_begin(at).await {
            return Ok(false);
        }
        let Err(failure) = Box::pin(self.states.begin_batch(at)).await else {
            self.retried.clear();
            return Ok(true);
        };
        let is_first = !failure.is_fenced()
            && failure
                .table()
                .is_some_and(|name| self.retried.insert(name.clone()));
        *self.start_after.lock() = None;
        if !is_first {
            self.states.park(failure).await?;
        }
        Ok(true)
    }

    /// Brings finished copies to the main stream's checkpoint, and gives their tables: [`Self::join`] must follow before that
    /// moves. `None` if no worker has ended; no tables if its copies cannot join.
    pub(crate) async fn finish(
        &mut self,
        checkpoint: &ApplyCheckpoint,
    ) -> Result<Option<Vec<TableName>>, Failure> {
        let is_due = |worker: &mut RunningWorker| worker.task.is_finished() && checkpoint.above.is_empty();
        let Some(worker) = self.worker.take_if(is_due) else {
            return Ok(None);
        };
        let (at, tables) = (
            &checkpoint.watermark.position,
            worker.members.map(|members| members.tables).unwrap_or_default(),
        );
        let ended = worker.task.await;
        let catch_up = ended
            .map_err(|e| Failure::new(codes::apply::INTERNAL, format!("a table worker broke off: {e}")))?;
        let reached = async {
            let catch_up = catch_up?;
            let reached = catch_up.run_to(at).await?;
            // A new change log may have no polling cycle that ends there.
            let is_short = at.ends_polling_cycle() && reached < *at;
            Ok::<_, Failure>(reached <= *at && !is_short && catch_up.safe_until <= *at)
        };
        let settings = &self.states.settings;
        let is_followed = |failure: &Failure| {
            settings.new_tables.is_some() && failure.code() == codes::apply::DDL_NOT_FOLLOWED
        };
        match Box::pin(reached).await {
            Ok(true) if self.states.record().is_prefilling() => {
                self.states.update(TableStateRecord::end_batch).await.map(drop)?
            }
            Ok(true) => return Ok(Some(tables)),
            Ok(false) => {}
            // The next worker continues with the new columns.
            Err(failure) if settings.publishes() && failure.code() == codes::src::COLUMNS_CHANGED => {}
            Err(failure) if is_outdated(&failure) || is_followed(&failure) => {
                self.states
                    .owner()?
                    .0
                    .log
                    .warn(format!("a copy begins again: {failure}"));
                self.restart(&failure.table().map_or(tables, |name| vec![name.clone()]))
                    .await?;
            }
            Err(failure) => {
                let added = self.states.being_added()?;
                let are_added = tables.iter().all(|name| added.contains(name));
                let failure = match (failure.table(), tables.as_slice()) {
                    (None, [first, others @ ..]) if others.is_empty() || are_added => failure.of_table(first),
                    _ => failure,
                };
                let again = failure.table().filter(|name| !added.contains(*name));
                let activity = again.map(|name| format!("copying {name} again"));
                self.states
                    .park(activity.into_iter().fold(failure, Failure::context))
                    .await?;
                let (context, record) = (self.states.owner()?.0, self.states.record());
                self.clean_up(&context, &record).await?;
            }
        }
        Ok(Some(Vec::new()))
    }

    /// Takes these tables out of the batch; they are copied from the start.
    pub(crate) async fn restart(&self, tables: &[TableName]) -> Result<(), Failure> {
        let restart = |record: &mut TableStateRecord| tables.iter().for_each(|name| record.restart(name));
        self.states.update(restart).await.map(drop)
    }

    /// The tables that the user has asked for, perhaps after DDL that was not logged.
    pub(crate) fn requested(&self, tables: &[TableName]) -> BTreeSet<TableName> {
        let record = self.states.record();
        let is_requested =
            |name: &&TableName| record.tables.get(*name).is_some_and(|t| t.requested_at.is_some());
        tables.iter().filter(is_requested).cloned().collect()
    }

    /// Hands the tables of [`Self::finish`] back to the main stream.
    pub(crate) async fn join(&self) -> Result<(), Failure> {
        Box::pin(self.states.join()).await
    }

    /// Whether all tables are streaming, so that the checkpoint speaks for all of them.
    ///
    /// # Errors
    /// `OMS-APPLY-0019` if a table is parked or incomplete, since that does not end by itself.
    pub(crate) fn all_stream(&self) -> Result<bool, Failure> {
        let record = self.states.record();
        let parked = record.tables.iter().filter(|(_, table)| table.is_parked());
        let incomplete = record
            .incomplete
            .keys()
            .filter(|name| !record.tables.contains_key(name));
        let mut stuck = parked
            .map(|(name, _)| (name, "parked"))
            .chain(incomplete.map(|name| (name, "incomplete")));
        match stuck.next() {
            Some((name, state)) => Err(Failure::new(
                codes::apply::TABLE_NOT_STREAMING,
                format!("{name} is {state}"),
            )),
            None => Ok(record.tables.is_empty() && record.altering.is_empty()),
        }
    }

    pub(crate) fn worker_progress(&self) -> Progress {
        self.worker
            .as_ref()
            .map(|worker| worker.supervisor.progress())
            .unwrap_or_default()
    }

    /// The position after which a copy still needs the change log.
    pub(crate) fn needs_log_after(&self) -> Option<Position> {
        let applied = self.worker_progress().applied;
        let from = self.states.record().batch.as_ref()?.from.clone();
        Some(applied.unwrap_or(from))
    }

    /// Describes the worker's activity, with a leading comma; empty without a worker.
    pub(crate) fn describe(&self) -> String {
        let Some(worker) = &self.worker else {
            return String::new();
        };
        let tables = counted(
            worker.members.as_ref().map_or(0, |members| members.tables.len()),
            "table",
        );
        match self.states.is_catching_up() {
            true => format!(", {tables} catching up"),
            false => format!(
                ", copying {tables}: {}",
                counted(self.worker_progress().rows, "row")
            ),
        }
    }

    /// Passes the main stream's position to the worker, and cancels `drain` when that must pause. Runs until it is dropped.
    pub(crate) async fn watch_main_stream(
        &self,
        progress: watch::Receiver<ApplyProgress>,
        drain: &CancellationToken,
    ) -> Result<(), Failure> {
        let mut was_catching_up = self.states.is_catching_up();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let now = progress.borrow().clone();
            if let Some((worker, durable)) = self.worker.as_ref().zip(now.durable) {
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
            if may_begin || has_ended || !self.states.pending_requests()?.is_empty() {
                drain.cancel();
            }
            let is_catching_up = self.states.is_catching_up();
            if std::mem::replace(&mut was_catching_up, is_catching_up) != is_catching_up {
                self.states.report().await?;
            }
        }
    }
}
