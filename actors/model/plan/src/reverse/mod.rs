//! Derives the reverse replication project of a forward project. See `node/docs/design/reverse-and-loops.md`.
//!
//! Pure: the result is a function of the forward project's record. A switchover calls [`reverse_record`] with the
//! position at which the forward direction has stopped ([`ReverseStart::At`]) and proposes `CreateProject` with the
//! record. The id is derived from [`ReverseProjectRequest::own`], so if the call is repeated with the same value after
//! a crash, the metadata rejects the second project as a duplicate.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Capabilities, Failure, LoopPrevention, Position, TableName, codes};
use oms_meta::has_step;
use oms_proto::{
    meta::{ProjectRecord, QualifiedName, SelectedObject},
    v1::{
        BadValuePolicy, DatabaseSelection, DdlSynchronization, IncrementalOptions, MatchRules, NameRule,
        ObjectKind, ObjectState, PrecheckOptions, Project, ProjectSpec, StepKind, Steps, Switchover,
        TableSelection,
    },
};
use oms_types::ProjectId;

use crate::{NewTables, options::conflicts::reversed_conflicts, qualified_name, table_name};

/// The keys that a reverse project's spec sets although they must come from the forward project.
pub fn disallowed_reverse_keys(asked: &ProjectSpec) -> Vec<String> {
    let named = [
        ("source", !asked.source.is_empty()),
        ("destination", !asked.destination.is_empty()),
        ("steps", asked.steps.is_some()),
        ("databases", !asked.databases.is_empty()),
        ("rules", asked.rules.is_some()),
        ("schema", asked.schema.is_some()),
        ("full", asked.full.is_some()),
        ("verify", asked.verify.is_some()),
        ("conflicts", asked.conflicts.is_some()),
        ("merge_tables", asked.merge_tables),
        ("start_position", !asked.start_position.is_empty()),
        ("kafka", asked.kafka.is_some()),
        ("rocketmq", asked.rocketmq.is_some()),
        ("values", asked.values.is_some()),
    ];
    let message = |(field, _)| format!("{field}: follows from `reverse_of`, and is not named beside it");
    named.into_iter().filter(|(_, is)| *is).map(message).collect()
}

#[cfg(test)]
mod tests;

/// Characters of a project's name.
const MAX_NAME_CHARS: usize = 128;
/// The suffix of a reverse project's default name.
const NAME_SUFFIX: &str = " (reverse)";

/// The start position of a reverse project's log.
#[derive(Clone, Debug)]
pub enum ReverseStart {
    /// The log's end when the Store starts: the forward direction may keep running. Only between servers whose logs show
    /// which transactions are ours.
    Now,
    /// At this position of the forward destination, after everything that the forward direction has ever written there.
    /// Only right when the forward direction has stopped for good before the position was taken.
    At(Position),
}

impl ReverseStart {
    /// After a switchover, where the destination's log ended then.
    ///
    /// # Errors
    /// When that is not known.
    pub fn after(switchover: &Switchover) -> Result<Self, Failure> {
        if switchover.reverse_from.is_empty() {
            return Err(Failure::new(
                codes::api::WRONG_STATE,
                "the project has switched over, and where its destination's log ended then is not known: its account could not read \
                 the log, or the last look was left out. What was written there since cannot come back",
            ));
        }
        Position::decode(&switchover.reverse_from)
            .map(Self::At)
            .map_err(|e| Failure::new(codes::api::INTERNAL, "the position of a switchover").with_source(e))
    }
}

/// The settings of a reverse project that are not derived from its forward project.
#[derive(Clone, Debug)]
pub struct ReverseProjectRequest {
    /// The reverse project's name; empty: that of its project and ` (reverse)`.
    pub name: String,
    /// The reverse project's labels.
    pub labels: Vec<String>,
    /// 1 to 7 lower-case letters and digits by which its id differs from those of other reverse projects of the same family.
    pub own: String,
    /// Absent: those of its project, but DDL is replicated only with `follows_ddl`.
    pub incremental: Option<IncrementalOptions>,
    /// The reverse project's precheck options.
    pub precheck: Option<PrecheckOptions>,
    /// The start position of its capture.
    pub start: ReverseStart,
    /// The forward destination keeps names in lower case, whatever the project calls them (`lower_case_table_names` is 1).
    pub lower_case: bool,
    /// The reverse project replicates DDL. Only after a switchover.
    pub follows_ddl: bool,
    /// The reverse project skips values that the old database cannot hold, and parks tables if its project does. Only
    /// after a switchover.
    pub outlasts_errors: bool,
    /// The tables that the forward destination has now. If they are given, whole databases and rules hold in the reverse project, too,
    /// except for those of these tables that the forward project does not write.
    pub present_tables: Option<BTreeSet<TableName>>,
}

/// The record of the project that brings changes of `forward` back, not started.
///
/// `kinds` are those of the forward source and destination. Tables go back under the names and into the columns that they came
/// from; columns that only the destination has stay there. Views do not go back, nor do tables that were left out by a decision
/// about their definition.
///
/// # Errors
/// Everything that cannot be replicated back, all at once, each named.
pub fn reverse_record(
    forward: &ProjectRecord,
    kinds: (&Capabilities, &Capabilities),
    wanted: ReverseProjectRequest,
) -> Result<ProjectRecord, Vec<String>> {
    let project = forward.public.clone().unwrap_or_default();
    let spec = project.spec.clone().unwrap_or_default();
    let mut problems = Vec::new();
    let id = project
        .id
        .parse::<ProjectId>()
        .and_then(|id| id.reverse(&wanted.own));
    if let Err(e) = &id {
        problems.push(e.to_string());
    }
    check_reversible(&spec, kinds, &wanted, &mut problems);
    let selection = mirrored(forward, wanted.lower_case);
    if selection.is_empty() {
        problems.push("the project has no table whose changes could come back".to_owned());
    }
    merged(&selection, &mut problems);
    let (mut databases, mut rules) = selected(&spec, &selection, &mut problems);
    if let Some(present) = wanted.present_tables.as_ref().filter(|_| rules.is_none()) {
        select_whole(&mut databases, &spec, present, wanted.lower_case);
        rules = same_rules(&spec, &selection, present);
        databases.retain(|_| rules.is_none());
    }
    let name = match wanted.name.is_empty() {
        true => {
            let kept = MAX_NAME_CHARS - NAME_SUFFIX.len();
            spec.name.chars().take(kept).collect::<String>() + NAME_SUFFIX
        }
        false => wanted.name,
    };
    let incremental = wanted.incremental.or_else(|| {
        let has_own = wanted.follows_ddl || wanted.outlasts_errors;
        let mut options = spec.incremental.or(has_own.then(IncrementalOptions::default))?;
        options.set_ddl(match wanted.follows_ddl {
            true => DdlSynchronization::Follow,
            false => DdlSynchronization::Unspecified,
        });
        // These options refer to the forward project's log.
        options.start_at = 0;
        options.lost_changes = 0;
        if !wanted.outlasts_errors {
            (options.on_table_error, options.on_bad_value) = (0, 0);
        } else if options.on_bad_value() == BadValuePolicy::Unspecified {
            options.set_on_bad_value(BadValuePolicy::Skip);
        }
        Some(options)
    });
    // Both directions note what they write, or neither does.
    let noted = spec.incremental.is_some_and(|options| options.both_ways);
    let incremental = match incremental {
        None if noted => Some(IncrementalOptions::default()),
        asked => asked,
    };
    let incremental = incremental.map(|options| IncrementalOptions {
        both_ways: noted,
        ..options
    });
    let (Ok(id), true) = (id, problems.is_empty()) else {
        return Err(problems);
    };
    Ok(ProjectRecord {
        public: Some(Project {
            id: id.to_string(),
            spec: Some(ProjectSpec {
                name,
                labels: wanted.labels,
                source: spec.destination,
                destination: spec.source,
                steps: Some(Steps {
                    incremental: true,
                    ..Default::default()
                }),
                databases,
                rules,
                precheck: wanted.precheck,
                incremental,
                reverse_of: spec.name,
                conflicts: spec
                    .conflicts
                    .map(|rules| reversed_conflicts(&rules, &forward.selection)),
                alert_level: spec.alert_level,
                values: spec.values,
                ..Default::default()
            }),
            reverse_of: project.id,
            ..Default::default()
        }),
        source_id: forward.destination_id.clone(),
        destination_id: forward.source_id.clone(),
        selection,
        verify_run: 1,
        log_start: match &wanted.start {
            ReverseStart::Now => String::new(),
            ReverseStart::At(position) => position.encode(),
        },
        ..Default::default()
    })
}

/// Checks the project-wide settings that prevent reverse replication.
fn check_reversible(
    spec: &ProjectSpec,
    (source, destination): (&Capabilities, &Capabilities),
    wanted: &ReverseProjectRequest,
    problems: &mut Vec<String>,
) {
    if destination.messages.is_some() || spec.publishes() {
        let kind = destination.product;
        problems.push(format!("messages do not come back: the destination is {kind}"));
    }
    if !has_step(spec, StepKind::IncrTransfer) {
        problems.push("the project has no step `incremental`".to_owned());
    }
    let follows = |o: Option<IncrementalOptions>| {
        o.is_some_and(|o| matches!(o.ddl(), DdlSynchronization::Follow | DdlSynchronization::Columns))
    };
    if wanted.follows_ddl || follows(wanted.incremental) {
        if matches!(wanted.start, ReverseStart::Now) {
            let message = "DDL is replicated in one direction only; `stop` in the reverse one until the project has switched over";
            problems.push(format!("incremental.ddl: {message}"));
        } else if !(destination.ddl_replication && source.executes_ddl) {
            let (from, to) = (destination.product, source.product);
            problems.push(format!(
                "incremental.ddl: DDL cannot be replicated from {from} to {to}; set `stop`"
            ));
        }
    }
    if matches!(wanted.start, ReverseStart::At(_)) {
        if destination.needs_slot {
            problems.push(format!(
                "{} keeps changes only for a project that runs already: create the reverse project (`reverse_of`, with \
                 `one_writer_per_row`) before the switchover, or switch over with `--no-reverse REASON`",
                destination.product
            ));
        }
        return;
    }
    if follows(spec.incremental) {
        problems.push(
            "incremental.ddl: the project executes DDL at its destination, where the reverse project \
             would meet it; that goes together only when the project has stopped (a switchover)"
                .to_owned(),
        );
    }
    for (end, database) in [("source", source), ("destination", destination)] {
        let product = database.product;
        match database.loop_prevention {
            LoopPrevention::Journal if !spec.is_bidirectional() => problems.push(format!(
                "the project's {end} is {product}, whose changes do not show who wrote them: both directions run at once only if \
                 the project was created with `incremental.both_ways`; after a switchover changes can come back"
            )),
            LoopPrevention::None if database.messages.is_none() => problems.push(format!(
                "the project's {end} is {product}, which has no loop prevention: changes can come back only after a switchover"
            )),
            LoopPrevention::Journal | LoopPrevention::LogMarker | LoopPrevention::None => {}
        }
    }
}

/// The tables with their names exchanged.
fn mirrored(forward: &ProjectRecord, lower_case: bool) -> Vec<SelectedObject> {
    let stored = |name: &QualifiedName| match lower_case {
        true => QualifiedName {
            database: name.database.to_lowercase(),
            table: name.table.to_lowercase(),
        },
        false => name.clone(),
    };
    let left_out = |name: &QualifiedName| {
        forward.objects.iter().any(|o| {
            o.state() == ObjectState::Removed
                && o.kind() == ObjectKind::Table
                && o.database == name.database
                && o.table == name.table
        })
    };
    let tables = forward.selection.iter().filter(|o| !o.view && !o.gone);
    tables
        .filter(|o| o.source.as_ref().is_some_and(|s| !left_out(s)))
        .map(|o| SelectedObject {
            source: o.destination.as_ref().map(stored),
            destination: o.source.clone(),
            ..Default::default()
        })
        .collect()
}

/// Names the tables at the destination that several tables became.
fn merged(selection: &[SelectedObject], problems: &mut Vec<String>) {
    let mut from: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();
    for object in selection {
        if let (Some(s), Some(d)) = (&object.source, &object.destination) {
            from.entry((&s.database, &s.table)).or_default().push(quoted(d));
        }
    }
    for ((database, table), from) in from.iter().filter(|(_, from)| from.len() > 1) {
        problems.push(format!(
            "`{database}`.`{table}` is made of {}: where a row of it would go back to is not known",
            from.join(", ")
        ));
    }
}

/// The selection of a spec that names exactly these tables: by database where each goes to one database, else by rules.
fn selected(
    forward: &ProjectSpec,
    selection: &[SelectedObject],
    problems: &mut Vec<String>,
) -> (Vec<DatabaseSelection>, Option<MatchRules>) {
    let mut databases: Vec<DatabaseSelection> = Vec::new();
    let mut rules = Vec::new();
    let mut to_one = true;
    let mut plain = true;
    for object in selection {
        let (Some(from), Some(to)) = (&object.source, &object.destination) else {
            continue;
        };
        let chosen = table_selection(forward, to);
        let table = match chosen {
            Some(chosen) => inverse(chosen, from, to, problems),
            None => named(from, to),
        };
        plain &= is_plain(&table);
        rules.push(format!("{}={}", rule_name(from), rule_name(to)));
        match databases.iter_mut().find(|d| d.name == from.database) {
            Some(database) => {
                to_one &= database.rename_to == to.database;
                database.tables.push(table);
            }
            None => databases.push(DatabaseSelection {
                name: from.database.clone(),
                rename_to: to.database.clone(),
                tables: vec![table],
                ..Default::default()
            }),
        }
    }
    if to_one {
        return (databases, None);
    }
    if !plain {
        problems.push(
            "tables of one database at the destination come from several databases, and some have column mappings or DML filters, which cannot be given for tables that are selected one by one"
                .to_owned(),
        );
    }
    let rules = MatchRules {
        include: rules,
        exclude: Vec::new(),
    };
    (Vec::new(), Some(rules))
}

/// Selects as a whole each database that one whole database of the forward project has gone to.
fn select_whole(
    databases: &mut Vec<DatabaseSelection>,
    forward: &ProjectSpec,
    present: &BTreeSet<TableName>,
    lower_case: bool,
) {
    let target = |database: &DatabaseSelection| {
        let name = if database.rename_to.is_empty() {
            &database.name
        } else {
            &database.rename_to
        };
        if lower_case {
            name.to_lowercase()
        } else {
            name.clone()
        }
    };
    for whole in forward.databases.iter().filter(|database| database.is_whole()) {
        let name = target(whole);
        if forward
            .databases
            .iter()
            .filter(|other| target(other) == name)
            .count()
            > 1
        {
            continue;
        }
        if databases.iter().all(|database| database.name != name) {
            databases.push(DatabaseSelection {
                name: name.clone(),
                rename_to: whole.name.clone(),
                ..Default::default()
            });
        }
        for database in databases.iter_mut().filter(|database| database.name == name) {
            let others = present
                .iter()
                .filter(|table| table.database == name)
                .map(|table| &table.table);
            // A new table with the name of one that never moved would be written into that.
            let excluded: BTreeSet<&String> = others.chain(&whole.exclude).collect();
            let is_listed = |table: &&String| database.tables.iter().any(|listed| listed.name == **table);
            database.exclude = excluded
                .into_iter()
                .filter(|table| !is_listed(table))
                .cloned()
                .collect();
            database.all_tables = !database.tables.is_empty();
        }
    }
}

/// The forward project's rules, if they keep all names, without the present tables that it does not write.
fn same_rules(
    forward: &ProjectSpec,
    selection: &[SelectedObject],
    present: &BTreeSet<TableName>,
) -> Option<MatchRules> {
    let (mut rules, new) = (forward.rules.clone()?, NewTables::of(forward).ok()?);
    if rules.include.iter().any(|rule| rule.contains('='))
        || selection.iter().any(|o| o.source != o.destination)
    {
        return None;
    }
    let written: BTreeSet<TableName> = selection.iter().flat_map(|o| &o.source).map(table_name).collect();
    let others = present
        .difference(&written)
        .filter(|table| new.destination(table).is_some());
    rules
        .exclude
        .extend(others.map(|table| rule_name(&qualified_name(table))));
    Some(rules)
}

/// The project's selection entry for a source table.
fn table_selection<'s>(spec: &'s ProjectSpec, table: &QualifiedName) -> Option<&'s TableSelection> {
    let database = spec.databases.iter().find(|d| d.name == table.database)?;
    database.tables.iter().find(|t| t.name == table.table)
}

fn named(from: &QualifiedName, to: &QualifiedName) -> TableSelection {
    TableSelection {
        name: from.table.clone(),
        rename_to: to.table.clone(),
        ..Default::default()
    }
}

/// Whether nothing but the name is said of it.
fn is_plain(table: &TableSelection) -> bool {
    let bare = TableSelection {
        name: table.name.clone(),
        rename_to: table.rename_to.clone(),
        ..Default::default()
    };
    *table == bare
}

/// The choice of columns and changes, the other way round.
fn inverse(
    forward: &TableSelection,
    from: &QualifiedName,
    to: &QualifiedName,
    problems: &mut Vec<String>,
) -> TableSelection {
    if !forward.filter.is_empty() {
        problems.push(format!(
            "{} moves by a filter: rows of the destination that are new there could meet rows that never moved",
            quoted(to)
        ));
    }
    if !forward.columns.is_empty() || !forward.omit_columns.is_empty() {
        problems.push(format!(
            "{} moves without some of its columns: rows that are new at the destination would come back without them",
            quoted(to)
        ));
    }
    let renamed = forward.rename_columns.iter().map(|r| NameRule {
        from: r.to.clone(),
        to: r.from.clone(),
    });
    TableSelection {
        // The source has no such column.
        omit_columns: forward.add_columns.iter().map(|c| c.name.clone()).collect(),
        rename_columns: renamed.collect(),
        dml: forward.dml,
        ..named(from, to)
    }
}

fn quoted(name: &QualifiedName) -> String {
    format!("`{}`.`{}`", name.database, name.table)
}

/// A name as rules have it, literally.
fn rule_name(name: &QualifiedName) -> String {
    let quote = oms_sql::quote_identifier;
    format!("{}.{}", quote(&name.database), quote(&name.table))
}
