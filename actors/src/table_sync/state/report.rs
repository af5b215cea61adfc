//! Describes the table states for the metadata.

use std::collections::BTreeSet;

use oms_core::{TableName, TableNameMapping};
use oms_meta::LISTED_TABLE_STATES;
use oms_plan::all_mappings;
use oms_proto::{
    meta::{ProjectRecord, ReportTableStates},
    v1::{ErrorInfo, ObjectName, TableState, TableStatus},
};

use super::{
    record::TableStateRecord,
    transitions::{CopyMode, DetachedTable, ParkCause, TablePhase},
};

/// Characters of a reason or an error in the metadata.
const REPORTED_CHARACTERS: usize = 600;

/// The report of a record.
pub(crate) fn state_report(record: &TableStateRecord, project: String, epoch: u64) -> ReportTableStates {
    let mut tables = statuses(record);
    let unlisted = tables.len().saturating_sub(LISTED_TABLE_STATES);
    tables.truncate(LISTED_TABLE_STATES);

    ReportTableStates {
        project,
        epoch,
        tables,
        unlisted: u32::try_from(unlisted).unwrap_or(u32::MAX),
        taken_request: record.last_request,
    }
}

/// Whether the project's record says what this report says.
pub(crate) fn is_known(report: &ReportTableStates, project: &ProjectRecord) -> bool {
    project.taken_table_request == report.taken_request
        && project
            .public
            .as_ref()
            .is_some_and(|public| public.table_states == report.tables)
}

/// The tables that have a state, and that the project's record does not list yet.
///
/// A table that the main stream applies is never new. If the record lacks it, replicated DDL has dropped or renamed it.
pub(crate) fn new_tables(record: &TableStateRecord, project: &ProjectRecord) -> Vec<TableNameMapping> {
    let listed: BTreeSet<TableName> = all_mappings(project)
        .into_iter()
        .map(|names| names.source)
        .collect();
    record
        .tables
        .iter()
        .filter(|(name, table)| !table.is_view && !table.is_streamed() && !listed.contains(name))
        .map(|(name, table)| TableNameMapping {
            source: name.clone(),
            destination: table.destination.clone(),
        })
        .collect()
}

/// One status for each table that is not simply streaming. Messages name the first table, which should be a cause: so errors
/// come first, and a table that is parked with its parent comes after that.
fn statuses(record: &TableStateRecord) -> Vec<TableStatus> {
    let mut detached = Vec::from_iter(&record.tables);
    detached.sort_by_key(|(_, table)| table.parked_parent().is_some());

    let mut statuses = Vec::new();
    for (name, table) in detached {
        statuses.push(detached_status(name, table));
    }
    for (name, (cause, since_ms)) in &record.incomplete {
        if !record.tables.contains_key(name) {
            statuses.push(error_status(name, TableState::Incomplete, cause, *since_ms));
        }
    }
    for name in record.altering.keys() {
        if !record.tables.contains_key(name) {
            statuses.push(altering_status(name));
        }
    }

    statuses.sort_by_key(|status| status.error.is_none());
    statuses
}

fn detached_status(name: &TableName, table: &DetachedTable) -> TableStatus {
    let state = match &table.phase {
        TablePhase::Queued | TablePhase::Waiting => TableState::Waiting,
        TablePhase::Preparing | TablePhase::Filling => TableState::Copying,
        TablePhase::CatchingUp => TableState::CatchingUp,
        TablePhase::Parked(cause) => return error_status(name, TableState::Parked, cause, table.since_ms),
    };
    TableStatus {
        needs_no_copy: table.mode == CopyMode::Changes && !table.is_added(),
        ..status(name, state, &table.reason, table.since_ms)
    }
}

fn altering_status(name: &TableName) -> TableStatus {
    let reason = "it is altered once its earlier changes are applied";
    TableStatus {
        needs_no_copy: true,
        ..status(name, TableState::CatchingUp, reason, 0)
    }
}

fn error_status(name: &TableName, state: TableState, cause: &ParkCause, since_ms: i64) -> TableStatus {
    let error = ErrorInfo {
        code: cause.code.clone(),
        message: shortened(&cause.message),
        failed_at_ms: since_ms,
        fields: None,
    };
    TableStatus {
        error: Some(
            error
                .with_fields(&cause.fields)
                .about_table(&name.database, &name.table),
        ),
        ..status(name, state, "", since_ms)
    }
}

fn status(name: &TableName, state: TableState, reason: &str, since_ms: i64) -> TableStatus {
    TableStatus {
        table: Some(ObjectName {
            database: name.database.clone(),
            table: name.table.clone(),
        }),
        state: state as i32,
        reason: shortened(reason),
        error: None,
        since_ms,
        needs_no_copy: false,
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(REPORTED_CHARACTERS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn waiting() -> DetachedTable {
        DetachedTable::waiting(name("destination"), CopyMode::Changes, String::new(), 0)
    }

    fn cause(parent: Option<&str>) -> ParkCause {
        ParkCause {
            code: String::new(),
            message: String::new(),
            fields: Box::default(),
            parent: parent.map(name),
            awaits_equality: false,
        }
    }

    fn report(record: &TableStateRecord) -> ReportTableStates {
        state_report(record, String::new(), 1)
    }

    #[test]
    fn the_table_that_is_the_cause_comes_first() {
        let mut record = TableStateRecord::default();
        record.tables.insert(name("a"), waiting());
        record
            .tables
            .insert(name("child"), waiting().parked(cause(Some("parent"))));
        record
            .tables
            .insert(name("parent"), waiting().parked(cause(None)));

        let tables = report(&record).tables;

        let names: Vec<String> = tables
            .into_iter()
            .map(|status| status.table.unwrap().table)
            .collect();
        assert_eq!(names, ["parent", "child", "a"]);
    }

    #[test]
    fn an_incomplete_table_that_waits_is_reported_once() {
        let mut record = TableStateRecord::default();
        record.incomplete.insert(name("a"), (cause(None), 0));
        record.incomplete.insert(name("b"), (cause(None), 0));
        record.tables.insert(name("a"), waiting());

        let states: Vec<TableState> = report(&record).tables.iter().map(TableStatus::state).collect();

        assert_eq!(states, [TableState::Incomplete, TableState::Waiting]);
    }

    #[test]
    fn a_table_that_was_renamed_while_queued_for_a_copy_is_not_listed_again() {
        let mut record = TableStateRecord::default();
        record.tables.insert(name("created"), waiting());
        record.tables.insert(name("renamed"), waiting().queued());

        let added = new_tables(&record, &ProjectRecord::default());

        let names: Vec<TableName> = added.into_iter().map(|table| table.source).collect();
        assert_eq!(names, [name("created")]);
    }

    #[test]
    fn tables_beyond_the_limit_are_only_counted() {
        let mut record = TableStateRecord::default();
        for number in 0..LISTED_TABLE_STATES + 2 {
            record.tables.insert(name(&number.to_string()), waiting());
        }

        let report = report(&record);

        assert_eq!(report.tables.len(), LISTED_TABLE_STATES);
        assert_eq!(report.unlisted, 2);
    }

    #[test]
    fn a_table_that_only_waits_needs_no_copy() {
        let mut record = TableStateRecord::default();
        record.tables.insert(name("a"), waiting());

        assert!(report(&record).tables[0].needs_no_copy);
    }
}
