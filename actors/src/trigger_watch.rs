//! Keeps the triggers at a link's destination guarded, and copies the stored routines of the group's DDL site there. The design is in
//! `node/docs/design/triggers.md`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use oms_connector::{DataSource, ProgramCopies, ProgramProblem, Site};
use oms_core::{Failure, PrecheckKey, TableName, codes, listed};
use oms_meta::{MetaCommand, MetaState};
use oms_plan::{SwitchoverScope, mappings, skips_precheck, spec_of};
use oms_proto::{
    meta::{ProjectRecord, ReportPrograms},
    v1::{ProjectSpec, SiteState},
};
use tokio::{sync::Mutex, time::Instant};

use crate::{BEHIND_MS, Behavior, Context, Metadata, ReportedFact, Reporter, RunCompletion, RunState};

/// The least and the longest pause between two looks, and how many times as long as a look it is.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(30);
const PAUSE_FACTOR: u32 = 20;
/// The time after which programs are compared although the catalogs look unchanged: with problems, and without.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);

/// Whether the spec leaves triggers to the user.
pub(crate) fn skips_triggers(spec: &ProjectSpec) -> bool {
    skips_precheck(spec, PrecheckKey::DbTrigger)
}

/// Whether a project is a link whose triggers omsnode looks after.
fn is_watched(state: &MetaState, record: &ProjectRecord) -> bool {
    state.group_of(record).is_some() && !skips_triggers(&spec_of(record))
}

/// The data source as a site.
pub(crate) fn site_of(end: &DataSource) -> Result<&dyn Site, Failure> {
    end.as_destination()?.site().ok_or_else(|| {
        let message = format!("{} is neither MySQL, MariaDB nor OceanBase", end.record.name);
        Failure::new(codes::api::INVALID_ARGUMENT, message)
    })
}

fn tables_of(record: &ProjectRecord) -> Vec<TableName> {
    mappings(record).into_iter().map(|m| m.destination).collect()
}

/// Guards the triggers at the destination of a link, and does nothing for another project. With `alerts`, replicated rows may have
/// fired them, which is reported first.
pub(crate) async fn guard_link(
    context: &Context,
    metadata: &Metadata,
    destination: &DataSource,
    alerts: bool,
) -> Result<(), Failure> {
    let (state, id) = (metadata.state()?, context.id.project().as_str());
    let Some(record) = state.project(id).filter(|record| is_watched(&state, record)) else {
        return Ok(());
    };
    let (site, tables) = (site_of(destination)?, tables_of(record));
    let at_site = |failure: Failure| failure.context(format!("site {}", destination.record.name));
    let mut unguarded = site.unguarded_triggers(&tables).await.map_err(at_site)?;
    if unguarded.is_empty() {
        return Ok(());
    }
    // These only show a replacement that is under way or was interrupted.
    unguarded.retain(|name| !name.table.starts_with("omsnode_"));
    let names: Vec<String> = unguarded.iter().map(ToString::to_string).collect();
    let known = record.programs.clone().unwrap_or_default();
    let is_reported = names.iter().all(|name| known.unguarded.contains(name))
        && metadata.now_ms().saturating_sub(known.unguarded_at_ms) < 60_000;
    if alerts && !names.is_empty() && !is_reported {
        let report = ReportPrograms {
            project: id.to_owned(),
            epoch: context.epoch.0,
            unguarded: names.clone(),
            differing: known.differing,
        };
        metadata.propose(MetaCommand::ReportPrograms(report)).await?;
    }
    site.guard_triggers(&tables).await.map_err(at_site)?;
    if !names.is_empty() {
        context
            .log
            .info(format!("triggers were guarded: {}", listed(&names)));
    }
    Ok(())
}

/// The result of the last comparison of stored programs.
#[derive(Default)]
struct LastCopy {
    copies: ProgramCopies,
    /// The checksums of both catalogs, with the number of tables; and until when they need no comparison.
    checksums: Option<((u32, u32, usize), Instant)>,
    problems: Vec<ProgramProblem>,
}

/// The programs at the two ends of a link.
struct LinkPrograms {
    metadata: Metadata,
    source: DataSource,
    destination: DataSource,
    last: Mutex<LastCopy>,
}

impl LinkPrograms {
    /// Copies the source's programs if this link is the one to do so. Returns why a joining destination must not take writes yet.
    async fn copy(&self, context: &Context, is_due: bool) -> Result<Vec<String>, Failure> {
        let (state, id) = (self.metadata.state()?, context.id.project().as_str());
        let Some((record, group)) = state.project(id).and_then(|r| Some((r, state.group_of(r)?))) else {
            return Ok(Vec::new());
        };
        let spec = spec_of(record);
        let is_joining = group
            .public
            .iter()
            .flat_map(|group| &group.sites)
            .any(|site| site.data_source == record.destination_id && site.state() == SiteState::Joining);
        let joins = is_joining && spec.steps.is_some_and(|steps| steps.schema);
        if skips_triggers(&spec) || !(joins || group.ddl_site == record.source_id) {
            self.report(context, record, &[]).await?;
            return Ok(Vec::new());
        }
        let (site, tables) = (site_of(&self.destination)?, tables_of(record));
        let at_source = site_of(&self.source)?.programs_checksum(&tables).await?;
        let checksums = (at_source, site.programs_checksum(&tables).await?, tables.len());
        let mut last = self.last.lock().await;
        let is_current = last
            .checksums
            .is_some_and(|(known, until)| known == checksums && Instant::now() < until);
        if is_current && !is_due {
            return Ok(Vec::new());
        }
        let copying = site.copy_programs(
            &self.source,
            SwitchoverScope::of(&state, record),
            &mut last.copies,
        );
        let report = copying.await?;
        for change in &report.changes {
            context
                .log
                .info(format!("at {}, the {change}", self.destination.record.name));
        }
        let describe = |problem: &ProgramProblem| format!("{}: {}", problem.program, problem.reason);
        // One look can fall between two statements at the source, so only what it finds twice is reported.
        let is_confirmed = report.problems.is_empty() || report.problems == last.problems;
        if is_confirmed {
            self.report(context, record, &report.problems).await?;
        } else {
            for problem in &report.problems {
                context.log.warn(format!("not copied: {}", describe(problem)));
            }
        }
        let lasts = if report.problems.is_empty() {
            REFRESH_INTERVAL
        } else {
            RETRY_INTERVAL
        };
        last.checksums = is_confirmed.then(|| (checksums, Instant::now() + lasts));
        last.problems = report.problems;
        let lacking = last
            .problems
            .iter()
            .filter(|problem| joins && problem.lacks_trigger);
        Ok(lacking.map(describe).collect())
    }

    async fn report(
        &self,
        context: &Context,
        record: &ProjectRecord,
        problems: &[ProgramProblem],
    ) -> Result<(), Failure> {
        let differing: Vec<String> = problems.iter().map(|problem| problem.program.clone()).collect();
        let known = record
            .programs
            .as_ref()
            .map_or(&[][..], |known| known.differing.as_slice());
        if differing.iter().take(oms_meta::LISTED_PROGRAMS).eq(known) {
            return Ok(());
        }
        let report = ReportPrograms {
            project: context.id.project().to_string(),
            epoch: context.epoch.0,
            unguarded: Vec::new(),
            differing,
        };
        self.metadata.propose(MetaCommand::ReportPrograms(report)).await
    }
}

/// Copies the programs before it records that a link has caught up: only then do the tables have the definitions that they need,
/// and a joining site becomes active after that fact.
struct CatchUpReporter {
    programs: Arc<LinkPrograms>,
    context: Context,
    has_caught_up: AtomicBool,
}

#[async_trait]
impl Reporter for CatchUpReporter {
    async fn state(&self, state: &RunState, summary: &str) -> Result<(), Failure> {
        self.context.reporter.state(state, summary).await
    }

    async fn facts(&self, facts: ReportedFact) -> Result<(), Failure> {
        if facts == ReportedFact::CaughtUp {
            // Copying many programs takes long, and the watchdog would see no progress.
            self.context.progress.update(|p| p.work = None);
            let lacking = Box::pin(self.programs.copy(&self.context, true)).await?;
            if !lacking.is_empty() {
                let message = format!(
                    "site {}: {}",
                    self.programs.destination.record.name,
                    listed(&lacking)
                );
                return Err(Failure::new(codes::precheck::TRIGGER_MISSING, message));
            }
            self.has_caught_up.store(true, Ordering::Relaxed);
        }
        self.context.reporter.facts(facts).await
    }

    async fn removed(&self) -> Result<(), Failure> {
        self.context.reporter.removed().await
    }
}

/// The incremental synchronization of a link, which runs only while its destination's triggers can be kept guarded.
pub(crate) struct TriggerWatch {
    programs: Arc<LinkPrograms>,
    inner: Arc<dyn Behavior>,
}

impl TriggerWatch {
    pub(crate) fn new(
        metadata: Metadata,
        source: DataSource,
        destination: DataSource,
        inner: Arc<dyn Behavior>,
    ) -> Self {
        let programs = Arc::new(LinkPrograms {
            metadata,
            source,
            destination,
            last: Mutex::default(),
        });
        Self { programs, inner }
    }

    async fn guard(&self, context: &Context) -> Result<(), Failure> {
        let programs = &self.programs;
        Box::pin(guard_link(
            context,
            &programs.metadata,
            &programs.destination,
            true,
        ))
        .await
    }

    /// Runs until a trigger cannot be guarded.
    async fn watch(&self, context: &Context, reporter: &CatchUpReporter) -> Failure {
        let mut pause = MIN_PAUSE;
        loop {
            tokio::time::sleep(pause).await;
            let began = Instant::now();
            match self.guard(context).await {
                Ok(()) => {
                    pause = began
                        .elapsed()
                        .saturating_mul(PAUSE_FACTOR)
                        .clamp(MIN_PAUSE, MAX_PAUSE)
                }
                Err(failure) if failure.is_transient() => {
                    tracing::debug!(component = %context.id, "guarding triggers: {failure}");
                    pause = MAX_PAUSE;
                }
                Err(failure) => return failure,
            }
            // A new trigger may use a column that the link has not added yet.
            let is_behind = context
                .progress
                .read()
                .0
                .lag_ms
                .is_some_and(|lag| lag > BEHIND_MS);
            if is_behind || !reporter.has_caught_up.load(Ordering::Relaxed) {
                continue;
            }
            match Box::pin(self.programs.copy(context, false)).await {
                Ok(_) => {}
                Err(failure) if failure.is_transient() => {
                    tracing::debug!(component = %context.id, "copying programs: {failure}");
                }
                Err(failure) => return failure,
            }
        }
    }
}

#[async_trait]
impl Behavior for TriggerWatch {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let Some(guarded) = context.cancel.run_until_cancelled(self.guard(context)).await else {
            return Ok(RunCompletion::Stopped);
        };
        guarded?;
        let reporter = Arc::new(CatchUpReporter {
            programs: self.programs.clone(),
            context: context.clone(),
            has_caught_up: AtomicBool::new(false),
        });
        let reporting = Context {
            reporter: reporter.clone(),
            ..context.clone()
        };
        tokio::select! {
            end = self.inner.run(&reporting) => end,
            failure = Box::pin(self.watch(context, &reporter)) => Err(failure),
        }
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.inner.remove(context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.inner.keeps(context)
    }
}
