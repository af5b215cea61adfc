//! The switchover component: runs its prechecks, stops writes at the source, reads the source's log, and rolls back.
//!
//! The metadata records determine the next action ([`switchover_order`]). The component keeps no state of its own, so
//! the next owner resumes where this one ended.

mod final_checks;
mod open_transactions;
mod precheck;
mod quiet;
mod read_only;
mod reverse;
mod reverse_check;
pub(crate) mod schema;
mod source_ddl;
mod source_watch;
mod table_locks;
mod timings;
mod writer_sessions;

use std::{sync::atomic::AtomicU32, time::Duration};

use async_trait::async_trait;
use oms_connector::{DataSource, DriftAction, ObjectsReport};
use oms_core::{ComponentId, Failure, Position, codes, counted};
use oms_meta::{MetaCommand, SwitchoverOrder, SwitchoverWork, switchover_order};
use oms_plan::position;
use oms_proto::{
    meta::{ReportSwitchover, report_switchover::Outcome as ReportOutcome},
    v1::{
        ErrorInfo, PrecheckStatus, ProjectState, SourceWrites, SwitchStepKind, SwitchoverAccount,
        SwitchoverItem,
    },
};

use crate::{
    Behavior, Context, Metadata, ProjectDestination, RunCompletion, switchover_ends::SwitchoverDatabases,
};
pub use read_only::other_databases_item;
use reverse::ReverseStep;
pub use reverse::missing as reverse_missing;
use reverse_check::ReverseCheck;
use source_watch::SourceWatcher;
pub(crate) use source_watch::unwatched_writes;
pub use timings::DatabaseTimings;

/// The interval between polls for work while nothing changes.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Before trying again what the metadata refused because it had moved on.
const STALE_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Executes the database operations of a project's switchover until it is stopped.
pub(crate) struct Switchover {
    metadata: Metadata,
    /// The attempt in which the reverse project was last resumed.
    resumed: AtomicU32,
    reverse_check: ReverseCheck,
    /// Keeps the pools of both ends open between the sub-steps.
    _data_sources: [DataSource; 2],
}

/// The outcome of a sub-step, to be reported to the metadata.
struct SubStepReport {
    outcome: ReportOutcome,
    items: Vec<SwitchoverItem>,
    accounts: Vec<SwitchoverAccount>,
    /// The end of the destination's log; empty: nobody asked, or it cannot be read.
    destination_end: String,
    keys_changed: bool,
}

impl SubStepReport {
    fn with_objects(outcome: fn(String) -> ReportOutcome, objects: ObjectsReport) -> Self {
        Self {
            items: objects.items,
            accounts: objects.accounts,
            ..outcome(objects.summary).into()
        }
    }
}

impl From<ReportOutcome> for SubStepReport {
    fn from(outcome: ReportOutcome) -> Self {
        Self {
            outcome,
            items: Vec::new(),
            accounts: Vec::new(),
            destination_end: String::new(),
            keys_changed: false,
        }
    }
}

impl Switchover {
    pub(crate) fn new(metadata: Metadata, data_sources: [DataSource; 2]) -> Self {
        Self {
            _data_sources: data_sources,
            metadata,
            resumed: AtomicU32::new(0),
            reverse_check: ReverseCheck::default(),
        }
    }

    async fn ends(&self, id: &ComponentId) -> Result<Option<SwitchoverDatabases>, Failure> {
        let state = self.metadata.latest().await?;
        let record = state.project(id.project().as_str());
        record
            .map(|r| SwitchoverDatabases::of(&*self.metadata, &state, r))
            .transpose()
    }

    /// Does a piece of work, unless the destination has lost data; `None`: there is nothing to say of it yet.
    async fn execute_order(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        order: &SwitchoverOrder,
    ) -> Result<Option<SubStepReport>, Failure> {
        let started = order.step.name().replace('_', "-");
        context.progress.update(|p| p.detail = started);
        if order.attempt > 1 || order.step == SwitchStepKind::WritesStopped {
            ends.refresh();
        }
        let record = &ends.scope.record;
        let check = Box::pin(async {
            let destination = ProjectDestination::new(&ends.destination, record)?;
            destination.check_switchover(record).await
        });
        let work = Box::pin(self.work(context, ends, order));
        match &order.work {
            SwitchoverWork::Undo { .. } => work.await,
            // These only read, so they need not wait for the check while writes are stopped.
            SwitchoverWork::LookAtLog { .. }
            | SwitchoverWork::StopWrites {
                set_read_only: false, ..
            } => tokio::try_join!(check, work).map(|((), report)| report),
            // The destination is checked before the reverse project is created, and before it is reported.
            SwitchoverWork::WayBack => {
                let state = self.metadata.latest().await?;
                match record
                    .public
                    .as_ref()
                    .and_then(|own| reverse::starting(&state, own))
                {
                    None => check.await?,
                    Some(ProjectState::Running) => return Ok(None),
                    Some(_) => {}
                }
                work.await
            }
            SwitchoverWork::StopWrites { .. } => {
                tokio::select! {
                    checked = check => checked?,
                    () = self.until_cancelled(context) => return Ok(None),
                }
                work.await
            }
            _ => {
                check.await?;
                work.await
            }
        }
    }

    /// Returns when the source is to get its writes back. That must not wait for work whose result nobody needs.
    async fn until_cancelled(&self, context: &Context) {
        loop {
            let changed = self.metadata.next_change();
            let order = self.metadata.state().ok().and_then(|state| {
                state
                    .project(context.id.project().as_str())
                    .and_then(switchover_order)
            });
            if order.is_some_and(|order| matches!(order.work, SwitchoverWork::Undo { .. })) {
                return;
            }
            if !changed.await {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The time that is left of the write stop.
    fn time_left(&self, ends: &SwitchoverDatabases) -> Duration {
        let Some(deadline_ms) = ends.scope.switchover().and_then(|s| s.deadline_ms()) else {
            return Duration::MAX;
        };
        let left_ms = deadline_ms.saturating_sub(self.metadata.now_ms());

        Duration::from_millis(u64::try_from(left_ms).unwrap_or_default())
    }

    async fn work(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        order: &SwitchoverOrder,
    ) -> Result<Option<SubStepReport>, Failure> {
        let is_emergency = ends.scope.switchover().is_some_and(|s| s.emergency);
        let report = match &order.work {
            SwitchoverWork::Precheck => {
                // If open transactions are hidden, the user hears of it before writes stop. A busy server may be
                // unable to list them until then.
                if let Err(failure) = self.open_transactions(context, ends, order).await
                    && !failure.is_transient()
                {
                    return Err(failure);
                }
                self.require_reverse_ready(context, ends).await?;
                if let Some(detail) = ends.unwatched_writes() {
                    self.note(context, order, detail).await?;
                }
                if let Some(preview) = ends.read_only_preview().await? {
                    self.note(context, order, format!("at the write stop, {}", preview.effect))
                        .await?;
                }
                let report = Box::pin(precheck::look(ends)).await?;
                Box::pin(schema::add_to_precheck(report, ends)).await?
            }
            SwitchoverWork::ApplySchema => Box::pin(schema::apply(ends)).await?,
            SwitchoverWork::StopWrites {
                set_read_only: true,
                before: None,
            } => {
                let before = ends.source.write_freeze()?.current().await?;
                context.log.info("the source's settings are noted");
                ReportOutcome::Before(before).into()
            }
            SwitchoverWork::StopWrites { set_read_only, .. } => {
                if *set_read_only {
                    // An event whose definer may write in spite of `read_only` would keep writing.
                    ends.server_objects()?.pause_events().await?;
                    ends.source
                        .write_freeze()?
                        .freeze(ends.scope.has_reverse(), self.time_left(ends))
                        .await?;
                    context.log.info("the source is read-only");
                } else if let Ok(freeze) = ends.source.write_freeze()
                    && ends.scope.has_reverse()
                {
                    freeze.check_writable().await?;
                }
                if !Box::pin(self.await_transactions(context, ends, order)).await? {
                    return Ok(None);
                }
                let stopped = ends.reads()?.current_position().await?;
                context.log.info(format!("writes have stopped at {stopped}"));
                ReportOutcome::StoppedAt(stopped.encode()).into()
            }
            SwitchoverWork::LookAtLog { stop_position } => {
                let stop = position(Some(stop_position))?
                    .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the stop position is empty"))?;
                // Before the look, which finds those that have committed since.
                if order.step == SwitchStepKind::ForwardStopped {
                    Box::pin(self.final_checks(context, ends, order)).await?;
                }
                let look = Box::pin(self.look(context, ends, &stop));
                if order.step != SwitchStepKind::Objects {
                    return look.await.map(Some);
                }
                // Nothing writes there on our behalf any more, and applications not yet: what comes after it is theirs.
                let (report, end) = tokio::join!(look, Box::pin(ends.destination_end()));
                let report = report?;
                let destination_end = match end {
                    Ok(end) => end.encode(),
                    Err(failure) if failure.is_transient() => return Err(failure),
                    Err(failure) => {
                        let detail = "the destination's log cannot be read; its changes cannot come back";
                        context.log.warn(format!("{detail}: {failure}"));
                        String::new()
                    }
                };
                SubStepReport {
                    destination_end,
                    ..report
                }
            }
            SwitchoverWork::CreatePrograms => {
                let tables: Vec<_> = ends.scope.all_tables().into_iter().map(|(_, to)| to).collect();
                let dropped = ends.destination.sink()?.drop_lookup_indexes(&tables).await?;
                let mut created = match is_emergency {
                    true => {
                        Box::pin(super::incr_sync::kept_objects::create(
                            ends,
                            self.metadata.now_ms(),
                        ))
                        .await?
                    }
                    false => ends.server_objects()?.create().await?,
                };
                if dropped > 0 {
                    let indexes = counted(dropped, "table");
                    created.summary.push_str(&format!(
                        "; the temporary index of {indexes} without a key was dropped"
                    ));
                }
                // After the accounts and routines, which views may need.
                let report = SubStepReport::with_objects(ReportOutcome::ProgramsCreated, created);
                Box::pin(schema::add_to(report, ends, DriftAction::AfterWriteStop)).await?
            }
            SwitchoverWork::ActivatePrograms => {
                let mut activated = match is_emergency {
                    true => ends.server_objects()?.activate_kept().await?,
                    false => ends.server_objects()?.activate().await?,
                };
                // The reverse position is durable by now, so applications may write as soon as this sub-step is done.
                if let Some(project) = &ends.scope.record.public
                    && let Some(before) = reverse::writes_before(&*self.metadata.latest().await?, project)
                {
                    let set = ends.destination.write_freeze()?.restore(&before).await?;
                    activated.summary.push_str(&format!("; at the destination {set}"));
                }
                SubStepReport::with_objects(ReportOutcome::ProgramsActivated, activated)
            }
            SwitchoverWork::WayBack => {
                let reverse = ReverseStep {
                    metadata: &self.metadata,
                    ends,
                    attempt: order.attempt,
                    resumed: &self.resumed,
                    check: &self.reverse_check,
                };
                return Box::pin(reverse.advance()).await;
            }
            SwitchoverWork::Undo { before } => {
                ReportOutcome::Undone(undo(context, ends, before).await?).into()
            }
        };
        Ok(Some(report))
    }

    /// Refuses a switchover whose reverse project would not start, while nothing has been stopped.
    async fn require_reverse_ready(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
    ) -> Result<(), Failure> {
        if !ends.scope.has_reverse() {
            return Ok(());
        }
        let mut missing = self.check_reverse(ends).await?;
        if missing.is_empty() {
            let items = reverse::loop_tests(context, ends).await;
            missing.extend(
                items
                    .iter()
                    .filter(|item| item.status() == PrecheckStatus::Failed)
                    .map(reverse::describe_failure),
            );
            *self.reverse_check.loop_tests.lock() = items;
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(Failure::new(codes::switchover::NO_REVERSE, missing.join("; ")))
    }

    async fn look(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
        stop: &Position,
    ) -> Result<SubStepReport, Failure> {
        let source = ends.reads()?;
        Ok(match quiet::look(ends, source, stop).await? {
            quiet::SourceActivity::Quiet(until) => {
                context.log.info(format!("the source was quiet until {until}"));
                ReportOutcome::QuietUntil(until.encode()).into()
            }
            quiet::SourceActivity::Written(detail) => {
                context.log.warn(detail.clone());
                ReportOutcome::Written(self.error(codes::switchover::SOURCE_WRITTEN, detail)).into()
            }
        })
    }

    fn error(&self, code: oms_core::ErrorCode, message: String) -> ErrorInfo {
        ErrorInfo::new(
            code,
            message,
            &oms_core::ErrorFields::default(),
            self.metadata.now_ms(),
        )
    }

    /// Reports; false when the switchover has moved on meanwhile.
    async fn report(
        &self,
        context: &Context,
        order: &SwitchoverOrder,
        report: SubStepReport,
    ) -> Result<bool, Failure> {
        let body = MetaCommand::ReportSwitchover(ReportSwitchover {
            project: context.id.project().to_string(),
            epoch: context.epoch.0,
            number: order.number,
            step: order.step as i32,
            attempt: order.attempt,
            outcome: Some(report.outcome),
            items: report.items,
            accounts: report.accounts,
            destination_end: report.destination_end,
            keys_changed: report.keys_changed,
        });
        match self.metadata.propose(body).await {
            Ok(()) => Ok(true),
            Err(failure) if failure.code() == codes::api::CONFLICT => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Returns when the metadata has shut down.
    async fn follow_orders(&self, context: &Context) -> Result<(), Failure> {
        loop {
            let changed = self.metadata.next_change();
            let Some(pause) = self.run_once(context).await? else {
                continue;
            };

            tokio::select! {
                goes_on = changed => if !goes_on { return Ok(()) },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Does what is to be done now, if anything; how long to wait for the next change at most.
    async fn run_once(&self, context: &Context) -> Result<Option<Duration>, Failure> {
        let watcher = SourceWatcher {
            metadata: &self.metadata,
            context,
        };
        if watcher.is_due()? {
            return Box::pin(watcher.run()).await.map(|()| Some(IDLE_POLL_INTERVAL));
        }
        let Some(ends) = self.ends(&context.id).await? else {
            return Ok(Some(IDLE_POLL_INTERVAL));
        };
        let Some(order) = switchover_order(&ends.scope.record) else {
            context.progress.update(|p| p.detail.clear());
            Box::pin(self.name_awaited_transactions(context, &ends)).await?;
            Box::pin(self.repeat_reverse_check(context, &ends)).await?;
            return Ok(Some(IDLE_POLL_INTERVAL));
        };
        let undoes = matches!(order.work, SwitchoverWork::Undo { .. });
        // A statement that sets the source read-only could take effect after the undo if it were abandoned.
        let must_end = undoes || matches!(order.work, SwitchoverWork::StopWrites { .. });
        let executed = tokio::select! {
            executed = self.execute_order(context, &ends, &order) => executed,
            () = self.until_cancelled(context), if !must_end => return Ok(None),
        };
        let report = match executed {
            Ok(Some(report)) => report,
            Ok(None) => return Ok(Some(IDLE_POLL_INTERVAL)),
            // Undoing has no sub-step that could fail: the step fails with it, until it is cancelled again or resumed.
            Err(failure) if failure.is_transient() || undoes => return Err(failure),
            Err(failure) => {
                context.log.error(failure.to_string());
                ReportOutcome::Failed(
                    self.error(failure.code(), failure.text())
                        .with_fields(&failure.fields()),
                )
                .into()
            }
        };
        let taken = self.report(context, &order, report).await?;
        Ok((!taken).then_some(STALE_RETRY_PAUSE))
    }
}

#[async_trait]
impl Behavior for Switchover {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        tokio::select! {
            ended = Box::pin(self.follow_orders(context)) => ended?,
            never = Box::pin(self.watch_lock_waits(context)) => match never {},
            () = context.cancel.cancelled() => {}
        }
        Ok(RunCompletion::Stopped)
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        let state = self.metadata.latest().await?;
        if let Some(record) = state.project(context.id.project().as_str())
            && let Some(last) = record.public.as_ref().and_then(|p| p.switchovers.last())
            && let Some(before) = last.source_writes.filter(|_| last.undone_by_release)
        {
            undo(
                context,
                &SwitchoverDatabases::of(&*self.metadata, &state, record)?,
                &before,
            )
            .await?;
        }
        Ok(())
    }

    fn keeps(&self, _: &Context) -> String {
        "the read-only setting and the disabled events of the source".to_owned()
    }
}

/// Restores the source's settings and events, and describes the result.
async fn undo(
    context: &Context,
    ends: &SwitchoverDatabases,
    before: &SourceWrites,
) -> Result<String, Failure> {
    let set = ends.source.write_freeze()?.restore(before).await?;
    let events = ends.server_objects()?.resume_events().await?;
    let summary = format!("at the source {set}{events}");
    context.log.info(summary.clone());
    Ok(summary)
}

/// A sub-step's name as the command line has it.
pub fn sub_step(kind: SwitchStepKind) -> String {
    kind.name().replace('_', "-")
}
