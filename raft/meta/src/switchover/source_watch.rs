//! The state of the monitor that detects writes at the old source after a switchover, while the reverse project runs.

use oms_proto::{
    meta::{Desired, ProjectRecord},
    v1::{
        Project, SourceWatch, SwitchStepKind, SwitchStepState, Switchover, SwitchoverDecision, WrittenTable,
    },
};
use oms_types::{ComponentKind, codes};

use super::{MAX_TEXT, end_switchover_component, note, remove_store_again, report::bounded};
use crate::{
    project::{bump, changes::restart_component},
    state::{CommandResult, refuse},
};

/// The most written tables that are recorded.
const MAX_WRITTEN_TABLES: usize = 100;

/// The project's watch, unless it has ended.
pub fn running_watch(project: &Project) -> Option<&SourceWatch> {
    let watch = project.switchovers.last()?.source_watch.as_ref();
    watch.filter(|watch| watch.ended.is_empty())
}

/// Whether a decision is about the watch.
pub(crate) fn clears_alert(decision: SwitchoverDecision) -> bool {
    matches!(
        decision,
        SwitchoverDecision::ClearAlert | SwitchoverDecision::StopWatching
    )
}

fn last(record: &mut ProjectRecord) -> Option<&mut Switchover> {
    record.public.as_mut()?.switchovers.last_mut()
}

/// Begins the watch of a switchover that is done, where its last check of the log has ended. Returns whether it has a watch.
pub(super) fn begin(record: &mut ProjectRecord, now: i64) -> bool {
    let Some(switchover) = last(record).filter(|switchover| switchover.watches_source) else {
        return false;
    };

    let done = |kind: SwitchStepKind| {
        let mut steps = switchover.steps.iter();
        steps.find(|step| step.kind() == kind && step.state() == SwitchStepState::Done)
    };
    let checked = done(SwitchStepKind::WayBack).and(done(SwitchStepKind::Objects));
    let Some(position) = checked
        .map(|step| step.quiet_until.clone())
        .filter(|position| !position.is_empty())
    else {
        return false;
    };

    switchover.source_watch = Some(SourceWatch {
        position,
        ..Default::default()
    });
    for component in &mut record.components {
        // A pause has stopped it.
        if component.kind == ComponentKind::Switchover.as_str() && component.desired() != Desired::Run {
            component.set_desired(Desired::Run);
            restart_component(component, now);
        }
    }
    true
}

/// Ends the watch if it runs, and has its replication slot dropped.
pub(super) fn end(record: &mut ProjectRecord, now: i64, why: &str) {
    let Some(switchover) = last(record) else {
        return;
    };
    let Some(watch) = switchover
        .source_watch
        .as_mut()
        .filter(|watch| watch.ended.is_empty())
    else {
        return;
    };
    watch.ended = why.chars().take(MAX_TEXT).collect();
    watch.failure = None;
    let message = format!("the old database is not watched for writes: {}", watch.ended);
    note(switchover, now, message);
    end_switchover_component(record);
    remove_store_again(record);
}

/// Adds what the watch has found since its last report. Findings and position are recorded by one command, so a new owner
/// misses none.
pub(super) fn report(record: &mut ProjectRecord, now: i64, found: &SourceWatch) -> CommandResult {
    let watch = last(record).and_then(|switchover| switchover.source_watch.as_mut());
    let Some(watch) = watch.filter(|watch| watch.ended.is_empty()) else {
        return refuse(codes::api::CONFLICT, "the source is not watched");
    };

    if !found.position.is_empty() {
        watch.position.clone_from(&found.position);
    }
    for table in &found.written {
        if let Some(known) = watch.written.iter_mut().find(|known| known.table == table.table) {
            known.by_ddl &= table.by_ddl;
        } else if watch.written.len() < MAX_WRITTEN_TABLES {
            watch.written.push(WrittenTable {
                found_at_ms: now,
                ..table.clone()
            });
        }
    }
    if let Some(gap) = &found.gap {
        watch.gap = Some(bounded(gap));
    }

    // The alert counts from the first of successive failures.
    let since = watch.failure.as_ref().map_or(now, |known| known.failed_at_ms);
    watch.failure = found.failure.as_ref().map(bounded);
    if let Some(failure) = &mut watch.failure {
        failure.failed_at_ms = since;
    }

    if !found.ended.is_empty() {
        end(record, now, &found.ended);
    }
    bump(record, now)
}

/// Forgets what the watch has found. The switchover's log keeps the tables' names.
pub(super) fn clear(record: &mut ProjectRecord, now: i64, decision: SwitchoverDecision) -> CommandResult {
    let unwatched = || {
        refuse(
            codes::api::WRONG_STATE,
            "no switchover of the project has watched its source",
        )
    };
    let Some(switchover) = last(record) else {
        return unwatched();
    };
    let Some(watch) = &mut switchover.source_watch else {
        return unwatched();
    };

    watch.gap = None;
    let tables: Vec<String> = watch.written.drain(..).map(|written| written.table).collect();
    let mut message = "the user cleared the alert about the old database".to_owned();
    if !tables.is_empty() {
        message.push_str(": ");
        message.extend(tables.join(", ").chars().take(MAX_TEXT));
    }
    note(switchover, now, message);

    if decision == SwitchoverDecision::StopWatching {
        end(record, now, "the user has stopped the watch");
    }
    Ok(0)
}
