//! Selects the actions for a switchover that waits for the user.

use oms_core::codes;
use oms_proto::v1::{
    Project, ProjectState, SwitchStep, SwitchStepKind, SwitchStepState, Switchover, SwitchoverItem,
    SwitchoverState,
};

use super::action::Action;

/// Open items that get actions at a time.
const MAX_OFFERED_ITEMS: usize = 3;

pub(super) fn candidates(project: &Project) -> Vec<Action> {
    use SwitchStepState as S;
    let Some(switchover) = project.switchovers.last() else {
        return Vec::new();
    };
    let is_stopped = matches!(project.state(), ProjectState::Failed | ProjectState::Suspend);
    let present = switchover
        .steps
        .iter()
        .find(|s| !matches!(s.state(), S::Done | S::Skipped));
    let watch = switchover.source_watch.as_ref();
    match (switchover.state(), present) {
        (SwitchoverState::Running | SwitchoverState::Cancelling, _) if is_stopped => {
            vec![Action::CancelSwitchover]
        }
        (SwitchoverState::Running, Some(step)) if matches!(step.state(), S::NeedsUser | S::Failed) => {
            let mut actions = match step.state() {
                S::Failed => failed(switchover, step),
                _ => waiting(switchover, step),
            };
            actions.push(Action::CancelSwitchover);
            actions
        }
        (SwitchoverState::Done, _) if watch.is_some_and(|w| !w.written.is_empty() || w.gap.is_some()) => {
            vec![Action::ClearAlert]
        }
        _ => Vec::new(),
    }
}

fn waiting(switchover: &Switchover, step: &SwitchStep) -> Vec<Action> {
    let before_stop = step.kind() == SwitchStepKind::WritesStopped;
    if before_stop && !switchover.awaits_items {
        return vec![match switchover.set_read_only {
            true => Action::ConfirmReadOnly,
            false => Action::ConfirmWritesStopped,
        }];
    }
    let is_open = |item: &&SwitchoverItem| match before_stop {
        true => item.needs_user() && !item.deferred,
        false => item.completed_at_ms == 0,
    };
    let mut actions = Vec::new();
    for item in switchover.items.iter().filter(is_open).take(MAX_OFFERED_ITEMS) {
        let (name, what) = (item.name.clone(), item.what.clone());
        actions.push(match item.schema_difference {
            true => Action::AcceptItem { name, what },
            false => Action::CompleteItem { name, what },
        });
        actions.extend(before_stop.then(|| Action::DeferItem(item.name.clone())));
    }
    actions.push(Action::RetrySwitchover);
    actions
}

fn failed(switchover: &Switchover, step: &SwitchStep) -> Vec<Action> {
    let code = step
        .error
        .as_ref()
        .map_or("the failure", |error| error.code.as_str());
    let skip = Action::SkipStep(step.kind(), code.to_owned());
    match step.kind() {
        SwitchStepKind::WritesStopped if !switchover.set_read_only => vec![Action::ConfirmWritesStopped],
        SwitchStepKind::WritesStopped if code == codes::switchover::CANNOT_STOP_WRITES.as_str() => {
            vec![Action::RetrySwitchover, Action::ConfirmWritesStopped]
        }
        // The write stays in the log, so another attempt finds it again.
        _ if switchover.forward_stopped && code == codes::switchover::SOURCE_WRITTEN.as_str() => vec![skip],
        // The switchover can no longer be cancelled.
        _ if switchover.forward_stopped => vec![Action::RetrySwitchover, skip],
        _ => vec![Action::RetrySwitchover],
    }
}
