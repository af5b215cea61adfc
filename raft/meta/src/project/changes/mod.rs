//! Commands that add objects to a project and remove them. The design is in `node/docs/design/changing-projects.md`.
//!
//! A project has at most one open change, and none during or after a switchover. An addition to a project that has started
//! goes through a sub-project, which checks and creates the objects before they join. A removal takes the objects out and
//! raises the epochs in one command, so an owner that still had them is fenced before the next one applies anything. A table
//! that is merged with others leaves only together with them, because their rows cannot be told apart.

mod copy;
mod join;
mod spec;
mod sub_project;

use std::{collections::BTreeSet, sync::Arc};

use oms_proto::{
    meta::{
        AddObjects, ComponentRecord, DecideObjectChange, ProjectRecord, QualifiedName, RemoveObjects,
        SelectedObject,
    },
    v1::{
        ChangedObject, ComponentState, DdlSynchronization, JoinPhase, ObjectChange, ObjectChangeDecision,
        ObjectChangeKind, ObjectChangeState, Project, ProjectSpec, ProjectState,
    },
};
use oms_types::{ComponentKind, codes};

use crate::{
    capabilities_of,
    component::is_live,
    project::{bump, check_state, release, resume, running_state},
    replay::OldRule,
    state::{CommandError, CommandResult, MetaState, refuse},
    steps_of,
    switchover::{forward_stopped, under_way},
};

pub use copy::copied_addition;
pub(crate) use copy::{CopyState, copy_state};
pub(crate) use join::{
    continue_sync, has_reached_replication, merge_sub_project, next_join, settle_sync, settled,
};

/// The most changes that a project remembers.
const MAX_KEPT_CHANGES: usize = 100;
/// The most names in a message.
const MAX_NAMES: usize = 5;

/// Whether the change has begun and not ended.
pub(crate) fn is_under_way(change: &ObjectChange) -> bool {
    matches!(
        change.state(),
        ObjectChangeState::Running | ObjectChangeState::Integrating | ObjectChangeState::Failed
    )
}

/// Whether the change has not ended.
pub(crate) fn is_open(change: &ObjectChange) -> bool {
    is_under_way(change) || change.state() == ObjectChangeState::Pending
}

/// Records the position from which incremental synchronization continued without the removed objects: its first report
/// after the removal, which no former owner can make, because the removal raised the epoch.
pub(crate) fn note_removal(project: &mut Project, applied: &str) {
    for change in &mut project.changes {
        if change.kind() == ObjectChangeKind::Remove && change.position.is_empty() {
            applied.clone_into(&mut change.position);
        }
    }
}

/// Restarts a component on its node under a higher epoch, so that it is built from the current record.
pub(crate) fn restart_component(component: &mut ComponentRecord, now: i64) {
    component.epoch = component.epoch.saturating_add(1);
    component.updated_at_ms = now;
    if is_live(component) {
        component.set_state(ComponentState::Assigned);
        component.assigned_at_ms = now;
    }
}

fn public(record: &ProjectRecord) -> Result<&Project, CommandError> {
    record
        .public
        .as_ref()
        .ok_or_else(|| (codes::api::INTERNAL, "the project's record is empty".to_owned()))
}

/// Whether the project replicates DDL.
fn replicates_ddl(project: &Project) -> bool {
    let spec = project.spec.as_ref();
    spec.and_then(|spec| spec.incremental)
        .is_some_and(|incremental| incremental.ddl() == DdlSynchronization::Follow)
}

/// Refuses to change the objects of a project that has none of its own or, unless `also_by_rules`, does not select by name.
fn check_takes_changes(project: &Project, allowed: &[ProjectState], also_by_rules: bool) -> CommandResult {
    if !project.parent.is_empty() {
        return refuse(
            codes::api::WRONG_STATE,
            format!("it moves objects that were added to project {}", project.parent),
        );
    }
    if !also_by_rules && project.spec.as_ref().is_none_or(|spec| spec.rules.is_some()) {
        return refuse(
            codes::api::WRONG_STATE,
            "the project selects by rules; only objects of projects that select by name can be added and removed",
        );
    }

    if let Some(open) = project.changes.last().filter(|change| is_open(change)) {
        return refuse(
            codes::api::WRONG_STATE,
            format!(
                "change {} of its objects is {}; one change at a time: wait for it, cancel it or abort it",
                open.number,
                open.state().name()
            ),
        );
    }
    if under_way(project).is_some() || forward_stopped(project) {
        return refuse(
            codes::api::WRONG_STATE,
            "the project switches over or has done so; its objects do not change any more",
        );
    }

    check_state(project, allowed)
}

/// Joins the first names for a message, and counts the rest.
pub(crate) fn listed(names: &[String]) -> String {
    let shown = names
        .iter()
        .take(MAX_NAMES)
        .cloned()
        .collect::<Vec<_>>()
        .join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

pub(crate) fn quoted(database: &str, table: &str) -> String {
    format!("`{database}`.`{table}`")
}

fn changed_objects(record: &ProjectRecord) -> Vec<ChangedObject> {
    record
        .selection
        .iter()
        .filter_map(|object| {
            let source = object.source.as_ref()?;
            let destination = object.destination.as_ref()?;
            Some(ChangedObject {
                database: source.database.clone(),
                table: source.table.clone(),
                destination_database: destination.database.clone(),
                destination_table: destination.table.clone(),
                view: object.view,
            })
        })
        .collect()
}

/// Appends a change to the project's bounded history.
fn remember(project: &mut Project, change: ObjectChange) {
    let number = project
        .changes
        .last()
        .map_or(0, |change| change.number)
        .saturating_add(1);
    project.changes.push(ObjectChange { number, ..change });
    let excess = project.changes.len().saturating_sub(MAX_KEPT_CHANGES);
    project.changes.drain(..excess);
}

pub(crate) fn end(change: &mut ObjectChange, state: ObjectChangeState, now: i64) {
    change.set_state(state);
    change.set_phase(JoinPhase::Unspecified);
    change.finished_at_ms = now;
    change.error = None;
}

/// Takes objects out of the record, except for its spec, and restarts the components that work on them.
fn forget_objects(
    record: &mut ProjectRecord,
    is_removed: &dyn Fn(&str, &str) -> bool,
    restarts_store: bool,
    now: i64,
) {
    record.selection.retain(|object| {
        object
            .source
            .as_ref()
            .is_none_or(|source| !is_removed(&source.database, &source.table))
    });
    super::stops::forget_blocker(record);
    record.joined.retain(|joined| {
        joined
            .table
            .as_ref()
            .is_none_or(|table| !is_removed(&table.database, &table.table))
    });
    record
        .objects
        .retain(|object| !is_removed(&object.database, &object.table));
    record
        .verified_tables
        .retain(|table| !is_removed(&table.database, &table.table));

    for component in &mut record.components {
        if restarts_store || component.kind != ComponentKind::Store.as_str() {
            restart_component(component, now);
        }
    }
}

impl MetaState {
    /// Whether the project's Store must restart to read other tables. That of a log follows the selection by itself.
    fn is_polled(&self, id: &str) -> bool {
        let source = self
            .projects
            .get(id)
            .and_then(|record| self.data_source(&record.source_id));
        source.is_some_and(|source| capabilities_of(source).net_changes)
    }

    /// Adds objects to a project: at once if it has not started, otherwise through a sub-project.
    pub(crate) fn add_objects(&mut self, now: i64, command: &AddObjects) -> CommandResult {
        use ProjectState as State;

        let parent = self.existing_project(&command.project)?.clone();
        let project = public(&parent)?;
        self.check_not_reversed(project)?;
        check_takes_changes(project, &[State::Init, State::Running, State::Suspend], false)?;

        let Some((mut sub, id, spec)) = command.sub_project.clone().and_then(|record| {
            let sub_project = record.public.as_ref()?;
            let id = sub_project.id.clone();
            let spec = sub_project.spec.clone()?;
            Some((record, id, spec))
        }) else {
            return refuse(codes::api::INVALID_ARGUMENT, "the objects are missing");
        };
        check_addition_is_new(&parent, &sub)?;
        if replicates_ddl(project) && project.state() != State::Init && !sub.copied_by_parent {
            self.check_databases_known(&parent, project, &sub)?;
        }

        sub.source_id.clone_from(&parent.source_id);
        sub.destination_id.clone_from(&parent.destination_id);
        if !sub.copied_by_parent {
            sub.log_project.clone_from(&parent.log_project);
        }
        if let Some(refusal) = self.overlap_or_cycle(&sub) {
            return Err(refusal);
        }

        let mut change = ObjectChange {
            kind: ObjectChangeKind::Add as i32,
            objects: changed_objects(&sub),
            requested_at_ms: now,
            ..Default::default()
        };
        if project.state() == State::Init {
            return self.add_before_start(now, &command.project, &sub, change);
        }

        if id.is_empty() || self.projects.contains_key(&id) || self.project(&spec.name).is_some() {
            return refuse(
                codes::api::ALREADY_EXISTS,
                format!("project {:?} exists", spec.name),
            );
        }
        change.sub_project.clone_from(&id);
        change.set_state(ObjectChangeState::Pending);
        init_sub_project(&mut sub, now, &id, spec, &command.project);
        self.projects.insert(id, Arc::new(sub));
        if let Some(project) = self
            .project_mut(&command.project)
            .and_then(|record| record.public.as_mut())
        {
            remember(project, change);
        }

        if project.state() == State::Running {
            self.begin_pending(now, &command.project);
        }
        self.bump_project(now, &command.project)
    }

    /// Refuses objects of databases whose schema the project does not know, because it could not replicate their DDL.
    fn check_databases_known(
        &self,
        parent: &ProjectRecord,
        project: &Project,
        sub: &ProjectRecord,
    ) -> CommandResult {
        let is_known = |name: &String| {
            let mut known = parent
                .selection
                .iter()
                .filter_map(|object| object.source.as_ref());
            let mut databases = project.spec.iter().flat_map(|spec| &spec.databases);
            known.any(|source| source.database == *name)
                || (!self.replays(OldRule::SelectionByName)
                    && databases.any(|database| database.name == *name && database.is_whole()))
        };

        let sources = sub.selection.iter().filter_map(|object| object.source.as_ref());
        let others: BTreeSet<String> = sources
            .map(|source| source.database.clone())
            .filter(|database| !is_known(database))
            .collect();
        if !others.is_empty() {
            let others: Vec<String> = others.into_iter().collect();
            return refuse(
                codes::api::WRONG_STATE,
                format!(
                    "the project replicates DDL and does not know the definitions in {}; make \
                     another project for objects of other databases",
                    listed(&others)
                ),
            );
        }
        Ok(0)
    }

    /// Adds objects to a project that has not started, and so needs no sub-project.
    fn add_before_start(
        &mut self,
        now: i64,
        id: &str,
        sub: &ProjectRecord,
        mut change: ObjectChange,
    ) -> CommandResult {
        let keeps_whole = !self.replays(OldRule::SelectionByName);
        let Some(record) = self.project_mut(id) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };

        join::merge_sub_project(record, sub, "", keeps_whole);
        end(&mut change, ObjectChangeState::Succeeded, now);
        if let Some(project) = record.public.as_mut() {
            remember(project, change);
        }
        bump(record, now)
    }

    /// Removes objects from a project, and restarts the components that had them.
    pub(crate) fn remove_objects(&mut self, now: i64, command: &RemoveObjects) -> CommandResult {
        use ProjectState as State;

        let level = self.feature_level();
        let restarts_store = !self.replays(OldRule::NoTableStates) && self.is_polled(&command.project);
        let record = self.existing_project_mut(&command.project)?;
        check_takes_changes(
            public(record)?,
            &[State::Init, State::Running, State::Suspend, State::Failed],
            !OldRule::RemovalOnlyByName.holds_at(level),
        )?;
        check_removal(record, &command.objects)?;

        let removed = ProjectRecord {
            selection: record
                .selection
                .iter()
                .filter(|object| is_among(object, &command.objects))
                .cloned()
                .collect(),
            ..Default::default()
        };
        let is_removed = |database: &str, table: &str| contains_name(&command.objects, database, table);
        forget_objects(record, &is_removed, restarts_store, now);
        super::stale_topics::keep_selected(record);

        let change = ObjectChange {
            kind: ObjectChangeKind::Remove as i32,
            state: ObjectChangeState::Succeeded as i32,
            objects: changed_objects(&removed),
            requested_at_ms: now,
            finished_at_ms: now,
            ..Default::default()
        };
        let remaining = record.selection.clone();
        if let Some(project) = record.public.as_mut() {
            if let Some(spec) = project.spec.as_mut() {
                spec::deselect(
                    spec,
                    &change.objects,
                    &remaining,
                    !OldRule::SelectionByName.holds_at(level),
                );
            }
            remember(project, change);
        }
        bump(record, now)
    }

    /// Cancels, aborts or retries the project's open change of objects.
    pub(crate) fn decide_object_change(&mut self, now: i64, command: &DecideObjectChange) -> CommandResult {
        let Some(project) = self
            .projects
            .get(&command.project)
            .and_then(|record| record.public.as_ref())
        else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("project {} does not exist", command.project),
            );
        };
        let Some(change) = project.changes.last().filter(|change| is_open(change)) else {
            return refuse(codes::api::WRONG_STATE, "no change of its objects is under way");
        };

        use ObjectChangeState as State;
        let state = change.state();
        let sub = change.sub_project.clone();
        let is_before_join = change.phase() == JoinPhase::Unspecified;
        let runs = matches!(
            project.state(),
            ProjectState::RunningModifying | ProjectState::RunningMerging
        );

        let next_state = match command.decision() {
            ObjectChangeDecision::Unspecified => {
                return refuse(codes::api::INVALID_ARGUMENT, "the decision is not named");
            }
            ObjectChangeDecision::Cancel if state == State::Pending => {
                self.projects.remove(&sub);
                State::Canceled
            }
            ObjectChangeDecision::Abort
                if is_before_join && matches!(state, State::Running | State::Failed) =>
            {
                self.abort_addition(now, &command.project, &sub)?;
                State::Aborted
            }
            ObjectChangeDecision::Retry if state == State::Failed && runs => {
                self.retry_addition(now, &command.project, &sub)?;
                if is_before_join {
                    State::Running
                } else {
                    State::Integrating
                }
            }
            ObjectChangeDecision::Cancel | ObjectChangeDecision::Abort | ObjectChangeDecision::Retry => {
                return refuse(
                    codes::api::WRONG_STATE,
                    format!(
                        "the change is {}{} and the project {}; PENDING can be cancelled, RUNNING aborted, FAILED retried \
                         while the project runs and aborted before it integrates",
                        state.name(),
                        if is_before_join { "" } else { " (integrating)" },
                        project.state().name()
                    ),
                );
            }
        };

        if let Some(project) = self
            .project_mut(&command.project)
            .and_then(|record| record.public.as_mut())
        {
            if let Some(change) = project.changes.last_mut() {
                if matches!(next_state, State::Canceled | State::Aborted) {
                    end(change, next_state, now);
                } else {
                    change.set_state(next_state);
                    change.error = None;
                }
            }
            if runs {
                project.set_state(running_state(project));
            }
        }
        self.bump_project(now, &command.project)
    }

    /// Takes the added objects out of the project again, and releases their sub-project.
    fn abort_addition(&mut self, now: i64, id: &str, sub: &str) -> CommandResult {
        self.abort_copy(now, id);
        if let Some(record) = self.project_mut(sub) {
            release(record, false);
            bump(record, now)?;
        }
        Ok(0)
    }

    /// Resumes a failed sub-project, and requests another copy of the added tables that are parked.
    fn retry_addition(&mut self, now: i64, id: &str, sub: &str) -> CommandResult {
        if let Some(record) = self.project_mut(sub) {
            resume(record);
            bump(record, now)?;
        }
        if let Some(record) = self
            .project_mut(id)
            .filter(|record| copied_addition(record).is_some())
        {
            copy::retry(record, now);
        }
        Ok(0)
    }

    /// Whether the sub-project has objects that its project still waits for.
    pub(crate) fn adds_objects(&self, parent: &str, sub: &str) -> bool {
        let project = self
            .projects
            .get(parent)
            .and_then(|record| record.public.as_ref());
        project.is_some_and(|project| {
            project
                .changes
                .iter()
                .any(|change| change.sub_project == sub && is_open(change))
        })
    }

    fn bump_project(&mut self, now: i64, id: &str) -> CommandResult {
        match self.project_mut(id) {
            Some(record) => bump(record, now),
            None => refuse(codes::api::INTERNAL, "the project is gone"),
        }
    }
}

/// Refuses an addition that is empty, or names an object that the project has.
fn check_addition_is_new(parent: &ProjectRecord, sub: &ProjectRecord) -> CommandResult {
    if sub.selection.is_empty() {
        return refuse(codes::api::INVALID_ARGUMENT, "nothing is to be added");
    }

    let selected: Vec<String> = sub
        .selection
        .iter()
        .filter_map(|object| object.source.as_ref())
        .filter(|source| {
            parent
                .selection
                .iter()
                .any(|object| object.source.as_ref() == Some(source))
        })
        .map(|source| quoted(&source.database, &source.table))
        .collect();
    if !selected.is_empty() {
        return refuse(
            codes::api::ALREADY_EXISTS,
            format!("the project moves {} already", listed(&selected)),
        );
    }
    Ok(0)
}

/// Makes a record that of a new sub-project, which has not started.
fn init_sub_project(sub: &mut ProjectRecord, now: i64, id: &str, spec: ProjectSpec, parent_id: &str) {
    let steps = if sub.copied_by_parent {
        copy::steps(&spec)
    } else {
        steps_of(&spec)
    };

    if let Some(project) = sub.public.as_mut() {
        *project = Project {
            id: id.to_owned(),
            steps,
            spec: Some(spec),
            state: ProjectState::Init as i32,
            version: 1,
            created_at_ms: now,
            updated_at_ms: now,
            parent: parent_id.to_owned(),
            ..Default::default()
        };
    }
    sub.components.clear();
}

fn contains_name(names: &[QualifiedName], database: &str, table: &str) -> bool {
    names
        .iter()
        .any(|name| name.database == database && name.table == table)
}

/// Whether the object has one of these names at the source.
fn is_among(object: &SelectedObject, names: &[QualifiedName]) -> bool {
    let source = object.source.as_ref();
    source.is_some_and(|source| contains_name(names, &source.database, &source.table))
}

/// Refuses to remove no object, unknown ones, all of them, or only some of those that are merged into one table.
fn check_removal(record: &ProjectRecord, names: &[QualifiedName]) -> CommandResult {
    if names.is_empty() {
        return refuse(codes::api::NOT_FOUND, "name the objects to remove");
    }
    let unknown: Vec<String> = names
        .iter()
        .filter(|name| {
            !record
                .selection
                .iter()
                .any(|object| object.source.as_ref() == Some(name))
        })
        .map(|name| quoted(&name.database, &name.table))
        .collect();
    if !unknown.is_empty() {
        let message = format!(
            "the project does not move {}; nothing is removed",
            listed(&unknown)
        );
        return refuse(codes::api::NOT_FOUND, message);
    }

    let is_removed = |object: &SelectedObject| is_among(object, names);
    if record.selection.iter().all(is_removed) {
        return refuse(
            codes::api::INVALID_ARGUMENT,
            "nothing would be left of the project; release it instead",
        );
    }

    // The rows of one merged table could not be distinguished from those of the others.
    let shares_destination = |object: &SelectedObject| {
        let mut selection = record.selection.iter();
        selection.any(|other| !is_removed(other) && other.destination == object.destination)
    };
    let merged: Vec<String> = record
        .selection
        .iter()
        .filter(|object| is_removed(object) && shares_destination(object))
        .filter_map(|object| object.source.as_ref())
        .map(|source| quoted(&source.database, &source.table))
        .collect();
    if !merged.is_empty() {
        return refuse(
            codes::api::INVALID_ARGUMENT,
            format!(
                "{} are merged with tables that would stay; remove all that go to one table, or none",
                listed(&merged)
            ),
        );
    }
    Ok(0)
}
