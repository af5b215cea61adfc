//! Finds the triggers, stored routines and events of the migrated objects, and plans the switchover of each. Read-only.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_mysql_family::catalog::{ProgramDefinition, StoredProgram};
use oms_plan::{ItemKind, items, transforms};
use oms_proto::{
    meta::QualifiedName,
    v1::{SavedProgram, SwitchoverItem},
};
use oms_schema::NameMapping;

use super::{SwitchoverServers, behaviour, conversion_triggers};
use crate::{
    routines::{
        RenderedRoutine, RoutineTarget, SCRATCH, absent_name, constructs::Construct, is_same, render,
    },
    server::ServerSession,
};

/// The switchover plan for one trigger, stored routine or event.
pub(crate) struct PlannedRoutine {
    /// The name of its item.
    pub(super) name: String,
    /// The definition to create: the source's, or the one that the destination had before it was switched away from.
    pub(crate) program: ProgramDefinition,
    /// The routine's database at the destination.
    pub(crate) database: String,
    /// How the routine is created, or why only the user can.
    pub(crate) rendered: Result<RenderedRoutine, String>,
    /// For a trigger or an event: what is needed to take it out of the way at the source.
    pub(super) saved: Option<SavedProgram>,
}

impl PlannedRoutine {
    /// How other routines call this function or procedure.
    pub(crate) fn as_callee(&self) -> Option<Construct> {
        let name = self.program.name.to_lowercase();
        match self.program.kind.as_str() {
            "function" => Some(Construct::Function(name)),
            "procedure" => Some(Construct::Procedure(name)),
            _ => None,
        }
    }

    /// The switchover item that leaves this routine to the user.
    pub(super) fn manual_item(&self, error: String) -> SwitchoverItem {
        let (kind, name) = (&self.program.kind, &self.program.name);
        let mut what =
            format!("create the {kind} `{name}` at the destination, if applications need it there");
        if self.saved.as_ref().is_some_and(|s| s.enabled) {
            what.push_str(", and enable it when the switchover is done");
        }
        let statements = match &self.rendered {
            Ok(rendered) => [rendered.session.clone(), vec![rendered.statement(None)]].concat(),
            Err(_) if self.program.statement.is_empty() => Vec::new(),
            Err(_) => vec![self.program.statement.clone()],
        };
        SwitchoverItem {
            program: self.saved.clone(),
            ..items::left(self.name.clone(), what, &statements, error)
        }
    }
}

/// The destination names of the project's databases, tables and views.
pub(super) fn renames(ends: &SwitchoverServers, destination: &ServerSession) -> NameMapping {
    let name = |n: &QualifiedName| TableName::new(&n.database, &n.table);
    let views = ends.record.selection.iter().filter(|o| o.view && !o.gone);
    let mut tables = ends.all_tables();
    tables.extend(views.filter_map(|o| Some((name(o.source.as_ref()?), name(o.destination.as_ref()?)))));
    // Where the tables of a database go to several, its routines go with the first.
    let databases = tables
        .iter()
        .rev()
        .map(|(s, d)| (s.database.clone(), d.database.clone()));
    NameMapping {
        databases: databases.collect(),
        tables: tables.into_iter().collect(),
        lower_case: destination.info.lower_case_table_names == 1,
    }
}

async fn target(
    ends: &SwitchoverServers,
    renames: &NameMapping,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<RoutineTarget, Failure> {
    let collations = destination.collations().await?;
    let mut target = RoutineTarget::new(renames, &source.info, &destination.info, collations);
    let spec = ends.record.public.as_ref().and_then(|p| p.spec.as_ref());
    for (table, shape) in spec
        .map(|s| transforms(s, &ends.record.selection))
        .unwrap_or_default()
    {
        let mut changed = shape.omitted;
        changed.extend(shape.renamed.into_iter().map(|(from, _)| from));
        if !shape.columns.is_empty() {
            let loaded = source.catalog().load_tables(std::slice::from_ref(&table)).await?;
            let all = loaded.iter().flat_map(|t| &t.columns).map(|c| c.name.to_string());
            changed
                .extend(all.filter(|c| !shape.columns.iter().any(|chosen| chosen.eq_ignore_ascii_case(c))));
        }
        target
            .changed_columns
            .extend(changed.into_iter().map(|c| (table.clone(), c)));
    }
    let there = destination.catalog().databases().await?;
    for database in source.catalog().databases().await? {
        let name = database.name;
        if renames.databases.contains_key(&name) {
            let there = destination.catalog().objects(&renames.database(&name)).await?;
            let there: BTreeSet<String> = there.iter().map(|o| o.name.table.to_lowercase()).collect();
            for object in source.catalog().objects(&name).await? {
                let table = &object.name.table;
                if target.table(&name, table).is_none() && !there.contains(&table.to_lowercase()) {
                    target.absent.push(object.name);
                }
            }
        } else if !database.system && !there.iter().any(|d| d.name.eq_ignore_ascii_case(&name)) {
            target.absent.push(TableName::new(name, ""));
        }
    }
    Ok(target)
}

/// The routines, in the order in which they are created.
pub(crate) async fn programs(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<Vec<PlannedRoutine>, Failure> {
    let renames = renames(ends, destination);
    let mut found = Vec::new();
    for database in renames.databases.keys() {
        found.push((database, source.catalog().programs(database).await?));
    }
    found.retain(|(_, programs)| !programs.is_empty());
    if found.is_empty() {
        return in_creation_order(ends, destination, Vec::new()).await;
    }
    let target = target(ends, &renames, source, destination).await?;
    let staying = Box::pin(conversion_triggers::find(&ends.scope, source)).await?;
    let mut all = Vec::new();
    for (database, programs) in found {
        let triggers = source.catalog().triggers(database).await?;
        let moves = |name: &str| {
            let mut named = triggers.iter().filter(|t| t.name == name);
            named.any(|t| target.table(database, &t.table.table).is_some())
                && !staying
                    .iter()
                    .any(|t| t.name == name && t.database.eq_ignore_ascii_case(database))
        };
        for listed in programs {
            if listed.name != SCRATCH && (listed.kind != "trigger" || moves(&listed.name)) {
                all.push(read(ends, source, &target, database, listed).await?);
            }
        }
    }
    behaviour::refuse_constructs(&mut all, source, destination).await?;
    in_creation_order(ends, destination, all).await
}

/// The source's routines with those that a switch back restores, in the order in which they are created.
pub(super) async fn in_creation_order(
    ends: &SwitchoverServers,
    destination: &mut ServerSession,
    mut all: Vec<PlannedRoutine>,
) -> Result<Vec<PlannedRoutine>, Failure> {
    restore(ends, &RoutineTarget::unchanged(destination).await?, &mut all);
    // Routines before what calls them, and triggers in the order in which they fire.
    let rank = |kind: &str| {
        ["function", "procedure", "trigger"]
            .iter()
            .position(|k| *k == kind)
    };
    all.sort_by_key(|p| (rank(&p.program.kind).unwrap_or(usize::MAX), p.program.order));
    Ok(all)
}

async fn read(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    target: &RoutineTarget,
    database: &str,
    listed: StoredProgram,
) -> Result<PlannedRoutine, Failure> {
    let name = ItemKind::named(&listed.kind)
        .item_in(database, &listed.name)
        .to_string();
    let read = source
        .catalog()
        .create_program(database, &listed.kind, &listed.name)
        .await;
    let program = match read {
        Ok(program) => program,
        Err(failure) if failure.is_transient() => return Err(failure),
        Err(failure) => {
            return Ok(PlannedRoutine {
                name,
                program: ProgramDefinition {
                    kind: listed.kind,
                    name: listed.name,
                    ..Default::default()
                },
                database: target.database(database),
                rendered: Err(failure.text()),
                saved: None,
            });
        }
    };
    let runs_by_itself = matches!(program.kind.as_str(), "trigger" | "event");
    let absent = absent_name(&program, target).filter(|_| runs_by_itself);
    let to = target.table(database, &program.table);
    let merged = to.is_some_and(|to| {
        let tables = ends.all_tables();
        let same =
            |(s, _): &&(TableName, TableName)| target.table(&s.database, &s.table).as_ref() == Some(&to);
        tables.iter().filter(same).count() > 1
    });
    let rendered = match &absent {
        Some(absent) => Err(format!("it uses {absent}, which the destination does not have")),
        None if merged => {
            Err("its table is merged with others, for whose rows it would fire, too".to_owned())
        }
        None => Box::pin(behaviour::render_alike(ends, source, target, &program)).await?,
    };
    let database = target.database_of(&program);
    let saved = runs_by_itself.then(|| {
        // An event may have been disabled since the precheck, for the stop of writes.
        let mut known = ends
            .items()
            .iter()
            .filter(|i| i.name == name)
            .filter_map(|i| i.program.as_ref());
        SavedProgram {
            // An event that works on objects which stay at the source keeps running there.
            enabled: absent.is_none() && (program.enabled || known.any(|p| p.enabled)),
            ..super::saved::record(program.clone(), database.clone())
        }
    });
    Ok(PlannedRoutine {
        name,
        program,
        database,
        rendered,
        saved,
    })
}

/// When switching back, the destination gets the triggers and events that it had, with their own text and definer. The
/// source's take their place only where omsnode created them there and somebody has changed or dropped them since.
fn restore(ends: &SwitchoverServers, unchanged: &RoutineTarget, all: &mut Vec<PlannedRoutine>) {
    for item in &ends.earlier {
        let Some(saved) = item.program.clone().filter(|p| !p.database.is_empty()) else {
            continue;
        };
        let original = super::saved::definition(saved.clone());
        let rendered = render(&original, unchanged);
        let same = |p: &&mut PlannedRoutine| {
            p.program.kind == original.kind
                && p.program.name == original.name
                && p.database.eq_ignore_ascii_case(&original.database)
        };
        match all.iter_mut().find(same) {
            Some(now) => {
                let is_unchanged = now
                    .rendered
                    .as_ref()
                    .is_ok_and(|r| is_same(&now.program, r, &original));
                if is_unchanged || !item.automatic {
                    (now.program, now.rendered) = (original, rendered);
                }
            }
            None if item.automatic && !conversion_triggers::is_saved(&saved) => {}
            None if item.automatic && saved.name.ends_with(conversion_triggers::DEFAULT_UPDATE) => {}
            None => all.push(PlannedRoutine {
                name: ItemKind::named(&original.kind)
                    .item_in(&original.database, &original.name)
                    .to_string(),
                database: original.database.clone(),
                saved: Some(SavedProgram {
                    database: String::new(),
                    destination_database: original.database.clone(),
                    ..saved
                }),
                program: original,
                rendered,
            }),
        }
    }
}
