//! Loads the table schemas that DDL replication lacks from the source's catalog.

use std::collections::{BTreeMap, BTreeSet};

use oms_apply::EventSource;
use oms_connector::{SchemaChange, SchemaEffect, SourceDefinitions};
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
    history_state::HistoryState,
    parsed_ddl::ParsedDdl,
    selection::TakenNames,
    table_fallback::{SchemaChangeRefusal, TableFallback},
    verdict::DdlPlanner,
};

/// The statements since the start position that cannot be replayed, so that their tables must be rebuilt.
#[derive(Default)]
struct EarlyDdl {
    /// The failure with which the first of them would stop the project.
    stop: Option<Failure>,
    /// The position of the last of them.
    last: Option<Position>,
    /// The tables and views that they name.
    named: BTreeSet<TableName>,
    /// The named objects that may be gone.
    removed: BTreeSet<TableName>,
    /// The named objects that may be renamed, or have renamed columns.
    renamed: BTreeSet<TableName>,
    /// The named objects that are views.
    views: BTreeSet<TableName>,
    /// The tables of dropped databases.
    dropped: BTreeSet<TableName>,
}

/// Objects of an [`EarlyDdl`] that are handed over as one schema change.
struct ObjectGroup {
    objects: BTreeSet<TableName>,
    are_views: bool,
    /// As [`SchemaChangeRefusal::obstacle`].
    obstacle: Option<&'static str>,
}

impl EarlyDdl {
    /// Records the objects that a statement changes: those that it names, or else those of the `known` ones that it may change.
    ///
    /// # Errors
    /// The first statement's stop, if no such object is found.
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
        if are_views {
            self.views.extend(objects.iter().cloned());
        }
        if ddl.may_remove() {
            self.removed.extend(objects.iter().cloned());
        }
        if ddl.may_rename() {
            self.renamed.extend(objects.iter().cloned());
        }
        if ddl.drops_database() {
            self.dropped.extend(objects.iter().cloned());
        }
        self.named.extend(objects);

        self.stop.get_or_insert(stop);
        self.last = Some(ddl.logged.position);
        Ok(())
    }

    /// Schedules a rebuild of the objects or parks them, and returns them. The tables that were `born` meanwhile go
    /// with them, since one statement may name both kinds.
    async fn hand_over(
        mut self,
        deps: &DdlReplicatorDeps,
        present: &SchemaTracker,
        born: &mut BTreeSet<TableName>,
    ) -> Result<BTreeSet<TableName>, Failure> {
        let Some(stop) = self.stop.take() else {
            return Ok(self.named);
        };
        let Some(states) = &deps.table_states else {
            return Err(stop);
        };

        self.removed.extend(born.iter().cloned());
        self.named.append(born);
        self.named.retain(|name| present.online_base(name).is_none());

        for group in self.groups(present) {
            self.hand_over_group(group, &**states, &stop).await?;
        }
        Ok(self.named)
    }

    /// Splits the named objects into the tables of dropped databases, the other tables, and the views.
    fn groups(&self, present: &SchemaTracker) -> [ObjectGroup; 3] {
        let mut dropped = BTreeSet::new();
        let mut tables = BTreeSet::new();
        let mut views = BTreeSet::new();
        for name in &self.named {
            let is_view =
                present.table(name).is_none() && (self.views.contains(name) || present.has_view(name));
            if is_view {
                views.insert(name.clone());
            } else if self.dropped.contains(name) {
                dropped.insert(name.clone());
            } else {
                tables.insert(name.clone());
            }
        }

        [
            ObjectGroup {
                objects: dropped,
                are_views: false,
                obstacle: Some(SchemaChangeRefusal::DROPPED_DATABASE),
            },
            ObjectGroup {
                objects: tables,
                are_views: false,
                obstacle: None,
            },
            ObjectGroup {
                objects: views,
                are_views: true,
                obstacle: None,
            },
        ]
    }

    /// Schedules a rebuild of a group's objects or parks them. Fails with the code of `stop` if neither is allowed.
    async fn hand_over_group(
        &self,
        group: ObjectGroup,
        states: &dyn TableFallback,
        stop: &Failure,
    ) -> Result<(), Failure> {
        let ObjectGroup {
            mut objects,
            are_views,
            obstacle,
        } = group;
        let effect = if objects.is_disjoint(&self.removed) {
            SchemaEffect::Definition
        } else {
            SchemaEffect::Removal
        };
        // Many statements are one change here, so a rename counts only if the renamed table itself has a filter.
        let may_rename = !are_views && self.renamed.iter().any(|name| states.is_filtered(name));

        // A rebuild that was requested after the last statement covers them all.
        if obstacle.is_none()
            && !may_rename
            && let Some(last) = &self.last
        {
            objects.retain(|name| !states.is_rebuilt_after(name, last));
        }
        if objects.is_empty() {
            return Ok(());
        }

        let change = SchemaChange {
            backfills: false,
            effect,
            may_rename,
            objects,
            are_views,
            position: None,
            description: format!("DDL ran during the import, {}", stop.detail()),
        };
        let refusal = SchemaChangeRefusal {
            code: stop.code(),
            obstacle,
        };
        let Some(obstacle) = states.take_over(&change, refusal).await? else {
            return Ok(());
        };

        let names: Vec<String> = change.objects.iter().map(ToString::to_string).collect();
        let tables = oms_core::listed(&names);
        let message = format!("{tables}: {}; it is not rebuilt: {obstacle}", stop.detail());
        Err(Failure::new(stop.code(), message).with_fields_of(stop))
    }
}

/// Reads the definitions for the first time, and accounts for the DDL between `from` and the position at which they are read.
pub(super) async fn first(
    deps: &DdlReplicatorDeps,
    planner: &DdlPlanner,
    log: &dyn EventSource,
    from: &Position,
) -> Result<SchemaSnapshot, Failure> {
    let databases = deps.selection.source_databases(&*deps.ports).await?;
    let mut read = deps.ports.read_source(&databases, None).await?;

    // The definitions of these tables at `from` are known, so their statements are replayed like a new table's.
    let rewound = Box::pin(earlier_tables(
        deps,
        planner,
        &read.tracker,
        log,
        from,
        &read.read_at,
    ))
    .await?;

    // The statements about these tables, which were created after `from` or are rewound, are replayed.
    let mut born: BTreeSet<TableName> = rewound.keys().cloned().collect();
    let mut early = EarlyDdl::default();
    for_each_ddl(log, from, &read.read_at, |ddl| {
        if !planner.concerns(&read.tracker, &ddl) {
            return Ok(());
        }
        let Err(stop) = planner.before_reading(&read.tracker, &ddl, &mut born) else {
            return Ok(());
        };
        let known = deps.selection.named.keys().chain(&born);
        early.add(ParsedDdl::new(ddl, Some(&planner.facts)), known, stop)
    })
    .await?;

    // A rewound table is rebuilt only if one of the statements that cannot be replayed names it.
    born.retain(|name| !rewound.contains_key(name));
    let rebuilt = early.hand_over(deps, &read.tracker, &mut born).await?;
    born.extend(rewound.keys().filter(|name| !rebuilt.contains(name)).cloned());

    restore_earlier_definitions(&mut read.tracker, &born, &rewound)?;
    check_selected_are_readable(deps, &read)?;

    let mut excluded = unselected_tables(deps, &read, &rebuilt, &born)?;
    if let Some(states) = &deps.table_states {
        states.copy_missed(tables_at_start(&read.tracker, &born)).await?;
        excluded = &excluded - &states.detached();
    }

    Ok(SchemaSnapshot {
        born,
        excluded,
        ..SchemaSnapshot::new(read.tracker, read.read_at)
    })
}

/// Gives the `born` tables the definitions that they had at the start position, and forgets those that did not exist then.
fn restore_earlier_definitions(
    tracker: &mut SchemaTracker,
    born: &BTreeSet<TableName>,
    rewound: &BTreeMap<TableName, EarlierTable>,
) -> Result<(), Failure> {
    for name in born {
        match rewound.get(name) {
            Some(EarlierTable::Defined(table)) => tracker
                .load_table(&name.database, table)
                .and_then(|()| tracker.restore_generated_indexes(name))
                .map_err(|error| Failure::new(error.code(), error.to_string()))?,
            Some(EarlierTable::Absent) | None => tracker.forget(name),
        }
    }
    Ok(())
}

/// Fails if the definition of a selected table could not be parsed.
fn check_selected_are_readable(deps: &DdlReplicatorDeps, read: &SourceDefinitions) -> Result<(), Failure> {
    for (name, reason) in &read.unreadable {
        if deps.selection.named.contains_key(name) && !deps.selection.removed.contains(name) {
            let message = format!("{name}: {reason}");
            return Err(Failure::new(codes::schema::STATEMENT_NOT_UNDERSTOOD, message));
        }
    }
    Ok(())
}

/// The source's tables that the project does not replicate.
fn unselected_tables(
    deps: &DdlReplicatorDeps,
    read: &SourceDefinitions,
    rebuilt: &BTreeSet<TableName>,
    born: &BTreeSet<TableName>,
) -> Result<BTreeSet<TableName>, Failure> {
    // A group may have gained tables between the creation of this link and its start.
    let of_group = match &deps.group {
        Some(link) => link.sites.tables()?,
        None => BTreeSet::new(),
    };

    let readable = read.tracker.tables().map(|(name, _)| name);
    let unreadable = read.unreadable.iter().map(|(name, _)| name.clone());
    let mut tables: BTreeSet<TableName> = readable.chain(unreadable).collect();
    tables.retain(|name| {
        !deps.selection.named.contains_key(name)
            && !rebuilt.contains(name)
            && !born.contains(name)
            && !of_group.contains(name)
    });
    Ok(tables)
}

/// The tables whose statements are not replayed, without the work tables of online schema change tools.
fn tables_at_start(tracker: &SchemaTracker, born: &BTreeSet<TableName>) -> Vec<TableName> {
    tracker
        .tables()
        .map(|(name, _)| name)
        .filter(|name| !born.contains(name) && tracker.online_base(name).is_none())
        .collect()
}

/// Adds those of `tables` to the history that are selected, that it lacks and that the source still has.
///
/// # Errors
/// `OMS-SCHEMA-0004` for a definition that cannot be parsed, `OMS-SCHEMA-0010` for one that has changed since `from`.
pub(super) async fn complete(
    deps: &DdlReplicatorDeps,
    state: &mut HistoryState,
    tables: BTreeSet<TableName>,
    log: &dyn EventSource,
    from: &Position,
) -> Result<(), Failure> {
    state.snapshot.unknown.clear();

    let nothing = TakenNames::default();
    let mut lacking = BTreeSet::new();
    for name in tables {
        let is_selected = state
            .selection(&deps.selection, &nothing)
            .destination(&name)
            .is_some();
        if is_selected && state.tracker().table(&name).is_none() {
            lacking.insert(name);
        }
    }
    let lacking = deps.ports.existing(&lacking).await?;
    if lacking.is_empty() {
        return Ok(());
    }

    let read = deps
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
