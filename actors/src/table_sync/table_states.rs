//! Keeps the table states at the destination, under the claim of incremental synchronization, and reports them.
//!
//! [`TableStates::update`] writes a changed record under the claim before any job can read it. So a later owner finds every
//! state that was acted on, and a fenced owner changes none. Only the phases of a copy set stay in memory, because its worker
//! stores its own progress.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Claim, Failure, TableName, codes};
use oms_meta::MetaCommand;
use oms_proto::meta::ReportTableStates;
use parking_lot::Mutex;

use super::{
    TableSyncSettings,
    outcome::StateChange,
    state::{
        record::TableStateRecord,
        report::{is_known, new_tables, state_report},
        transitions::{CopyMode, DetachedTable, TablePhase},
    },
    topics::stale::StaleTopics,
};
use crate::{Context, ReportedFact};

/// The states of a project's tables. A table enters or leaves the main stream only between two of its runs, or at DDL.
pub(crate) struct TableStates {
    pub(super) settings: Arc<TableSyncSettings>,
    record: Mutex<Arc<TableStateRecord>>,
    owner: Mutex<Option<(Context, Arc<dyn Claim>)>>,
    /// Held while the record changes.
    updating: tokio::sync::Mutex<()>,
    /// The last report of this run; locked while one is made.
    reported: tokio::sync::Mutex<Option<ReportTableStates>>,
}

impl TableStates {
    pub(super) fn new(settings: Arc<TableSyncSettings>) -> Self {
        Self {
            settings,
            record: Mutex::default(),
            owner: Mutex::default(),
            updating: tokio::sync::Mutex::default(),
            reported: tokio::sync::Mutex::default(),
        }
    }

    /// Works under this claim of the main stream from now on.
    pub(crate) fn renew(&self, context: &Context, claim: Arc<dyn Claim>) {
        *self.owner.lock() = Some((context.clone(), claim));
    }

    pub(super) fn owner(&self) -> Result<(Context, Arc<dyn Claim>), Failure> {
        let owner = self.owner.lock().clone();
        owner.ok_or_else(|| Failure::new(codes::apply::INTERNAL, "table states are used before a claim"))
    }

    /// Reads the stored states, after a claim.
    pub(super) async fn load(&self, context: &Context) -> Result<(), Failure> {
        let stored = match self.settings.sink.records(&context.id) {
            Some(reader) => TableStateRecord::load(&*reader).await?,
            None => None,
        };

        *self.record.lock() = Arc::new(stored.unwrap_or_default());
        Ok(())
    }

    /// Forgets the last report, so that the next one is compared with the metadata.
    pub(super) async fn forget_report(&self) {
        *self.reported.lock().await = None;
    }

    /// The metadata's list of stale topics, which is changed under this owner.
    pub(crate) fn stale_topics(&self) -> StaleTopics<'_> {
        StaleTopics::new(self)
    }

    pub(crate) fn record(&self) -> Arc<TableStateRecord> {
        self.record.lock().clone()
    }

    /// The tables and views that the main stream leaves out.
    pub(crate) fn detached(&self) -> BTreeSet<TableName> {
        self.record().left_out()
    }

    /// The tables that the main stream leaves out, at the source and in messages.
    pub(crate) fn detached_tables(&self) -> Vec<(TableName, TableName)> {
        let record = self.record();
        let left_out = record
            .tables
            .iter()
            .filter(|(_, t)| !t.is_streamed() && !t.is_view);
        left_out
            .map(|(name, table)| (name.clone(), table.destination.clone()))
            .collect()
    }

    /// Whether the destination's table is going to be replaced, so that its definition no longer matters.
    pub(crate) fn is_rebuilt(&self, name: &TableName) -> bool {
        self.record()
            .tables
            .get(name)
            .is_some_and(|table| table.mode == CopyMode::Rebuild)
    }

    /// Whether added and dropped columns are replicated to the destination's present table.
    pub(crate) fn takes_columns(&self, name: &TableName) -> bool {
        !self.is_rebuilt(name)
            && self
                .record()
                .tables
                .get(name)
                .is_none_or(|table| !table.is_parked())
    }

    /// The tables that the main stream applies while they wait for a repair. Rows may be missing or in the way.
    pub(crate) fn awaiting_repair(&self) -> Vec<TableName> {
        if self.settings.publishes() {
            return Vec::new();
        }
        self.record().queued_for_repair()
    }

    pub(crate) fn parks(&self) -> bool {
        self.settings.parks
    }

    /// Changes the states durably.
    pub(super) async fn update(
        &self,
        change: impl FnOnce(&mut TableStateRecord),
    ) -> Result<StateChange, Failure> {
        let _alone = self.updating.lock().await;

        let before = self.record();
        let mut after = TableStateRecord::clone(&before);
        change(&mut after);
        after.release_children();
        if after == *before {
            return Ok(StateChange::Unchanged);
        }

        let (context, claim) = self.owner()?;
        after.save(&*claim.record_writer()?).await?;
        log_transitions(&context, &before, &after);
        *self.record.lock() = Arc::new(after);
        Ok(StateChange::Changed)
    }

    /// Moves the copy set to a phase. The worker's own records say where a later owner continues, so this is not stored.
    pub(super) async fn advance(&self, phase: TablePhase) {
        let _alone = self.updating.lock().await;
        Arc::make_mut(&mut self.record.lock()).advance(&phase);
    }

    /// Gives these tables their states.
    pub(super) async fn detach_all(
        &self,
        tables: Vec<(TableName, DetachedTable)>,
    ) -> Result<StateChange, Failure> {
        let selection = self.settings.selection()?;
        self.update(|record| selection.detach(record, tables)).await
    }

    /// Reports the states and new tables to the metadata. It must know them before the checkpoint moves on, or the project would
    /// count as caught up.
    pub(crate) async fn report(&self) -> Result<(), Failure> {
        let mut reported = self.reported.lock().await;
        let record = self.record();
        let (context, _) = self.owner()?;

        let report = state_report(&record, self.settings.project.to_string(), context.epoch.0);
        if reported.as_ref() == Some(&report) {
            return Ok(());
        }

        let (added, is_up_to_date) = self
            .settings
            .with_project(|project| (new_tables(&record, project), is_known(&report, project)))?;
        if !is_up_to_date {
            let command = MetaCommand::ReportTableStates(report.clone());
            self.settings.metadata.propose(command).await?;
        }

        if !added.is_empty() {
            let stale = self.stale_topics().reused_topics(&added)?;
            let fact = ReportedFact::Tables {
                added,
                gone: Vec::new(),
            };
            context.reporter.facts(fact).await?;
            self.stale_topics().report_stale(stale).await?;
        }

        *reported = Some(report);
        Ok(())
    }
}

/// Logs the tables that have begun to wait, or were parked.
fn log_transitions(context: &Context, before: &TableStateRecord, after: &TableStateRecord) {
    let log = &context.log;
    for (name, table) in &after.tables {
        if before
            .tables
            .get(name)
            .is_some_and(|earlier| earlier.phase == table.phase)
        {
            continue;
        }

        match &table.phase {
            TablePhase::Waiting if table.mode == CopyMode::Repair => {
                log.info(format!("{name} waits to be compared: {}", table.reason));
            }
            TablePhase::Queued | TablePhase::Waiting => {
                log.info(format!("{name} waits to be copied: {}", table.reason));
            }
            TablePhase::Parked(cause) => {
                log.error(format!("{name} is parked: {} {}", cause.code, cause.message));
            }
            TablePhase::Preparing | TablePhase::Filling | TablePhase::CatchingUp => {}
        }
    }
}
