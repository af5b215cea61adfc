//! Keeps the table states at the destination, under the claim of incremental synchronization, and reports them.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicBool},
};

use oms_connector::SchemaChange;
use oms_core::{Claim, Failure, TableName, TableNameMapping, codes};
use oms_meta::{LISTED_TABLE_STATES, MetaCommand};
use oms_plan::all_mappings;
use oms_proto::{
    meta::ReportTableStates,
    v1::{ErrorInfo, ObjectName, TableState, TableStatus},
};
use parking_lot::Mutex;

use super::{
    TableSyncSettings,
    schema_change::policy::StreamingTables,
    state::{
        record::TableStateRecord,
        transitions::{CopyMode, DetachedTable, ParkCause, TablePhase},
    },
};
use crate::{
    Context, ReportedFact,
    definitions::{Decision, SchemaHistory},
};

/// Characters of a reason or an error in the metadata.
const REPORTED_CHARACTERS: usize = 600;

/// The states of a project's tables. A table enters or leaves the main stream only between two of its runs, or at DDL.
pub(crate) struct TableStates {
    pub(crate) settings: Arc<TableSyncSettings>,
    record: Mutex<Arc<TableStateRecord>>,
    owner: Mutex<Option<(Context, Arc<dyn Claim>)>>,
    pub(super) streaming: Mutex<StreamingTables>,
    /// For a source that logs no DDL, once a change was recorded.
    history: Mutex<Option<Arc<SchemaHistory>>>,
    /// Notified after each schema change.
    pub(crate) schema_changed: tokio::sync::Notify,
    /// Held while the record changes.
    updating: tokio::sync::Mutex<()>,
    /// A value was refused, so that writes need savepoints.
    pub(super) expects_bad_values: AtomicBool,
    /// Held by the apply worker that records a skipped change.
    pub(super) skipping: tokio::sync::Mutex<()>,
    /// The last report of this run; locked while one is made.
    reported: tokio::sync::Mutex<Option<ReportTableStates>>,
}

impl TableStates {
    pub(crate) fn new(settings: TableSyncSettings) -> Self {
        Self {
            settings: Arc::new(settings),
            record: Mutex::default(),
            owner: Mutex::default(),
            history: Mutex::default(),
            schema_changed: tokio::sync::Notify::new(),
            streaming: Mutex::default(),
            updating: tokio::sync::Mutex::default(),
            expects_bad_values: AtomicBool::new(false),
            skipping: tokio::sync::Mutex::default(),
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
        *self.history.lock() = None;
        *self.reported.lock().await = None;
        Ok(())
    }

    pub(crate) fn record(&self) -> Arc<TableStateRecord> {
        self.record.lock().clone()
    }

    /// The schema history of a source that logs no DDL. That of other sources has each statement already.
    pub(super) async fn catalog_history(&self) -> Result<Option<Arc<SchemaHistory>>, Failure> {
        let ((context, claim), settings) = (self.owner()?, &self.settings);
        let (Some(_), Some(records), Some(start)) = (
            &settings.catalog,
            settings.sink.records(&context.id),
            &settings.plan.positions.start,
        ) else {
            return Ok(None);
        };
        let known = self.history.lock().clone();
        let history = match known {
            Some(history) => history,
            None => Arc::new(SchemaHistory::open(records, claim.clone(), context.clock, start).await?),
        };
        history.renew(claim);
        Ok(Some(self.history.lock().insert(history).clone()))
    }

    /// Adds a change to [`Self::catalog_history`].
    pub(crate) async fn record_event(
        &self,
        change: &SchemaChange,
        decision: Decision,
    ) -> Result<(), Failure> {
        self.schema_changed.notify_one();
        match Box::pin(self.catalog_history()).await? {
            Some(history) => Box::pin(history.record(change, decision, &[], Vec::new())).await,
            None => Ok(()),
        }
    }

    /// The tables and views that the main stream leaves out.
    pub(crate) fn detached(&self) -> BTreeSet<TableName> {
        let record = self.record();
        let left_out = record.tables.iter().filter(|(_, table)| !table.is_streamed());
        left_out.map(|(name, _)| name.clone()).collect()
    }

    /// The tables that the main stream applies while they wait for a repair. Rows may be missing or in the way.
    pub(crate) fn awaiting_repair(&self) -> Vec<TableName> {
        let record = self.record();
        let tables = record.tables.iter();
        tables
            .filter(|(_, table)| {
                table.is_streamed() && table.mode == CopyMode::Repair && !self.settings.publishes()
            })
            .map(|(name, _)| name.clone())
            .collect()
    }

    pub(crate) fn parks(&self) -> bool {
        self.settings.parks
    }

    /// Changes the states durably, and says whether they differ.
    pub(super) async fn update(&self, change: impl FnOnce(&mut TableStateRecord)) -> Result<bool, Failure> {
        let _alone = self.updating.lock().await;
        let before = self.record();
        let mut after = TableStateRecord::clone(&before);
        change(&mut after);
        after.release_children();
        if after == *before {
            return Ok(false);
        }
        let (context, claim) = self.owner()?;
        after.save(&*claim.record_writer()?).await?;
        for (name, table) in &after.tables {
            match &table.phase {
                phase if before.tables.get(name).is_some_and(|t| t.phase == *phase) => {}
                TablePhase::Waiting if table.mode == CopyMode::Repair => context
                    .log
                    .info(format!("{name} waits to be compared: {}", table.reason)),
                TablePhase::Queued | TablePhase::Waiting => context
                    .log
                    .info(format!("{name} waits to be copied: {}", table.reason)),
                TablePhase::Parked(cause) => {
                    context
                        .log
                        .error(format!("{name} is parked: {} {}", cause.code, cause.message));
                }
                _ => {}
            }
        }
        *self.record.lock() = Arc::new(after);
        Ok(true)
    }

    /// Moves the batch to a phase. The worker's own records say where a later owner continues, so this is not stored.
    pub(super) async fn advance(&self, phase: TablePhase) {
        let _alone = self.updating.lock().await;
        Arc::make_mut(&mut self.record.lock()).advance(&phase);
    }

    pub(super) fn is_catching_up(&self) -> bool {
        self.record()
            .members()
            .any(|(_, table)| table.phase == TablePhase::CatchingUp)
    }

    /// Gives these tables their states. Says whether any differs.
    pub(super) async fn detach_all(&self, tables: Vec<(TableName, DetachedTable)>) -> Result<bool, Failure> {
        let selection = self.settings.selection()?;
        self.update(|record| selection.detach(record, tables)).await
    }

    /// Reports the states and new tables to the metadata. It must know them before the checkpoint moves on, or the project would
    /// count as caught up.
    pub(crate) async fn report(&self) -> Result<(), Failure> {
        let mut reported = self.reported.lock().await;
        let (record, (context, _)) = (self.record(), self.owner()?);
        // Messages name the first table, which should be a cause.
        let mut detached = Vec::from_iter(&record.tables);
        detached.sort_by_key(
            |(_, table)| matches!(&table.phase, TablePhase::Parked(cause) if cause.parent.is_some()),
        );
        let mut tables: Vec<TableStatus> = detached
            .into_iter()
            .map(|(name, t)| self.detached_status(name, t))
            .collect();
        let incomplete = record
            .incomplete
            .iter()
            .filter(|(name, _)| !record.tables.contains_key(name));
        tables
            .extend(incomplete.map(|(name, (cause, since_ms))| {
                status(name, TableState::Incomplete, Err(cause), *since_ms)
            }));
        let altering = record
            .altering
            .keys()
            .filter(|name| !record.tables.contains_key(name));
        tables.extend(altering.map(|name| TableStatus {
            needs_no_copy: true,
            ..status(
                name,
                TableState::CatchingUp,
                Ok("it is altered once its earlier changes are applied"),
                0,
            )
        }));
        tables.sort_by_key(|status| status.error.is_none());
        let unlisted = tables.len().saturating_sub(LISTED_TABLE_STATES);
        tables.truncate(LISTED_TABLE_STATES);
        if !self.settings.has_level_9()? {
            tables.iter_mut().for_each(|status| status.needs_no_copy = false);
        }
        let report = ReportTableStates {
            project: self.settings.project.to_string(),
            epoch: context.epoch.0,
            tables,
            unlisted: u32::try_from(unlisted).unwrap_or(u32::MAX),
            taken_request: record.last_request,
        };
        if reported.as_ref() == Some(&report) {
            return Ok(());
        }
        let (added, is_known) = self.settings.with_project(|project| {
            let listed: BTreeSet<TableName> = all_mappings(project).into_iter().map(|m| m.source).collect();
            let added = record
                .tables
                .iter()
                .filter(|(name, t)| !t.is_view && !listed.contains(name));
            let added = added.map(|(name, table)| TableNameMapping {
                source: name.clone(),
                destination: table.destination.clone(),
            });
            let is_known = project.taken_table_request == report.taken_request
                && project
                    .public
                    .as_ref()
                    .is_some_and(|p| p.table_states == report.tables);
            (added.collect::<Vec<_>>(), is_known)
        })?;
        if !is_known {
            let command = MetaCommand::ReportTableStates(report.clone());
            self.settings.metadata.propose(command).await?;
        }
        if !added.is_empty() {
            let (gone, stale) = (Vec::new(), self.reused_topics(&added)?);
            context
                .reporter
                .facts(ReportedFact::Tables { added, gone })
                .await?;
            self.report_stale(stale).await?;
        }
        *reported = Some(report);
        Ok(())
    }

    fn detached_status(&self, name: &TableName, table: &DetachedTable) -> TableStatus {
        let (state, why) = match &table.phase {
            TablePhase::Queued | TablePhase::Waiting => (TableState::Waiting, Ok(table.reason.as_str())),
            TablePhase::CatchingUp => (TableState::CatchingUp, Ok(table.reason.as_str())),
            TablePhase::Preparing | TablePhase::Filling => (TableState::Copying, Ok(table.reason.as_str())),
            TablePhase::Parked(cause) => (TableState::Parked, Err(cause)),
        };
        TableStatus {
            needs_no_copy: table.mode == CopyMode::Changes && !table.is_parked() && !table.is_added(),
            ..status(name, state, why, table.since_ms)
        }
    }
}

/// `why` is the reason of a copy, or an error.
fn status(name: &TableName, state: TableState, why: Result<&str, &ParkCause>, since_ms: i64) -> TableStatus {
    let shortened = |text: &str| text.chars().take(REPORTED_CHARACTERS).collect();
    TableStatus {
        table: Some(ObjectName {
            database: name.database.clone(),
            table: name.table.clone(),
        }),
        state: state as i32,
        reason: shortened(why.unwrap_or_default()),
        error: why.err().map(|cause| {
            ErrorInfo {
                code: cause.code.clone(),
                message: shortened(&cause.message),
                failed_at_ms: since_ms,
                fields: None,
            }
            .with_fields(&cause.fields)
            .about_table(&name.database, &name.table)
        }),
        since_ms,
        needs_no_copy: false,
    }
}
