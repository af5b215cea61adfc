//! Loads the table schemas that DDL replication lacks from the source's catalog.

use std::collections::BTreeSet;

use oms_apply::EventSource;
use oms_connector::{SchemaChange, SchemaEffect};
use oms_core::{Failure, Position, TableName, codes};
use oms_schema::{DdlSelection as _, DdlStatement, SchemaTracker};

use super::{
    DdlReplicatorDeps,
    rewind::{EarlierTable, earlier_tables},
};
use crate::definitions::{
    archive::SchemaSnapshot,
    backlog::DdlBacklog,
    baseline::{databases_of, for_each_ddl},
    followed::HistoryState,
    parsed_ddl::ParsedDdl,
    selection::TakenNames,
    table_fallback::SchemaChangeRefusal,
    verdict::DdlPlanner,
};

/// The statements since the start position that cannot be replayed, so that their tables must be rebuilt.
#[derive(Default)]
struct EarlyDdl {
    /// The stop at the first of them.
    stop: Option<Failure>,
    /// The position of the last of them.
    last: Option<Position>,
    /// The tables and views that they name, and those of them that may be gone, or renamed in whole or in part.
    named: BTreeSet<TableName>,
    removed: BTreeSet<TableName>,
    renamed: BTreeSet<TableName>,
    views: BTreeSet<TableName>,
    /// The tables of dropped databases.
    dropped: BTreeSet<TableName>,
}

impl EarlyDdl {
    /// Gives the stop back unless it is known which tables or views the statement changes, among the `known` ones or by name.
    fn add<'k>(
        &mut self,
        ddl: ParsedDdl,
        known: impl Iterator<Item = &'k TableName>,
        stop: Failure,
    ) -> Result<(), Failure> {
        let objects = ddl.changed_objects(known).unwrap_or_default();
        if objects.is_empty() {
            return Err(self.stop.take().unwrap_or(stop));
        }
        let are_views = matches!(
            ddl.statement,
            Some(DdlStatement::CreateView(_) | DdlStatement::DropView { .. })
        );
        for name in &objects {
            self.named.insert(name.clone());
            self.removed.extend(ddl.may_remove().then(|| name.clone()));
            self.renamed.extend(ddl.may_rename().then(|| name.clone()));
            self.views.extend(are_views.then(|| name.clone()));
            self.dropped.extend(ddl.drops_database().then(|| name.clone()));
        }
        self.stop.get_or_insert(stop);
        self.last = Some(ddl.logged.position);
        Ok(())
    }

    /// Schedules a rebuild of the objects or parks them, and returns them. The tables that were `born` meanwhile go
    /// with them, since one statement may name both kinds.
    async fn hand_over(
        mut self,
        parts: &DdlReplicatorDeps,
        present: &SchemaTracker,
        born: &mut BTreeSet<TableName>,
    ) -> Result<BTreeSet<TableName>, Failure> {
        let Some(stop) = self.stop else {
            return Ok(self.named);
        };
        let Some(states) = &parts.table_states else {
            return Err(stop);
        };
        self.removed.extend(born.iter().cloned());
        self.named.append(born);
        self.named.retain(|name| present.online_base(name).is_none());
        let is_view = |name: &TableName| {
            present.table(name).is_none() && (self.views.contains(name) || present.has_view(name))
        };
        let (views, tables): (BTreeSet<_>, BTreeSet<_>) = self.named.iter().cloned().partition(is_view);
        let (dropped, tables): (BTreeSet<_>, BTreeSet<_>) =
            tables.into_iter().partition(|name| self.dropped.contains(name));
        for (objects, are_views, obstacle) in [
            (dropped, false, Some(SchemaChangeRefusal::DROPPED_DATABASE)),
            (tables, false, None),
            (views, true, None),
        ] {
            let mut change = SchemaChange {
                backfills: false,
                effect: match objects.is_disjoint(&self.removed) {
                    true => SchemaEffect::Definition,
                    false => SchemaEffect::Removal,
                },
                // Many statements are one change here. One that renames another table does not get past a filter.
                may_rename: !are_views && self.renamed.iter().any(|name| states.is_filtered(name)),
                objects,
                are_views,
                position: None,
                description: format!("DDL ran during the import, {}", stop.detail()),
            };
            let refusal = SchemaChangeRefusal {
                code: stop.code(),
                obstacle,
            };
            if obstacle.is_none() && !change.may_rename {
                change.objects.retain(|name| {
                    !self
                        .last
                        .as_ref()
                        .is_some_and(|last| states.is_rebuilt_after(name, last))
                });
            }
            if change.objects.is_empty() {
                continue;
            }
            if let Some(obstacle) = states.take_over(&change, refusal).await? {
                let tables =
                    oms_core::listed(&change.objects.iter().map(ToString::to_string).collect::<Vec<_>>());
                let message = format!("{tables}: {}; it is not rebuilt: {obstacle}", stop.detail());
                return Err(Failure::new(stop.code(), message).with_fields_of(&stop));
            }
        }
        Ok(self.named)
    }
}

/// Reads the definitions for the first time.
pub(super) async fn first(
    parts: &DdlReplicatorDeps,
    judge: &DdlPlanner,
    log: &dyn EventSource,
    from: &Position,
) -> Result<SchemaSnapshot, Failure> {
    let databases = parts.selection.source_databases(&*parts.ports).await?;
    let mut read = parts.ports.read_source(&databases, None).await?;
    // The statements of these tables are replayed like a new table's.
    let rewound = Box::pin(earlier_tables(
        parts,
        judge,
        &read.tracker,
        log,
        from,
        &read.read_at,
    ))
    .await?;
    let mut born: BTreeSet<TableName> = rewound.keys().cloned().collect();
    let mut early = EarlyDdl::default();
    for_each_ddl(log, from, &read.read_at, |ddl| {
        match judge.concerns(&read.tracker, &ddl) {
            true => judge
                .before_reading(&read.tracker, &ddl, &mut born)
                .or_else(|failure| {
                    let known = parts.selection.named.keys().chain(&born);
                    early.add(ParsedDdl::new(ddl, Some(&judge.facts)), known, failure)
                }),
            false => Ok(()),
        }
    })
    .await?;
    born.retain(|name| !rewound.contains_key(name));
    let rebuilt = early.hand_over(parts, &read.tracker, &mut born).await?;
    born.extend(rewound.keys().filter(|name| !rebuilt.contains(name)).cloned());
    for name in &born {
        match rewound.get(name) {
            Some(EarlierTable::Defined(table)) => read
                .tracker
                .load_table(&name.database, table)
                .and_then(|()| read.tracker.restore_generated_indexes(name))
                .map_err(|error| Failure::new(error.code(), error.to_string()))?,
            Some(EarlierTable::Absent) | None => read.tracker.forget(name),
        }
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
    // A group may have gained tables between the creation of this link and its start.
    let gained = match &parts.group {
        Some(link) => link.sites.tables()?,
        None => BTreeSet::new(),
    };
    let unselected = |name: &TableName| {
        !parts.selection.named.contains_key(name)
            && !rebuilt.contains(name)
            && !born.contains(name)
            && !gained.contains(name)
    };
    let mut excluded: BTreeSet<TableName> = read
        .tracker
        .tables()
        .map(|(name, _)| name)
        .chain(read.unreadable.iter().map(|(name, _)| name.clone()))
        .filter(unselected)
        .collect();
    if let Some(states) = &parts.table_states {
        let tables = read
            .tracker
            .tables()
            .map(|(name, _)| name)
            .filter(|name| !born.contains(name) && read.tracker.online_base(name).is_none());
        states.copy_missed(tables.collect()).await?;
        excluded = &excluded - &states.detached();
    }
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
        if is_selected && state.tracker().table(&name).is_none() {
            lacking.insert(name);
        }
    }
    let lacking = parts.ports.existing(&lacking).await?;
    if lacking.is_empty() {
        return Ok(());
    }
    let read = parts
        .ports
        .read_source(&databases_of(&lacking), Some(&lacking))
        .await?;
    if let Some((name, reason)) = read.unreadable.first() {
        let message = format!("{name}: {reason}; remove it from the project");
        return Err(Failure::new(codes::schema::STATEMENT_NOT_UNDERSTOOD, message));
    }
    let lacking = Vec::from_iter(lacking);
    let backlog = DdlBacklog::read(state, log, from, &read.read_at, &lacking).await?;
    if let Some(refusal) = lacking.iter().find_map(|name| backlog.refusal(name)) {
        return Err(Failure::new(refusal.code, refusal.detail));
    }
    backlog.adopt(&mut state.snapshot.tracker, &read.tracker, &lacking);
    Ok(())
}
