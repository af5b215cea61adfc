//! Decides whether a project accepts a recopy, repair or rebuild, and which component copies. It queries no database, so that
//! the command and the offered actions share it.

use std::collections::BTreeSet;

use oms_core::{Capabilities, Failure, TableName, codes};
use oms_meta::{CopyRefusal, MetaState, takes_table_requests};
use oms_plan::{NewTables, Operation, all_mappings, spec_of, steps_include};
use oms_proto::{
    meta::{ProjectRecord, Recopy},
    v1::{RecopyMode, StepKind},
};

use super::{create::capabilities, obstacle, public, refuse_link};

/// The component that copies.
#[derive(Debug, PartialEq)]
pub(super) enum CopyHost {
    /// Capture begins again, and full import copies all tables or none.
    Restart(Recopy),
    /// Full import copies some tables while no change is applied.
    FullImport,
    /// Incremental synchronization copies some tables while the others stream.
    IncrSync,
}

fn wrong_state(refusal: impl ToString) -> Failure {
    Failure::new(codes::api::WRONG_STATE, refusal.to_string())
}

/// Checks a request for these tables.
pub(super) fn check_copy(
    state: &MetaState,
    record: &ProjectRecord,
    mode: RecopyMode,
    named: &BTreeSet<TableName>,
) -> Result<CopyHost, Failure> {
    let host = copy_host(state, record, mode)?;
    if mode == RecopyMode::Rebuild
        && let Some(forward) = record.public.as_ref().and_then(|p| state.project(&p.reverse_of))
        && let Some(original) = all_mappings(forward)
            .into_iter()
            .find(|table| named.contains(&table.destination))
    {
        return Err(wrong_state(format!(
            "a rebuild would give {} the losses of its conversion; alter it by hand, and use `omsnode project recopy`",
            original.source
        )));
    }
    let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
    match (&host, named.is_empty()) {
        _ if mode == RecopyMode::Unspecified => {
            invalid("mode: tables, all, repair, rebuild, restart capture or resend")
        }
        (CopyHost::Restart(_), true) => Ok(host),
        (CopyHost::Restart(_), false) => invalid("tables: none are named when all are copied"),
        (_, true) => invalid("tables: name at least one"),
        (_, false) => match named.difference(&copyable(record, mode, named)).next() {
            Some(name) => Err(Failure::new(
                codes::api::NOT_FOUND,
                format!("{name} is not a table of this project; name it as the source does"),
            )),
            None => Ok(host),
        },
    }
}

/// The part of [`check_copy`] that does not depend on the tables.
pub(super) fn copy_host(
    state: &MetaState,
    record: &ProjectRecord,
    mode: RecopyMode,
) -> Result<CopyHost, Failure> {
    let (capture_only, resend) = (mode == RecopyMode::RestartCapture, mode == RecopyMode::Resend);
    if !capture_only {
        refuse_link(state, record)?;
    }
    let all = mode == RecopyMode::All || capture_only || resend;
    let recopy = Recopy {
        all,
        capture_only,
        resend,
        ..Default::default()
    };
    let by_import = state.recopy_obstacle(record, &recopy).map(wrong_state);
    if all {
        return by_import.map_or(Ok(CopyHost::Restart(recopy)), Err);
    }
    let (source, rebuilds) = (
        capabilities(state, &record.source_id),
        mode == RecopyMode::Rebuild,
    );
    let by_sync = match (
        state.table_copy_obstacle(record),
        obstacle(state, record, Operation::CopyTable),
    ) {
        (None | Some(CopyRefusal::NotSynchronizing), Some(route)) => Some(wrong_state(route)),
        (refusal, _) => refusal.map(wrong_state),
    };
    let host = match (
        by_sync,
        by_import.or_else(|| import_refusal(record, &source, mode)),
    ) {
        (Some(refusal), _) if rebuilds => return Err(refusal),
        (Some(_), Some(refusal)) => return Err(refusal),
        (Some(_), None) => CopyHost::FullImport,
        (None, None) if !rebuilds && !takes_table_requests(record) => CopyHost::FullImport,
        (None, _) => CopyHost::IncrSync,
    };
    refuse_partial_copy(record, &source, rebuilds || spec_of(record).publishes())?;
    Ok(host)
}

/// Why the source's changes cannot be applied over single tables that full import has copied later than the others.
fn import_refusal(record: &ProjectRecord, source: &Capabilities, mode: RecopyMode) -> Option<Failure> {
    let why = if !steps_include(record, StepKind::IncrTransfer) {
        return None;
    } else if source.net_changes {
        " while it is polled for changes"
    } else if source.as_of_reads {
        ", because rows are read as of the start of capture"
    } else if source.awaits_apply && mode != RecopyMode::Repair {
        " while it replicates, only repaired"
    } else {
        return None;
    };
    Some(needs_all(
        record,
        &format!("single tables of {} cannot be copied{why}", source.product),
    ))
}

/// The project's tables, and the tables and views that have a state.
pub(super) fn known_tables(record: &ProjectRecord) -> BTreeSet<TableName> {
    let states = record.public.iter().flat_map(|project| &project.table_states);
    let detached = states
        .filter_map(|status| status.table.as_ref())
        .map(|name| TableName::new(&name.database, &name.table));
    all_mappings(record)
        .into_iter()
        .map(|table| table.source)
        .chain(detached)
        .collect()
}

/// The tables that a request may name. A rebuild also creates the selected tables of a statement that stopped the project.
pub(crate) fn copyable(
    record: &ProjectRecord,
    mode: RecopyMode,
    named: &BTreeSet<TableName>,
) -> BTreeSet<TableName> {
    let (spec, known) = (spec_of(record), known_tables(record));
    let has_failed = record
        .public
        .as_ref()
        .is_some_and(|project| project.error.is_some());
    let new = NewTables::of(&spec)
        .ok()
        .filter(|_| mode == RecopyMode::Rebuild && spec.replicates_ddl() && has_failed);
    let is_new = |name: &TableName| new.as_ref().is_some_and(|new| new.destination(name).is_some());
    named
        .iter()
        .filter(|name| known.contains(name) || is_new(name))
        .cloned()
        .collect()
}

fn needs_all(record: &ProjectRecord, why: &str) -> Failure {
    let message = match spec_of(record).publishes() {
        true => format!("{why}; `omsnode project restart-capture PROJECT --resend` sends all rows again"),
        false => format!("{why}; `omsnode project recopy PROJECT --all` copies all"),
    };
    Failure::new(codes::api::WRONG_STATE, message)
}

/// Refuses to copy some tables after an error that this cannot fix.
fn refuse_partial_copy(record: &ProjectRecord, source: &Capabilities, rebuilds: bool) -> Result<(), Failure> {
    let error = public(record)?.error.map(|e| e.code).unwrap_or_default();
    let lost = [
        codes::src::LOG_PURGED,
        codes::src::SERVER_CHANGED,
        codes::src::LOG_DIVERGED,
        codes::src::REDEFINED,
        codes::src::DDL_NOT_LOGGED,
        codes::apply::POSITION_BEHIND_STORE,
        codes::hbase::PEER_LOST,
        codes::hbase::BULK_LOAD,
        codes::apply::DESTINATION_REWOUND,
    ];
    if lost.iter().any(|code| code.as_str() == error) {
        return Err(needs_all(
            record,
            &format!("after {error} changes of every table may be missing"),
        ));
    }
    if source.needs_slot
        && !rebuilds
        && !spec_of(record).replicates_ddl()
        && error == codes::apply::DDL_NOT_FOLLOWED.as_str()
    {
        return Err(needs_all(
            record,
            "the replication slot holds the former definition, which only `project rebuild` replaces",
        ));
    }
    Ok(())
}
