//! What a switchover does at the databases: looks before it, stops writes at the source, looks at the source's log, and
//! undoes.
//!
//! The records decide what is to be done ([`switchover_order`]); nothing is remembered here, so that the next owner goes on
//! where this one ended.

mod accounts;
mod activation;
mod counters;
mod creation;
mod inventory;
mod items;
mod look;
mod precheck;
mod server;
mod source_writes;
mod way_back;

use std::{
    sync::{Arc, atomic::AtomicU32},
    time::Duration,
};

use async_trait::async_trait;
use oms_actors::{Behavior, Completion, Context};
use oms_core::{ComponentId, ComponentKind, Failure, Position, TableName, codes};
use oms_meta::{MetaCommand, MetaState, SwitchoverOrder, SwitchoverWork, switched_over, switchover_order};
use oms_mysql::binlog::OwnWrites;
use oms_oceanbase::FollowedTables;
use oms_proto::{
    meta::{ProjectRecord, ReportSwitchover, report_switchover::Outcome as Said},
    v1::{
        DataSourceKind, ErrorInfo, PartialRows, SwitchStep, SwitchStepKind, SwitchStepState,
        Switchover as Present, SwitchoverAccount, SwitchoverItem,
    },
};

pub(crate) use precheck::{deferred, hidden_programs};
use way_back::WayBack;
pub(crate) use way_back::missing as way_back_missing;

use super::{all_mappings, chosen, followed, mappings, partial_rows, position, server_id};
use crate::{connectors::Connector, metadata::Metadata, reverse::folds_names, secrets::Vault};

/// Between two looks at what is to be done, where nothing changes.
const LOOK: Duration = Duration::from_secs(2);
/// Before trying again what the metadata refused because it had moved on.
const MOVED_ON: Duration = Duration::from_millis(200);

/// Works for the switchover of a project until it is stopped.
pub(crate) struct Switchover {
    metadata: Metadata,
    vault: Arc<Vault>,
    /// The attempt in which the way back was last resumed.
    resumed: AtomicU32,
}

/// Both ends of a project and what is known of it.
pub(crate) struct Ends {
    id: ComponentId,
    source: Connector,
    destination: Connector,
    record: ProjectRecord,
    /// Of a reverse project: the items of the switchover that ended the other direction, with the programs that it saved.
    earlier: Vec<SwitchoverItem>,
    /// Whether a project reads the destination's log already.
    is_read_back: bool,
}

impl Ends {
    /// Those of a project, as its record names them.
    pub(crate) fn of(state: &MetaState, vault: &Vault, record: &ProjectRecord) -> Result<Self, Failure> {
        let project = record.public.as_ref().map_or("", |p| p.id.as_str());
        let project = project.parse().map_err(|e| {
            Failure::new(codes::api::INTERNAL, format!("the project's id {project:?}")).with_source(e)
        })?;
        let public = record.public.as_ref();
        let forward = public.and_then(|p| state.project(&p.reverse_of)?.public.as_ref());
        Ok(Self {
            earlier: forward
                .and_then(switched_over)
                .map(|s| s.items.clone())
                .unwrap_or_default(),
            is_read_back: public.is_some_and(|p| state.way_back(p).is_some()),
            id: ComponentId::new(project, ComponentKind::Switchover),
            source: Connector::of(state, vault, &record.source_id)?,
            destination: Connector::of(state, vault, &record.destination_id)?,
            record: record.clone(),
        })
    }

    /// The source as the project has chosen rows, columns and changes of it. What a project in the other direction writes there
    /// comes from the destination, and is no write of an application.
    fn reads(&self) -> Result<Arc<dyn oms_core::Source>, Failure> {
        let spec = self.record.public.as_ref().and_then(|p| p.spec.as_ref());
        let partial = spec.map_or(Default::default(), partial_rows);
        let number = server_id(&self.id.to_string());
        let source = match self.source.kind() {
            DataSourceKind::Oceanbase => {
                self.source
                    .following(number, partial, followed(&self.record), None)?
            }
            _ => self
                .source
                .without_echoes(number, partial, &OwnWrites::of(self.id.project()))?,
        };
        Ok(chosen(source, &self.record).0)
    }

    /// Where the destination's log ends, as its readers would begin there.
    async fn destination_end(&self) -> Result<Position, Failure> {
        let folds = folds_names(&self.destination).await?;
        let stored = |name: TableName| match folds {
            true => TableName::new(name.database.to_lowercase(), name.table.to_lowercase()),
            false => name,
        };
        let tables = FollowedTables::these(mappings(&self.record).into_iter().map(|m| stored(m.destination)));
        let number = server_id(&self.id.to_string());
        let log = self
            .destination
            .following(number, PartialRows::Refuse, tables, None)?;
        log.current_position().await
    }

    /// The switchover that is under way.
    fn switchover(&self) -> Option<&Present> {
        self.record.public.as_ref()?.switchovers.last()
    }

    /// Whether changes of the destination are to come back afterwards.
    fn has_way_back(&self) -> bool {
        let made =
            |s: &SwitchStep| s.kind() == SwitchStepKind::WayBack && s.state() != SwitchStepState::Skipped;
        self.switchover().is_some_and(|s| s.steps.iter().any(made))
    }

    fn tables(&self) -> Vec<TableName> {
        mappings(&self.record).into_iter().map(|m| m.source).collect()
    }

    /// The tables with their destinations, each of those that are merged.
    fn all_tables(&self) -> Vec<(TableName, TableName)> {
        let all = all_mappings(&self.record).into_iter();
        all.map(|m| (m.source, m.destination)).collect()
    }

    fn items(&self) -> &[SwitchoverItem] {
        self.switchover().map_or(&[], |s| &s.items)
    }

    fn incr_sync(&self) -> ComponentId {
        ComponentId::new(self.id.project().clone(), ComponentKind::IncrSync)
    }
}

/// What is to be reported.
struct Report {
    said: Said,
    items: Vec<SwitchoverItem>,
    accounts: Vec<SwitchoverAccount>,
    /// Where the destination's log ends; empty: nobody asked, or it cannot be read.
    destination_end: String,
}

impl From<Said> for Report {
    fn from(said: Said) -> Self {
        Self {
            said,
            items: Vec::new(),
            accounts: Vec::new(),
            destination_end: String::new(),
        }
    }
}

impl Switchover {
    pub(crate) fn new(metadata: Metadata, vault: Arc<Vault>) -> Self {
        Self {
            metadata,
            vault,
            resumed: AtomicU32::new(0),
        }
    }

    async fn ends(&self, id: &ComponentId) -> Result<Option<Ends>, Failure> {
        let state = self.metadata.latest().await?;
        let record = state.project(id.project().as_str());
        record.map(|r| Ends::of(&state, &self.vault, r)).transpose()
    }

    /// Does a piece of work; `None`: there is nothing to say of it yet.
    async fn carry_out(
        &self,
        context: &Context,
        ends: &Ends,
        order: &SwitchoverOrder,
    ) -> Result<Option<Report>, Failure> {
        let started = order.step.name().replace('_', "-");
        context.progress.update(|p| p.detail = started);
        let report = match &order.work {
            SwitchoverWork::Precheck => {
                self.can_come_back(ends).await?;
                Box::pin(precheck::look(ends)).await?
            }
            SwitchoverWork::StopWrites {
                set_read_only: true,
                before: None,
            } => {
                let before = source_writes::now(&ends.source).await?;
                context.log.info("the source's settings are noted");
                Said::Before(before).into()
            }
            SwitchoverWork::StopWrites { set_read_only, .. } => {
                if *set_read_only {
                    // An event whose definer may write in spite of `read_only` would go on writing.
                    activation::pause_events(ends).await?;
                    source_writes::forbid(&ends.source, ends.has_way_back()).await?;
                    context.log.info("the source is read-only");
                }
                let stopped = ends.reads()?.current_position().await?;
                context.log.info(format!("writes have stopped at {stopped}"));
                Said::StoppedAt(stopped.encode()).into()
            }
            SwitchoverWork::LookAtLog { stop_position } => {
                let stop = position(Some(stop_position))?
                    .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the stop position is empty"))?;
                // Before the look, which finds those that have committed since.
                if order.step == SwitchStepKind::ForwardStopped
                    && ends.source.kind() != DataSourceKind::Oceanbase
                {
                    Box::pin(refuse_prepared(context, &ends.source)).await?;
                }
                let report = self.look(context, ends, &stop).await?;
                if order.step != SwitchStepKind::Objects {
                    return Ok(Some(report));
                }
                // Nothing writes there on our behalf any more, and applications not yet: what comes behind it is theirs.
                let destination_end = match ends.destination_end().await {
                    Ok(end) => end.encode(),
                    Err(failure) => {
                        let words = "the destination's log cannot be read; its changes cannot come back";
                        context.log.warn(format!("{words}: {failure}"));
                        String::new()
                    }
                };
                Report {
                    destination_end,
                    ..report
                }
            }
            SwitchoverWork::CreatePrograms => Box::pin(creation::create(ends)).await?,
            SwitchoverWork::ActivatePrograms => Box::pin(activation::activate(ends)).await?,
            SwitchoverWork::WayBack => {
                let way_back = WayBack {
                    metadata: &self.metadata,
                    ends,
                    attempt: order.attempt,
                    resumed: &self.resumed,
                };
                return Box::pin(way_back.go_on()).await;
            }
            SwitchoverWork::Undo { before } => {
                let set = source_writes::restore(&ends.source, before).await?;
                let events = activation::resume_events(ends).await?;
                let words = format!("at the source {set}{events}");
                context.log.info(words.clone());
                Said::Undone(words).into()
            }
        };
        Ok(Some(report))
    }

    /// Refuses a switchover whose way back would not start, while nothing has been stopped.
    async fn can_come_back(&self, ends: &Ends) -> Result<(), Failure> {
        if !ends.has_way_back() {
            return Ok(());
        }
        let state = self.metadata.latest().await?;
        let now_us = self.metadata.now_ms().saturating_mul(1_000);
        let missing = way_back_missing(&state, ends, now_us).await;
        if missing.is_empty() {
            return Ok(());
        }
        Err(Failure::new(codes::switchover::NO_WAY_BACK, missing.join("; ")))
    }

    async fn look(&self, context: &Context, ends: &Ends, stop: &Position) -> Result<Report, Failure> {
        let source = ends.reads()?;
        Ok(match look::look(&*source, &ends.tables(), stop).await? {
            look::Seen::Quiet(until) => {
                context.log.info(format!("the source was quiet until {until}"));
                Said::QuietUntil(until.encode()).into()
            }
            look::Seen::Written(words) => {
                context.log.warn(words.clone());
                Said::Written(self.error(codes::switchover::SOURCE_WRITTEN, words)).into()
            }
        })
    }

    fn error(&self, code: oms_core::ErrorCode, message: String) -> ErrorInfo {
        ErrorInfo {
            code: code.as_str().to_owned(),
            message,
            failed_at_ms: self.metadata.now_ms(),
        }
    }

    /// Reports; false when the switchover has moved on meanwhile.
    async fn report(
        &self,
        context: &Context,
        order: &SwitchoverOrder,
        report: Report,
    ) -> Result<bool, Failure> {
        let body = MetaCommand::ReportSwitchover(ReportSwitchover {
            project: context.id.project().to_string(),
            epoch: context.epoch.0,
            number: order.number,
            step: order.step as i32,
            attempt: order.attempt,
            outcome: Some(report.said),
            items: report.items,
            accounts: report.accounts,
            destination_end: report.destination_end,
        });
        match self.metadata.propose(body).await {
            Ok(_) => Ok(true),
            Err(failure) if failure.code() == codes::api::CONFLICT => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Does what is to be done now, if anything; how long to wait for the next change at most.
    async fn once(&self, context: &Context) -> Result<Option<Duration>, Failure> {
        let Some(ends) = self.ends(&context.id).await? else {
            return Ok(Some(LOOK));
        };
        let Some(order) = switchover_order(&ends.record) else {
            context.progress.update(|p| p.detail.clear());
            return Ok(Some(LOOK));
        };
        let undoes = matches!(order.work, SwitchoverWork::Undo { .. });
        let report = match self.carry_out(context, &ends, &order).await {
            Ok(Some(report)) => report,
            Ok(None) => return Ok(Some(LOOK)),
            // Undoing has no sub-step that could fail: the project fails with it, and goes on when it is resumed.
            Err(failure) if failure.is_transient() || undoes => return Err(failure),
            Err(failure) => {
                context.log.error(failure.to_string());
                Said::Failed(self.error(failure.code(), failure.text())).into()
            }
        };
        let taken = self.report(context, &order, report).await?;
        Ok((!taken).then_some(MOVED_ON))
    }
}

#[async_trait]
impl Behavior for Switchover {
    async fn run(&self, context: &Context) -> Result<Completion, Failure> {
        let mut changes = self.metadata.watch();
        loop {
            changes.borrow_and_update();
            let done = tokio::select! {
                done = self.once(context) => done?,
                () = context.cancel.cancelled() => return Ok(Completion::Stopped),
            };
            let Some(pause) = done else { continue };
            tokio::select! {
                () = context.cancel.cancelled() => return Ok(Completion::Stopped),
                changed = changes.changed() => if changed.is_err() { return Ok(Completion::Stopped) },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    async fn remove(&self, _: &Context) -> Result<(), Failure> {
        // It keeps nothing anywhere.
        Ok(())
    }
}

/// Refuses to end synchronization while XA transactions of the source may still commit.
async fn refuse_prepared(context: &Context, source: &Connector) -> Result<(), Failure> {
    let mut source = server::Server::open(source, oms_mysql::connection::Side::Source).await?;
    match source.rows("XA RECOVER").await? {
        Ok(prepared) if prepared.is_empty() => Ok(()),
        Ok(prepared) => Err(Failure::new(
            codes::switchover::XA_PREPARED,
            format!("XA RECOVER lists {}", prepared.len()),
        )),
        Err(refusal) => {
            let words = "whether the source has prepared XA transactions is not known; GRANT XA_RECOVER_ADMIN shows them";
            context.log.warn(format!("{words} ({refusal})"));
            Ok(())
        }
    }
}

/// A sub-step's name as the command line has it.
pub(crate) fn sub_step(kind: SwitchStepKind) -> String {
    kind.name().replace('_', "-")
}
