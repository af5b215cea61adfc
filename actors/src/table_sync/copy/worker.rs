//! Copies the tables of a batch beside the main stream, under a claim of its own.

use std::sync::Arc;

use oms_core::{Failure, Position, Record, TableName, codes};
use oms_verify::RepairCheckpoints;
use tokio::sync::watch;

use super::{
    catch_up::CatchUp,
    fill::{BatchFill, BatchTables},
    import_progress::verdict,
};
use crate::{
    Context,
    change_log::continuity::find_reset,
    supervision::TaskSupervisor,
    table_sync::{
        TableStates,
        repair::{
            table::{BatchRepair, Resumption, move_checkpoint},
            tied::TiedTables,
        },
        state::{
            record::{CopyBatch, TableStateRecord},
            transitions::TablePhase,
        },
    },
};

/// Attempts in a row that may end with an expired snapshot and no progress.
const MAX_SNAPSHOT_EXPIRIES: u32 = 3;
/// A batch's transactions are numbered from its own number shifted by this, so that consumers can distinguish them from the main stream's.
const NUMBER_BITS: u32 = 40;
/// The list of the worker's records. Each names the last batch that has passed a step.
const STEP_LIST: &str = "prepared";
/// The records' numbers in [`STEP_LIST`].
const PREPARED: u64 = 0;
const COMPARED: u64 = 1;

/// Copies one batch, and catches up with the main stream.
pub(crate) struct TableWorker {
    pub(crate) states: Arc<TableStates>,
    pub(crate) context: Context,
    /// The states when it began.
    pub(crate) record: Arc<TableStateRecord>,
    pub(crate) batch: CopyBatch,
    /// The main stream's durable position. It has judged all DDL up to there.
    pub(crate) main: watch::Receiver<Position>,
    pub(crate) supervisor: Arc<TaskSupervisor>,
    pub(crate) repair_checkpoints: RepairCheckpoints,
}

/// The number and the tables of a batch. A worker is replaced when they change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BatchMembers {
    number: u64,
    pub(crate) tables: Vec<TableName>,
    /// How many of them wait for their next copy.
    deferred: usize,
}

impl BatchMembers {
    pub(crate) fn from_record(record: &TableStateRecord) -> Option<Self> {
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
pub(crate) fn is_outdated(failure: &Failure) -> bool {
    [
        codes::src::COLUMNS_CHANGED,
        codes::src::REDEFINED,
        codes::apply::POSITION_BEHIND_STORE,
    ]
    .contains(&failure.code())
}

impl TableWorker {
    /// Returns when the copies are close to the main stream and out of safe mode.
    pub(crate) async fn run(mut self) -> Result<CatchUp, Failure> {
        let (supervisor, mut as_of) = (self.supervisor.clone(), self.batch.from.clone());
        let (mut expiries, mut done, mut last) = (0, (0, 0), None);
        let publishes = self.states.settings.publishes();
        loop {
            let fill = self.fill(&as_of)?;
            // Capture notices a reset only after seconds, and the copy would delete the rows that the source has lost.
            let applied = self.main.borrow().clone();
            if let Some(reset) = find_reset(&*fill.batch.source, &applied).await {
                return Err(reset);
            }
            let failure = match supervisor.attempt(Box::pin(self.attempt(fill))).await {
                Ok(Some(caught_up)) => return Ok(caught_up),
                Ok(None) => continue,
                Err(failure) => failure,
            };
            // A queue takes rows of any columns, and beginning again would skip changes.
            let goes_on = publishes && failure.code() == codes::src::COLUMNS_CHANGED;
            if failure.is_fenced() || is_outdated(&failure) && !goes_on {
                return Err(failure);
            }
            if failure.is_transient() {
                return Err(Failure::new(
                    codes::apply::TABLE_NOT_STREAMING,
                    format!("its copy was given up: {failure}"),
                ));
            }

            // The cause may be DDL that the main stream has yet to see. It then ends this worker.
            if let Ok(now) = (self.states.settings.source)(None)?.current_position().await {
                drop(self.main.wait_for(|main| *main >= now).await);
            }
            if failure.code() == codes::src::LOG_PURGED {
                let now = (supervisor.progress().rows, self.repair_checkpoints.written());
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

    /// The work on the batch's rows, with a new source.
    pub(crate) fn fill(&self, as_of: &Position) -> Result<BatchFill, Failure> {
        let settings = self.states.settings.clone();
        Ok(BatchFill {
            batch: BatchTables::from_record(&settings, &self.record, &self.batch, as_of)?,
            settings,
            context: self.context.clone(),
        })
    }

    async fn attempt(&mut self, fill: BatchFill) -> Result<CatchUp, Failure> {
        let states = self.states.clone();
        let settings = &states.settings;
        states.advance(TablePhase::Preparing).await;
        let claim = fill.claim(Arc::default()).await?;
        let passed = match settings.copy_sink.records(&settings.claimant) {
            Some(records) => records.read(STEP_LIST, PREPARED, 2).await?,
            None => Vec::new(),
        };
        let tied = TiedTables::from_record(&self.record);
        // A queue's producers must not outlive their claim.
        drop(claim);
        let (source, untied) = (
            fill.batch.source.clone(),
            fill.only(|name| !tied.children.contains(name)),
        );
        if !passed.contains(&self.step_record(PREPARED)) {
            Box::pin(self.prepare(&untied)).await?;
        }
        states.advance(TablePhase::Filling).await;
        let pairs = fill.pairs().await?;
        self.await_main_stream(&*source).await?;
        let is_compared = passed.contains(&self.step_record(COMPARED));
        if settings.publishes() && !is_compared {
            Box::pin(self.repair_topics(&fill, &pairs)).await?;
        }
        // The comparison of a topic may have removed its chunk checkpoints.
        let mut imported = pairs.to_vec();
        imported.retain(|pair| !(settings.publishes() && is_compared && pair.key.is_some()));
        let report = untied
            .import(&imported, Some(self.batch.from.clone()))
            .await
            .report?;
        fill.begin_long_step(String::new());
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
        if !is_compared {
            let claim = match tied.children.is_empty() {
                true => fill.claim(Arc::default()).await?,
                false => Box::pin(self.repair_tied(&fill, catch_up.clone(), &tied)).await?,
            };
            let records = claim.record_writer()?;
            records.put(&[self.step_record(COMPARED)]).await?;
            RepairCheckpoints::remove_all(&*records).await?;
        }
        // After the definitions, too: the main stream sees any DDL before them before the tables join.
        catch_up.safe_until = catch_up.source.current_position().await?;
        self.context
            .log
            .info(format!("copied {summary}; catching up from {}", self.batch.from));
        states.advance(TablePhase::CatchingUp).await;
        catch_up.follow(&mut self.main).await?;
        Ok(catch_up)
    }

    fn step_record(&self, number: u64) -> Record {
        Record {
            list: STEP_LIST.to_owned(),
            number,
            content: self.batch.number.to_string().into(),
        }
    }

    /// Creates, empties or repairs the tables, and moves the checkpoint to the batch's start. After an interruption the
    /// repairs resume, and the rest is repeated. The rows of tied children are left to [`Self::repair_tied`].
    async fn prepare(&mut self, fill: &BatchFill) -> Result<(), Failure> {
        let (settings, log) = (&fill.settings, &fill.context.log);
        let claim = fill.claim(Arc::default()).await?;
        // A transaction may be logged before the batch's start and not be visible yet.
        fill.batch.source.start_position().await?;
        let floor = self
            .batch
            .number
            .saturating_mul(u64::from(settings.publishes()) << NUMBER_BITS);
        let state = move_checkpoint(&*claim, &self.batch.from, floor).await?;
        let mut rebuilt = self.record.rebuilt();
        rebuilt.retain(|table| {
            self.record
                .tables
                .get(&table.names.source)
                .is_some_and(|t| !t.is_prefilled)
        });
        if !settings.publishes() && !rebuilt.is_empty() {
            let project = settings.with_project(Clone::clone)?;
            let mut session = self.states.ddl_session(&*claim, &rebuilt, true).await?;
            let created = settings
                .rebuilder()?
                .create_shadows(&project, &rebuilt, &mut *session)
                .await;
            for table in rebuilt.iter().filter(|_| created.is_ok()) {
                for index in self
                    .batch
                    .own_indexes
                    .get(&table.names.source)
                    .into_iter()
                    .flatten()
                {
                    if let Some(refusal) = crate::table_sync::schema_change::alter::execute(
                        &mut *session,
                        &[format!("ALTER TABLE {} ADD {index}", table.shadow())],
                    )
                    .await?
                    {
                        log.warn(format!(
                            "{} loses an index that was made by hand: {refusal}",
                            table.names.destination
                        ));
                    }
                }
            }
            session.close().await;
            created?.into_iter().for_each(|warning| log.warn(warning));
        }
        drop(claim);
        if settings.publishes() {
            Box::pin(self.clear_topics(fill)).await?;
        }

        let repair = BatchRepair::new(fill, &self.repair_checkpoints, state)?;
        for table in fill.targets(|table| table.is_compared() && !settings.publishes()) {
            repair.repair(&table, Resumption::ByChunk, &mut None).await?;
        }

        let claim = fill.empty().await?;
        claim.record_writer()?.put(&[self.step_record(PREPARED)]).await
    }
}
