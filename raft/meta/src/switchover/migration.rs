//! Sees a project and the reverse projects of its switchovers as one migration, and names the step that its client must take.

use oms_proto::v1::{
    NextStep, Project, ProjectState, StepKind, SwitchStepKind, SwitchStepState, Switchover, SwitchoverState,
    TrafficState,
};

use crate::MetaState;

/// The projects of a migration, the oldest first. Each replicates in the direction opposite to the one before.
#[derive(Debug)]
pub struct MigrationProjects<'s>(Vec<&'s Project>);

impl MetaState {
    /// The migration that a project belongs to.
    pub fn migration_of<'s>(&'s self, project: &'s Project) -> MigrationProjects<'s> {
        let all = || self.projects().filter_map(|record| record.public.as_ref());
        let forward = |later: &&'s Project| self.projects.get(&later.reverse_of)?.public.as_ref();
        // A reverse project that was released may have been created again.
        let reverse = |earlier: &&'s Project| {
            all()
                .filter(|later| later.reverse_of == earlier.id)
                .max_by_key(|later| later.created_at_ms)
        };

        let mut projects: Vec<&Project> = std::iter::successors(Some(project), forward).collect();
        projects.reverse();
        projects.extend(std::iter::successors(Some(project), reverse).skip(1));
        MigrationProjects(projects)
    }

    /// The step that the project's last switchover needs of its client.
    pub fn next_step(&self, project: &Project) -> NextStep {
        let Some(switchover) = project.switchovers.last() else {
            return NextStep::None;
        };

        // After a later switchover, this one no longer says where traffic belongs.
        let is_latest = || {
            let latest = self.migration_of(project).latest_switchover();
            latest.is_some_and(|(owner, _)| owner.id == project.id)
        };
        traffic_step(switchover)
            .filter(|_| is_latest())
            .unwrap_or_else(|| switchover_step(project, switchover))
    }
}

impl<'s> MigrationProjects<'s> {
    /// Each project, and whether it replicates against the first direction.
    pub fn directed(&self) -> impl Iterator<Item = (&'s Project, bool)> {
        // The first project may have been deleted.
        let begins_backward = self.0.first().is_some_and(|first| !first.reverse_of.is_empty());

        let places = self.0.iter().copied().enumerate();
        places.map(move |(place, project)| (project, (place % 2 == 1) != begins_backward))
    }

    /// The switchover that began last, with its project.
    pub fn latest_switchover(&self) -> Option<(&'s Project, &'s Switchover)> {
        self.0
            .iter()
            .filter_map(|project| Some((*project, project.switchovers.last()?)))
            .max_by_key(|(_, switchover)| switchover.started_at_ms)
    }

    /// The projects whose direction has not ended. There are two under two-way replication.
    pub fn replicating(&self) -> impl Iterator<Item = &'s Project> {
        self.0.iter().copied().filter(|project| {
            !super::forward_stopped(project)
                && !matches!(project.state(), ProjectState::Releasing | ProjectState::Released)
        })
    }
}

fn traffic_step(switchover: &Switchover) -> Option<NextStep> {
    if switchover.traffic() != TrafficState::Held {
        return None;
    }
    if switchover.state() == SwitchoverState::Canceled {
        return Some(NextStep::RestoreTraffic);
    }

    let mut written = switchover.source_watch.iter().flat_map(|watch| &watch.written);
    let step = if written.any(|table| !table.by_ddl) {
        NextStep::RecoverWrites
    } else {
        NextStep::MoveTraffic
    };
    switchover.is_destination_ready().then_some(step)
}

fn switchover_step(project: &Project, switchover: &Switchover) -> NextStep {
    let has_component_failed = project
        .steps
        .iter()
        .any(|step| step.kind() == StepKind::TransferAppSwitch && step.error.is_some());
    match switchover.state() {
        SwitchoverState::Done | SwitchoverState::Canceled => return NextStep::None,
        SwitchoverState::Cancelling if has_component_failed => return NextStep::CancelAgain,
        SwitchoverState::Cancelling => return NextStep::Wait,
        SwitchoverState::Running | SwitchoverState::Unspecified => {}
    }

    match switchover.current_step().map(|step| (step.kind(), step.state())) {
        _ if project.state() == ProjectState::Failed => NextStep::Resume,
        Some((_, SwitchStepState::Failed)) => NextStep::Retry,
        Some((SwitchStepKind::WritesStopped, SwitchStepState::NeedsUser)) if !switchover.awaits_items => {
            NextStep::StopWrites
        }
        Some((_, SwitchStepState::NeedsUser)) => NextStep::DecideItems,
        _ if project.state() == ProjectState::Suspend => NextStep::Resume,
        _ => NextStep::Wait,
    }
}
