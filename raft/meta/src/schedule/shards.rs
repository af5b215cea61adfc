//! Places the shards of components that have asked for them.

use oms_proto::{
    meta::{AssignShards, ComponentRecord, NodeRecord, ProjectRecord, command::Body},
    v1::NodeState,
};
use oms_types::ComponentKind;

use crate::{
    MetaCommand,
    cluster::{node::state_of, view::Liveness},
    component::shards::{MAX_SHARDS, shards_of},
    schedule::placement::SchedulerPass,
    state::project_id,
};

impl SchedulerPass<'_> {
    /// The commands that give shards to nodes that can work, and take them from the others.
    pub(super) fn shards(&self) -> Vec<MetaCommand> {
        let mut commands = Vec::new();
        for record in self.state.projects() {
            for component in &record.components {
                let (Some(shards), Ok(kind)) =
                    (shards_of(component), component.kind.parse::<ComponentKind>())
                else {
                    continue;
                };
                let nodes = self.shard_nodes(record, kind, component, &shards.nodes);
                if nodes != shards.nodes {
                    commands.push(Body::AssignShards(AssignShards {
                        project: project_id(record).to_owned(),
                        kind: component.kind.clone(),
                        epoch: component.epoch,
                        nodes,
                    }));
                }
            }
        }
        commands
    }

    /// The nodes that should have a shard, by id.
    fn shard_nodes(
        &self,
        record: &ProjectRecord,
        kind: ComponentKind,
        component: &ComponentRecord,
        current: &[u64],
    ) -> Vec<u64> {
        if !component.frozen_reason.is_empty() {
            return Vec::new();
        }

        let avoided = self.avoided(Some(component));
        // A new leader leaves shards where they are until it has heard from their nodes.
        let stays = |node: &NodeRecord| {
            current.contains(&node.id)
                && state_of(node) == NodeState::Active
                && self.view.liveness(node.id) == Liveness::Unknown
        };
        let is_able = |node: &NodeRecord| {
            self.unfit_reason(node).is_none()
                && !avoided.contains(&node.id)
                && !self.has_database_errors(node.id, record, kind)
        };

        let mut pool: Vec<&NodeRecord> = self
            .state
            .nodes()
            .filter(|node| node.id == component.node || stays(node) || is_able(node))
            .collect();
        if let Some((region, _)) = self.region(record, kind)
            && pool.iter().any(|node| node.region == region)
        {
            pool.retain(|node| node.region == region);
        }
        pool.retain(|node| node.id != component.node);

        pool.sort_by_key(|node| {
            (
                !current.contains(&node.id),
                self.overloaded(node.id),
                self.load_of(node.id),
                node.id,
            )
        });
        let mut nodes: Vec<u64> = pool.iter().take(MAX_SHARDS).map(|node| node.id).collect();
        nodes.sort_unstable();
        nodes
    }
}
