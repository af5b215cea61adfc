//! Commands on the shards of a component (`node/docs/design/shards.md`).

use oms_proto::meta::{AssignShards, ComponentRecord, Desired, RequestShards, ShardSet};
use oms_types::{ComponentKind, ErrorCode, codes};

use crate::{
    component::is_live,
    state::{CommandResult, MetaState, refuse},
};

/// The most shards of one component. With its own node, that is one for each worker of `concurrency: auto`.
pub(crate) const MAX_SHARDS: usize = 15;

/// The shards of a component, if its present owner runs and has asked for them.
pub fn shards_of(component: &ComponentRecord) -> Option<&ShardSet> {
    let runs = component.desired() == Desired::Run && is_live(component);
    let shards = component.shards.as_ref();
    shards.filter(|shards| runs && shards.epoch == component.epoch)
}

// Neither command changes the project's version: shards are not part of what clients see of a project.
impl MetaState {
    pub(crate) fn request_shards(&mut self, command: &RequestShards) -> CommandResult {
        let component = self.coordinator(&command.project, &command.kind, command.epoch)?;
        if shards_of(component).is_none() {
            component.shards = Some(ShardSet {
                epoch: command.epoch,
                nodes: Vec::new(),
            });
        }
        Ok(0)
    }

    pub(crate) fn assign_shards(&mut self, command: &AssignShards) -> CommandResult {
        for node in &command.nodes {
            self.check_takes_components(*node)?;
        }

        let component = self.coordinator(&command.project, &command.kind, command.epoch)?;
        if shards_of(component).is_none() {
            let message = format!("{}.{} wants no shards", command.project, command.kind);
            return refuse(codes::api::CONFLICT, message);
        }

        component.shards = Some(ShardSet {
            epoch: command.epoch,
            nodes: command.nodes.clone(),
        });
        Ok(0)
    }

    /// The component that coordinates the shards, if `epoch` is still its epoch.
    fn coordinator(
        &mut self,
        project: &str,
        kind: &str,
        epoch: u64,
    ) -> Result<&mut ComponentRecord, (ErrorCode, String)> {
        let missing = || {
            (
                codes::api::NOT_FOUND,
                format!("{project} has no component {kind}"),
            )
        };
        let parsed: ComponentKind = kind.parse().map_err(|_| missing())?;
        let components = &mut self.owned_project(project, parsed, epoch)?.components;
        components
            .iter_mut()
            .find(|component| component.kind == kind)
            .ok_or_else(missing)
    }
}
