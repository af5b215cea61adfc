//! Schedules a topology's anti-entropy, and restarts capture from a site that was restored to an earlier state.

use std::collections::BTreeSet;

use oms_proto::{
    meta::{AssignComponent, ComponentRecord, Desired, ProjectRecord, Recopy, StartRecopy, command::Body},
    v1::{ComponentState, ProjectState, StepKind},
};
use oms_types::{ComponentKind, codes};

use crate::{
    MetaCommand,
    component::{elapsed, is_live},
    schedule::placement::SchedulerPass,
    state::project_id,
};

const KIND: ComponentKind = ComponentKind::AntiEntropy;
/// The pause after anti-entropy has failed. Its failure never fails a project.
const RETRY_MS: i64 = 60_000;

impl SchedulerPass<'_> {
    /// The commands that start and stop anti-entropy components.
    pub(super) fn anti_entropy(&mut self) -> Vec<MetaCommand> {
        let state = self.state;
        let is_link = |record: &&ProjectRecord| {
            let project = record.public.as_ref();
            project.is_some_and(|project| !project.reverse_of.is_empty() || !project.group.is_empty())
        };
        let topologies = state
            .projects()
            .filter(is_link)
            .filter_map(|link| state.topology(link));
        let hosts: BTreeSet<String> = topologies
            .filter(|topology| state.runs_anti_entropy(topology))
            .map(|topology| topology.host)
            .collect();
        let mut commands = Vec::new();
        for record in state.projects() {
            let id = project_id(record);
            let current = state.component(id, KIND);
            if hosts.contains(id) {
                commands.extend(self.start_anti_entropy(record, current));
            } else if let Some(component) = current.filter(|component| component.desired() == Desired::Run) {
                commands.push(Body::AssignComponent(AssignComponent {
                    project: id.to_owned(),
                    kind: component.kind.clone(),
                    expected_epoch: component.epoch,
                    desired: Desired::Stop as i32,
                    ..Default::default()
                }));
            }
        }
        commands
    }

    fn start_anti_entropy(
        &mut self,
        record: &ProjectRecord,
        current: Option<&ComponentRecord>,
    ) -> Option<MetaCommand> {
        let state = self.state;
        let project = record.public.as_ref()?;
        // A new component would not fence that of an earlier host.
        if !project.group.is_empty() && state.links(&project.group).any(|link| self.may_correct(link)) {
            return None;
        }
        if let Some(failed) = current.filter(|component| component.state() == ComponentState::Failed)
            && failed.desired() == Desired::Run
            && !elapsed(self.now_ms, failed.updated_at_ms, RETRY_MS)
        {
            return None;
        }
        self.start(record, project, KIND, StepKind::Unspecified, current)
    }

    /// Whether the project's anti-entropy component may still write.
    fn may_correct(&self, record: &ProjectRecord) -> bool {
        let component = self.state.component(project_id(record), KIND);
        component.is_some_and(|component| {
            is_live(component) && !component.removed && self.unavailable_reason(component.node).is_none()
        })
    }

    /// Whether the anti-entropy of the project's topology has yet to stop.
    pub(super) fn awaits_anti_entropy(&self, record: &ProjectRecord) -> bool {
        let topology = self.state.topology(record);
        let host = topology.and_then(|topology| self.state.project(&topology.host));
        host.is_some_and(|host| self.may_correct(host))
    }

    /// Restarts the capture of a group's link whose source has lost commits.
    pub(super) fn after_rewind(&self, record: &ProjectRecord) -> Option<MetaCommand> {
        let project = record.public.as_ref()?;
        let code = project.error.as_ref()?.code.as_str();
        let is_promoted = code == codes::src::SERVER_CHANGED.as_str();
        let is_rewound = !project.group.is_empty()
            && project.state() == ProjectState::Failed
            && (code == codes::src::LOG_DIVERGED.as_str() || is_promoted);
        let recopy = Recopy {
            all: true,
            capture_only: true,
            from_server_start: true,
            ..Default::default()
        };
        // A position that was taken after the restart and has diverged, too, is for the user to look at.
        let is_restarting = record
            .recopy
            .as_ref()
            .is_some_and(|recopy| recopy.from_server_start)
            && self
                .state
                .component(&project.id, ComponentKind::IncrSync)?
                .facts
                .is_none();
        if !is_rewound || is_restarting || self.state.recopy_obstacle(record, &recopy).is_some() {
            return None;
        }
        Some(Body::StartRecopy(StartRecopy {
            project: project.id.clone(),
            recopy: Some(recopy),
        }))
    }
}
