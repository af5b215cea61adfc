//! Rebalancing: moves one component at a time, and only if that improves its region or the spread of load.

use std::cmp::Reverse;

use oms_proto::{
    meta::{ComponentRecord, Desired, NodeRecord, ProjectRecord},
    v1::{ComponentState, NodeState, Project, ProjectState},
};
use oms_types::ComponentKind;

use crate::{
    MetaCommand,
    cluster::{node::state_of, view::Liveness},
    component::{elapsed, is_live},
    schedule::{
        change_log::is_caught_up,
        placement::{PlacementReason, SchedulerPass},
    },
};

/// The relative cost of moving a component; cheaper ones move first.
fn cost(kind: ComponentKind) -> Option<u8> {
    match kind {
        ComponentKind::IncrSync => Some(0),
        ComponentKind::FullVerification => Some(1),
        ComponentKind::FullImport => Some(2),
        ComponentKind::Store => Some(3),
        // Short-lived, and restarted when moved.
        ComponentKind::Precheck | ComponentKind::SchemaMigration | ComponentKind::Switchover => None,
        // A table's scan would restart.
        ComponentKind::AntiEntropy => None,
    }
}

/// A component that may be moved.
struct MovableComponent<'a> {
    record: &'a ProjectRecord,
    project: &'a Project,
    component: &'a ComponentRecord,
    kind: ComponentKind,
    cost: u8,
    owner: &'a NodeRecord,
}

impl<'a> SchedulerPass<'a> {
    /// One move towards the right region, or else towards an even spread; none while anything else is under way.
    pub(super) fn rebalance(&mut self) -> Option<MetaCommand> {
        if !self.is_stable() {
            return None;
        }

        let movable: Vec<MovableComponent<'a>> = self
            .state
            .projects()
            .flat_map(|record| self.movable(record))
            .collect();
        let (candidate, node, because) = self
            .move_to_preferred_region(&movable)
            .or_else(|| self.spread(&movable))?;

        Some(self.give(
            candidate.project,
            candidate.kind,
            candidate.component.step(),
            Some(candidate.component),
            node,
            because,
            &PlacementReason::Start,
        ))
    }

    /// Whether nothing was moved recently, nothing is starting, and the leader knows every node.
    fn is_stable(&self) -> bool {
        let known = self
            .view
            .nodes
            .values()
            .all(|node| node.liveness != Liveness::Unknown);
        known
            && self
                .state
                .projects()
                .flat_map(|record| &record.components)
                .all(|component| {
                    let starting = component.state() == ComponentState::Assigned
                        && component.desired() == Desired::Run
                        && !elapsed(self.now_ms, component.assigned_at_ms, self.policy.residence_ms);
                    !starting && elapsed(self.now_ms, component.moved_at_ms, self.policy.rebalance_every_ms)
                })
    }

    fn movable(&self, record: &'a ProjectRecord) -> Vec<MovableComponent<'a>> {
        let Some(project) = record.public.as_ref().filter(|project| {
            matches!(
                project.state(),
                ProjectState::Running | ProjectState::RunningModifying
            )
        }) else {
            return Vec::new();
        };

        let caught_up = is_caught_up(record);
        let as_movable = |component: &'a ComponentRecord| {
            let kind: ComponentKind = component.kind.parse().ok()?;
            let owner = self.state.node(component.node)?;
            let is_ready = component.desired() == Desired::Run
                && is_live(component)
                && component.state() == ComponentState::Running
                && component.frozen_reason.is_empty()
                && !component.by_user
                && elapsed(self.now_ms, component.assigned_at_ms, self.policy.residence_ms)
                && state_of(owner) == NodeState::Active
                && self.view.is_alive(owner.id)
                // A Store that moves captures again from what was applied. As long as much of what it holds is
                // needed, that would ask too much of the source.
                && (kind != ComponentKind::Store || caught_up);
            Some(MovableComponent {
                record,
                project,
                component,
                kind,
                cost: cost(kind).filter(|_| is_ready)?,
                owner,
            })
        };

        record.components.iter().filter_map(as_movable).collect()
    }

    /// The nodes to which rebalancing may move a component.
    fn better_places<'m>(
        &'m self,
        candidate: &'m MovableComponent<'a>,
    ) -> impl Iterator<Item = &'a NodeRecord> + 'm {
        let avoided = self.avoided(Some(candidate.component));
        self.state.nodes().filter(move |node| {
            node.id != candidate.owner.id
                && self.unfit_reason(node).is_none()
                && !avoided.contains(&node.id)
                // An overloaded node takes a component only from another one.
                && (!self.overloaded(node.id) || self.overloaded(candidate.owner.id))
                && !self.has_database_errors(node.id, candidate.record, candidate.kind)
        })
    }

    fn move_to_preferred_region<'m>(
        &self,
        movable: &'m [MovableComponent<'a>],
    ) -> Option<(&'m MovableComponent<'a>, u64, String)> {
        movable.iter().find_map(|candidate| {
            let (region, side) = self.region(candidate.record, candidate.kind)?;
            if candidate.owner.region == region {
                return None;
            }
            let node = self.best_node(self.better_places(candidate).filter(|node| node.region == region))?;
            Some((
                candidate,
                node.id,
                format!("back to region {region} of the {side}"),
            ))
        })
    }

    fn spread<'m>(
        &self,
        movable: &'m [MovableComponent<'a>],
    ) -> Option<(&'m MovableComponent<'a>, u64, String)> {
        let gains = movable.iter().filter_map(|candidate| {
            let belongs = |node: &NodeRecord| match self.region(candidate.record, candidate.kind) {
                // Load never moves a component out of its preferred region.
                Some((region, _)) => node.region == region || candidate.owner.region != region,
                None => true,
            };
            let node = self.best_node(self.better_places(candidate).filter(|node| belongs(node)))?;
            let here = self.load_of(candidate.owner.id);
            let there = self.load_of(node.id);
            let gain = here.saturating_sub(there);
            (gain >= self.policy.imbalance.max(2)).then_some((candidate, node, gain, here, there))
        });

        let best = gains.min_by_key(|(candidate, _, gain, ..)| {
            (Reverse(*gain), candidate.cost, candidate.project.id.as_str())
        })?;
        let (candidate, node, _, here, there) = best;
        let because = format!(
            "node {} ran {here} components, this one {there}",
            candidate.owner.id
        );
        Some((candidate, node.id, because))
    }
}
