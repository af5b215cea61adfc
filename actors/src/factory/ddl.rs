//! Builds a project's DDL replication settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_connector::DataSource;
use oms_core::{Failure, Source, TableName, codes};
use oms_plan::{
    NewTables, ProjectPlan, ProjectRole, options::schema::convert_options, table_name, table_transforms,
};
use oms_proto::{
    meta::{ProjectRecord, QualifiedName},
    v1::{ObjectKind, ObjectState, ProjectSpec},
};

use crate::definitions::{
    DdlDecision, FollowedSelection, NewDatabases,
    settings::{DdlReplicationSettings, StartRows},
};

/// Builds a project's DDL replication settings.
pub(super) fn follow_settings(
    project: &ProjectRecord,
    spec: &ProjectSpec,
    plan: &ProjectPlan,
    source: &DataSource,
    destination: &DataSource,
    log: Arc<dyn Source>,
) -> Result<DdlReplicationSettings, Failure> {
    let named: BTreeMap<TableName, TableName> = project
        .selection
        .iter()
        .filter_map(|o| {
            Some((
                table_name(o.source.as_ref()?),
                table_name(o.destination.as_ref()?),
            ))
        })
        .collect();
    let removed: BTreeSet<TableName> = project
        .objects
        .iter()
        .filter(|o| {
            o.state() == ObjectState::Removed && matches!(o.kind(), ObjectKind::Table | ObjectKind::View)
        })
        .map(|o| {
            table_name(&QualifiedName {
                database: o.database.clone(),
                table: o.table.clone(),
            })
        })
        .collect();
    let joined = super::history::joined_tables(project)?;
    let new = NewTables::of(spec)?;
    let mut databases: BTreeMap<String, String> = new.databases(&[]);
    let (new, is_system) = (Arc::new(new), source.capabilities().is_system_database);
    let patterns = new.clone();
    // Tables created later belong to the project that the objects are added to.
    let is_sub_project = plan.role == ProjectRole::Addition;
    for (from, to) in &named {
        databases.insert(from.database.clone(), to.database.clone());
    }
    let decisions = project.ddl_decisions.iter().map(|d| DdlDecision {
        number: d.number,
        decided_at_ms: d.decided_at_ms,
        statements: d.statements.clone(),
    });
    let mut options = convert_options(spec, &project.selection);
    for (from, to) in &databases {
        options
            .renames
            .databases
            .entry(from.clone())
            .or_insert_with(|| to.clone());
    }
    let ports = source
        .as_source()?
        .ddl_ports(destination, log, options)
        .ok_or_else(|| {
            let (from, to) = (source.capabilities().product, destination.capabilities().product);
            let detail = format!(
                "incremental.ddl: DDL cannot be replicated from {from} to {to}; make the project with `stop`"
            );
            Failure::new(codes::api::INVALID_ARGUMENT, detail)
        })?;
    Ok(DdlReplicationSettings {
        ports,
        merged: None,
        selection: FollowedSelection {
            named,
            removed,
            joined,
            new_databases: new.has_database_patterns().then(|| -> NewDatabases {
                Arc::new(move |name| patterns.database(name).filter(|_| !is_system(name)))
            }),
            new_tables: Arc::new(move |table| {
                new.destination(table)
                    .filter(|_| !is_sub_project && !is_system(&table.database))
            }),
            databases,
            merges: spec.merge_tables,
            is_reverse: project.public.as_ref().is_some_and(|p| !p.reverse_of.is_empty()),
            choices: table_transforms(spec, &project.selection),
        },
        decisions: decisions.collect(),
        start_rows: match plan.role {
            ProjectRole::Link => StartRows::Unknown,
            _ if plan.imports => StartRows::Imported(
                plan.positions
                    .snapshots
                    .iter()
                    .map(|(name, _)| name.clone())
                    .collect(),
            ),
            _ => StartRows::AtStart,
        },
        group: None,
    })
}
