//! Disaster recovery: turns the state of a lost cluster into that of a new single-node cluster.
//!
//! The lost cluster may have assigned epochs that this state has never seen, and their owners may still run. Every epoch is
//! therefore raised far above them, and the destination fences those owners once the new one has claimed it. The new epochs
//! derive from the clock, so that a second restore of the same backup also fences the first.

use std::sync::Arc;

use oms_proto::{
    meta::{NodeRecord, RaiseEpochs},
    v1::NodeState,
};

use super::node::is_removed;
use crate::{project::destination, replay::OldRule, state::MetaState};

/// The amount by which a recovery raises epochs. No cluster assigns a component this often, so every epoch that the lost
/// nodes assigned stays below.
pub(crate) const RECOVERY_EPOCH_JUMP: u64 = 1 << 20;

impl MetaState {
    /// Makes the state that of a new cluster with one node, and returns that node's id. `survivor` is one of the state's
    /// nodes or, with id 0, a new one.
    ///
    /// All other nodes are removed: they cannot come back, only join again with an empty directory. Every component gets an
    /// epoch above all that may have been given out. Join tokens and freezes end, because both were about the former nodes.
    pub fn recover(&mut self, now_ms: i64, survivor: NodeRecord) -> u64 {
        // First, because it records the epochs as the backup has them.
        let records_ends = !self.replays(OldRule::UntrackedDestination);
        for project in self.projects.values_mut() {
            destination::note_restore(Arc::make_mut(project), records_ends);
        }

        let level_before = self.feature_level();
        let id = self.keep_only_node(now_ms, survivor);
        self.migrate(level_before);

        self.tokens = Arc::default();
        self.fence_former_owners(now_ms);
        id
    }

    /// Removes all nodes except the survivor, and returns its id.
    fn keep_only_node(&mut self, now_ms: i64, survivor: NodeRecord) -> u64 {
        let id = match survivor.id {
            0 => self.last_node_id.saturating_add(1),
            id => id,
        };

        let nodes = Arc::make_mut(&mut self.nodes);
        for node in nodes
            .values_mut()
            .filter(|node| node.id != id && !is_removed(node))
        {
            node.set_state(NodeState::Removed);
            node.reason = "lost before the cluster was recovered".to_owned();
        }

        let mut record = nodes.remove(&id).unwrap_or_default();
        if record.joined_at_ms == 0 {
            record.joined_at_ms = now_ms;
        }
        nodes.insert(
            id,
            NodeRecord {
                id,
                state: NodeState::Active as i32,
                reason: String::new(),
                witness: survivor.witness,
                address: survivor.address,
                region: survivor.region,
                zone: survivor.zone,
                version: survivor.version,
                feature_level: survivor.feature_level,
                folder_id: survivor.folder_id,
                ..record
            },
        );
        self.last_node_id = self.last_node_id.max(id);
        id
    }

    /// Unfreezes every component, and raises its epoch above those of the lost cluster.
    fn fence_former_owners(&mut self, now_ms: i64) {
        // The state does not know of earlier restores of it, so the clock orders them.
        let lowest_epoch = u64::try_from(now_ms / 1000)
            .unwrap_or(0)
            .saturating_mul(RECOVERY_EPOCH_JUMP);
        for project in self.projects.values_mut() {
            for component in &mut Arc::make_mut(project).components {
                component.frozen_reason.clear();
                component.epoch = component.epoch.max(lowest_epoch);
            }
        }

        // `raise_epochs` only refuses to raise by zero.
        let _ = self.raise_epochs(
            now_ms,
            &RaiseEpochs {
                by: RECOVERY_EPOCH_JUMP,
            },
        );
    }
}
