//! The scheduler: advances projects and assigns their components to nodes.
//!
//! The scheduler is a function of the replicated state, the leader's view and the time. It keeps no state of its own:
//! what it needs to know about earlier moves is in the components' records.
//!
//! The view may be stale, and a former leader may still propose. Neither can give one epoch to two nodes, because an
//! assignment names the epoch that it was computed from, and the state machine refuses it otherwise. A failover therefore
//! waits for no former owner: the destination fences it. The design is in `node/docs/design/placement.md`.

mod change_log;
mod forced;
mod placement;
mod policy;
mod rebalance;
mod reconcile;
mod room;
mod shards;
mod topology;

use std::collections::{BTreeMap, BTreeSet};

use oms_proto::meta::{AssignComponent, Desired, command::Body};

use crate::{MetaCommand, MetaState, cluster::view::ClusterView, component::is_live};

pub use policy::SchedulePolicy;

use placement::SchedulerPass;

/// The commands that are due now: [`SchedulePolicy::plan`] with the policy of the parameters.
pub fn schedule(state: &MetaState, view: &ClusterView, now_ms: i64) -> Vec<MetaCommand> {
    state.schedule_policy().plan(state, view, now_ms)
}

impl SchedulePolicy {
    /// The commands that bring every project one move closer to what its user wants, the urgent ones first:
    ///
    /// 1. components leave nodes that are gone, drained, or cannot reach a database;
    /// 2. of every other project, the next step; where quotas leave no room for what captures or applies changes, a
    ///    verification makes room; anti-entropy starts and stops with its links; shards follow the nodes that can work;
    /// 3. why components wait, where that changed;
    /// 4. if nothing else is due, one move to a better place.
    ///
    /// Level triggered: it may run at any time, on stale views and twice, because each command names the epoch or
    /// version that it was computed from. To be run by the leader; call it again when the commands were carried out.
    /// `now_ms` is the leader's wall clock, which only moves that could wait depend on.
    pub fn plan(&self, state: &MetaState, view: &ClusterView, now_ms: i64) -> Vec<MetaCommand> {
        let mut pass = SchedulerPass::new(state, view, self, now_ms);
        let mut commands = Vec::new();

        let mut busy = BTreeSet::new();
        for record in state.projects() {
            let forced = pass.forced(record);
            if !forced.is_empty() {
                busy.insert(crate::state::project_id(record));
            }
            commands.extend(forced);
        }
        for record in state.projects() {
            if !busy.contains(crate::state::project_id(record)) {
                commands.extend(pass.next_move(record));
            }
        }
        commands.extend(state.link_retries(now_ms));

        let has_due_commands = !commands.is_empty();
        // A preempted component is stopped before another is started.
        commands.splice(0..0, pass.stops());
        commands.extend(pass.anti_entropy());
        commands.extend(pass.shards());
        commands.extend(pass.waiting_changes());
        if !has_due_commands {
            commands.extend(pass.rebalance());
        }
        commands
    }
}

impl SchedulerPass<'_> {
    /// The commands that record why components wait, where that differs from their records.
    fn waiting_changes(&self) -> Vec<MetaCommand> {
        let recorded = self.recorded_waits();
        let mut commands = Vec::new();

        for ((project, kind), (old_reason, epoch)) in &recorded {
            let key = ((*project).to_owned(), (*kind).to_owned());
            let new_reason = match self.waiting.get(&key) {
                Some(Some(reason)) => reason.as_str(),
                // The recorded reason still holds.
                Some(None) => continue,
                None => "",
            };
            if new_reason != *old_reason {
                commands.push(set_waiting(project, kind, *epoch, new_reason));
            }
        }

        for ((project, kind), reason) in &self.waiting {
            let Some(reason) = reason else { continue };
            if recorded.contains_key(&(project.as_str(), kind.as_str())) {
                continue;
            }
            let epoch = self
                .state
                .projects
                .get(project)
                .and_then(|record| record.components.iter().find(|component| component.kind == *kind))
                .map_or(0, |component| component.epoch);
            commands.push(set_waiting(project, kind, epoch, reason));
        }
        commands
    }

    /// The recorded reason for waiting and the epoch of each component that waits or runs, by project and kind.
    fn recorded_waits(&self) -> BTreeMap<(&str, &str), (&str, u64)> {
        let mut recorded = BTreeMap::new();
        for record in self.state.projects() {
            let project = crate::state::project_id(record);
            for component in &record.components {
                let reason = component.waiting.as_str();
                if !reason.is_empty() || (component.desired() == Desired::Run && is_live(component)) {
                    recorded.insert((project, component.kind.as_str()), (reason, component.epoch));
                }
            }
        }
        recorded
    }
}

/// The command that records why a component waits, and leaves its owner as it is.
fn set_waiting(project: &str, kind: &str, epoch: u64, reason: &str) -> MetaCommand {
    Body::AssignComponent(AssignComponent {
        project: project.to_owned(),
        kind: kind.to_owned(),
        expected_epoch: epoch,
        waiting: reason.to_owned(),
        ..Default::default()
    })
}
