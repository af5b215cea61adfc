//! Runs the worker pool of a verification and distributes the workers over its tables.

use std::{collections::HashMap, sync::Arc, time::Duration};

use oms_core::{TableName, TablePair, UnknownErrors};
use parking_lot::Mutex;
use tokio::{
    sync::{OnceCell, mpsc},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use super::{
    VerifyPlan,
    comparer::compare_tables,
    failed,
    table_run::{TableRun, TableStepOutcome},
};
use crate::{
    DifferenceKey, RunResults, RunScope, RunSummary, TableResult, TableVerdict, VerifyError, VerifyProgress,
    progress::TableProgressCell,
    results::{FLUSH_INTERVAL, ResultRecorder},
    scan::{ReadThrottle, ReaderLease, ReaderPair, ReaderPool, RoundReaders},
    shards::{RunShards, WorkerShard, request_shards},
};

/// How long the end of an interrupted run may take.
const INTERRUPTION_TIMEOUT: Duration = Duration::from_secs(1);

/// Tables with chunks left, and how many workers are at each. A table is opened when the first worker comes to it and
/// dropped when it has ended, so that a run over many tables keeps little of each.
struct TableQueue {
    tables: Mutex<Vec<TableSlot>>,
    /// Tables whose chunks are all compared, or that could not be opened.
    scanned: mpsc::Sender<FinishedTable>,
}

/// A table whose verification can be finished.
enum FinishedTable {
    /// All of its chunks are compared.
    Scanned(Arc<TableRun>),
    /// The table cannot be compared.
    Refused(Arc<TableInput>, VerifyError),
}

struct TableSlot {
    opening: Arc<TableInput>,
    /// Opened once; workers that come meanwhile wait.
    run: Arc<OnceCell<Arc<TableRun>>>,
    workers: usize,
    exhausted: bool,
    /// The table was passed on as one that cannot be compared.
    refused: bool,
}

/// The inputs for opening a table's run.
struct TableInput {
    number: usize,
    pair: TablePair,
    cell: Arc<TableProgressCell>,
    recorded: Option<Vec<DifferenceKey>>,
}

/// A table that a worker has taken.
struct TakenTable {
    at: usize,
    opening: Arc<TableInput>,
    run: Arc<OnceCell<Arc<TableRun>>>,
}

impl TableQueue {
    /// The table with the fewest workers.
    fn take(&self) -> Option<TakenTable> {
        let mut tables = self.tables.lock();
        let (at, slot) = tables
            .iter_mut()
            .enumerate()
            .filter(|(_, s)| !s.exhausted)
            .min_by_key(|(_, s)| s.workers)?;
        slot.workers += 1;
        Some(TakenTable {
            at,
            opening: slot.opening.clone(),
            run: slot.run.clone(),
        })
    }

    /// Gives a table back. The last worker to leave an exhausted one passes it on.
    async fn give_back(&self, at: usize, exhausted: bool) {
        let passed = {
            let mut tables = self.tables.lock();
            tables.get_mut(at).and_then(|slot| {
                slot.workers -= 1;
                slot.exhausted |= exhausted;
                if slot.workers > 0 || !slot.exhausted || slot.refused {
                    return None;
                }
                let run = slot.run.get()?.clone();
                // A chunk that ended after the last one was planned may have made the table start over.
                slot.exhausted = run.is_exhausted();
                slot.exhausted.then(|| {
                    slot.run = Arc::default();
                    run
                })
            })
        };
        if let Some(run) = passed {
            // There is room for every table; an error means that the run is over.
            let _ = self.scanned.send(FinishedTable::Scanned(run)).await;
        }
    }

    /// Flushes pending journals, so that a resumed run repeats no finished work.
    async fn note(&self, recorder: &ResultRecorder) {
        let open: Vec<_> = {
            let tables = self.tables.lock();
            tables.iter().filter_map(|slot| slot.run.get().cloned()).collect()
        };
        let all = async {
            for run in open {
                run.note().await?;
            }
            recorder.flush().await
        };
        // The end has another cause already, and it must not wait for a destination that is away.
        match tokio::time::timeout(INTERRUPTION_TIMEOUT, all).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "the last chunks are compared again"),
            Err(_) => tracing::debug!("the last chunks are compared again: the destination does not answer"),
        }
    }

    /// Gives up a table that could not be opened. Other workers that waited for it try again; only the first one
    /// passes it on.
    async fn give_up(&self, taken: &TakenTable, error: VerifyError) {
        let first = {
            let mut tables = self.tables.lock();
            tables.get_mut(taken.at).is_some_and(|slot| {
                slot.workers -= 1;
                slot.exhausted = true;
                !std::mem::replace(&mut slot.refused, true)
            })
        };
        if first {
            let _ = self
                .scanned
                .send(FinishedTable::Refused(taken.opening.clone(), error))
                .await;
        }
    }
}

pub(super) async fn run(
    plan: &Arc<VerifyPlan>,
    progress: &Arc<VerifyProgress>,
    cancel: &CancellationToken,
) -> Result<RunSummary, VerifyError> {
    let (recorder, chosen) = begin(plan).await?;
    let ended: Vec<TableResult> = recorder.results().tables().await?;
    let pace = Arc::new(ReadThrottle::new(plan.options.pacing, progress.clone()));
    let (sender, receiver) = mpsc::channel(chosen.len().max(1));
    let (mut slots, mut delegated) = (Vec::new(), Vec::new());
    for (number, table) in chosen.into_iter().enumerate() {
        let (source, destination) = table.names();
        let estimate = match &table {
            SelectedTable::Pair(pair, recorded) => recorded
                .as_ref()
                .map_or(pair.source.estimated_rows, |r| r.len() as u64),
            SelectedTable::Refused(..) => 0,
        };
        let cell = progress.add_table(source.clone(), destination.clone(), estimate);
        let known = ended.get(number);
        if let Some(result) = known.filter(|t| t.verdict != TableVerdict::Unfinished) {
            cell.end(result.clone());
            continue;
        }
        match table {
            SelectedTable::Refused(_, _, failure) => {
                let copy = oms_core::Failure::new(failure.code(), failure.detail().to_owned());
                refuse(
                    &recorder,
                    number,
                    &cell,
                    source,
                    destination,
                    VerifyError::Database(copy),
                )
                .await?;
            }
            SelectedTable::Pair(pair, _) if plan.comparer.is_some() => delegated.push((number, pair, cell)),
            SelectedTable::Pair(_, Some(keys))
                if keys.is_empty() && !plan.misdefined.contains_key(&source) =>
            {
                let result = TableResult {
                    verdict: TableVerdict::Consistent,
                    rows: plan.narrowed.get(&source).map_or(0, |n| n.rows),
                    ..TableResult::unfinished(source, destination)
                };
                recorder.end_table(number, &result, &[]).await?;
                cell.end(result);
            }
            SelectedTable::Pair(pair, recorded) => slots.push(TableSlot {
                opening: Arc::new(TableInput {
                    number,
                    pair,
                    cell,
                    recorded,
                }),
                run: Arc::default(),
                workers: 0,
                exhausted: false,
                refused: false,
            }),
        }
    }

    if let Some(comparer) = &plan.comparer {
        let compared = Box::pin(compare_tables(plan, &**comparer, &recorder, &pace, delegated));
        tokio::select! {
            ended = cancel.run_until_cancelled(compared) => ended.ok_or(VerifyError::Cancelled)??,
            error = flush_results(&recorder) => return Err(error),
        }
    }
    let open = slots.len();
    let by_chunks = slots
        .iter()
        .filter(|s| s.opening.recorded.is_none() && s.opening.pair.key.is_some());
    let estimated = by_chunks
        .map(|s| s.opening.pair.source.estimated_bytes)
        .fold(0, u64::saturating_add);
    let shards = plan
        .shards
        .clone()
        .map(|settings| RunShards::new(settings, estimated, progress.clone()));
    let queue = Arc::new(TableQueue {
        tables: Mutex::new(slots),
        scanned: sender,
    });
    let mut workers = JoinSet::new();
    let outcome = tokio::select! {
        biased;
        () = cancel.cancelled() => Err(VerifyError::Cancelled),
        never = request_shards(shards.as_deref()) => match never {},
        error = flush_results(&recorder) => Err(error),
        outcome = work(plan, &recorder, &pace, shards.as_ref(), &queue, receiver, open, &mut workers) => outcome,
    };
    workers.shutdown().await;
    if outcome.is_err() {
        queue.note(&recorder).await;
    }
    outcome?;
    recorder.flush().await?;
    let summary = RunSummary::from_tables(plan.run, plan.scope, &recorder.results().tables().await?);
    recorder.end(&summary).await?;
    Ok(summary)
}

/// Writes the pending results periodically, until that fails.
async fn flush_results(recorder: &ResultRecorder) -> VerifyError {
    loop {
        tokio::time::sleep(FLUSH_INTERVAL).await;
        if let Err(error) = recorder.flush().await {
            return error;
        }
    }
}

/// Starts the workers and ends tables as they are scanned, until all have ended.
async fn work(
    plan: &Arc<VerifyPlan>,
    recorder: &ResultRecorder,
    pace: &Arc<ReadThrottle>,
    shards: Option<&Arc<RunShards>>,
    queue: &Arc<TableQueue>,
    mut scanned: mpsc::Receiver<FinishedTable>,
    open: usize,
    workers: &mut JoinSet<Result<bool, VerifyError>>,
) -> Result<(), VerifyError> {
    let count = plan.options.workers.max(1);
    for _ in 0..count {
        let worker = VerifyWorker {
            plan: plan.clone(),
            recorder: recorder.clone(),
            pace: pace.clone(),
            queue: queue.clone(),
        };
        let shard = shards.map(RunShards::add_worker);
        let comparing = async move { worker.compare_chunks(shard).await.map(|()| false) };
        workers.spawn(UnknownErrors::inherit(comparing));
    }
    let pool = Arc::new(ReaderPool::new(plan.sides.clone(), count));
    let mut ended = 0;
    while ended < open {
        tokio::select! {
            Some(joined) = workers.join_next() => match joined {
                Ok(outcome) => ended += usize::from(outcome?),
                Err(e) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
                Err(_) => return Err(VerifyError::Cancelled),
            },
            Some(ready) = scanned.recv() => {
                let recorder = recorder.clone();
                let pool = pool.clone();
                workers.spawn(UnknownErrors::inherit(async move {
                    let mut lease = pool.lease().await?;
                    match ready {
                        FinishedTable::Scanned(run) => end_table(&run, &mut lease).await?,
                        FinishedTable::Refused(opening, error) => {
                            let (from, to) = (opening.pair.source.name.clone(), opening.pair.destination.name.clone());
                            refuse(&recorder, opening.number, &opening.cell, from, to, error).await?;
                        }
                    }
                    Ok(true)
                }));
            }
        }
    }
    Ok(())
}

struct VerifyWorker {
    plan: Arc<VerifyPlan>,
    recorder: ResultRecorder,
    pace: Arc<ReadThrottle>,
    queue: Arc<TableQueue>,
}

impl VerifyWorker {
    async fn compare_chunks(&self, mut shard: Option<WorkerShard>) -> Result<(), VerifyError> {
        let mut readers = None;
        while let Some(taken) = self.queue.take() {
            let run = match taken.run.get_or_try_init(|| self.open(&taken.opening)).await {
                Ok(run) => run.clone(),
                Err(error) if error.ends_run() => return Err(error),
                Err(error) => {
                    self.queue.give_up(&taken, error).await;
                    continue;
                }
            };
            let exhausted = match step(&self.plan, &run, &mut readers, shard.as_mut()).await {
                Ok(TableStepOutcome::Worked) => false,
                Ok(TableStepOutcome::Exhausted) => true,
                Err(error) if error.ends_run() => return Err(error),
                Err(error) => {
                    // After a failure the readers are in an unknown state.
                    readers = None;
                    run.fail(error);
                    true
                }
            };
            self.queue.give_back(taken.at, exhausted).await;
        }
        Ok(())
    }

    /// Resumes where an earlier run of the table ended.
    async fn open(&self, opening: &TableInput) -> Result<Arc<TableRun>, VerifyError> {
        let run = TableRun::open(
            opening.number,
            self.plan.clone(),
            self.recorder.clone(),
            opening.pair.clone(),
            opening.cell.clone(),
            self.pace.clone(),
            opening.recorded.clone(),
        )?;
        run.resume().await?;
        Ok(Arc::new(run))
    }
}

/// Notes that a table cannot be compared.
async fn refuse(
    recorder: &ResultRecorder,
    number: usize,
    cell: &TableProgressCell,
    source: TableName,
    destination: TableName,
    error: VerifyError,
) -> Result<(), VerifyError> {
    let failure = error.into();
    let result = failed(TableResult::unfinished(source, destination), &failure);
    recorder.end_table(number, &result, &[]).await?;
    cell.end(result);
    Ok(())
}

async fn step(
    plan: &VerifyPlan,
    run: &TableRun,
    readers: &mut Option<ReaderPair>,
    shard: Option<&mut WorkerShard>,
) -> Result<TableStepOutcome, VerifyError> {
    let open = match readers {
        Some(open) => open,
        None => readers.insert(ReaderPair::open(plan.sides.as_ref()).await?),
    };
    run.step(open, shard).await
}

async fn end_table(run: &TableRun, lease: &mut ReaderLease<'_>) -> Result<(), VerifyError> {
    let completed = match run.is_incomplete() {
        true => run.complete(&mut RoundReaders::Leased(lease)).await,
        false => Ok(()),
    };
    match completed {
        Ok(()) => {}
        Err(error) if error.ends_run() => return Err(error),
        Err(error) => run.fail(error),
    }
    run.end().await.map(drop)
}

/// A table of this run.
enum SelectedTable {
    /// With what an earlier run recorded, if only that is to be read.
    Pair(TablePair, Option<Vec<DifferenceKey>>),
    Refused(TableName, TableName, Arc<oms_core::Failure>),
}

impl SelectedTable {
    fn names(&self) -> (TableName, TableName) {
        match self {
            Self::Pair(pair, _) => (pair.source.name.clone(), pair.destination.name.clone()),
            Self::Refused(source, destination, _) => (source.clone(), destination.clone()),
        }
    }
}

/// Begins or takes up the run, and chooses the tables of its scope.
async fn begin(plan: &VerifyPlan) -> Result<(ResultRecorder, Vec<SelectedTable>), VerifyError> {
    let all = plan.tables.iter().map(|pair| {
        let narrowed = plan.narrowed.get(&pair.source.name);
        SelectedTable::Pair(pair.clone(), narrowed.map(|n| n.keys.clone()))
    });
    let refused = plan
        .unpaired
        .iter()
        .map(|(s, d, f)| SelectedTable::Refused(s.clone(), d.clone(), f.clone()));
    let all = all.chain(refused);
    let (of, only_recorded) = match plan.scope {
        RunScope::All => (None, false),
        RunScope::TablesWithDifferences { of } => (Some(of), false),
        RunScope::Differences { of } => (Some(of), true),
    };
    let mut chosen = Vec::new();
    match of {
        None => chosen.extend(all),
        Some(of) => {
            let earlier = plan.results.run(of).await?;
            let verdicts = verdicts(plan, &earlier).await?;
            for table in all {
                let (source, _) = table.names();
                match (verdicts.get(&source), table) {
                    (Some(TableVerdict::Consistent), _) => {}
                    (Some(TableVerdict::Different), SelectedTable::Pair(pair, _)) if only_recorded => {
                        let found = earlier.differences(&source).await?.take(usize::MAX).await?;
                        let keys = found.into_iter().map(|d| d.key).collect();
                        chosen.push(SelectedTable::Pair(pair, Some(keys)));
                    }
                    (_, table) => chosen.push(table),
                }
            }
        }
    }
    let names = chosen.iter().map(SelectedTable::names).collect();
    let recorder =
        ResultRecorder::begin(&plan.results, plan.recorder.clone(), plan.run, plan.scope, names).await?;
    // A table that could be paired when the run was begun may not be now, or the other way round: a statement may have
    // changed the table at one side only. It has its place all the same.
    let places = recorder.results().places();
    chosen.sort_by_key(|table| places.get(&table.names().0).copied());
    drop(places);
    Ok((recorder, chosen))
}

/// Each table's latest verdict: in this run, or, where it did not look at them, in the runs it followed.
async fn verdicts(
    plan: &VerifyPlan,
    last: &RunResults,
) -> Result<HashMap<TableName, TableVerdict>, VerifyError> {
    let mut verdicts = HashMap::new();
    let mut run = last.clone();
    loop {
        for table in run.tables().await? {
            verdicts.entry(table.source).or_insert(table.verdict);
        }
        match run.scope() {
            RunScope::TablesWithDifferences { of } | RunScope::Differences { of } if of < run.number() => {
                run = plan.results.run(of).await?;
            }
            _ => return Ok(verdicts),
        }
    }
}
