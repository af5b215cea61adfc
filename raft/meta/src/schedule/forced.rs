//! Urgent moves: takes components off nodes that are lost, draining or unable to run them.
//!
//! Each move raises the epoch, so it need not wait for the former owner. A drain does not move a Store whose change log is
//! still needed, because the source may have purged those changes.

use oms_proto::{
    meta::{AssignComponent, ComponentRecord, Desired, ProjectRecord, command::Body},
    v1::{ComponentState, NodeState, Project},
};
use oms_types::{ComponentKind, Disposition, ErrorCode, codes};

use crate::{
    MetaCommand,
    cluster::{
        node::{is_removed, state_of},
        view::Liveness,
    },
    component::is_live,
    schedule::{
        change_log::has_backlog,
        placement::{PlacementReason, SchedulerPass},
    },
};

impl SchedulerPass<'_> {
    /// The commands that take a project's components off the nodes on which they cannot stay.
    pub(super) fn forced(&mut self, record: &ProjectRecord) -> Vec<MetaCommand> {
        let Some(project) = record.public.as_ref() else {
            return Vec::new();
        };
        let mut commands = Vec::new();
        for component in record.components.iter().filter(|component| component.epoch > 0) {
            let Ok(kind) = component.kind.parse::<ComponentKind>() else {
                continue;
            };
            commands.extend(match component.desired() {
                Desired::Run if is_live(component) => self.move_off_node(record, project, kind, component),
                Desired::Remove if !component.removed => self.remove_elsewhere(project, kind, component),
                Desired::Run | Desired::Remove | Desired::Stop | Desired::Unspecified => None,
            });
        }
        commands
    }

    fn move_off_node(
        &mut self,
        record: &ProjectRecord,
        project: &Project,
        kind: ComponentKind,
        component: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let why = if let Some(gone) = self.unavailable_reason(component.node) {
            PlacementReason::Lost(format!("node {} {gone}", component.node))
        } else if self.is_draining(component.node) && has_backlog(record, component) {
            let reason = format!(
                "node {} is drained; its change log is needed until the project runs and has caught up. \
                 `omsnode component move` captures again from the source instead",
                component.node
            );
            self.wait(project, kind, Some(reason));
            return None;
        } else if self.is_draining(component.node) {
            PlacementReason::Drain(format!("node {} is drained", component.node))
        } else {
            return self.move_after_errors(record, project, kind, component);
        };
        self.assign(record, project, kind, component.step(), Some(component), &why)
    }

    /// Moves a running component that has met the same error for too long, if another node can take it.
    fn move_after_errors(
        &mut self,
        record: &ProjectRecord,
        project: &Project,
        kind: ComponentKind,
        component: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let code = self.persistent_error(project, component)?;
        if !component.frozen_reason.is_empty() {
            return None;
        }

        let what = match code.split('-').nth(1) {
            Some("STORE") => "cannot keep the change log",
            Some("API") => "cannot reach another node",
            _ => "cannot reach a database",
        };
        let cause = format!("node {} {what} ({code})", component.node);
        let why = PlacementReason::CannotRun(cause.clone());
        let moved = self
            .assign(record, project, kind, component.step(), Some(component), &why)
            .or_else(|| self.return_to_log(project, component, &cause));

        if moved.is_none() {
            self.forget_wait(project, component);
        }
        moved
    }

    /// Drops the reason for waiting that a failed search for another node has noted: the component stays where it is.
    fn forget_wait(&mut self, project: &Project, component: &ComponentRecord) {
        self.waiting.remove(&(project.id.clone(), component.kind.clone()));
    }

    fn is_draining(&self, node: u64) -> bool {
        self.view.is_alive(node)
            && self
                .state
                .node(node)
                .is_some_and(|node| state_of(node) == NodeState::Draining)
    }

    /// The code of an error that this owner has met for too long, if so.
    fn persistent_error(&self, project: &Project, component: &ComponentRecord) -> Option<String> {
        if component.state() != ComponentState::Running {
            return None;
        }
        let view = self.view.nodes.get(&component.node)?;
        view.troubles
            .iter()
            .find(|trouble| {
                trouble.epoch == component.epoch
                    && trouble.for_ms >= self.policy.trouble_ms
                    && trouble.component.rsplit_once('.')
                        == Some((project.id.as_str(), component.kind.as_str()))
            })
            .map(|trouble| trouble.code.clone())
    }

    /// Moves a failed component to another node if that may help: after a crash, or when transient errors did not pass.
    pub(super) fn after_failure(
        &mut self,
        record: &ProjectRecord,
        project: &Project,
        component: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let kind = component.kind.parse().ok()?;
        let code = ErrorCode::find(&component.error.as_ref()?.code)?;
        let cause = format!("it failed on node {} ({code})", component.node);
        if code == codes::src::LOG_PURGED && component.frozen_reason.is_empty() {
            return self.return_to_log(project, component, &cause);
        }

        let other_node_may_help = matches!(code.disposition(), Disposition::Bug | Disposition::Retry);
        let tried = self.avoided(Some(component)).len();
        if !other_node_may_help || tried >= self.policy.crash_moves || !component.frozen_reason.is_empty() {
            return None;
        }
        let why = PlacementReason::CannotRun(cause);
        let moved = self.assign(record, project, kind, component.step(), Some(component), &why);
        if moved.is_none() {
            self.forget_wait(project, component);
        }
        moved
    }

    /// Moves a component's removal off a lost node: any node can delete its state at the destination.
    fn remove_elsewhere(
        &mut self,
        project: &Project,
        kind: ComponentKind,
        component: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let gone = self.unavailable_reason(component.node)?;
        let able = self.state.nodes().filter(|node| {
            !is_removed(node) && !node.witness && self.view.liveness(node.id) == Liveness::Alive
        });
        let Some(node) = self.best_node(able).map(|node| node.id) else {
            self.wait(
                project,
                kind,
                Some(format!(
                    "node {} {gone}; no node is there to remove what it left",
                    component.node
                )),
            );
            return None;
        };

        self.wait(project, kind, None);
        Some(Body::AssignComponent(AssignComponent {
            project: project.id.clone(),
            kind: component.kind.clone(),
            node,
            expected_epoch: component.epoch,
            raise_epoch: true,
            desired: Desired::Remove as i32,
            step: component.step,
            because: format!(
                "node {} {gone}; it only removes what is left at the databases",
                component.node
            ),
            failover: true,
            ..Default::default()
        }))
    }
}
