//! Preemption: stops verifications when node quotas leave no room for components that capture or apply changes.

use oms_proto::{
    meta::{AssignComponent, ComponentRecord, Desired, NodeRecord, ProjectRecord, command::Body},
    v1::NodeState,
};
use oms_types::ComponentKind;

use crate::{
    MetaCommand,
    cluster::node::{is_removed, state_of},
    component::is_live,
    schedule::placement::{PlacementReason, SchedulerPass, prefix},
    state::project_id,
};

/// Whether the component may preempt others. While it waits, the source may purge changes that it needs.
fn has_precedence(kind: ComponentKind) -> bool {
    matches!(kind, ComponentKind::Store | ComponentKind::IncrSync)
}

/// Whether the component can be preempted: it resumes later from its checkpoint, and nothing waits for it.
fn is_preemptible(component: &ComponentRecord) -> bool {
    component.kind == ComponentKind::FullVerification.as_str()
        && component.desired() == Desired::Run
        && is_live(component)
        && component.frozen_reason.is_empty()
}

impl SchedulerPass<'_> {
    /// Finds a full node that would take the component if verifications there stopped, and notes that they are to stop.
    /// Returns the node and the reason. A stopped verification resumes when there is room again.
    pub(super) fn make_room(
        &mut self,
        record: &ProjectRecord,
        kind: ComponentKind,
        current: Option<&ComponentRecord>,
        why: &PlacementReason,
    ) -> Option<(u64, String)> {
        let is_free =
            current.is_none_or(|component| component.frozen_reason.is_empty() || component.epoch == 0);
        if !has_precedence(kind) || !is_free {
            return None;
        }

        let former_node = current
            .filter(|_| !matches!(why, PlacementReason::Start))
            .map(|component| component.node);
        let avoided = self.avoided(current);
        let could_not_run = matches!(why, PlacementReason::CannotRun(_));
        let region = self.region(record, kind);
        let is_candidate = |node: &&NodeRecord| {
            Some(node.id) != former_node
                && state_of(node) == NodeState::Active
                && !is_removed(node)
                && !node.witness
                && self.view.is_alive(node.id)
                && !(could_not_run
                    && (avoided.contains(&node.id) || self.has_database_errors(node.id, record, kind)))
        };

        let (node, stopping) = self
            .state
            .nodes()
            .filter(is_candidate)
            .filter_map(|node| Some((node, self.preemption_candidates(node)?)))
            .min_by_key(|(node, stopping)| {
                let is_in_region = region.is_none_or(|(region, _)| node.region == region);
                let was_there = current.is_some_and(|component| component.node == node.id);
                (
                    !is_in_region,
                    avoided.contains(&node.id),
                    stopping.len(),
                    !was_there,
                    self.load_of(node.id),
                    node.id,
                )
            })
            .map(|(node, stopping)| (node.id, stopping))?;

        if let Some(load) = self.load.get_mut(&node) {
            *load = load.saturating_sub(stopping.len());
        }
        let names: Vec<String> = stopping
            .iter()
            .map(|((project, kind), _)| format!("{project}.{kind}"))
            .collect();
        let verb = if names.len() == 1 { "makes" } else { "make" };
        let room = format!("{} {verb} room", names.join(", "));
        let because = prefix(why).map_or_else(|| room.clone(), |message| format!("{message}; {room}"));
        self.yielding.extend(stopping);
        Some((node, because))
    }

    /// The fewest components that must stop so that the node has room for one more, among those not yet preempted. That is
    /// several if a quota was lowered below what runs there.
    fn preemption_candidates(&self, node: &NodeRecord) -> Option<Vec<((String, String), u64)>> {
        let quota = usize::try_from(self.state.quota(node.quota))
            .ok()
            .filter(|quota| *quota > 0)?;
        let needed = (self.load_of(node.id) + 1).saturating_sub(quota).max(1);
        let able = self.state.projects().flat_map(|record| {
            let there = record
                .components
                .iter()
                .filter(|component| component.node == node.id && is_preemptible(component));
            there.map(|component| {
                (
                    (project_id(record).to_owned(), component.kind.clone()),
                    component.epoch,
                )
            })
        });
        let stopping: Vec<_> = able
            .filter(|(key, _)| !self.yielding.contains_key(key))
            .take(needed)
            .collect();
        (stopping.len() == needed).then_some(stopping)
    }

    /// The commands that stop the preempted components.
    pub(super) fn stops(&self) -> Vec<MetaCommand> {
        let stop = |((project, kind), epoch): (&(String, String), &u64)| {
            Body::AssignComponent(AssignComponent {
                project: project.clone(),
                kind: kind.clone(),
                expected_epoch: *epoch,
                desired: Desired::Stop as i32,
                ..Default::default()
            })
        };
        self.yielding.iter().map(stop).collect()
    }
}
