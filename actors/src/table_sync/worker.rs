//! Copies the tables of a batch beside the main stream, under a claim of its own.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_connector::RebuiltTable;
use oms_copy::{ImportConfig, ImportEnd, ImportReport, Importer};
use oms_core::{
    Backoff, Claim, ClaimToken, DdlAnnouncement, DdlStatementKind, Failure, LaneState, Position, Record,
    SnapshotReader, Source, TableName, TableNameMapping, TablePair, codes,
};
use oms_transform::{MergedSource, MergedTables};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{
    TableStates,
    catch_up::CatchUp,
    copy_component,
    import_log::ImportLogSettings,
    import_summary::verdict,
    record::{CopyBatch, TableStateRecord, rebuilt_table},
    repair::{TableRepair, move_checkpoint},
    state::{CopyMode, DetachedTable, TablePhase},
    tied_repair::TiedTables,
};
use crate::{
    Context,
    change_log::continuity::find_reset,
    pairs::{load_pairs, with_reproduced_keys},
    plural::counted,
};

/// Attempts in a row that may end with an expired snapshot and no progress.
const MAX_SNAPSHOT_EXPIRIES: u32 = 3;
/// A batch's transactions are numbered from its own number shifted by this, so that consumers can distinguish them from the main stream's.
const NUMBER_BITS: u32 = 40;
/// The list of the worker's records. Each names the last batch that has passed a step.
const STEP_LIST: &str = "prepared";
/// Their numbers.
const PREPARED: u64 = 0;
const TIED_REPAIRED: u64 = 1;
/// Pauses after transient errors.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
/// How often the tuning is passed on and the rows are counted.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// A worker's progress, as the main stream sees it.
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
    /// The tables that this worker has repaired.
    pub(super) repaired: BTreeSet<TableName>,
}

/// The number and the tables of a batch. A worker is replaced when they change.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BatchMembers {
    number: u64,
    pub(super) tables: Vec<TableName>,
    /// How many of them wait for their next copy.
    deferred: usize,
}

impl BatchMembers {
    pub(super) fn from_record(record: &TableStateRecord) -> Option<Self> {
        let members = || record.members();
        Some(Self {
            number: record.batch.as_ref()?.number,
            tables: members().map(|(name, _)| name.clone()).collect(),
            deferred: members().filter(|(_, table)| table.next_copy.is_some()).count(),
        })
    }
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

/// Whether the batch imports all rows of a table.
fn is_imported(table: &DetachedTable) -> bool {
    table.mode > CopyMode::Repair && table.next_copy.is_none()
}

impl TableWorker {
    /// Returns when the copies are close to the main stream and out of safe mode.
    pub(super) async fn run(mut self) -> Result<CatchUp, Failure> {
        let (mut errors, mut as_of) = (0, self.batch.from.clone());
        let (mut expiries, mut done, mut last) = (0, (0, 0), None);
        let publishes = self.states.settings.publishes();
        loop {
            let source = self.source(&as_of)?;
            // Capture notices a reset only after seconds, and the copy would delete the rows that the source has lost.
            let applied = self.main.borrow().clone();
            if let Some(reset) = find_reset(&*source, &applied).await {
                return Err(reset);
            }
            let failure = match Box::pin(self.attempt(source)).await {
                Ok(caught_up) => return Ok(caught_up),
                Err(failure) => failure,
            };
            // A queue takes rows of any columns, and beginning again would skip changes.
            let goes_on = publishes && failure.code() == codes::src::COLUMNS_CHANGED;
            if failure.is_fenced() || is_outdated(&failure) && !goes_on {
                return Err(failure);
            }
            if failure.is_transient() {
                self.context
                    .log
                    .warn(format!("the copy of single tables is tried again: {failure}"));
                tokio::time::sleep(BACKOFF.pause(errors)).await;
                errors = errors.saturating_add(1);
                continue;
            }
            if Box::pin(self.give_up_repair(&failure)).await? {
                continue;
            }
            // The cause may be DDL that the main stream has yet to see. It then ends this worker.
            if let Ok(now) = (self.states.settings.source)(None)?.current_position().await {
                drop(self.main.wait_for(|main| *main >= now).await);
            }
            if failure.code() == codes::src::LOG_PURGED {
                let now = (self.progress.lock().rows, self.repaired.len());
                expiries = if std::mem::replace(&mut done, now) == now {
                    expiries + 1
                } else {
                    0
                };
                if expiries >= MAX_SNAPSHOT_EXPIRIES {
                    return Err(failure);
                }
                // Changes are right over the rows of any position of the main stream.
                as_of = self.main.borrow().clone();
                self.context
                    .log
                    .warn(format!("the copy goes on as of {as_of}: {failure}"));
            } else if !publishes || last.replace(failure.to_string()) == Some(failure.to_string()) {
                return Err(failure);
            }
        }
    }

    /// The source with the batch's merged tables as one.
    pub(super) fn source(&self, as_of: &Position) -> Result<Arc<dyn Source>, Failure> {
        let source = (self.states.settings.source)(Some(as_of))?;
        if self.batch.hidden.is_empty() {
            return Ok(source);
        }
        let members = self.record.members();
        let present = members.filter(|(name, _)| !self.batch.dropped.contains(name));
        let merged = MergedTables::of(present.map(|(name, table)| (name, &table.destination)));
        let follows = self.states.settings.new_tables.is_some();
        Ok(Arc::new(MergedSource::new(source, merged).with_backfill(follows)))
    }

    pub(super) fn token(&self) -> Result<ClaimToken, Failure> {
        Ok(ClaimToken {
            component: copy_component(&self.states.settings.project)?,
            epoch: self.context.epoch,
        })
    }

    pub(super) async fn claim(&self, tables: Arc<Vec<TablePair>>) -> Result<Arc<dyn Claim>, Failure> {
        self.states.claim_copies(self.context.epoch, tables, 1).await
    }

    /// Some of the tables that the source has, each with the table that gets its rows.
    pub(super) fn targets(&self, is_wanted: impl Fn(&DetachedTable) -> bool) -> Vec<TableNameMapping> {
        let copied = self.record.copied();
        let copied = copied.filter(|(name, table)| is_wanted(table) && !self.batch.dropped.contains(name));
        let target = |(name, table)| {
            let rebuilt = rebuilt_table(name, table, false);
            match table.mode {
                CopyMode::Rebuild if !self.states.settings.publishes() => TableNameMapping {
                    destination: rebuilt.shadow(),
                    ..rebuilt.names
                },
                _ => rebuilt.names,
            }
        };
        copied.map(target).collect()
    }

    async fn attempt(&mut self, source: Arc<dyn Source>) -> Result<CatchUp, Failure> {
        let states = self.states.clone();
        let settings = &states.settings;
        states.advance(TablePhase::Preparing).await;
        let claim = self.claim(Arc::default()).await?;
        let passed = match settings.copy_sink.records(&self.token()?.component) {
            Some(records) => records.read(STEP_LIST, PREPARED, 2).await?,
            None => Vec::new(),
        };
        let tied = TiedTables::from_record(&self.record);
        if !passed.contains(&self.step_record(PREPARED)) {
            Box::pin(self.prepare(&source, &*claim, &tied)).await?;
        }
        // A queue's producers must not outlive their claim.
        drop(claim);
        states.advance(TablePhase::Filling).await;
        let pairs = load_pairs(&*source, &*settings.sink, &self.targets(|_| true)).await?;
        let pairs = with_reproduced_keys(pairs, &*source, Some(&settings.cascades)).await?;
        self.await_main_stream(&*source).await?;
        Box::pin(self.repair_topics(&*source, &pairs)).await?;
        let is_copied = |pair: &&TablePair| {
            let name = &pair.source.name;
            self.record.tables.get(name).is_some_and(is_imported) && !tied.children.contains(name)
        };
        let imported = pairs.iter().filter(is_copied).cloned().collect();
        let report = self.import(source.clone(), Arc::new(imported)).await?;
        let summary = verdict(&report)?;
        let snapshots = report
            .tables
            .into_iter()
            .filter_map(|t| Some((t.table, t.snapshot?)));
        let mut catch_up = CatchUp {
            states: self.states.clone(),
            context: self.context.clone(),
            source,
            pairs,
            snapshots: snapshots.collect(),
            safe_until: self.batch.from.clone(),
        };
        if !tied.children.is_empty() && !passed.contains(&self.step_record(TIED_REPAIRED)) {
            let claim = Box::pin(self.repair_tied(catch_up.clone(), &tied)).await?;
            claim
                .record_writer()?
                .put(&[self.step_record(TIED_REPAIRED)])
                .await?;
        }
        // After the definitions, too: the main stream sees any DDL before them before the tables join.
        catch_up.safe_until = catch_up.source.current_position().await?;
        self.context
            .log
            .info(format!("copied {summary}; catching up from {}", self.batch.from));
        states.advance(TablePhase::CatchingUp).await;
        catch_up.follow(&mut self.main, &self.progress).await?;
        Ok(catch_up)
    }

    fn step_record(&self, number: u64) -> Record {
        Record {
            list: STEP_LIST.to_owned(),
            number,
            content: self.batch.number.to_string().into(),
        }
    }

    /// Creates, empties or repairs the tables, and moves the checkpoint to the batch's start. Repeated whole after an interruption.
    /// The rows of tied children are left to [`Self::repair_tied`].
    async fn prepare(
        &mut self,
        source: &Arc<dyn Source>,
        claim: &dyn Claim,
        tied: &TiedTables,
    ) -> Result<(), Failure> {
        let (settings, log) = (&self.states.settings, &self.context.log);
        // A transaction may be logged before the batch's start and not be visible yet.
        source.start_position().await?;
        let floor = self
            .batch
            .number
            .saturating_mul(u64::from(settings.publishes()) << NUMBER_BITS);
        let state = move_checkpoint(claim, &self.batch.from, floor).await?;
        let rebuilt = self.record.rebuilt();
        if settings.publishes() {
            self.announce(claim, &rebuilt).await?;
            Box::pin(self.states.report_copied_topics(&self.record)).await?;
        } else if !rebuilt.is_empty() {
            let project = settings.with_project(Clone::clone)?;
            let mut session = self.states.ddl_session(claim, &rebuilt, true).await?;
            let created = settings
                .rebuilder()?
                .create_shadows(&project, &rebuilt, &mut *session)
                .await;
            session.close().await;
            created?.into_iter().for_each(|warning| log.warn(warning));
        }
        for table in self.targets(|table| table.mode == CopyMode::Repair && !settings.publishes()) {
            if self.repaired.contains(&table.source) || tied.children.contains(&table.source) {
                continue;
            }
            self.repair(source, &table, &state, &mut None).await?;
            self.repaired.insert(table.source);
        }
        let mut emptied = self.targets(is_imported);
        emptied.retain(|table| !tied.children.contains(&table.source));
        let emptied = load_pairs(&**source, &*settings.sink, &emptied).await?;
        let claim = self.claim(emptied.clone()).await?;
        for (number, pair) in (0..).zip(emptied.iter()) {
            claim
                .clear_table(number)
                .await
                .map_err(|f| f.of_table(&pair.source.name))?;
        }
        claim.record_writer()?.put(&[self.step_record(PREPARED)]).await
    }

    /// Writes the rows of a table that differ from the source's, or from those of `snapshot`.
    pub(super) async fn repair(
        &self,
        source: &Arc<dyn Source>,
        table: &TableNameMapping,
        state: &LaneState,
        snapshot: &mut Option<Box<dyn SnapshotReader>>,
    ) -> Result<(), Failure> {
        let settings = &self.states.settings;
        let repair = TableRepair {
            source: source.clone(),
            sink: settings.copy_sink.clone(),
            token: self.token()?,
            keeps_rows: settings
                .with_project(oms_plan::tables_with_own_rows)?
                .contains(&table.source)
                || self.record.kept.contains(&table.source),
            is_merged: self
                .batch
                .hidden
                .iter()
                .filter_map(|name| self.record.tables.get(name))
                .any(|shard| shard.destination == table.destination),
        };
        let changes = Box::pin(repair.run(table, state, snapshot))
            .await
            .map_err(|f| f.of_table(&table.source))?;
        self.context.log.info(format!(
            "{} is repaired by {}",
            table.destination,
            counted(changes, "change")
        ));
        Ok(())
    }

    /// Instructs a queue's consumers to forget the rows of these tables.
    async fn announce(&self, claim: &dyn Claim, tables: &[RebuiltTable]) -> Result<(), Failure> {
        claim.forget_announcements().await?;
        for (part, RebuiltTable { names, is_dropped }) in (0..).zip(tables) {
            let (kind, verb) = match is_dropped {
                // The source's own statement may have been sent before.
                true => (DdlStatementKind::DropTable, "DROP TABLE IF EXISTS"),
                false => (DdlStatementKind::TruncateTable, "TRUNCATE TABLE"),
            };
            if let Some(format) = self.states.settings.format_without_truncate {
                self.context.log.warn(format!(
                    "{} is rebuilt without a TRUNCATE message, which {format} lacks: consumers keep deleted rows until its topic is repaired",
                    names.source
                ));
            }
            let announcement = DdlAnnouncement {
                number: (self.batch.number, part),
                kind,
                statement: format!("{verb} {}", names.destination),
                is_rebuild: true,
                tables: vec![(names.source.clone(), names.destination.clone())],
                position: self.batch.from.clone(),
                source_time_us: self.states.settings.metadata.now_ms().saturating_mul(1_000),
                coordinates: None,
            };
            claim
                .announce(&announcement)
                .await
                .map_err(|f| f.of_table(&names.source))?;
        }
        Ok(())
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
        let log = ImportLogSettings {
            metadata: settings.metadata.clone(),
            log_registry: settings.log_registry.clone(),
            log_project: settings.log_project.clone(),
            is_same_product: settings.is_same_product,
            // After DDL the batch begins again anyway, with a new source.
            may_lag: true,
            start: self.batch.from.clone(),
        }
        .open(&self.context, source.clone(), self.batch.from.clone());
        let importer = Importer::new(source, settings.copy_sink.clone(), self.token()?, pairs, config);
        let importer = importer
            .with_log(Some(log))
            .with_resume(Some(settings.resume.clone()));
        let mut importing = std::pin::pin!(importer.run(&self.context.cancel));
        loop {
            tokio::select! {
                end = &mut importing => return match end? {
                    ImportEnd::Finished(report) => Ok(report),
                    // The main stream ends, too, and drops this task.
                    ImportEnd::Cancelled => std::future::pending().await,
                },
                () = tokio::time::sleep(PROGRESS_INTERVAL) => {}
            }
            importer.tune(settings.tuning.now());
            for line in importer.progress().take_log_lines() {
                self.context.log.info(line);
            }
            self.progress.lock().rows = importer.progress().read().iter().map(|table| table.rows).sum();
        }
    }
}
