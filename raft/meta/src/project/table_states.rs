//! Requests to copy single tables while the others keep streaming, and the lists of new and non-streaming tables. The
//! states themselves are kept at the destination: see `node/docs/design/table-states.md`.

use std::collections::BTreeSet;

use oms_proto::{
    meta::{
        ProjectChange, ProjectRecord, ReportNewTables, ReportTableStates, RequestTableCopy, TableRequest,
    },
    v1::{InterventionKind, ObjectName, Project, TableState, TableStatus},
};
use oms_types::{ComponentKind, codes};

use super::{
    changes::{listed, quoted},
    recopy, stops, verification,
};
use crate::{
    project::{bump, resume},
    state::{CommandResult, MetaState, refuse},
};

/// The most tables that a project lists.
pub const LISTED_TABLE_STATES: usize = 1_000;

/// The most requests that are kept, unless they have not been taken.
const KEPT_REQUESTS: usize = 32;

/// Names the tables that are not streaming, if there are any.
pub fn not_streaming(project: &Project) -> Option<String> {
    let describe = |status: &TableStatus| {
        let name = status.table.clone().unwrap_or_default();
        let state = status.state().name().to_lowercase().replace('_', " ");
        format!("{} is {state}", quoted(&name.database, &name.table))
    };
    let tables: Vec<String> = project.table_states.iter().map(describe).collect();
    (!tables.is_empty()).then(|| listed(&tables))
}

/// Whether the project is past its import, so that incremental synchronization does the copies.
pub fn takes_table_requests(record: &ProjectRecord) -> bool {
    let has_applied = record.components.iter().any(|component| {
        let facts = component.facts.as_ref();
        component.kind == ComponentKind::IncrSync.as_str()
            && facts.is_some_and(|facts| !facts.applied.is_empty())
    });
    has_applied && recopy::unfinished(record).is_none()
}

impl MetaState {
    pub(crate) fn request_table_copy(&mut self, now: i64, command: &RequestTableCopy) -> CommandResult {
        if command.import_epoch != 0 {
            let record =
                self.owned_project(&command.project, ComponentKind::FullImport, command.import_epoch)?;
            add_request(record, command.request.clone().unwrap_or_default(), now);
            return bump(record, now);
        }

        let record = self.existing_project(&command.project)?;
        if let Some(obstacle) = self.table_copy_obstacle(record) {
            return refuse(codes::api::WRONG_STATE, obstacle.to_string());
        }
        let mut pending = record.table_requests.iter();
        if record.table_requests.len() >= KEPT_REQUESTS
            && pending.all(|request| request.number > record.taken_table_request)
        {
            let message = "earlier requests have not been taken; see why in `omsnode project show`";
            return refuse(codes::api::WRONG_STATE, message);
        }

        let request = command.request.clone().unwrap_or_default();
        if request.emptied.is_empty() && request.repaired.is_empty() && request.rebuilt.is_empty() {
            return refuse(codes::api::INVALID_ARGUMENT, "name the tables");
        }

        let record = self.existing_project_mut(&command.project)?;
        if let Some(project) = record.public.as_mut() {
            // Resuming after one error would accept the existing rows of all tables.
            project.error = None;
            stops::note_tables(project, InterventionKind::Recopy, &request.emptied, now);
            stops::note_tables(project, InterventionKind::Repair, &request.repaired, now);
            stops::note_tables(project, InterventionKind::Rebuild, &request.rebuilt, now);
        }
        resume(record);
        verification::reset(record);
        record.verified_tables.clear();
        stops::forget_blocker(record);

        add_request(record, request, now);
        let version = bump(record, now);
        self.follow_parent(now, &command.project, ProjectChange::Resume, false);
        version
    }

    pub(crate) fn report_table_states(&mut self, now: i64, command: &ReportTableStates) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        let before = left_out(record);

        record.taken_table_request = command.taken_request;
        if let Some(project) = record.public.as_mut() {
            project.table_states = command.tables.iter().take(LISTED_TABLE_STATES).cloned().collect();
            project.unlisted_table_states = command.unlisted;
        }
        list_requested(record, now);

        let after = left_out(record);
        let version = bump(record, now);
        // Also when a table joins: a run that began before has an outdated list of tables.
        if let Some((database, table, _)) = before.symmetric_difference(&after).next() {
            let reason = format!("replication of {} was interrupted", quoted(database, table));
            self.expire_by_table(now, &command.project, &reason);
        }
        version
    }

    pub(crate) fn report_new_tables(&mut self, now: i64, command: &ReportNewTables) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        if let Some(project) = record.public.as_mut() {
            project.new_tables = command.tables.iter().take(LISTED_TABLE_STATES).cloned().collect();
        }
        bump(record, now)
    }
}

/// Numbers a request, and puts it after the others.
pub(crate) fn add_request(record: &mut ProjectRecord, request: TableRequest, now: i64) {
    let last = record.table_requests.last().map_or(0, |request| request.number);
    let after = last.max(record.taken_table_request).saturating_add(1);
    record.table_requests.push(TableRequest {
        number: u64::try_from(now).unwrap_or_default().max(after),
        ..request
    });

    let taken = record
        .table_requests
        .iter()
        .filter(|request| request.number <= record.taken_table_request);
    let excess = record
        .table_requests
        .len()
        .saturating_sub(KEPT_REQUESTS)
        .min(taken.count());
    record.table_requests.drain(..excess);

    list_requested(record, now);
}

/// The listed tables, each with whether it has an error.
fn left_out(record: &ProjectRecord) -> BTreeSet<(String, String, bool)> {
    let states = record.public.iter().flat_map(|project| &project.table_states);
    let key = |status: &TableStatus| {
        let name = status.table.clone().unwrap_or_default();
        (name.database, name.table, status.error.is_some())
    };
    states.filter(|status| !status.needs_no_copy).map(key).collect()
}

/// Lists the tables of requests that are not taken yet as waiting, so that nothing counts them as streaming meanwhile.
fn list_requested(record: &mut ProjectRecord, now: i64) {
    let Some(project) = record.public.as_mut() else {
        return;
    };
    let pending = record
        .table_requests
        .iter()
        .filter(|request| request.number > record.taken_table_request);

    for name in pending
        .flat_map(|request| {
            [
                &request.emptied,
                &request.repaired,
                &request.rebuilt,
                &request.added,
            ]
        })
        .flatten()
    {
        let table = Some(ObjectName {
            database: name.database.clone(),
            table: name.table.clone(),
        });
        project.table_states.retain(|status| status.table != table);
        if project.table_states.len() < LISTED_TABLE_STATES {
            project.table_states.push(TableStatus {
                table,
                state: TableState::Waiting as i32,
                reason: "requested".to_owned(),
                since_ms: now,
                ..TableStatus::default()
            });
        }
    }
}
