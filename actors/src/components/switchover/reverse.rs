//! Checks, creates and starts the reverse project, which replicates the destination's changes to the source after a
//! switchover.

use std::sync::atomic::{AtomicU32, Ordering};

use oms_core::{ClaimToken, Failure, ObjectType, PrecheckKey, PrecheckSide, codes};
use oms_meta::{MetaCommand, MetaState, switched_over};
use oms_plan::{
    NewTables, Operation, ReverseProjectRequest, ReverseStart, check_ends, check_spec, reverse_record,
    route_obstacle, server_id, spec_of, steps_include, transforms,
};
use oms_proto::{
    meta::{
        ChangeProject, CreateProject, ProjectChange, ProjectRecord,
        report_switchover::Outcome as ReportOutcome,
    },
    v1::{
        DdlSynchronization, PrecheckItem, PrecheckStatus, Project, ProjectState, Side, SourceWrites, Step,
        StepKind, StepState,
    },
};
use oms_types::swap_end_names;

use super::{SubStepReport, reverse_check::ReverseCheck};
use crate::prechecks::retry::repeat_item;
use crate::{
    Context, Metadata,
    prechecks::items::{api_item, precheck_items},
    switchover_ends::SwitchoverDatabases,
};

/// Characters by which the id of a reverse project differs from those of its family.
const OWN_ID_CHARS: usize = 7;
/// Characters of a project's name that its reverse project takes over.
const MAX_INHERITED_NAME_CHARS: usize = 100;

/// The obstacles to creating or running a reverse project that can be found before the write stop.
pub async fn missing(state: &MetaState, ends: &SwitchoverDatabases, now_us: i64) -> Vec<String> {
    match Box::pin(checked(state, ends, now_us)).await {
        Ok(checked) => checked.err().unwrap_or_default(),
        Err(failure) => vec![failure.text()],
    }
}

/// The reverse project with the items of its precheck, or the obstacles that [`missing`] lists. `None`: there is one already.
///
/// # Errors
/// Only transient ones, which are no obstacle.
pub(super) async fn checked(
    state: &MetaState,
    ends: &SwitchoverDatabases,
    now_us: i64,
) -> Result<Result<Option<ProjectRecord>, Vec<String>>, Failure> {
    let project = ends.scope.record.public.clone().unwrap_or_default();
    if state.opposite_project(&project).is_some() {
        return Ok(Ok(None));
    }

    let from = match ends.destination_end().await {
        Ok(position) => ReverseStart::At(position),
        Err(failure) if failure.is_transient() => return Err(failure),
        Err(failure) => {
            return Ok(Err(vec![format!(
                "the destination's log cannot be read: {failure}"
            )]));
        }
    };
    let mut record = match Box::pin(build_record(state, ends, 0, from, None, now_us)).await {
        Ok(record) => record,
        Err(failure) if failure.is_transient() => return Err(failure),
        Err(failure) => return Ok(Err(vec![failure.text()])),
    };

    let failed = Box::pin(failed_checks(state, ends, &mut record, now_us)).await;
    Ok(match failed.is_empty() {
        true => Ok(Some(record)),
        false => Err(failed),
    })
}

/// The failed prechecks of a reverse project, except those that the switchover resolves itself. The record keeps the items, and
/// is not checked again.
async fn failed_checks(
    state: &MetaState,
    ends: &SwitchoverDatabases,
    record: &mut ProjectRecord,
    now_us: i64,
) -> Vec<String> {
    let (project, spec) = (
        ends.scope.record.public.clone().unwrap_or_default(),
        spec_of(record),
    );
    if record.precheck_items.is_empty() {
        // The reverse project reads this project's destination.
        match precheck_items(&spec, &ends.destination, &ends.source, &record.selection, now_us).await {
            Ok(items) => record.precheck_items = items,
            Err(failure) => return vec![failure.text()],
        }
    }
    let opened = writes_before(state, &project).is_some_and(|before| !before.read_only);
    let failed = record
        .precheck_items
        .iter()
        // Triggers at the source are guarded at the end of `objects`, not before.
        .filter(|i| i.status() == PrecheckStatus::Failed && !PrecheckKey::DbTrigger.matches(&i.key))
        .filter(|i| !(opened && i.side() == Side::Source && i.read_only));
    failed.map(describe_failure).collect()
}

/// A failed item of the reverse project, with the ends named as in the forward direction.
pub(super) fn describe_failure(item: &PrecheckItem) -> String {
    let place = match item.side() {
        Side::Source => "the destination",
        Side::Destination => "the source",
        Side::Both | Side::Unspecified => "both ends",
    };
    format!(
        "{} at {place}: {}. {}",
        item.key,
        swap_end_names(&item.message),
        swap_end_names(&item.action)
    )
}

/// The reverse project's loop tests that need not wait for the write stop. They write, so a dry run leaves them out.
pub(super) async fn loop_tests(context: &Context, ends: &SwitchoverDatabases) -> Vec<PrecheckItem> {
    let mut items = Vec::new();
    for (end, side) in [
        (&ends.destination, PrecheckSide::Source),
        (&ends.source, PrecheckSide::Destination),
    ] {
        if let Ok(database) = end.as_source()
            && !ends.scope.is_read_back
            && !end.capabilities().needs_slot
        {
            let writer = ClaimToken {
                component: context.id.clone(),
                epoch: context.epoch,
            };
            let item = repeat_item(|| database.loop_test(writer.clone(), side, &[])).await;
            items.push(api_item(&item, &[]));
        }
    }
    items
}

/// The record of the reverse project of a project's switchover. It replicates DDL unless the project says `stop` or the databases
/// do not allow it: a fallback without DDL is better than none. If it is the project that was checked `earlier`, it gets those items.
async fn build_record(
    state: &MetaState,
    ends: &SwitchoverDatabases,
    number: u32,
    start: ReverseStart,
    earlier: Option<&ProjectRecord>,
    now_us: i64,
) -> Result<ProjectRecord, Failure> {
    let project = ends.scope.record.public.clone().unwrap_or_default();
    let spec = project.spec.unwrap_or_default();
    // The same after a crash: the metadata knows it then.
    let own = format!("{:08x}", server_id(&format!("{}.way-back.{number}", project.id)));
    let catalog = ends.destination.as_source()?.catalog();
    let lower_case = catalog.folds_names().await?;
    let selection = NewTables::of(&spec)?;
    let databases = match selection.has_database_patterns() {
        true => ends.destination.user_databases().await?,
        false => Vec::new(),
    };
    let whole = selection.databases(&databases).into_values();
    let whole: Vec<String> = whole
        .map(|name| if lower_case { name.to_lowercase() } else { name })
        .collect();
    let present_tables = match !whole.is_empty() {
        true => {
            let objects = catalog.objects(&whole).await?.into_values().flatten();
            Some(
                objects
                    .filter(|o| o.object_type != ObjectType::View)
                    .map(|o| o.name)
                    .collect(),
            )
        }
        false => None,
    };
    let follows = spec
        .incremental
        .is_none_or(|i| i.ddl() != DdlSynchronization::Stop);
    // Otherwise a repair would delete rows that never left the old database.
    let has_all_rows = transforms(&spec, &ends.scope.record.selection)
        .values()
        .all(|choice| choice.changes.is_all())
        && (steps_include(&ends.scope.record, StepKind::FullTransfer)
            || !spec.start_position.is_empty()
            || oms_plan::options::incremental::replays_onto_backup(&spec)
            || spec.skips_bad_values());
    let mut wanted = ReverseProjectRequest {
        name: free_name(&spec.name, |name| state.project(name).is_some()),
        labels: spec.labels,
        own: own.chars().take(OWN_ID_CHARS).collect(),
        incremental: None,
        precheck: spec.precheck,
        start,
        lower_case,
        follows_ddl: false,
        outlasts_errors: false,
        present_tables,
    };
    let plain = spec_of(&checked_record(ends, wanted.clone())?);
    wanted.outlasts_errors = has_all_rows
        && route_obstacle(
            Operation::CopyTable,
            &plain,
            (ends.destination.capabilities(), ends.source.capabilities()),
        )
        .is_none();
    let following = ReverseProjectRequest {
        follows_ddl: true,
        ..wanted.clone()
    };
    if let Some(earlier) = earlier {
        for request in [&following, &wanted] {
            if let Ok(mut record) = checked_record(ends, request.clone())
                && (spec_of(&record), &record.selection) == (spec_of(earlier), &earlier.selection)
            {
                tracing::info!(project = %project.id, "the reverse project was checked before writes stopped");
                record.precheck_items.clone_from(&earlier.precheck_items);
                return Ok(record);
            }
        }
    }
    if follows
        && let Ok(mut record) = checked_record(ends, following)
        && check_ends(
            &spec_of(&record),
            (ends.destination.capabilities(), ends.source.capabilities()),
        )
        .is_ok()
    {
        // A check that also fails without DDL replication is no reason against that: the switchover may have set the
        // source read-only.
        let failed = Box::pin(failed_checks(state, ends, &mut record, now_us)).await;
        let mut without = checked_record(ends, wanted.clone())?;
        if failed.is_empty() || failed == Box::pin(failed_checks(state, ends, &mut without, now_us)).await {
            return Ok(record);
        }
    }
    checked_record(ends, wanted)
}

fn checked_record(
    ends: &SwitchoverDatabases,
    wanted: ReverseProjectRequest,
) -> Result<ProjectRecord, Failure> {
    let kinds = (ends.source.capabilities(), ends.destination.capabilities());
    let mut record = reverse_record(&ends.scope.record, kinds, wanted)
        .map_err(|problems| Failure::new(codes::switchover::NO_REVERSE, problems.join("; ")))?;
    if let Some(spec) = record.public.as_mut().and_then(|p| p.spec.as_mut()) {
        // Data sources may have got other names since the project was made.
        spec.source.clone_from(&ends.destination.record.name);
        spec.destination.clone_from(&ends.source.record.name);
        check_spec(spec, kinds.1)?;
    }
    Ok(record)
}

/// Names a reverse project: `shop` gives `shop (reverse)`, then `shop (forward)`, then `shop (reverse 2)`, and so on.
fn free_name(of: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let (base, direction) = match of.strip_suffix(')').and_then(|name| name.rsplit_once(" (")) {
        Some((base, word)) if word.starts_with("reverse") => (base, "forward"),
        Some((base, word)) if word.starts_with("forward") => (base, "reverse"),
        _ => (of, "reverse"),
    };
    let base: String = base.chars().take(MAX_INHERITED_NAME_CHARS).collect();
    let mut name = format!("{base} ({direction})");
    let mut number = 2u32;
    while is_taken(&name) {
        name = format!("{base} ({direction} {number})");
        number = number.saturating_add(1);
    }
    name
}

/// The switchover step that creates the reverse project and waits until it runs.
pub(super) struct ReverseStep<'a> {
    pub(super) metadata: &'a Metadata,
    pub(super) ends: &'a SwitchoverDatabases,
    pub(super) attempt: u32,
    /// The attempt in which it was last resumed after a failure. Forgotten by the next owner, who resumes it once more.
    pub(super) resumed: &'a AtomicU32,
    pub(super) check: &'a ReverseCheck,
}

impl ReverseStep<'_> {
    /// The next move; `None`: made, or nothing to say yet.
    ///
    /// # Errors
    /// `OMS-SWITCH-0005` when it has failed, or cannot be made.
    pub(super) async fn advance(&self) -> Result<Option<SubStepReport>, Failure> {
        let state = self.metadata.latest().await?;
        let own = self.ends.scope.record.public.clone().unwrap_or_default();
        let before = writes_before(&state, &own);
        let Some(back) = state.opposite_project(&own).and_then(|r| r.public.as_ref()) else {
            // `objects` has done this, unless it was skipped or ran on an older node.
            if let Some(before) = &before {
                self.ends.destination.write_freeze()?.restore(before).await?;
            }
            let switchover = self.ends.scope.switchover().cloned().unwrap_or_default();
            let (start, now_us) = (
                ReverseStart::after(&switchover)?,
                self.metadata.now_ms().saturating_mul(1_000),
            );
            let earlier = self.check.valid_for(&switchover);
            let record = Some(
                Box::pin(build_record(
                    &state,
                    self.ends,
                    switchover.number,
                    start,
                    earlier.as_ref(),
                    now_us,
                ))
                .await?,
            );
            let create = MetaCommand::CreateProject(CreateProject { record });
            self.metadata.propose(create).await?;
            return Ok(None);
        };
        let name = back.spec.as_ref().map_or(back.id.as_str(), |s| s.name.as_str());
        let again = self.attempt > 1 && self.resumed.load(Ordering::Relaxed) != self.attempt;
        match back.state() {
            ProjectState::Init => self.change(back, ProjectChange::Start).await?,
            ProjectState::Suspend | ProjectState::Failed if again => {
                self.change(back, ProjectChange::Resume).await?;
                self.resumed.store(self.attempt, Ordering::Relaxed);
            }
            ProjectState::Running if is_passed(back) => {
                let ddl = match back.spec.as_ref().is_some_and(|spec| spec.replicates_ddl()) {
                    true => "",
                    false => ", which stops at DDL",
                };
                let summary = format!("changes of the destination come back by project {name:?}{ddl}");
                let allowed = match before {
                    Some(_) => "; the destination may be written as before it was set read-only",
                    None => "",
                };
                return Ok(Some(ReportOutcome::Done(format!("{summary}{allowed}")).into()));
            }
            ProjectState::Running => {}
            other => {
                let error = back.error.clone().unwrap_or_default();
                let why = match error.code.as_str() {
                    "" => String::new(),
                    code => format!(": {code} {}", error.message),
                };
                return Err(Failure::new(
                    codes::switchover::NO_REVERSE,
                    format!("project {name:?} is {}{why}", other.name()),
                ));
            }
        }
        Ok(None)
    }

    async fn change(&self, project: &Project, change: ProjectChange) -> Result<(), Failure> {
        let body = MetaCommand::ChangeProject(ChangeProject {
            id: project.id.clone(),
            change: change as i32,
            ..Default::default()
        });
        self.metadata.propose(body).await
    }
}

/// The write access to a reverse project's destination before the switchover set it read-only.
pub(super) fn writes_before(state: &MetaState, project: &Project) -> Option<SourceWrites> {
    let forward = state.project(&project.reverse_of)?;
    switched_over(forward.public.as_ref()?)?.source_writes
}

/// The state of the project's reverse project, if that is created or running and has not caught up yet.
pub(super) fn starting(state: &MetaState, project: &Project) -> Option<ProjectState> {
    let back = state.opposite_project(project)?.public.as_ref()?;
    let is_starting = matches!(back.state(), ProjectState::Init | ProjectState::Running) && !is_passed(back);
    is_starting.then(|| back.state())
}

/// Whether the reverse project replicates: its precheck has passed, the loop test with it, and it has caught up.
fn is_passed(project: &Project) -> bool {
    let follows = |s: &Step| s.kind() == StepKind::IncrTransfer && s.state() == StepState::Monitoring;
    project.steps.iter().any(follows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_go_there_and_back() {
        let mut taken = vec!["shop".to_owned()];
        for expected in [
            "shop (reverse)",
            "shop (forward)",
            "shop (reverse 2)",
            "shop (forward 2)",
        ] {
            let last = taken.last().cloned().unwrap_or_default();
            let next = free_name(&last, |name| taken.iter().any(|t| t == name));
            assert_eq!(next, expected);
            taken.push(next);
        }
        assert_eq!(free_name("a (b)", |_| false), "a (b) (reverse)");
    }
}
