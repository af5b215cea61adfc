//! Applies the commands that assign and freeze components, and records the components' reports.
//!
//! Each epoch of a component has one owner: the node changes only together with the epoch, and epochs only rise. An
//! assignment names the epoch that it was computed from, so one that is stale or proposed twice is refused. A report names
//! its owner's epoch, so a former owner cannot change the record. Nothing here waits for a former owner to stop, because the
//! destination fences it by the same epoch. The design is in `node/docs/design/fencing-and-exactly-once.md`.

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
    state::{CommandError, CommandResult, MetaState, refuse},
    switchover::{forward_stopped, is_cancelling},
};

/// After this long on one node, a component no longer avoids the nodes on which it failed before.
pub(crate) const STABLE_RUN_MS: i64 = 600_000;
/// The most nodes that a component avoids.
const MAX_AVOIDED_NODES: usize = 16;
/// The most characters in a reason to freeze.
const MAX_REASON: usize = 500;

impl MetaState {
    /// Gives a component to a node under a new epoch, and returns the component's epoch.
    ///
    /// Without `raise_epoch` the owner stays, and only the desired state and the reason for waiting change.
    pub(crate) fn assign_component(&mut self, now: i64, command: &AssignComponent) -> CommandResult {
        if command.raise_epoch {
            self.check_takes_components(command.node)?;
        }
        if command.kind == ComponentKind::AntiEntropy.as_str() {
            self.check_anti_entropy(command)?;
        }

        let tracks_restores = !self.replays(OldRule::UntrackedDestination);
        let cancels_in_any_state = !self.replays(OldRule::CancelOnlyWhileRunning);
        let record = self.existing_project_mut(&command.project)?;
        if command.kind.parse::<ComponentKind>().is_err() {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("{:?} is not a component", command.kind),
            );
        }

        let index = record
            .components
            .iter()
            .position(|component| component.kind == command.kind);
        let current = index.and_then(|index| record.components.get(index));
        check_expected_epoch(current, command)?;
        if command.raise_epoch {
            // A cancelled switchover must restore the source even if its project is paused or has failed.
            let is_exempt = cancels_in_any_state && runs_cancellation(record, command);
            if !is_exempt {
                check_still_desired(record, current, command)?;
            }
            check_not_frozen(current, command)?;
        }

        let mut component = current.cloned().unwrap_or(ComponentRecord {
            kind: command.kind.clone(),
            ..Default::default()
        });
        if command.desired() != Desired::Unspecified {
            component.desired = command.desired;
        }
        component.updated_at_ms = now;

        if command.raise_epoch {
            let new_epoch = next_epoch(record, component.epoch, tracks_restores);
            // First, because it reads the former owner's node, state and time of assignment.
            note_move(&mut component, now, command);
            set_owner(&mut component, now, command, new_epoch);
        } else {
            component.waiting.clone_from(&command.waiting);
        }

        let epoch = component.epoch;
        match index.and_then(|index| record.components.get_mut(index)) {
            Some(slot) => *slot = component,
            None => record.components.push(component),
        }
        bump(record, now)?;
        Ok(epoch)
    }

    /// Refuses nodes that never run components, whoever asks.
    pub(crate) fn check_takes_components(&self, node: u64) -> CommandResult {
        match self.node(node) {
            None => refuse(codes::api::NOT_FOUND, format!("node {node} does not exist")),
            Some(record) if is_removed(record) => refuse(
                codes::cluster::NODE_REMOVED,
                format!("node {node} was removed from the cluster"),
            ),
            Some(record) if record.witness => refuse(
                codes::cluster::NO_SUITABLE_NODE,
                format!("node {node} is a witness: it only votes"),
            ),
            Some(_) => Ok(0),
        }
    }

    /// Records the report of a component's owner. A report under any other epoch is refused as fenced.
    pub(crate) fn report_component(&mut self, now: i64, command: &ReportComponent) -> CommandResult {
        let record = self.existing_project_mut(&command.project)?;
        let is_partial_recopy = record.recopy.as_ref().is_some_and(|recopy| recopy.partial);
        let component = existing_component(record, &command.project, &command.kind)?;
        if component.epoch != command.epoch {
            return refuse(
                codes::apply::FENCED,
                format!(
                    "the epoch of {}.{} is {}, not {}",
                    command.project, command.kind, component.epoch, command.epoch
                ),
            );
        }

        if let Some(reported) = &command.destination {
            destination::report(record, reported);
            return Ok(0);
        }

        // Where a Store begins is decided once: rows may have been read since.
        if command.facts.as_ref().is_some_and(|facts| facts.shares_log)
            && let Some(known) = component
                .facts
                .as_ref()
                .filter(|facts| !facts.store_start.is_empty())
        {
            if known.shares_log {
                return Ok(0);
            }
            return refuse(
                codes::api::UNAVAILABLE,
                "the project has begun a change log of its own",
            );
        }

        let reports_removal =
            component.desired() == Desired::Remove && (command.removed || command.error.is_some());
        let gives_up_removal = command.removed && !component.removed && !command.left_behind.is_empty();
        record_state(component, now, command, reports_removal);
        if let Some(facts) = &command.facts {
            record_facts(component, facts, is_partial_recopy);
            note_positions(record, &command.kind, facts);
        }
        if reports_removal {
            show_removal_result(record, gives_up_removal.then_some(&command.left_behind));
        }
        partial_verification::end_with_component(record, now);

        let version = bump(record, now);
        if let Some(facts) = command
            .facts
            .as_ref()
            .filter(|facts| !facts.verification_expired.is_empty())
        {
            self.expire_verification(now, &command.project, &facts.verification_expired);
        }
        version
    }

    /// Pins a component to its node. An empty reason ends that.
    pub(crate) fn freeze_component(&mut self, now: i64, command: &FreezeComponent) -> CommandResult {
        if command.reason.chars().count() > MAX_REASON {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("a reason has at most {MAX_REASON} characters"),
            );
        }

        let record = self.existing_project_mut(&command.project)?;
        let component = existing_component(record, &command.project, &command.kind)?;
        command.reason.trim().clone_into(&mut component.frozen_reason);
        component.updated_at_ms = now;
        bump(record, now)
    }

    /// Raises the epoch of every component, so that its node restarts it.
    pub(crate) fn raise_epochs(&mut self, now: i64, command: &RaiseEpochs) -> CommandResult {
        if command.by == 0 {
            return refuse(codes::api::INVALID_ARGUMENT, "epochs are raised by at least 1");
        }

        for record in self.projects.values_mut() {
            if record.components.is_empty() {
                continue;
            }

            let record = Arc::make_mut(record);
            for component in &mut record.components {
                component.epoch = component.epoch.saturating_add(command.by);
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
        Ok(command.by)
    }
}

/// Whether `limit` has passed since `at_ms`. Times come from the clocks of several leaders: one that lies further in the
/// future than the limit is wrong, and nothing waits for it.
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

/// Refuses an assignment that was computed before the component's epoch last changed.
fn check_expected_epoch(current: Option<&ComponentRecord>, command: &AssignComponent) -> CommandResult {
    let epoch = current.map_or(0, |component| component.epoch);
    if epoch != command.expected_epoch {
        return refuse(
            codes::api::CONFLICT,
            format!("the epoch is {epoch}, not {}", command.expected_epoch),
        );
    }
    Ok(0)
}

/// Whether the assignment runs the component that undoes a cancelled switchover.
fn runs_cancellation(record: &ProjectRecord, command: &AssignComponent) -> bool {
    command.kind == ComponentKind::Switchover.as_str()
        && command.desired() == Desired::Run
        && record.public.as_ref().is_some_and(is_cancelling)
}

/// Refuses an assignment that a user's action has outdated: the epoch does not show that a project was paused or
/// released, or a step skipped.
fn check_still_desired(
    record: &ProjectRecord,
    current: Option<&ComponentRecord>,
    command: &AssignComponent,
) -> CommandResult {
    let Some(project) = &record.public else {
        return refuse(codes::api::INTERNAL, "the project's record is empty");
    };

    let desired = current.map_or(Desired::Unspecified, ComponentRecord::desired);
    let is_step_skipped = project
        .steps
        .iter()
        .any(|step| step.kind == command.step && step.state() == StepState::Skipped);
    let has_ended = forward_stopped(project)
        && [ComponentKind::Store.as_str(), ComponentKind::IncrSync.as_str()].contains(&command.kind.as_str());

    let is_desired = match (command.desired(), project.state()) {
        // Nothing is captured or applied after a switchover has stopped the forward direction.
        (Desired::Run, _) if has_ended => false,
        (Desired::Remove, _) if has_ended && desired == Desired::Remove => true,
        (Desired::Remove, state) => state == ProjectState::Releasing,
        (
            Desired::Run,
            ProjectState::Running | ProjectState::RunningModifying | ProjectState::RunningMerging,
        ) => !is_step_skipped,
        (Desired::Run, ProjectState::Failed)
            if command.kind == ComponentKind::FullVerification.as_str() && verifies_failed(record) =>
        {
            !is_step_skipped
        }
        // Capture goes on during a pause, because the source may purge its log.
        (Desired::Run, ProjectState::Suspend) if command.kind == ComponentKind::Store.as_str() => true,
        // A component that is still meant to run may fail over.
        (Desired::Run, ProjectState::Suspend | ProjectState::Failed | ProjectState::Finished) => {
            desired == Desired::Run
        }
        _ => false,
    };

    if is_desired {
        Ok(0)
    } else {
        refuse(
            codes::api::CONFLICT,
            format!(
                "project {} is {} and does not want {} there",
                command.project,
                project.state().name(),
                command.kind
            ),
        )
    }
}

/// Refuses to move a frozen component to another node.
fn check_not_frozen(current: Option<&ComponentRecord>, command: &AssignComponent) -> CommandResult {
    let Some(component) = current.filter(|component| !component.frozen_reason.is_empty()) else {
        return Ok(0);
    };

    // A component that is to be removed may go anywhere: it does not run there.
    if changes_node(component, command) && command.desired() != Desired::Remove {
        return refuse(
            codes::cluster::COMPONENT_FROZEN,
            format!(
                "{}.{} is frozen to node {}: {}",
                command.project, command.kind, component.node, component.frozen_reason
            ),
        );
    }
    Ok(0)
}

/// Whether the component has had an owner, and the assignment names another node.
fn changes_node(component: &ComponentRecord, command: &AssignComponent) -> bool {
    component.epoch != 0 && component.node != command.node
}

/// The epoch of a component's next owner.
///
/// The cluster before a restore may have assigned a component that the backup does not have. With `tracks_restores`, a first
/// epoch therefore begins at the multiple of [`RECOVERY_EPOCH_JUMP`] that the project's other components have reached.
fn next_epoch(record: &ProjectRecord, current_epoch: u64, tracks_restores: bool) -> u64 {
    if current_epoch != 0 || !tracks_restores {
        return current_epoch.saturating_add(1);
    }

    let epochs = record.components.iter().map(|component| component.epoch);
    let highest = epochs.max().unwrap_or(0);
    (highest / RECOVERY_EPOCH_JUMP * RECOVERY_EPOCH_JUMP).saturating_add(1)
}

/// Updates what the scheduler remembers of a component's moves: when it last moved, and which nodes it avoids.
fn note_move(component: &mut ComponentRecord, now: i64, command: &AssignComponent) {
    let was_live = is_live(component);
    let is_fresh_start = !was_live && !command.failover;
    let ran_well = elapsed(now, component.assigned_at_ms, STABLE_RUN_MS);
    if command.by_user || is_fresh_start || ran_well {
        component.avoid.clear();
    }

    if command.failover {
        note_failover(component, command.avoid_former);
    } else if was_live && changes_node(component, command) {
        component.moved_at_ms = now;
    }
}

/// Counts a failover. With `avoid_former`, the component avoids its present node from now on.
fn note_failover(component: &mut ComponentRecord, avoid_former: bool) {
    component.failovers = component.failovers.saturating_add(1);
    if avoid_former && !component.avoid.contains(&component.node) {
        component.avoid.push(component.node);
        let excess = component.avoid.len().saturating_sub(MAX_AVOIDED_NODES);
        component.avoid.drain(..excess);
    }
}

/// Makes the assignment's node the owner of the new epoch, and forgets how the former owner ended.
fn set_owner(component: &mut ComponentRecord, now: i64, command: &AssignComponent, epoch: u64) {
    component.epoch = epoch;
    component.node = command.node;
    component.step = command.step;
    component.by_user = command.by_user;
    component.assigned_at_ms = now;
    component.placed_because.clone_from(&command.because);

    component.set_state(ComponentState::Assigned);
    component.error = None;
    component.removed = false;
    component.waiting.clear();
}

fn existing_component<'r>(
    record: &'r mut ProjectRecord,
    project: &str,
    kind: &str,
) -> Result<&'r mut ComponentRecord, CommandError> {
    let component = record
        .components
        .iter_mut()
        .find(|component| component.kind == kind);
    component.ok_or_else(|| {
        (
            codes::api::NOT_FOUND,
            format!("{project} has no component {kind}"),
        )
    })
}

/// Records the state and the error that the owner reports.
fn record_state(component: &mut ComponentRecord, now: i64, command: &ReportComponent, reports_removal: bool) {
    if command.state() != ComponentState::Unspecified {
        component.state = command.state;
        component.error.clone_from(&command.error);
    } else if reports_removal {
        // A removal that failed says why and is tried again; one that succeeded or was given up has no error.
        component.error = command.error.clone().filter(|_| !command.removed);
    }
    component.removed |= command.removed;
    component.updated_at_ms = now;
}

/// Adds the reported facts to the component's.
fn record_facts(component: &mut ComponentRecord, facts: &ComponentFacts, is_partial_recopy: bool) {
    let known = component.facts.get_or_insert_default();
    // A recopy of some tables reports only their snapshots, and those of the other tables still count.
    let kept_snapshots = (is_partial_recopy && !facts.snapshots.is_empty()).then(|| known.snapshots.clone());

    merge_facts(known, facts);

    if let Some(snapshots) = kept_snapshots {
        known.snapshots = snapshots;
    }
}

/// Passes the reported positions on to the parts of the project's record that wait for them.
fn note_positions(record: &mut ProjectRecord, kind: &str, facts: &ComponentFacts) {
    recopy::note_snapshots(record, &facts.snapshots);
    if !facts.applied.is_empty() {
        destination::note_applied(record);
    }
    if kind == ComponentKind::IncrSync.as_str()
        && let Some(project) = record.public.as_mut()
    {
        note_removal(project, &facts.applied);
    }
}

/// Shows in the project the error of a component's removal that still fails, and what an abandoned one has left behind.
fn show_removal_result(record: &mut ProjectRecord, left_behind: Option<&String>) {
    let error = record.components.iter().find_map(|component| {
        let is_pending = component.desired() == Desired::Remove && !component.removed;
        component.error.clone().filter(|_| is_pending)
    });

    if let Some(project) = record.public.as_mut() {
        project.error = error;
        project.left_behind.extend(left_behind.cloned());
    }
}

/// Merges reported facts into the known ones. A fact that the report leaves empty stays as it is.
fn merge_facts(into: &mut ComponentFacts, from: &ComponentFacts) {
    let set_if_reported = |known: &mut String, reported: &String| {
        if !reported.is_empty() {
            known.clone_from(reported);
        }
    };
    set_if_reported(&mut into.store_start, &from.store_start);
    set_if_reported(&mut into.safe_until, &from.safe_until);
    set_if_reported(&mut into.summary, &from.summary);
    set_if_reported(&mut into.applied, &from.applied);
    set_if_reported(&mut into.settled, &from.settled);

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
