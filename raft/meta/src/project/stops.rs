//! Records blockers that stop incremental synchronization, and the user decisions that resolve them.
//!
//! A decision applies only to what has stopped the project: a transaction is skipped, or a DDL statement confirmed, only if
//! it is the recorded blocker of a failed project. Only the present owner of incremental synchronization can report a
//! blocker. A skip, a confirmation and safe mode each expire the verification, because the two sides may differ afterwards.

use oms_proto::{
    meta::{Blocker, ChangeProject, ProjectChange, ProjectRecord, QualifiedName, ReportBlocker, Stops},
    v1::{Intervention, InterventionKind, Project, ProjectState},
};
use oms_types::{ComponentKind, codes};

use super::changes::{listed, quoted};
use crate::{
    project::bump,
    state::{CommandResult, MetaState, refuse},
};

/// The most interventions and decisions that are kept. The log has long passed older ones.
const MAX_KEPT_ENTRIES: usize = 1_000;

impl MetaState {
    pub(crate) fn report_blocker(&mut self, now: i64, command: &ReportBlocker) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        record
            .stops
            .get_or_insert_default()
            .blocker
            .clone_from(&command.blocker);
        bump(record, now)
    }
}

fn push_bounded<T>(list: &mut Vec<T>, item: T) {
    list.push(item);
    list.drain(..list.len().saturating_sub(MAX_KEPT_ENTRIES));
}

/// Notes what a user did, for `project show`.
pub(crate) fn note(project: &mut Project, kind: InterventionKind, description: String, now: i64) {
    let intervention = Intervention {
        kind: kind as i32,
        at_ms: now,
        description,
    };
    push_bounded(&mut project.interventions, intervention);
}

/// Records an intervention on these tables, if there are any.
pub(crate) fn note_tables(project: &mut Project, kind: InterventionKind, tables: &[QualifiedName], now: i64) {
    let names: Vec<String> = tables
        .iter()
        .map(|table| quoted(&table.database, &table.table))
        .collect();
    if !names.is_empty() {
        note(project, kind, listed(&names), now);
    }
}

/// Records the decision that comes with a resumption, if it has one. A refusal changes nothing.
pub(crate) fn decide(record: &mut ProjectRecord, command: &ChangeProject, now: i64) -> CommandResult {
    let decisions = [
        !command.safe_mode_until.is_empty(),
        command.skip_transaction != 0,
        command.ddl_applied,
        command.accept_destination,
    ];
    if decisions.into_iter().filter(|given| *given).count() > 1 {
        let message =
            "safe mode, a skipped transaction, applied DDL and an accepted destination exclude each other";
        return refuse(codes::api::INVALID_ARGUMENT, message);
    }

    if command.accept_destination {
        super::destination::accept(record)?;
    }
    let Some(project) = record.public.as_mut() else {
        return refuse(codes::api::INTERNAL, "the project's record is empty");
    };
    if !command.safe_mode_until.is_empty() {
        refuse_needless_safe_mode(project)?;
        project.safe_mode_until.clone_from(&command.safe_mode_until);
    }

    let blocker = record.stops.as_ref().and_then(|stops| stops.blocker.clone());
    let blocker = blocker.filter(|_| project.state() == ProjectState::Failed);
    if command.skip_transaction != 0 {
        skip_transaction(project, &mut record.stops, blocker, command.skip_transaction, now)?;
    } else if command.ddl_applied {
        confirm_ddl(project, &mut record.stops, blocker, now)?;
    }

    if let Some(stops) = &mut record.stops {
        // A DDL statement stays the blocker until it is confirmed, even if the next run fails before it reaches the statement.
        stops
            .blocker
            .take_if(|blocker| command.ddl_applied || blocker.transaction != 0);
    }
    Ok(0)
}

/// Records that a transaction is to be skipped, if it is the one that stops the project.
fn skip_transaction(
    project: &mut Project,
    stops: &mut Option<Stops>,
    blocker: Option<Blocker>,
    transaction: u64,
    now: i64,
) -> CommandResult {
    let blocker = match blocker {
        Some(blocker) if blocker.transaction == transaction => blocker,
        Some(other) if other.transaction != 0 => {
            let message = format!(
                "transaction {} stops the project; no other can be skipped",
                other.transaction
            );
            return refuse(codes::api::WRONG_STATE, message);
        }
        _ => {
            return refuse(
                codes::api::WRONG_STATE,
                "no transaction stops the project; resume without skipping",
            );
        }
    };

    push_bounded(&mut stops.get_or_insert_default().skipped, blocker.transaction);
    note(
        project,
        InterventionKind::TransactionSkipped,
        blocker.description,
        now,
    );
    Ok(0)
}

/// Records that the user has applied the DDL statement that stops the project.
fn confirm_ddl(
    project: &mut Project,
    stops: &mut Option<Stops>,
    blocker: Option<Blocker>,
    now: i64,
) -> CommandResult {
    let Some(mut blocker) = blocker.filter(|blocker| !blocker.position.is_empty()) else {
        let message = "no DDL statement stops the project with OMS-APPLY-0003; resume without confirming one";
        return refuse(codes::api::WRONG_STATE, message);
    };

    note(
        project,
        InterventionKind::DdlApplied,
        blocker.description.clone(),
        now,
    );
    blocker.changed = Vec::new();
    blocker.dropped = Vec::new();
    push_bounded(&mut stops.get_or_insert_default().applied_ddl, blocker);
    Ok(0)
}

/// Why the decision that comes with a resumption expires the verification, if it has one.
pub(crate) fn expiry_reason(command: &ChangeProject) -> Option<String> {
    if command.change() != ProjectChange::Resume {
        None
    } else if command.skip_transaction != 0 {
        Some(format!("transaction {} was skipped", command.skip_transaction))
    } else if command.ddl_applied {
        Some("a DDL statement was skipped as applied by hand".to_owned())
    } else {
        (!command.safe_mode_until.is_empty()).then(|| "a refused change was applied in safe mode".to_owned())
    }
}

/// Forgets what stopped the project: its tables change, and the next run finds out what stops it then.
pub(crate) fn forget_blocker(record: &mut ProjectRecord) {
    if let Some(stops) = &mut record.stops {
        stops.blocker = None;
    }
}

/// Safe mode hides what others wrote at the destination, so it is only for a project that has met such a row.
fn refuse_needless_safe_mode(project: &Project) -> CommandResult {
    let rules = project.spec.as_ref().and_then(|spec| spec.conflicts.as_ref());
    if rules.is_some_and(|rules| rules.tables.iter().any(|table| !table.counters.is_empty())) {
        let message = "safe mode would overwrite the increments of counter columns; correct the row at one site, and resume without it";
        return refuse(codes::api::WRONG_STATE, message);
    }

    let [missing, exists] = [codes::apply::ROW_MISSING, codes::apply::ROW_EXISTS].map(|code| code.as_str());
    if project
        .error
        .as_ref()
        .is_some_and(|error| error.code == missing || error.code == exists)
    {
        return Ok(0);
    }
    let message =
        format!("safe mode is for a project that has failed with {missing} or {exists}; resume without it");
    refuse(codes::api::WRONG_STATE, message)
}
