//! Reads from the source the definitions that DDL replication lacks.

use std::collections::BTreeSet;

use oms_apply::EventSource;
use oms_core::{Failure, Position, TableName, codes};
use oms_schema::DdlSelection as _;

use super::DdlReplicatorDeps;
use crate::components::definitions::{
    archive::SchemaSnapshot,
    backlog::DdlBacklog,
    baseline::{databases_of, for_each_ddl},
    followed::HistoryState,
    selection::TakenNames,
    verdict::DdlPlanner,
};

/// Reads the definitions for the first time.
pub(super) async fn first(
    parts: &DdlReplicatorDeps,
    judge: &DdlPlanner,
    log: &dyn EventSource,
    from: &Position,
) -> Result<SchemaSnapshot, Failure> {
    let databases: Vec<String> = parts.selection.databases.keys().cloned().collect();
    let mut read = parts.ports.read_source(&databases, None).await?;
    let mut born = BTreeSet::new();
    for_each_ddl(log, (from, &read.read_at), |ddl| {
        match judge.concerns(&read.tracker, &ddl) {
            true => judge.before_reading(&read.tracker, &ddl, &mut born),
            false => Ok(()),
        }
    })
    .await?;
    for name in &born {
        read.tracker.forget(name);
    }
    if let Some((name, reason)) = read
        .unreadable
        .iter()
        .find(|(name, _)| parts.selection.named.contains_key(name) && !parts.selection.removed.contains(name))
    {
        return Err(Failure::new(
            codes::schema::STATEMENT_NOT_UNDERSTOOD,
            format!("{name}: {reason}"),
        ));
    }
    let unselected = |name: &TableName| !parts.selection.named.contains_key(name);
    let excluded = read
        .tracker
        .tables()
        .map(|(name, _)| name)
        .chain(read.unreadable.iter().map(|(name, _)| name.clone()))
        .filter(unselected)
        .collect();
    Ok(SchemaSnapshot {
        born,
        excluded,
        ..SchemaSnapshot::new(read.tracker, read.read_at)
    })
}

/// Adds those of `tables` to the history that are selected, that it lacks and that the source still has.
///
/// # Errors
/// `OMS-SCHEMA-0004` for a definition that cannot be parsed, `OMS-SCHEMA-0010` for one that has changed since `from`.
pub(super) async fn complete(
    parts: &DdlReplicatorDeps,
    state: &mut HistoryState,
    tables: BTreeSet<TableName>,
    log: &dyn EventSource,
    from: &Position,
) -> Result<(), Failure> {
    state.snapshot.unknown.clear();
    let (mut lacking, nothing) = (BTreeSet::new(), TakenNames::default());
    for name in tables {
        let is_selected = state
            .selection(&parts.selection, &nothing)
            .destination(&name)
            .is_some();
        if is_selected && state.tracker().table(&name).is_none() && parts.ports.is_at_source(&name).await? {
            lacking.insert(name);
        }
    }
    if lacking.is_empty() {
        return Ok(());
    }
    let read = parts
        .ports
        .read_source(&databases_of(&lacking), Some(&lacking))
        .await?;
    if let Some((name, reason)) = read.unreadable.first() {
        let words = format!("{name}: {reason}; remove it from the project");
        return Err(Failure::new(codes::schema::STATEMENT_NOT_UNDERSTOOD, words));
    }
    let lacking = Vec::from_iter(lacking);
    let backlog = DdlBacklog::read(state, log, (from, &read.read_at), &lacking).await?;
    if let Some(refusal) = lacking.iter().find_map(|name| backlog.refusal(name)) {
        return Err(Failure::new(refusal.code, refusal.detail));
    }
    backlog.adopt(&mut state.snapshot.tracker, &read.tracker, &lacking);
    Ok(())
}
