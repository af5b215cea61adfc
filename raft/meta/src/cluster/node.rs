//! Applies the commands that admit, register, change and remove nodes.
//!
//! A node id is never reused: `last_node_id` only rises, so a removed node is refused even after its tombstone is gone. An
//! interrupted join can be repeated, because the same data directory gets the same id without using the token again. A node
//! below the cluster's feature level is refused, because it could not apply the log.

use std::sync::Arc;

use oms_proto::{
    meta::{AdmitNode, ChangeNode, NodeRecord},
    v1::NodeState,
};
use oms_types::codes;

use crate::{
    level::BASE,
    state::{CommandError, CommandResult, MetaState, refuse},
};

/// The most records of removed nodes that are kept.
const MAX_TOMBSTONES: usize = 256;
/// The most characters in a reason, an address, a region and the like.
const MAX_TEXT: usize = 500;

/// Whether the node was removed from the cluster.
pub(crate) fn is_removed(node: &NodeRecord) -> bool {
    node.state() == NodeState::Removed
}

/// The node's administrative state. Records from before there were states count as active.
pub(crate) fn state_of(node: &NodeRecord) -> NodeState {
    match node.state() {
        NodeState::Unspecified => NodeState::Active,
        other => other,
    }
}

impl MetaState {
    /// Admits a node with a join token, and returns its id.
    pub(crate) fn admit_node(&mut self, now: i64, command: &AdmitNode) -> CommandResult {
        let Some(node) = &command.node else {
            return refuse(codes::api::INVALID_ARGUMENT, "the node is missing");
        };
        if node.folder_id.is_empty() || node.address.is_empty() {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "a node needs an address and the id of its data directory",
            );
        }
        check_text_lengths(node)?;
        self.check_feature_level(node)?;
        self.check_token(now, &command.token_id)?;

        // A node whose answer was lost asks again, and gets the same id.
        let known = self
            .nodes
            .values()
            .find(|known| known.folder_id == node.folder_id);
        if let Some(known) = known {
            let id = known.id;
            if is_removed(known) {
                return refuse(
                    codes::cluster::NODE_REMOVED,
                    format!("node {id} was removed from the cluster; its data directory cannot join again"),
                );
            }
            self.check_address_free(&node.address, id)?;
            let record = merge_description(node, Some(known), id);
            self.insert_node(record);
            return Ok(id);
        }

        let Some(id) = self.last_node_id.checked_add(1) else {
            return refuse(codes::api::INTERNAL, "there are no more node ids");
        };
        self.check_address_free(&node.address, id)?;
        self.use_token(now, &command.token_id)?;

        let mut record = merge_description(node, None, id);
        record.joined_at_ms = now;
        self.insert_node(record);
        Ok(id)
    }

    /// Records a node's description of itself, sent at every start; returns its generation.
    pub(crate) fn register_node(&mut self, now: i64, node: Option<&NodeRecord>) -> CommandResult {
        let Some(node) = node.filter(|node| node.id != 0) else {
            return refuse(codes::api::INVALID_ARGUMENT, "a node needs an id");
        };
        check_text_lengths(node)?;

        let known = self.nodes.get(&node.id);
        match known {
            Some(known) if is_removed(known) => {
                return refuse(
                    codes::cluster::NODE_REMOVED,
                    format!("node {} was removed from the cluster", node.id),
                );
            }
            Some(_) => {}
            // The node that founds the cluster needs no admission.
            None if self.nodes.is_empty() => {}
            None if node.id <= self.last_node_id => {
                return refuse(
                    codes::cluster::NODE_REMOVED,
                    format!("node {} was removed from the cluster long ago", node.id),
                );
            }
            None => {
                return refuse(
                    codes::api::NOT_FOUND,
                    format!("node {} was never admitted to this cluster", node.id),
                );
            }
        }

        if !self.nodes.is_empty() {
            self.check_feature_level(node)?;
        }
        self.check_address_free(&node.address, node.id)?;

        let mut record = merge_description(node, known, node.id);
        record.generation = known.map_or(0, |node| node.generation).saturating_add(1);
        if record.joined_at_ms == 0 {
            record.joined_at_ms = now;
        }
        let generation = record.generation;
        self.insert_node(record);
        Ok(generation)
    }

    pub(crate) fn change_node(&mut self, command: &ChangeNode) -> CommandResult {
        if command.reason.chars().count() > MAX_TEXT {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("a reason has at most {MAX_TEXT} characters"),
            );
        }
        if command.state == NodeState::Removed as i32 || NodeState::try_from(command.state).is_err() {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "a node can be made active, cordoned or draining; removing it is a command of its own",
            );
        }

        let mut record = self.live_node(command.id)?.clone();
        if command.state() != NodeState::Unspecified {
            record.state = command.state;
            command.reason.trim().clone_into(&mut record.reason);
        }
        if let Some(quota) = command.quota {
            record.quota = quota;
        }

        let id = record.id;
        self.insert_node(record);
        Ok(id)
    }

    pub(crate) fn remove_node(&mut self, id: u64) -> CommandResult {
        let mut record = match self.live_node(id) {
            Ok(record) => record.clone(),
            // A repeated removal succeeds.
            Err(_) if self.nodes.get(&id).is_some_and(is_removed) => return Ok(id),
            Err(refusal) => return Err(refusal),
        };

        let has_others = self.nodes.values().any(|node| node.id != id && !is_removed(node));
        if !has_others {
            return refuse(
                codes::cluster::MEMBERSHIP_REFUSED,
                format!("node {id} is the last one of the cluster"),
            );
        }

        record.set_state(NodeState::Removed);
        self.insert_node(record);
        self.forget_oldest_tombstones();
        Ok(id)
    }

    fn live_node(&self, id: u64) -> Result<&NodeRecord, CommandError> {
        match self.nodes.get(&id) {
            Some(node) if is_removed(node) => Err((
                codes::cluster::NODE_REMOVED,
                format!("node {id} was removed from the cluster"),
            )),
            Some(node) => Ok(node),
            None => Err((codes::api::NOT_FOUND, format!("node {id} does not exist"))),
        }
    }

    /// Refuses a node below the cluster's feature level, which would not understand the log.
    fn check_feature_level(&self, node: &NodeRecord) -> CommandResult {
        let has = node.feature_level.max(BASE);
        let needs = self.feature_level();
        if has < needs {
            return refuse(
                codes::cluster::FEATURE_LEVEL,
                format!("the cluster has feature level {needs}, the node's version has {has}"),
            );
        }
        Ok(0)
    }

    fn check_address_free(&self, address: &str, id: u64) -> CommandResult {
        let same = |node: &&NodeRecord| {
            node.id != id
                && !is_removed(node)
                && !address.is_empty()
                && node.address.eq_ignore_ascii_case(address)
        };
        match self.nodes.values().find(same) {
            Some(other) => refuse(
                codes::cluster::DUPLICATE_ADDRESS,
                format!("node {} has the address {address}", other.id),
            ),
            None => Ok(0),
        }
    }

    fn insert_node(&mut self, node: NodeRecord) {
        self.last_node_id = self.last_node_id.max(node.id);
        Arc::make_mut(&mut self.nodes).insert(node.id, node);
    }

    /// Drops the oldest tombstones above the limit. One that a component still names is kept until the component has moved.
    fn forget_oldest_tombstones(&mut self) {
        let named: std::collections::BTreeSet<u64> = self
            .projects
            .values()
            .flat_map(|record| record.components.iter().map(|component| component.node))
            .collect();
        let removed: Vec<u64> = self
            .nodes
            .values()
            .filter(|node| is_removed(node))
            .map(|node| node.id)
            .collect();

        let excess = removed.len().saturating_sub(MAX_TOMBSTONES);
        for id in removed.iter().filter(|id| !named.contains(id)).take(excess) {
            Arc::make_mut(&mut self.nodes).remove(id);
        }
    }
}

/// Merges a node's description of itself with the fields that the cluster controls.
fn merge_description(node: &NodeRecord, known: Option<&NodeRecord>, id: u64) -> NodeRecord {
    let mut record = NodeRecord {
        id,
        generation: 0,
        state: NodeState::Active as i32,
        reason: String::new(),
        joined_at_ms: 0,
        ..node.clone()
    };
    if let Some(known) = known {
        record.generation = known.generation;
        record.set_state(state_of(known));
        record.reason.clone_from(&known.reason);
        record.quota = known.quota;
        record.joined_at_ms = known.joined_at_ms;
        if !known.folder_id.is_empty() {
            record.folder_id.clone_from(&known.folder_id);
        }
    }
    record
}

fn check_text_lengths(node: &NodeRecord) -> CommandResult {
    let texts = [
        &node.address,
        &node.region,
        &node.zone,
        &node.version,
        &node.folder_id,
    ];
    if texts.iter().any(|text| text.chars().count() > MAX_TEXT) {
        return refuse(
            codes::api::INVALID_ARGUMENT,
            format!(
                "address, region, zone, version and directory of a node have at most {MAX_TEXT} characters"
            ),
        );
    }
    Ok(0)
}
