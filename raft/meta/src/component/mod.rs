//! Applies the commands that assign and freeze components, and records the components' reports.

pub(crate) mod shards;

use std::sync::Arc;

use oms_proto::{
    meta::{
        AssignComponent, ComponentFacts, ComponentRecord, Desired, FreezeComponent, ProjectRecord,
        RaiseEpochs, ReportComponent,
    },
    v1::{ComponentState, ProjectState, StepState},
};
use oms_types::{ComponentKind, codes};

use crate::{
    cluster::{node::is_removed, recovery::RECOVERY_EPOCH_JUMP},
    project::{
        bump, changes::note_removal, destination, partial_verification, recopy, touch,
        verification::verifies_failed,
    },
    replay::OldRule,
    state::{CommandResult, MetaState, refuse},
    switchover::{forward_stopped, is_cancelling},
};

/// A component that was with its node for this long ran well there: what it avoided before is forgotten
/// with its next failover.
pub(crate) const STABLE_RUN_MS: i64 = 600_000;
/// Nodes that a component remembers to avoid.
const MAX_AVOIDED_NODES: usize = 16;
/// Characters of a reason to freeze.
const MAX_REASON: usize = 500;

impl MetaState {
    pub(crate) fn assign_component(&mut self, now: i64, c: &AssignComponent) -> CommandResult {
        if c.raise_epoch {
            self.takes_components(c.node)?;
        }
        let raises_first = !self.replays(OldRule::UntrackedDestination);
        let may_undo = !self.replays(OldRule::CancelOnlyWhileRunning)
            && c.kind == ComponentKind::Switchover.as_str()
            && c.desired() == Desired::Run;
        if c.kind == ComponentKind::AntiEntropy.as_str() {
            self.check_anti_entropy(c)?;
        }
        let Some(record) = self.project_mut(&c.project) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", c.project),
            );
        };
        if c.kind.parse::<ComponentKind>().is_err() {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("{:?} is not a component", c.kind),
            );
        }
        let at = record.components.iter().position(|k| k.kind == c.kind);
        let current = at.and_then(|i| record.components.get(i)).map_or(0, |k| k.epoch);
        if current != c.expected_epoch {
            return refuse(
                codes::api::CONFLICT,
                format!("the epoch is {current}, not {}", c.expected_epoch),
            );
        }
        let undoes = may_undo && record.public.as_ref().is_some_and(is_cancelling);
        if c.raise_epoch && !undoes {
            check_still_desired(record, at.and_then(|i| record.components.get(i)), c)?;
        }
        let mut component = at
            .and_then(|i| record.components.get(i))
            .cloned()
            .unwrap_or(ComponentRecord {
                kind: c.kind.clone(),
                ..Default::default()
            });
        if c.desired() != Desired::Unspecified {
            component.desired = c.desired;
        }
        component.updated_at_ms = now;
        if c.raise_epoch {
            let moves = component.epoch != 0 && component.node != c.node;
            // A component that is to be removed may go anywhere: it does not run there.
            if moves && !component.frozen_reason.is_empty() && c.desired() != Desired::Remove {
                return refuse(
                    codes::cluster::COMPONENT_FROZEN,
                    format!(
                        "{}.{} is frozen to node {}: {}",
                        c.project, c.kind, component.node, component.frozen_reason
                    ),
                );
            }
            let was_live = is_live(&component);
            let ran_well = elapsed(now, component.assigned_at_ms, STABLE_RUN_MS);
            if c.by_user || !was_live && !c.failover || ran_well {
                component.avoid.clear();
            }
            if c.failover {
                note_failover(&mut component, c.avoid_former);
            } else if moves && was_live {
                component.moved_at_ms = now;
            }
            component.by_user = c.by_user;
            component.waiting.clear();
            component.node = c.node;
            component.step = c.step;
            // The cluster before a restore may have assigned a component that the backup does not have.
            let highest = record.components.iter().map(|k| k.epoch).max();
            let highest = highest.filter(|_| raises_first && current == 0).unwrap_or(0);
            component.epoch = current
                .max(highest / RECOVERY_EPOCH_JUMP * RECOVERY_EPOCH_JUMP)
                .saturating_add(1);
            component.set_state(ComponentState::Assigned);
            component.error = None;
            component.removed = false;
            component.assigned_at_ms = now;
            component.placed_because.clone_from(&c.because);
        } else {
            component.waiting.clone_from(&c.waiting);
        }
        let epoch = component.epoch;
        match at.and_then(|i| record.components.get_mut(i)) {
            Some(slot) => *slot = component,
            None => record.components.push(component),
        }
        bump(record, now)?;
        Ok(epoch)
    }

    /// Refuses nodes that never run components, whoever asks.
    pub(crate) fn takes_components(&self, node: u64) -> CommandResult {
        match self.node(node) {
            None => refuse(codes::api::NOT_FOUND, format!("node {node} does not exist")),
            Some(n) if is_removed(n) => refuse(
                codes::cluster::NODE_REMOVED,
                format!("node {node} was removed from the cluster"),
            ),
            Some(n) if n.witness => refuse(
                codes::cluster::NO_SUITABLE_NODE,
                format!("node {node} is a witness: it only votes"),
            ),
            Some(_) => Ok(0),
        }
    }

    pub(crate) fn report_component(&mut self, now: i64, c: &ReportComponent) -> CommandResult {
        let Some(record) = self.project_mut(&c.project) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", c.project),
            );
        };
        let Some(component) = record.components.iter_mut().find(|k| k.kind == c.kind) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("{} has no component {}", c.project, c.kind),
            );
        };
        if component.epoch != c.epoch {
            return refuse(
                codes::apply::FENCED,
                format!(
                    "the epoch of {}.{} is {}, not {}",
                    c.project, c.kind, component.epoch, c.epoch
                ),
            );
        }
        if let Some(reported) = &c.destination {
            destination::report(record, reported);
            return Ok(0);
        }
        // Where a Store begins is decided once: rows may have been read since.
        let known = component.facts.as_ref().filter(|f| !f.store_start.is_empty());
        if let (Some(known), true) = (known, c.facts.as_ref().is_some_and(|f| f.shares_log)) {
            if known.shares_log {
                return Ok(0);
            }
            return refuse(
                codes::api::UNAVAILABLE,
                "the project has begun a change log of its own",
            );
        }
        if c.state() != ComponentState::Unspecified {
            component.state = c.state;
            component.error.clone_from(&c.error);
        }
        // A removal that failed says why and is tried again; one that succeeded or was given up has no error.
        let removes = component.desired() == Desired::Remove && (c.removed || c.error.is_some());
        if removes && c.state() == ComponentState::Unspecified {
            component.error = c.error.clone().filter(|_| !c.removed);
        }
        let given_up = c.removed && !component.removed && !c.left_behind.is_empty();
        component.removed |= c.removed;
        component.updated_at_ms = now;
        if let Some(facts) = &c.facts {
            let known = component.facts.get_or_insert_default();
            let partial = record.recopy.as_ref().is_some_and(|r| r.partial);
            let earlier = (partial && !facts.snapshots.is_empty()).then(|| known.snapshots.clone());
            merge_facts(known, facts);
            // The snapshots of the other tables still count.
            if let Some(earlier) = earlier {
                known.snapshots = earlier;
            }
            recopy::note_snapshots(record, &facts.snapshots);
            if !facts.applied.is_empty() {
                destination::note_applied(record);
            }
            if c.kind == ComponentKind::IncrSync.as_str()
                && let Some(project) = record.public.as_mut()
            {
                note_removal(project, &facts.applied);
            }
        }
        if removes {
            let error = record.components.iter().find_map(|k| {
                let left = k.desired() == Desired::Remove && !k.removed;
                k.error.clone().filter(|_| left)
            });
            if let Some(project) = record.public.as_mut() {
                project.error = error;
                if given_up {
                    project.left_behind.push(c.left_behind.clone());
                }
            }
        }
        partial_verification::end_with_component(record, now);
        let version = bump(record, now);
        if let Some(facts) = c.facts.as_ref().filter(|f| !f.verification_expired.is_empty()) {
            self.expire_verification(now, &c.project, &facts.verification_expired);
        }
        version
    }

    pub(crate) fn freeze_component(&mut self, now: i64, c: &FreezeComponent) -> CommandResult {
        if c.reason.chars().count() > MAX_REASON {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("a reason has at most {MAX_REASON} characters"),
            );
        }
        let Some(record) = self.project_mut(&c.project) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", c.project),
            );
        };
        let Some(component) = record.components.iter_mut().find(|k| k.kind == c.kind) else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("{} has no component {}", c.project, c.kind),
            );
        };
        c.reason.trim().clone_into(&mut component.frozen_reason);
        component.updated_at_ms = now;
        bump(record, now)
    }

    /// Raises the epoch of every component, so that its node restarts it.
    pub(crate) fn raise_epochs(&mut self, now: i64, c: &RaiseEpochs) -> CommandResult {
        if c.by == 0 {
            return refuse(codes::api::INVALID_ARGUMENT, "epochs are raised by at least 1");
        }
        for record in self.projects.values_mut() {
            if record.components.is_empty() {
                continue;
            }
            let record = Arc::make_mut(record);
            for component in &mut record.components {
                component.epoch = component.epoch.saturating_add(c.by);
                component.updated_at_ms = now;
                if is_live(component) {
                    component.set_state(ComponentState::Assigned);
                    component.assigned_at_ms = now;
                }
            }
            if let Some(project) = record.public.as_mut() {
                touch(project, now)?;
            }
        }
        Ok(c.by)
    }
}

/// Whether `limit` has passed since `at`. Times come from the clocks of several leaders: one that lies further in
/// the future than the limit is wrong, and nothing waits for it.
pub(crate) fn elapsed(now_ms: i64, at_ms: i64, limit: i64) -> bool {
    now_ms.saturating_sub(at_ms).saturating_abs() >= limit
}

/// Whether the component's owner runs it or is about to.
pub(crate) fn is_live(component: &ComponentRecord) -> bool {
    matches!(
        component.state(),
        ComponentState::Assigned | ComponentState::Running
    )
}

/// Refuses an assignment that a user's action has outdated: the epoch does not show that a project was paused or
/// released, or a step skipped.
fn check_still_desired(
    record: &ProjectRecord,
    current: Option<&ComponentRecord>,
    c: &AssignComponent,
) -> CommandResult {
    let Some(project) = &record.public else {
        return refuse(codes::api::INTERNAL, "the project's record is empty");
    };
    let desired = current.map_or(Desired::Unspecified, ComponentRecord::desired);
    let skipped = project
        .steps
        .iter()
        .any(|s| s.kind == c.step && s.state() == StepState::Skipped);
    let ended = forward_stopped(project)
        && [ComponentKind::Store.as_str(), ComponentKind::IncrSync.as_str()].contains(&c.kind.as_str());
    let wanted = match (c.desired(), project.state()) {
        (Desired::Run, _) if ended => false,
        (Desired::Remove, _) if ended && desired == Desired::Remove => true,
        (Desired::Remove, state) => state == ProjectState::Releasing,
        (
            Desired::Run,
            ProjectState::Running | ProjectState::RunningModifying | ProjectState::RunningMerging,
        ) => !skipped,
        (Desired::Run, ProjectState::Failed)
            if c.kind == ComponentKind::FullVerification.as_str() && verifies_failed(record) =>
        {
            !skipped
        }
        (Desired::Run, ProjectState::Suspend) if c.kind == ComponentKind::Store.as_str() => true,
        (Desired::Run, ProjectState::Suspend | ProjectState::Failed | ProjectState::Finished) => {
            desired == Desired::Run
        }
        _ => false,
    };
    if wanted {
        Ok(0)
    } else {
        refuse(
            codes::api::CONFLICT,
            format!(
                "project {} is {} and does not want {} there",
                c.project,
                project.state().name(),
                c.kind
            ),
        )
    }
}

/// Whether the node that it left is to be avoided from now on.
fn note_failover(component: &mut ComponentRecord, avoid_former: bool) {
    component.failovers = component.failovers.saturating_add(1);
    if avoid_former && !component.avoid.contains(&component.node) {
        component.avoid.push(component.node);
        let excess = component.avoid.len().saturating_sub(MAX_AVOIDED_NODES);
        component.avoid.drain(..excess);
    }
}

fn merge_facts(into: &mut ComponentFacts, from: &ComponentFacts) {
    let take = |a: &mut String, b: &String| {
        if !b.is_empty() {
            a.clone_from(b);
        }
    };
    take(&mut into.store_start, &from.store_start);
    take(&mut into.safe_until, &from.safe_until);
    take(&mut into.summary, &from.summary);
    take(&mut into.applied, &from.applied);
    take(&mut into.settled, &from.settled);
    if !from.snapshots.is_empty() {
        into.snapshots.clone_from(&from.snapshots);
    }
    into.caught_up |= from.caught_up;
    into.shares_log |= from.shares_log;
    if from.captured_on != 0 {
        into.captured_on = from.captured_on;
    }
    if from.discarded_writes.is_some() {
        into.discarded_writes.clone_from(&from.discarded_writes);
    }
    if from.orphans.is_some() {
        into.orphans.clone_from(&from.orphans);
    }
    if from.anti_entropy.is_some() {
        into.anti_entropy.clone_from(&from.anti_entropy);
    }
    if from.verification.is_some() {
        into.verification = from.verification;
    }
}
