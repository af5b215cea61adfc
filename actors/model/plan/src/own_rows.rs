//! Decides which tables may have rows that exist only at the destination. No repair deletes from them.

use std::collections::BTreeSet;

use oms_core::{TableName, TableSet};
use oms_proto::{
    meta::{ProjectRecord, SelectedObject},
    v1::{LostChanges, ProjectSpec},
};
use oms_transform::ChangeKinds;

use crate::{
    all_mappings, selection::transforms::project_kinds, spec_of, support::ignores_existing_rows, table_name,
    transforms,
};

/// The tables with rows of their own, by their names at the source: archives, and tables whose earlier rows were kept.
pub fn tables_with_own_rows(record: &ProjectRecord) -> BTreeSet<TableName> {
    let spec = spec_of(record);
    if spec.publishes() {
        return BTreeSet::new();
    }
    // `reconcile` is the user's word that the destination has no rows of its own.
    let reconciles = spec
        .incremental
        .is_some_and(|i| i.lost_changes() == LostChanges::Reconcile);
    let all_have = ignores_existing_rows(&spec) || (record.existing_rows_accepted && !reconciles);
    let (tables, transforms) = (all_mappings(record), transforms(&spec, &record.selection));
    // Merged tables share their destination.
    let archives: BTreeSet<&TableName> = tables
        .iter()
        .filter(|table| transforms.get(&table.source).is_some_and(|t| !t.changes.delete))
        .map(|table| &table.destination)
        .collect();
    tables
        .iter()
        .filter(|table| all_have || archives.contains(&table.destination))
        .map(|table| table.source.clone())
        .collect()
}

/// The tables whose `dml` leaves out updates or deletes, so that their rows keep unique values which the source uses again.
#[derive(Debug)]
pub struct KeptRowTables {
    /// By their names at the source.
    pub at_source: TableSet,
    /// By their names at the destination.
    pub at_destination: TableSet,
}

/// The project's tables of that kind, with those that DDL replication adds later.
pub fn tables_with_kept_rows(spec: &ProjectSpec, selection: &[SelectedObject]) -> KeptRowTables {
    let keeps_rows = |changes: ChangeKinds| !(changes.update && changes.delete);
    let transforms = transforms(spec, selection);

    let mut at_source = Vec::new();
    let mut at_destination = Vec::new();
    for object in selection.iter().filter(|object| !object.view) {
        let (Some(source), Some(destination)) = (&object.source, &object.destination) else {
            continue;
        };
        let is_member = transforms
            .get(&table_name(source))
            .is_some_and(|table| keeps_rows(table.changes));
        at_source.push((table_name(source), is_member));
        at_destination.push((table_name(destination), is_member));
    }

    let has_later_tables = keeps_rows(project_kinds(spec));
    KeptRowTables {
        at_source: TableSet::new(at_source, has_later_tables),
        at_destination: TableSet::new(at_destination, has_later_tables),
    }
}

/// The tables that wait for incremental synchronization to take the request for their copy.
pub fn requested_tables(project: &ProjectRecord) -> BTreeSet<TableName> {
    let pending = project
        .table_requests
        .iter()
        .filter(|request| request.number > project.taken_table_request);
    pending
        .flat_map(|r| [&r.rebuilt, &r.emptied, &r.added])
        .flatten()
        .map(table_name)
        .collect()
}
