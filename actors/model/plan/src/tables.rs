//! Derives table mappings, transforms and merged tables from a project's record.

use std::{collections::BTreeSet, sync::Arc};

use oms_charset::{Charsets, ServerCharsets};
use oms_core::{CapturedTables, Source, TableName, TableNameMapping};
use oms_proto::{
    meta::{ProjectRecord, QualifiedName, SelectedObject},
    v1::{ObjectKind, ObjectState},
};
use oms_transform::{FilterCounters, MergedSource, MergedTables, TableTransforms, TransformedSource};

use crate::{NewTables, spec_of, table_transforms};

/// Decodes text for row filters and verification, as the sinks do.
pub fn server_charsets() -> Arc<dyn Charsets> {
    Arc::new(ServerCharsets::default())
}

/// The source as far as the project has chosen rows, columns and changes of it; and what the choice leaves out, counted.
pub fn filtered(
    source: Arc<dyn Source>,
    project: &ProjectRecord,
) -> (Arc<dyn Source>, Option<Arc<FilterCounters>>) {
    let spec = project.public.as_ref().and_then(|p| p.spec.as_ref());
    let choice = spec
        .map(|spec| table_transforms(spec, &project.selection))
        .unwrap_or_default();

    filtered_by(source, choice)
}

/// As [`filtered`], for a caller that keeps only the project's transforms.
pub fn filtered_by(
    source: Arc<dyn Source>,
    choice: TableTransforms,
) -> (Arc<dyn Source>, Option<Arc<FilterCounters>>) {
    if choice.is_empty() {
        return (source, None);
    }
    let source = TransformedSource::new(source, choice);
    let left_out = source.left_out();
    (Arc::new(source), Some(left_out))
}

/// As [`filtered`], with the tables that the project merges as one.
pub fn transformed(
    source: Arc<dyn Source>,
    project: &ProjectRecord,
) -> (Arc<dyn Source>, Option<Arc<FilterCounters>>) {
    let (source, left_out) = filtered(source, project);
    let merged = merged(project);
    if merged.is_empty() {
        (source, left_out)
    } else {
        let source = MergedSource::new(source, merged).with_backfill(spec_of(project).replicates_ddl());
        (Arc::new(source), left_out)
    }
}

/// The tables of the project that become one at the destination.
pub fn merged(project: &ProjectRecord) -> MergedTables {
    let tables = all_mappings(project);
    MergedTables::of(tables.iter().map(|m| (&m.source, &m.destination)))
}

/// A recorded name.
pub fn table_name(name: &QualifiedName) -> TableName {
    TableName::new(&name.database, &name.table)
}

/// A name as it is recorded.
pub fn qualified_name(name: &TableName) -> QualifiedName {
    QualifiedName {
        database: name.database.clone(),
        table: name.table.clone(),
    }
}

/// A table as the selection records it.
pub fn selected_table(names: &TableNameMapping) -> SelectedObject {
    SelectedObject {
        source: Some(qualified_name(&names.source)),
        destination: Some(qualified_name(&names.destination)),
        view: false,
        gone: false,
    }
}

/// The project's tables, also those that are gone. Where it replicates DDL, also those that its rules select later.
pub fn captured_tables(project: &ProjectRecord) -> CapturedTables {
    let tables = project.selection.iter().filter(|o| !o.view);
    let named: BTreeSet<TableName> = tables.filter_map(|o| o.source.as_ref().map(table_name)).collect();
    let spec = project.public.as_ref().and_then(|p| p.spec.as_ref());
    let follows = spec.filter(|s| s.replicates_ddl());
    // Rules that cannot be read were refused with the spec.
    let Some(new) = follows.and_then(|spec| NewTables::of(spec).ok()) else {
        return CapturedTables::these(named);
    };
    let mut databases: BTreeSet<String> = new.databases(&[]).into_keys().collect();
    let has_patterns = new.has_database_patterns();
    databases.extend(named.iter().map(|table| table.database.clone()));
    // Views, too: a source that logs no DDL watches their definitions.
    let objects = project.selection.iter().filter_map(|o| o.source.as_ref());
    let named: BTreeSet<TableName> = objects.map(table_name).collect();
    let selects = move |table: &TableName| named.contains(table) || new.destination(table).is_some();
    CapturedTables::selected(databases, Arc::new(selects)).with_other_databases(has_patterns)
}

/// The tables whose rows move, as [`transformed`] shows them: of tables that become one the first, which stands for all.
pub fn mappings(project: &ProjectRecord) -> Vec<TableNameMapping> {
    let merged = merged(project);
    let mut tables = all_mappings(project);
    tables.retain(|m| !merged.is_hidden(&m.source));
    tables
}

/// The selection without views and without what the user removed.
pub fn all_mappings(project: &ProjectRecord) -> Vec<TableNameMapping> {
    let removed: BTreeSet<(&str, &str)> = project
        .objects
        .iter()
        .filter(|o| o.state() == ObjectState::Removed && o.kind() == ObjectKind::Table)
        .map(|o| (o.database.as_str(), o.table.as_str()))
        .collect();
    project
        .selection
        .iter()
        .filter(|o| !o.view && !o.gone)
        .filter_map(|o| Some((o.source.as_ref()?, o.destination.as_ref()?)))
        .filter(|(s, _)| !removed.contains(&(s.database.as_str(), s.table.as_str())))
        .map(|(s, d)| TableNameMapping {
            source: table_name(s),
            destination: table_name(d),
        })
        .collect()
}
