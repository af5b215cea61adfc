//! Copies the tables of a batch beside the main stream, under a claim of its own.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use oms_apply::{ExistingPolicy, ImportConfig, ImportEnd, ImportReport, Importer};
use oms_core::{
    Backoff, Claim, ClaimToken, Failure, Position, Record, SinkOptions, Source, TableName, TableNameMapping,
    TablePair, codes,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{
    TableStates,
    catch_up::CatchUp,
    record::{CopyBatch, CopyMode, TablePhase, TableStateRecord, rebuilt_table},
};
use crate::{
    Context,
    components::{
        full_import::verdict,
        pairs::{load_pairs, with_reproduced_keys},
        plural::counted,
        repair::{TableRepair, move_checkpoint},
    },
};

/// The list of the worker's one record, which names the last batch that was prepared.
const LIST: &str = "prepared";
/// Pauses after transient errors.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
/// How often the tuning is passed on and the rows are counted.
const TICK: Duration = Duration::from_millis(250);

/// How far a worker is, for the main stream.
#[derive(Debug, Default)]
pub(super) struct WorkerProgress {
    pub(super) rows: u64,
    /// It no longer needs the log up to here.
    pub(super) applied: Option<Position>,
}

/// Copies one batch, and catches up with the main stream.
pub(super) struct TableWorker {
    pub(super) states: Arc<TableStates>,
    pub(super) context: Context,
    /// The states when it began.
    pub(super) record: Arc<TableStateRecord>,
    pub(super) batch: CopyBatch,
    /// The main stream's durable position. It has judged all DDL up to there.
    pub(super) main: watch::Receiver<Position>,
    pub(super) progress: Arc<Mutex<WorkerProgress>>,
}

/// Whether the copy must begin again: the log that it needs is gone or has a change that it cannot replay, or a polled source
/// no longer shows the rows of the batch's start.
pub(super) fn is_outdated(failure: &Failure) -> bool {
    [
        codes::src::COLUMNS_CHANGED,
        codes::src::REDEFINED,
        codes::apply::POSITION_BEHIND_STORE,
    ]
    .contains(&failure.code())
}

impl TableWorker {
    /// Returns when the copies are close to the main stream and out of safe mode.
    pub(super) async fn run(mut self) -> Result<CatchUp, Failure> {
        let mut errors = 0;
        loop {
            let source = (self.states.settings.source)(Some(&self.batch.from))?;
            match Box::pin(self.attempt(source.clone())).await {
                Err(failure) if failure.is_fenced() || is_outdated(&failure) => return Err(failure),
                Err(failure) if failure.is_transient() => {
                    self.context
                        .log
                        .warn(format!("the copy of single tables is tried again: {failure}"));
                    tokio::time::sleep(BACKOFF.pause(errors)).await;
                    errors = errors.saturating_add(1);
                }
                Err(failure) => {
                    // The cause may be DDL that the main stream has yet to see. It then ends this worker.
                    if let Ok(now) = source.current_position().await {
                        drop(self.main.wait_for(|main| *main >= now).await);
                    }
                    return Err(failure);
                }
                caught_up => return caught_up,
            }
        }
    }

    fn token(&self) -> Result<ClaimToken, Failure> {
        Ok(ClaimToken {
            component: self.states.settings.copy_component()?,
            epoch: self.context.epoch,
        })
    }

    async fn claim(&self, tables: Arc<Vec<TablePair>>) -> Result<Arc<dyn Claim>, Failure> {
        let options = SinkOptions {
            tables,
            lanes: 1,
            conflicts: None,
        };
        self.states.settings.sink.claim(self.token()?, options).await
    }

    /// The tables in these modes, each with the table that gets its rows.
    fn targets(&self, modes: &[CopyMode]) -> Vec<TableNameMapping> {
        let copied = self.record.in_phase(TablePhase::Copying);
        let copied =
            copied.filter(|(name, table)| modes.contains(&table.mode) && !self.batch.dropped.contains(name));
        let target = |(name, table)| {
            let rebuilt = rebuilt_table(name, table, false);
            match table.mode {
                CopyMode::Rebuild => TableNameMapping {
                    destination: rebuilt.shadow(),
                    ..rebuilt.names
                },
                CopyMode::Repair | CopyMode::Recopy => rebuilt.names,
            }
        };
        copied.map(target).collect()
    }

    async fn attempt(&mut self, source: Arc<dyn Source>) -> Result<CatchUp, Failure> {
        let states = self.states.clone();
        let settings = &states.settings;
        states.is_catching_up.store(false, Ordering::Relaxed);
        let claim = self.claim(Arc::default()).await?;
        let prepared = match settings.sink.records(&self.token()?.component) {
            Some(records) => records.read(LIST, 0, 1).await?,
            None => Vec::new(),
        };
        if !prepared.contains(&self.prepared_record()) {
            Box::pin(self.prepare(&source, &*claim)).await?;
        }
        let all = self.targets(&[CopyMode::Repair, CopyMode::Recopy, CopyMode::Rebuild]);
        let pairs = load_pairs(&*source, &*settings.sink, &all).await?;
        let pairs = with_reproduced_keys(pairs, &*source, Some(&settings.cascades)).await?;
        let is_repaired = |pair: &&TablePair| {
            self.record
                .tables
                .get(&pair.source.name)
                .is_some_and(|table| table.mode == CopyMode::Repair)
        };
        let imported = pairs.iter().filter(|pair| !is_repaired(pair)).cloned().collect();
        let report = self.import(source.clone(), Arc::new(imported)).await?;
        let summary = verdict(&report)?;
        // After the definitions, too: the main stream sees any DDL before them before the tables join.
        let safe_until = source.current_position().await?;
        self.context
            .log
            .info(format!("copied {summary}; catching up from {}", self.batch.from));
        states.is_catching_up.store(true, Ordering::Relaxed);
        let snapshots = report
            .tables
            .into_iter()
            .filter_map(|t| Some((t.table, t.snapshot?)));
        let catch_up = CatchUp {
            states: self.states.clone(),
            context: self.context.clone(),
            token: self.token()?,
            source,
            pairs,
            snapshots: snapshots.collect(),
            safe_until,
        };
        catch_up.follow(&mut self.main, &self.progress).await?;
        Ok(catch_up)
    }

    fn prepared_record(&self) -> Record {
        Record {
            list: LIST.to_owned(),
            number: 0,
            content: self.batch.number.to_string().into(),
        }
    }

    /// Creates, empties or repairs the tables, and moves the checkpoint to the batch's start. Repeated whole after an interruption.
    async fn prepare(&self, source: &Arc<dyn Source>, claim: &dyn Claim) -> Result<(), Failure> {
        let (settings, log) = (&self.states.settings, &self.context.log);
        // A transaction may be logged before the batch's start and not be visible yet.
        source.start_position().await?;
        let state = move_checkpoint(claim, &self.batch.from).await?;
        let rebuilt = self.record.rebuilt();
        if !rebuilt.is_empty() {
            let project = settings.with_project(Clone::clone)?;
            let mut session = self.states.ddl_session(claim, &rebuilt, true).await?;
            let created = settings
                .rebuilder()?
                .create_shadows(&project, &rebuilt, &mut *session)
                .await;
            session.close().await;
            created?.into_iter().for_each(|warning| log.warn(warning));
        }
        for table in self.targets(&[CopyMode::Repair]) {
            let repair = TableRepair {
                source: source.clone(),
                sink: settings.sink.clone(),
                token: self.token()?,
                keeps_rows: settings.import.existing == ExistingPolicy::Ignore,
            };
            let changes = repair
                .run(&table, &state)
                .await
                .map_err(|f| f.of_table(&table.source))?;
            log.info(format!(
                "{} is repaired by {}",
                table.destination,
                counted(changes, "change")
            ));
        }
        let emptied = load_pairs(
            &**source,
            &*settings.sink,
            &self.targets(&[CopyMode::Recopy, CopyMode::Rebuild]),
        )
        .await?;
        let claim = self.claim(emptied.clone()).await?;
        for (number, pair) in (0..).zip(emptied.iter()) {
            claim
                .clear_table(number)
                .await
                .map_err(|f| f.of_table(&pair.source.name))?;
        }
        claim.record_writer()?.put(&[self.prepared_record()]).await
    }

    async fn import(
        &self,
        source: Arc<dyn Source>,
        pairs: Arc<Vec<TablePair>>,
    ) -> Result<ImportReport, Failure> {
        let settings = &self.states.settings;
        let config = ImportConfig {
            tuning: settings.tuning.now(),
            optional_snapshots: settings.cascades.accepted,
            ..settings.import.clone()
        };
        let importer = Importer::new(source, settings.sink.clone(), self.token()?, pairs, config);
        let mut importing = std::pin::pin!(importer.run(&self.context.cancel));
        loop {
            tokio::select! {
                end = &mut importing => return match end? {
                    ImportEnd::Finished(report) => Ok(report),
                    // The main stream ends, too, and drops this task.
                    ImportEnd::Cancelled => std::future::pending().await,
                },
                () = tokio::time::sleep(TICK) => {}
            }
            importer.tune(settings.tuning.now());
            self.progress.lock().rows = importer.progress().read().iter().map(|table| table.rows).sum();
        }
    }

    /// The number and the tables of the batch. A worker is replaced when they change.
    pub(super) fn members(record: &TableStateRecord) -> Option<(u64, Vec<TableName>)> {
        let names = record.in_phase(TablePhase::Copying).map(|(name, _)| name.clone());
        Some((record.batch.as_ref()?.number, names.collect()))
    }
}
