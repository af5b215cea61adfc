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
        for c in record.components.iter().filter(|c| c.epoch > 0) {
            let Ok(kind) = c.kind.parse::<ComponentKind>() else {
                continue;
            };
            commands.extend(match c.desired() {
                Desired::Run if is_live(c) => self.move_off_node(record, project, kind, c),
                Desired::Remove if !c.removed => self.remove_elsewhere(project, kind, c),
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
        c: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let why = if let Some(gone) = self.unavailable_reason(c.node) {
            PlacementReason::Lost(format!("node {} {gone}", c.node))
        } else if self.is_draining(c.node) && has_backlog(record, c) {
            let reason = format!(
                "node {} is drained; its change log is needed until the project runs and has caught up. \
                 `omsnode component move` captures again from the source instead",
                c.node
            );
            self.wait(project, kind, Some(reason));
            return None;
        } else if self.is_draining(c.node) {
            PlacementReason::Drain(format!("node {} is drained", c.node))
        } else {
            return self.move_after_errors(record, project, kind, c);
        };
        self.assign(record, project, kind, c.step(), Some(c), &why)
    }

    /// Moves a running component that has met the same error for too long, if another node can take it.
    fn move_after_errors(
        &mut self,
        record: &ProjectRecord,
        project: &Project,
        kind: ComponentKind,
        c: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let code = self.persistent_error(project, c)?;
        if !c.frozen_reason.is_empty() {
            return None;
        }

        let what = match code.split('-').nth(1) {
            Some("STORE") => "cannot keep the change log",
            Some("API") => "cannot reach another node",
            _ => "cannot reach a database",
        };
        let cause = format!("node {} {what} ({code})", c.node);
        let why = PlacementReason::CannotRun(cause.clone());
        let moved = self
            .assign(record, project, kind, c.step(), Some(c), &why)
            .or_else(|| self.return_to_log(project, c, &cause));

        if moved.is_none() {
            self.forget_wait(project, c);
        }
        moved
    }

    /// Drops the reason for waiting that a failed search for another node has noted: the component stays where it is.
    fn forget_wait(&mut self, project: &Project, c: &ComponentRecord) {
        self.waiting.remove(&(project.id.clone(), c.kind.clone()));
    }

    fn is_draining(&self, node: u64) -> bool {
        self.view.is_alive(node)
            && self
                .state
                .node(node)
                .is_some_and(|n| state_of(n) == NodeState::Draining)
    }

    /// The code of an error that this owner has met for too long, if so.
    fn persistent_error(&self, project: &Project, c: &ComponentRecord) -> Option<String> {
        if c.state() != ComponentState::Running {
            return None;
        }
        let view = self.view.nodes.get(&c.node)?;
        view.troubles
            .iter()
            .find(|t| {
                t.epoch == c.epoch
                    && t.for_ms >= self.policy.trouble_ms
                    && t.component.rsplit_once('.') == Some((project.id.as_str(), c.kind.as_str()))
            })
            .map(|t| t.code.clone())
    }

    /// Moves a failed component to another node if that may help: after a crash, or when transient errors did not pass.
    pub(super) fn after_failure(
        &mut self,
        record: &ProjectRecord,
        project: &Project,
        c: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let kind = c.kind.parse().ok()?;
        let code = ErrorCode::find(&c.error.as_ref()?.code)?;
        let cause = format!("it failed on node {} ({code})", c.node);
        if code == codes::src::LOG_PURGED && c.frozen_reason.is_empty() {
            return self.return_to_log(project, c, &cause);
        }

        let other_node_may_help = matches!(code.disposition(), Disposition::Bug | Disposition::Retry);
        let tried = self.avoided(Some(c)).len();
        if !other_node_may_help || tried >= self.policy.crash_moves || !c.frozen_reason.is_empty() {
            return None;
        }
        let why = PlacementReason::CannotRun(cause);
        let moved = self.assign(record, project, kind, c.step(), Some(c), &why);
        if moved.is_none() {
            self.forget_wait(project, c);
        }
        moved
    }

    /// Moves a component's removal off a lost node: any node can delete its state at the destination.
    fn remove_elsewhere(
        &mut self,
        project: &Project,
        kind: ComponentKind,
        c: &ComponentRecord,
    ) -> Option<MetaCommand> {
        let gone = self.unavailable_reason(c.node)?;
        let able = self
            .state
            .nodes()
            .filter(|n| !is_removed(n) && !n.witness && self.view.liveness(n.id) == Liveness::Alive);
        let Some(node) = self.best_node(able).map(|n| n.id) else {
            self.wait(
                project,
                kind,
                Some(format!(
                    "node {} {gone}; no node is there to remove what it left",
                    c.node
                )),
            );
            return None;
        };

        self.wait(project, kind, None);
        Some(Body::AssignComponent(AssignComponent {
            project: project.id.clone(),
            kind: c.kind.clone(),
            node,
            expected_epoch: c.epoch,
            raise_epoch: true,
            desired: Desired::Remove as i32,
            step: c.step,
            because: format!(
                "node {} {gone}; it only removes what is left at the databases",
                c.node
            ),
            failover: true,
            ..Default::default()
        }))
    }
}
