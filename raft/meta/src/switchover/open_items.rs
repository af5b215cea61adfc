//! Defers a switchover's write stop while open items need the user's action.

use oms_proto::{
    meta::ProjectRecord,
    v1::{SwitchStepKind as Kind, SwitchStepState as State, Switchover, SwitchoverItem, SwitchoverState},
};
use oms_types::codes;

use super::{
    advance::begin, current_step, current_step_mut, end_workers, expiry::reopen, note,
    prepared::verifies_changes, under_way_mut, withdraw_confirmation,
};
use crate::state::{CommandResult, refuse};

/// The most items that a line of the log names.
const MAX_NAMED_ITEMS: usize = 10;

pub(super) fn name_list<'i>(items: impl Iterator<Item = &'i SwitchoverItem>) -> String {
    let names: Vec<&str> = items.map(|item| item.name.as_str()).collect();
    let first: Vec<&str> = names.iter().take(MAX_NAMED_ITEMS).copied().collect();
    match names.len().saturating_sub(MAX_NAMED_ITEMS) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

fn blocks_write_stop(item: &SwitchoverItem) -> bool {
    item.needs_user() && !item.deferred
}

fn must_wait(switchover: &Switchover) -> bool {
    // To wait with writes stopped would only make the stop longer.
    let are_stopped =
        switchover.source_writes.is_some() || (switchover.confirmed_at_ms != 0 && !switchover.set_read_only);
    switchover.compares_schemas && !are_stopped && switchover.items.iter().any(blocks_write_stop)
}

/// Lets `writes-stopped` wait instead of beginning, if items need the user. Returns whether it waits.
pub(super) fn hold(switchover: &mut Switchover, now: i64) -> bool {
    if current_step(switchover).is_none_or(|step| step.kind() != Kind::WritesStopped)
        || !must_wait(switchover)
    {
        return false;
    }

    switchover.awaits_items = true;
    if switchover.set_read_only {
        // Scripts complete every open item at `needs_user`, and omsnode would then not create these.
        let (planned, others): (Vec<_>, Vec<_>) = std::mem::take(&mut switchover.items)
            .into_iter()
            .partition(|item| item.completed_at_ms == 0 && !item.needs_user());
        switchover.items = others;
        switchover.planned_items.extend(planned);
    }

    let code = codes::switchover::ITEMS_OPEN.as_str();
    let names = name_list(switchover.items.iter().filter(|item| blocks_write_stop(item)));
    note(
        switchover,
        now,
        format!("{code} open before the write stop: {names}"),
    );
    if let Some(step) = current_step_mut(switchover) {
        step.set_state(State::NeedsUser);
        step.error = None;
        step.summary = format!("{code} items are open; do not stop writes yet");
    }
    true
}

/// Undoes [`hold`], except for the sub-step's state.
pub(super) fn undo_hold(switchover: &mut Switchover) {
    if std::mem::take(&mut switchover.awaits_items) {
        switchover.items.append(&mut switchover.planned_items);
        for step in switchover
            .steps
            .iter_mut()
            .filter(|step| step.kind() == Kind::WritesStopped)
        {
            step.summary.clear();
        }
    }
}

/// Begins `writes-stopped` once nothing holds it up. Part of the user's decision, so that whoever watches next is not asked again.
pub(super) fn release(record: &mut ProjectRecord, now: i64) {
    let is_clear = |switchover: &&mut Switchover| {
        switchover.awaits_items && switchover.state() == SwitchoverState::Running && !must_wait(switchover)
    };
    if let Some(switchover) = under_way_mut(record).filter(is_clear) {
        undo_hold(switchover);
        begin(record, now);
    }
}

/// A confirmation while items are awaited. With `set_read_only` it takes effect when they are decided.
pub(super) fn confirm(switchover: &mut Switchover, now: i64) {
    switchover.confirmed_at_ms = now.max(1);
    let message = if switchover.set_read_only {
        "the user confirmed writes-stopped, which follows when no item is open"
    } else {
        "the user confirmed that writes at the source have stopped, although items are open"
    };
    note(switchover, now, message);
}

pub(super) fn defer(switchover: &mut Switchover, now: i64, name: &str) -> CommandResult {
    let Some(item) = switchover
        .items
        .iter_mut()
        .find(|item| item.name == name && item.needs_user())
    else {
        return refuse(
            codes::api::NOT_FOUND,
            format!("{name:?} is not an item that waits for the user"),
        );
    };
    if !std::mem::replace(&mut item.deferred, true) {
        note(
            switchover,
            now,
            format!("{name} was deferred until writes have stopped"),
        );
    }
    Ok(0)
}

/// Repeats the last sub-step that reported items, whose causes the user may have removed.
pub(super) fn retry(record: &mut ProjectRecord, now: i64) {
    let Some(switchover) = under_way_mut(record) else {
        return;
    };
    undo_hold(switchover);
    withdraw_confirmation(switchover, now);

    let repeated = if verifies_changes(switchover) {
        Kind::Prepared
    } else {
        Kind::Precheck
    };
    for step in &mut switchover.steps {
        if step.kind() == repeated || step.kind() == Kind::WritesStopped {
            reopen(step);
        }
    }

    note(switchover, now, "the open items are tried again");
    end_workers(record);
}

/// Accepts the open schema differences once the user has stopped writes despite them, so that they do not prolong the
/// stop.
pub(super) fn accept_differences(switchover: &mut Switchover, now: i64) {
    let is_open = |item: &SwitchoverItem| item.schema_difference && blocks_write_stop(item);
    let names = name_list(switchover.items.iter().filter(|item| is_open(item)));
    for item in switchover.items.iter_mut().filter(|item| is_open(item)) {
        item.completed_at_ms = now.max(1);
    }
    if !names.is_empty() {
        note(switchover, now, format!("accepted by stopping writes: {names}"));
    }
}
