//! Selects the actions for a project that has not failed, but leaves tables out or has differences.

use oms_core::{ErrorCode, TableName, codes};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ObjectChangeState, ObjectName, Project, TableState, TableStatus},
};

use super::{
    action::Action,
    named_tables::{MAX_TABLES, differing, not_comparable, with_former_keys},
    stops::for_tables,
};

pub(super) fn candidates(record: &ProjectRecord, project: &Project) -> Vec<Action> {
    if let Some(addition) = project
        .changes
        .last()
        .filter(|c| c.state() == ObjectChangeState::Failed)
    {
        let not_empty = codes::import::DESTINATION_NOT_EMPTY.as_str();
        let error = addition.error.as_ref();
        let accepts_rows = error.is_some_and(|e| e.code == not_empty || e.message.contains(not_empty));
        return vec![Action::RetryAddition { accepts_rows }, Action::AbortAddition];
    }
    let mut actions = interrupted_tables(record, project);
    if project.table_states.is_empty() {
        actions.extend(for_tables(with_former_keys(record), &[Action::ReplaceTopics]));
    }
    let differs = project
        .verification
        .as_ref()
        .is_some_and(|result| !result.consistent);
    if differs && project.table_states.is_empty() {
        actions.extend(for_tables(not_comparable(record), &[Action::Rebuild]));
        actions.extend(for_tables(differing(record), &[Action::Repair]));
    }
    let stale = names(
        project
            .stale_topics
            .iter()
            .filter_map(|stale| stale.table.as_ref()),
    );
    if actions.is_empty() && project.table_states.is_empty() {
        actions = match project.spec.as_ref().is_some_and(|spec| spec.kafka.is_some()) {
            true => for_tables(stale, &[Action::Repair, Action::Rebuild]),
            false => for_tables(stale, &[Action::Rebuild]),
        };
    }
    actions.extend(for_tables(names(project.new_tables.iter()), &[Action::Add]));
    if differs && project.table_states.is_empty() {
        actions.push(Action::Verify);
    }
    actions
}

/// For the parked tables or, if there are none, the incomplete ones.
fn interrupted_tables(record: &ProjectRecord, project: &Project) -> Vec<Action> {
    let having = |state: TableState| -> Vec<&TableStatus> {
        project
            .table_states
            .iter()
            .filter(|status| status.state() == state)
            .collect()
    };
    let tables = |states: &[&TableStatus]| names(states.iter().filter_map(|status| status.table.as_ref()));
    let parked = having(TableState::Parked);
    if parked.is_empty() {
        return for_tables(
            tables(&having(TableState::Incomplete)),
            &[Action::Repair, Action::Rebuild],
        );
    }
    let all_have = |codes: &[ErrorCode]| {
        let has = |code: &str| codes.iter().any(|known| known.as_str() == code);
        parked
            .iter()
            .all(|status| status.error.as_ref().is_some_and(|e| has(&e.code)))
    };
    if all_have(&[codes::src::TABLE_MISSING]) {
        for_tables(tables(&parked), &[remove])
    } else if all_have(&[codes::apply::ROW_MISSING, codes::apply::ROW_EXISTS]) {
        for_tables(tables(&parked), &[Action::Repair, Action::Recopy, remove])
    } else if project.spec.as_ref().is_some_and(|spec| spec.publishes()) {
        // An option changes what consumers get, and alone leaves the tables parked.
        [
            for_tables(tables(&parked), &[Action::Rebuild]),
            super::streams::for_parked(project, &parked),
            for_tables(tables(&parked), &[remove]),
        ]
        .concat()
    } else {
        let mut actions = Vec::new();
        let with_own_rows = oms_plan::tables_with_own_rows(record);
        // A rebuild or a recopy would delete them.
        if tables(&parked).iter().any(|name| with_own_rows.contains(name)) {
            actions.push(Action::Repair(tables(&parked)));
        }
        actions.extend(for_tables(
            tables(&parked),
            &[Action::Rebuild, Action::Recopy, remove],
        ));
        actions
    }
}

fn remove(tables: Vec<TableName>) -> Action {
    Action::Remove {
        tables,
        resumes: false,
    }
}

fn names<'n>(tables: impl Iterator<Item = &'n ObjectName>) -> Vec<TableName> {
    tables
        .take(MAX_TABLES)
        .map(|name| TableName::new(&name.database, &name.table))
        .collect()
}
