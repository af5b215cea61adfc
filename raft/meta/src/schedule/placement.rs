//! Selects the node on which a component runs.

use std::collections::BTreeMap;

use oms_proto::{
    meta::{AssignComponent, ComponentRecord, Desired, NodeRecord, ProjectRecord, command::Body},
    v1::{NodeState, Project, StepKind},
};
use oms_types::ComponentKind;

use crate::{
    MetaCommand, MetaState, SchedulePolicy,
    cluster::{
        node::{is_removed, state_of},
        view::{ClusterView, Liveness},
    },
    component::{STABLE_RUN_MS, elapsed, is_live},
};

/// The most nodes that a message names.
const MAX_NAMED_NODES: usize = 8;

/// The reason why a component is assigned to a node.
#[derive(Clone, Debug)]
pub(super) enum PlacementReason {
    /// The component runs nowhere.
    Start,
    /// The component's node is gone.
    Lost(String),
    /// The component's node could not run it.
    CannotRun(String),
    /// The component's node gives its components away.
    Drain(String),
}

/// The result of selecting a node for a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PlacementDecision {
    /// The selected node, and the reason for it.
    Node(u64, String),
    /// No node can take the component, for this reason.
    None(String),
    /// No decision is possible yet.
    Later,
}

/// One pass of the scheduler: its inputs and the decisions made so far.
pub(super) struct SchedulerPass<'a> {
    pub(super) state: &'a MetaState,
    pub(super) view: &'a ClusterView,
    pub(super) policy: &'a SchedulePolicy,
    pub(super) now_ms: i64,
    /// Components that each node has or is to get.
    pub(super) load: BTreeMap<u64, usize>,
    /// The reasons why components wait, by project and kind; `None`: the recorded reason still holds.
    pub(super) waiting: BTreeMap<(String, String), Option<String>>,
    /// Components that stop so that others find room, by project and kind, with their epochs.
    pub(super) yielding: BTreeMap<(String, String), u64>,
}

impl<'a> SchedulerPass<'a> {
    pub(super) fn new(
        state: &'a MetaState,
        view: &'a ClusterView,
        policy: &'a SchedulePolicy,
        now_ms: i64,
    ) -> Self {
        let mut load = BTreeMap::new();
        for component in state.projects().flat_map(|record| &record.components) {
            if component.desired() == Desired::Run && is_live(component) {
                *load.entry(component.node).or_default() += 1;
            }
        }
        Self {
            state,
            view,
            policy,
            now_ms,
            load,
            waiting: BTreeMap::new(),
            yielding: BTreeMap::new(),
        }
    }

    pub(super) fn load_of(&self, node: u64) -> usize {
        self.load.get(&node).copied().unwrap_or_default()
    }

    /// Why the node will not run what it was given, if so.
    pub(super) fn unavailable_reason(&self, node: u64) -> Option<&'static str> {
        match self.state.node(node) {
            None => Some("was removed"),
            Some(record) if is_removed(record) => Some("was removed"),
            Some(_) => match self.view.liveness(node) {
                Liveness::Lost { .. } => Some("is down"),
                Liveness::Alive | Liveness::Unknown => None,
            },
        }
    }

    /// Nodes that the component could not run on lately.
    pub(super) fn avoided<'c>(&self, component: Option<&'c ComponentRecord>) -> &'c [u64] {
        match component {
            Some(component) if !elapsed(self.now_ms, component.assigned_at_ms, STABLE_RUN_MS) => {
                &component.avoid
            }
            _ => &[],
        }
    }

    /// The component's preferred region, and whether it is that of the source or the destination. `None`: any region.
    pub(super) fn region(
        &self,
        record: &ProjectRecord,
        kind: ComponentKind,
    ) -> Option<(&'a str, &'static str)> {
        let (id, side) = match kind {
            ComponentKind::Store | ComponentKind::Switchover | ComponentKind::AntiEntropy => {
                (&record.source_id, "source")
            }
            ComponentKind::Precheck
            | ComponentKind::SchemaMigration
            | ComponentKind::FullImport
            | ComponentKind::IncrSync
            | ComponentKind::FullVerification => (&record.destination_id, "destination"),
        };
        let region = self.state.data_source(id)?.public.as_ref()?.region.as_str();
        (!region.is_empty() && region != "default").then_some((region, side))
    }

    /// Why the node takes no component now, if so.
    pub(super) fn unfit_reason(&self, node: &NodeRecord) -> Option<String> {
        let message = match (state_of(node), self.view.liveness(node.id)) {
            (NodeState::Removed, _) => "was removed",
            _ if node.witness => "is a witness",
            (NodeState::Cordoned, _) => "is cordoned",
            (NodeState::Draining, _) => "is drained",
            (_, Liveness::Lost { .. }) => "is down",
            (_, Liveness::Unknown) => "was not heard of yet",
            (_, Liveness::Alive) if self.full(node) => {
                return Some(format!(
                    "has {} of {} components",
                    self.load_of(node.id),
                    self.state.quota(node.quota)
                ));
            }
            (_, Liveness::Alive) => return None,
        };
        Some(message.to_owned())
    }

    fn full(&self, node: &NodeRecord) -> bool {
        let quota = self.state.quota(node.quota);
        quota != 0 && self.load_of(node.id) >= usize::try_from(quota).unwrap_or(usize::MAX)
    }

    /// Whether the leader is about to learn that this node would do.
    fn may_become_eligible(&self, node: &NodeRecord) -> bool {
        let unheard = self
            .view
            .nodes
            .get(&node.id)
            .is_some_and(|node| node.liveness == Liveness::Unknown);
        unheard && state_of(node) == NodeState::Active && !node.witness && !self.full(node)
    }

    /// Whether the node said that it has no resources to spare.
    pub(super) fn overloaded(&self, node: u64) -> bool {
        let Some(load) = self.view.nodes.get(&node).and_then(|node| node.load.as_ref()) else {
            return false;
        };
        let used = load.disk_total_bytes.saturating_sub(load.disk_free_bytes);
        load.cpu_percent >= self.policy.cpu_percent
            || load.memory_percent >= self.policy.memory_percent
            || (load.disk_total_bytes > 0
                && used.saturating_mul(100) >= load.disk_total_bytes.saturating_mul(self.policy.disk_percent))
    }

    fn zone_load(&self, node: &NodeRecord) -> usize {
        self.state
            .nodes()
            .filter(|other| other.region == node.region && other.zone == node.zone)
            .map(|node| self.load_of(node.id))
            .sum()
    }

    /// The node that is not overloaded and has the least load, first its own and then that of its zone.
    pub(super) fn best_node<'n>(
        &self,
        nodes: impl Iterator<Item = &'n NodeRecord>,
    ) -> Option<&'n NodeRecord> {
        nodes.min_by_key(|node| {
            (
                self.overloaded(node.id),
                self.load_of(node.id),
                self.zone_load(node),
                node.id,
            )
        })
    }

    /// Selects a node: the one that the component is frozen to, the one with its change log, or the best eligible one.
    fn choose(
        &self,
        record: &ProjectRecord,
        kind: ComponentKind,
        current: Option<&ComponentRecord>,
        why: &PlacementReason,
    ) -> PlacementDecision {
        if let Some(frozen) =
            current.filter(|component| !component.frozen_reason.is_empty() && component.epoch > 0)
        {
            return self.frozen(frozen, why);
        }
        if matches!(why, PlacementReason::Start)
            && let Some(decision) = current.and_then(|component| self.start_at_log(component))
        {
            return decision;
        }

        let former_node = current
            .filter(|_| !matches!(why, PlacementReason::Start))
            .map(|component| component.node);
        let nodes = || {
            self.state
                .nodes()
                .filter(move |node| !is_removed(node) && Some(node.id) != former_node)
        };
        let fit_nodes = || nodes().filter(|node| self.unfit_reason(node).is_none());

        let avoided = self.avoided(current);
        let could_not_run = matches!(why, PlacementReason::CannotRun(_));
        let is_usable = |node: &NodeRecord| {
            !(avoided.contains(&node.id) || could_not_run && self.has_database_errors(node.id, record, kind))
        };
        let mut pool: Vec<&NodeRecord> = fit_nodes().filter(|node| is_usable(node)).collect();
        if pool.is_empty() && !could_not_run {
            pool = fit_nodes().collect();
        }

        let is_expected = |node: &NodeRecord| self.may_become_eligible(node) && is_usable(node);
        if pool.is_empty() {
            if nodes().any(is_expected) {
                return PlacementDecision::Later;
            }
            let reasons: Vec<String> = nodes()
                .filter_map(|node| Some(format!("node {} {}", node.id, self.unfit_reason(node)?)))
                .collect();
            return PlacementDecision::None(self.no_node_reason(why, &reasons));
        }

        let region = self.region(record, kind);
        let is_in_region = |node: &NodeRecord| region.is_none_or(|(region, _)| node.region == region);
        let mut because = Vec::new();
        because.extend(prefix(why).map(str::to_owned));
        if pool.iter().any(|node| is_in_region(node)) {
            pool.retain(|node| is_in_region(node));
            because.extend(region.map(|(region, side)| format!("region {region} of the {side}")));
        } else {
            if nodes().any(|node| is_expected(node) && is_in_region(node)) {
                return PlacementDecision::Later;
            }
            because.extend(
                region.map(|(region, side)| format!("no node of region {region} of the {side} can take it")),
            );
        }

        // The component stays if it can, because what it kept on its disk is still there.
        let staying = current
            .filter(|component| former_node.is_none() && pool.iter().any(|node| node.id == component.node));
        if let Some(component) = staying {
            because.push("it was there before".to_owned());
            return PlacementDecision::Node(component.node, because.join("; "));
        }
        match self.best_node(pool.into_iter()) {
            Some(node) => {
                because.push(match self.load_of(node.id) {
                    0 => "nothing else runs there".to_owned(),
                    1 => "one other runs there".to_owned(),
                    others => format!("{others} others run there"),
                });
                PlacementDecision::Node(node.id, because.join("; "))
            }
            None => PlacementDecision::Later,
        }
    }

    /// A frozen component starts again where it is, or waits.
    fn frozen(&self, component: &ComponentRecord, why: &PlacementReason) -> PlacementDecision {
        let frozen = format!("frozen to node {}: {}", component.node, component.frozen_reason);
        match (
            why,
            self.unavailable_reason(component.node),
            self.view.liveness(component.node),
        ) {
            (PlacementReason::Start, None, Liveness::Alive) => {
                PlacementDecision::Node(component.node, frozen)
            }
            (PlacementReason::Start, None, _) => PlacementDecision::Later,
            (_, Some(gone), _) => {
                PlacementDecision::None(format!("node {} {gone}; {frozen}", component.node))
            }
            _ => PlacementDecision::None(match prefix(why) {
                Some(cause) => format!("{cause}; {frozen}"),
                None => frozen,
            }),
        }
    }

    fn no_node_reason(&self, why: &PlacementReason, reasons: &[String]) -> String {
        let mut text = prefix(why).map(|cause| format!("{cause}; ")).unwrap_or_default();
        text.push_str("no node can take it");
        if !reasons.is_empty() {
            text.push_str(": ");
            text.push_str(
                &reasons
                    .iter()
                    .take(MAX_NAMED_NODES)
                    .cloned()
                    .collect::<Vec<_>>()
                    .join(", "),
            );
        }
        if reasons.len() > MAX_NAMED_NODES {
            text.push_str(&format!(" and {} more", reasons.len() - MAX_NAMED_NODES));
        }
        text
    }

    /// The command that gives a component to a node, if there is one; else notes why it waits.
    pub(super) fn assign(
        &mut self,
        record: &ProjectRecord,
        project: &Project,
        kind: ComponentKind,
        step: StepKind,
        current: Option<&ComponentRecord>,
        why: &PlacementReason,
    ) -> Option<MetaCommand> {
        let (node, because) = match self.choose(record, kind, current, why) {
            PlacementDecision::Node(node, because) => (node, because),
            PlacementDecision::None(text) => match self.make_room(record, kind, current, why) {
                Some(found) => found,
                None => {
                    self.wait(project, kind, Some(text));
                    return None;
                }
            },
            PlacementDecision::Later => {
                self.wait(project, kind, None);
                return None;
            }
        };
        Some(self.give(project, kind, step, current, node, because, why))
    }

    /// The command that gives a component to this node.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn give(
        &mut self,
        project: &Project,
        kind: ComponentKind,
        step: StepKind,
        current: Option<&ComponentRecord>,
        node: u64,
        because: String,
        why: &PlacementReason,
    ) -> MetaCommand {
        if let Some(former) =
            current.filter(|component| component.desired() == Desired::Run && is_live(component))
            && let Some(load) = self.load.get_mut(&former.node)
        {
            *load = load.saturating_sub(1);
        }
        *self.load.entry(node).or_default() += 1;
        self.wait(project, kind, None);

        Body::AssignComponent(AssignComponent {
            project: project.id.clone(),
            kind: kind.as_str().to_owned(),
            node,
            expected_epoch: current.map_or(0, |component| component.epoch),
            raise_epoch: true,
            desired: Desired::Run as i32,
            step: step as i32,
            because,
            failover: matches!(why, PlacementReason::Lost(_) | PlacementReason::CannotRun(_)),
            avoid_former: matches!(why, PlacementReason::CannotRun(_)),
            ..Default::default()
        })
    }

    /// Notes why a component waits. With `None`, the recorded reason stays.
    pub(super) fn wait(&mut self, project: &Project, kind: ComponentKind, text: Option<String>) {
        self.waiting
            .insert((project.id.clone(), kind.as_str().to_owned()), text);
    }

    /// Whether the node has trouble with a database that this component needs.
    pub(super) fn has_database_errors(&self, node: u64, record: &ProjectRecord, kind: ComponentKind) -> bool {
        let needs = uses(record, kind);
        let Some(view) = self.view.nodes.get(&node) else {
            return false;
        };
        view.troubles.iter().any(|trouble| {
            let Some((project, other)) = trouble.component.rsplit_once('.') else {
                return false;
            };
            let (Some(other_record), Ok(other)) = (self.state.projects.get(project), other.parse()) else {
                return false;
            };
            uses(other_record, other).any(|id| needs.clone().any(|mine| mine == id))
        })
    }
}

/// The data sources that a component talks to.
fn uses(record: &ProjectRecord, kind: ComponentKind) -> impl Iterator<Item = &str> + Clone {
    let (source, destination) = match kind {
        ComponentKind::Store => (true, false),
        ComponentKind::IncrSync => (false, true),
        ComponentKind::Precheck
        | ComponentKind::SchemaMigration
        | ComponentKind::FullImport
        | ComponentKind::FullVerification
        | ComponentKind::Switchover
        | ComponentKind::AntiEntropy => (true, true),
    };
    let source = source.then_some(record.source_id.as_str());
    let destination = destination.then_some(record.destination_id.as_str());
    source.into_iter().chain(destination)
}

pub(super) fn prefix(why: &PlacementReason) -> Option<&str> {
    match why {
        PlacementReason::Start => None,
        PlacementReason::Lost(cause) | PlacementReason::CannotRun(cause) | PlacementReason::Drain(cause) => {
            Some(cause)
        }
    }
}
