//! Derives health findings from a project's switchover.

use oms_core::listed;
use oms_proto::v1::{
    Project, ProjectState, SwitchStep, SwitchStepKind, SwitchStepState, Switchover, SwitchoverState,
    TrafficState,
};

use super::finding::{Finding, FindingCause, listed_zh};

/// The switchover that has begun and not ended.
pub(super) fn under_way(project: &Project) -> Option<&Switchover> {
    let last = project
        .switchovers
        .last()
        .filter(|_| project.state() != ProjectState::Released);
    last.filter(|s| matches!(s.state(), SwitchoverState::Running | SwitchoverState::Cancelling))
}

fn current_step(switchover: &Switchover) -> Option<&SwitchStep> {
    let mut steps = switchover.steps.iter();
    steps.find(|s| !matches!(s.state(), SwitchStepState::Done | SwitchStepState::Skipped))
}

/// The time of its last event.
fn changed_at_ms(switchover: &Switchover) -> i64 {
    switchover
        .log
        .last()
        .map_or(switchover.started_at_ms, |line| line.at_ms)
}

/// Since when the project's switchover has the applications' writes stopped.
pub(crate) fn writes_stopped_at_ms(project: &Project) -> Option<i64> {
    // Traffic moves before the last sub-steps, which may fail.
    let switchover = under_way(project).filter(|s| s.traffic() != TrafficState::Released)?;
    if switchover.writes_stopped_at_ms != 0 {
        return Some(switchover.writes_stopped_at_ms);
    }
    if switchover.confirmed_at_ms != 0 && !switchover.set_read_only {
        return Some(switchover.confirmed_at_ms);
    }
    // Before the stop position is read, the source is read-only already, or the user has confirmed the stop.
    let step = current_step(switchover).filter(|s| s.kind() == SwitchStepKind::WritesStopped);
    let is_confirmed = !switchover.set_read_only
        && step.is_some_and(|s| matches!(s.state(), SwitchStepState::Running | SwitchStepState::Failed));
    if switchover.source_writes.is_none() && !is_confirmed {
        return None;
    }
    // The start of a sub-step that asks is that of the question.
    let has_asked = switchover.ask_before_stop || !switchover.set_read_only;
    let started = step
        .map(|s| s.started_at_ms)
        .filter(|at_ms| *at_ms != 0 && !has_asked);
    Some(started.unwrap_or_else(|| changed_at_ms(switchover)))
}

/// The wait of a switchover for a person.
pub(super) fn waiting(project: &Project, now_ms: i64) -> Option<Finding> {
    let switchover = under_way(project)?;
    let finding =
        |since_ms: i64, en: String, zh: String| Finding::new(FindingCause::SwitchoverWaits, since_ms, en, zh);
    if switchover.state() == SwitchoverState::Cancelling {
        return None;
    }
    let step = current_step(switchover)?;
    let name = step.kind().name().replace('_', "-");
    let open = switchover.items.iter().filter(|item| item.needs_user());
    let items = open
        .filter(|item| !(item.deferred && switchover.awaits_items))
        .count();
    let since_ms = changed_at_ms(switchover);
    match step.state() {
        SwitchStepState::Failed => {
            let error = step.error.as_ref();
            let failed = finding(
                error
                    .map(|e| e.failed_at_ms)
                    .filter(|at_ms| *at_ms != 0)
                    .unwrap_or(since_ms),
                format!("The switchover has failed at {name}."),
                format!("切换在 {name} 步骤失败。"),
            );
            Some(failed.with_error(error))
        }
        SwitchStepState::NeedsUser
            if step.kind() == SwitchStepKind::WritesStopped && !switchover.awaits_items =>
        {
            let (en, zh) = if switchover.set_read_only {
                (
                    "The switchover waits for your confirmation to set the source read-only.",
                    "切换正在等待你确认将源端设为只读。",
                )
            } else {
                (
                    "The switchover waits for you to stop writes and confirm that.",
                    "切换正在等待你停止写入并确认。",
                )
            };
            Some(finding(since_ms, en.to_owned(), zh.to_owned()).with_error(step.error.as_ref()))
        }
        SwitchStepState::NeedsUser => Some(finding(
            since_ms,
            format!("The switchover waits for you at {name}; open items: {items}."),
            format!("切换在 {name} 步骤等待你处理 {items} 个事项。"),
        )),
        _ if project.state() == ProjectState::Suspend && writes_stopped_at_ms(project).is_some() => {
            Some(finding(
                since_ms,
                "The project is paused in the middle of its switchover.".to_owned(),
                "项目在切换过程中被暂停。".to_owned(),
            ))
        }
        _ if is_overdue(switchover, now_ms) => Some(finding(
            since_ms,
            format!("The write stop has outlasted its deadline at {name}, and cannot be cancelled any more."),
            format!("停写已在 {name} 步骤超过时限，且无法再取消。"),
        )),
        _ => None,
    }
}

/// Whether writes are still stopped after the deadline, past the point of no return.
fn is_overdue(switchover: &Switchover, now_ms: i64) -> bool {
    let is_timed = switchover.max_write_stop_ms != 0 && switchover.write_stop_began_at_ms != 0;
    let end_ms = switchover
        .write_stop_began_at_ms
        .saturating_add_unsigned(switchover.max_write_stop_ms);

    is_timed && switchover.forward_stopped && switchover.is_in_write_stop() && now_ms > end_ms
}

/// The findings of the watch for writes at the old database.
pub(super) fn old_database(project: &Project) -> Vec<Finding> {
    let mut found = Vec::new();
    let Some(watch) = project.switchovers.last().and_then(|s| s.source_watch.as_ref()) else {
        return found;
    };
    if let Some(since_ms) = watch.written.iter().map(|written| written.found_at_ms).min() {
        let tables: Vec<String> = watch
            .written
            .iter()
            .map(|written| written.table.clone())
            .collect();
        found.push(Finding::new(
            FindingCause::OldDatabaseWritten,
            since_ms,
            format!(
                "Others have written the old database after the switchover, and that is not replicated: {}.",
                listed(&tables)
            ),
            format!("切换后旧库仍被写入，这些写入不会被同步：{}。", listed_zh(&tables)),
        ));
    }
    let (cause, error) = match (&watch.gap, &watch.failure) {
        (Some(gap), _) => (FindingCause::OldDatabaseGap, gap),
        (None, Some(failure)) => (FindingCause::OldDatabaseUnwatched, failure),
        (None, None) => return found,
    };
    let (en, zh) = (
        "Writes at the old database may go unseen.",
        "对旧库的写入可能无法被发现。",
    );
    found.push(Finding::new(cause, error.failed_at_ms, en, zh).with_error(Some(error)));
    found
}
