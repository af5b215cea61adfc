//! Decides which tables may have rows that exist only at the destination. No repair deletes from them.

use std::collections::BTreeSet;

use oms_core::TableName;
use oms_proto::{meta::ProjectRecord, v1::LostChanges};

use crate::{all_mappings, spec_of, support::ignores_existing_rows, table_name, transforms};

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
