//! Checks whether the project service would accept a sequence of calls, without making them. It queries no database.

use oms_core::TableName;
use oms_meta::{MetaCommand, MetaState};
use oms_plan::{Operation, check_ends, check_spec, qualified_name, spec_of, steps_include};
use oms_proto::{
    meta::{
        AddObjects, ChangeProject, DecideDdl, DecideObject, DecideObjectChange, DecideSwitchover,
        ProjectChange, ProjectRecord, RemoveObjects, SelectedObject, SetProject,
    },
    v1::{
        DdlSynchronization, DecideObjectRequest, DecideSwitchoverRequest, Project, ProjectSpec, RecopyMode,
        StepKind, VerifyScope,
    },
};

use super::{
    copy_check::check_copy, create::capabilities, obstacle, topic_deletion::with_tables_of_same_topics,
};
use crate::observability::actions::{Call, ResumeChoice};

/// Whether the project would accept these calls now, one after the other.
pub(crate) fn admits(state: &MetaState, record: &ProjectRecord, calls: &[Call]) -> bool {
    let Some(project) = &record.public else {
        return false;
    };
    if let [Call::Recopy(mode, tables)] = calls {
        return check_copy(state, record, *mode, &tables.iter().cloned().collect()).is_ok();
    }
    if let [Call::ReplaceTopics(tables)] = calls {
        let tables = with_tables_of_same_topics(
            state,
            record,
            RecopyMode::Rebuild,
            &tables.iter().cloned().collect(),
        );
        return tables.is_ok_and(|tables| check_copy(state, record, RecopyMode::Rebuild, &tables).is_ok());
    }
    let commands: Option<Vec<MetaCommand>> = calls
        .iter()
        .map(|call| command(state, record, project, call))
        .collect();
    commands.is_some_and(|commands| state.accepts(&project.id, commands))
}

/// The command that a call would propose; `None` if it would be refused before that.
fn command(state: &MetaState, record: &ProjectRecord, project: &Project, call: &Call) -> Option<MetaCommand> {
    let id = project.id.clone();
    let change = |change: ProjectChange| ChangeProject {
        id: project.id.clone(),
        change: change as i32,
        ..Default::default()
    };
    let supports = |operation: Operation| obstacle(state, record, operation).is_none();
    Some(match call {
        Call::Start => MetaCommand::ChangeProject(change(ProjectChange::Start)),
        Call::Resume(resumption) => {
            let mut resume = change(ProjectChange::Resume);
            match resumption {
                ResumeChoice::Plain => {}
                // Any position will do.
                ResumeChoice::SafeMode => resume.safe_mode_until.push('0'),
                ResumeChoice::SkipTransaction(_) if !supports(Operation::SkipTransaction) => return None,
                ResumeChoice::SkipTransaction(number) => resume.skip_transaction = *number,
                ResumeChoice::DdlApplied => resume.ddl_applied = true,
                ResumeChoice::AcceptDestination => resume.accept_destination = true,
            }
            MetaCommand::ChangeProject(resume)
        }
        Call::Release { force } => MetaCommand::ChangeProject(ChangeProject {
            force: *force,
            ..change(ProjectChange::Release)
        }),
        Call::Verify => MetaCommand::ChangeProject(ChangeProject {
            verify_scope: VerifyScope::All as i32,
            ..change(ProjectChange::Verify)
        }),
        // A copy is an action by itself.
        Call::Recopy(..) | Call::ReplaceTopics(_) => return None,
        Call::AddTables(_) if !supports(Operation::AddObjects) => return None,
        Call::AddTables(tables) => MetaCommand::AddObjects(AddObjects {
            sub_project: Some(sub_project(record, &id, tables)),
            project: id,
        }),
        Call::RemoveTables(tables) => MetaCommand::RemoveObjects(RemoveObjects {
            project: id,
            objects: tables.iter().map(qualified_name).collect(),
        }),
        Call::FollowDdl => {
            let mut spec = spec_of(record);
            if spec.replicates_ddl() {
                return None;
            }
            spec.incremental
                .get_or_insert_default()
                .set_ddl(DdlSynchronization::Follow);
            set(state, record, project, spec)?
        }
        Call::Set(key, value) => {
            let spec = super::setting::with(&spec_of(record), key, value).ok()?;
            set(state, record, project, spec)?
        }
        Call::SkipPrechecks(keys) => {
            let mut spec = spec_of(record);
            spec.precheck.get_or_insert_default().skip.clone_from(keys);
            set(state, record, project, spec)?
        }
        Call::DecideObjects(decision) => MetaCommand::DecideObject(DecideObject {
            request: Some(DecideObjectRequest {
                project: id,
                decision: *decision as i32,
                ..Default::default()
            }),
        }),
        Call::SkipDdl(number) => MetaCommand::DecideDdl(DecideDdl {
            project: id,
            number: *number,
            statements: Vec::new(),
        }),
        Call::DecideAddition(decision) => MetaCommand::DecideObjectChange(DecideObjectChange {
            project: id,
            decision: *decision as i32,
        }),
        Call::DecideSwitchover(request) => MetaCommand::DecideSwitchover(DecideSwitchover {
            request: Some(DecideSwitchoverRequest {
                project: id,
                ..request.clone()
            }),
            ..Default::default()
        }),
    })
}

fn set(
    state: &MetaState,
    record: &ProjectRecord,
    project: &Project,
    spec: ProjectSpec,
) -> Option<MetaCommand> {
    let [source, destination] = [&record.source_id, &record.destination_id].map(|id| capabilities(state, id));
    check_spec(&spec, &source).ok()?;
    check_ends(&spec, (&source, &destination)).ok()?;
    Some(MetaCommand::SetProject(SetProject {
        id: project.id.clone(),
        expected_version: project.version,
        spec: Some(spec),
        restart: Vec::new(),
    }))
}

/// Stands for the sub-project that would move these tables.
fn sub_project(record: &ProjectRecord, parent: &str, tables: &[TableName]) -> ProjectRecord {
    let mut spec = spec_of(record);
    let selected = |table: &TableName| {
        let mut destination = qualified_name(table);
        let database = spec.databases.iter().find(|d| d.name == table.database);
        if let Some(database) = database.filter(|d| !d.rename_to.is_empty()) {
            destination.database.clone_from(&database.rename_to);
        }
        SelectedObject {
            source: Some(qualified_name(table)),
            destination: Some(destination),
            ..Default::default()
        }
    };
    let selection = tables.iter().map(selected).collect();
    spec.name = format!("{parent}~");
    ProjectRecord {
        public: Some(Project {
            id: spec.name.clone(),
            spec: Some(spec),
            ..Default::default()
        }),
        selection,
        copied_by_parent: steps_include(record, StepKind::IncrTransfer),
        ..Default::default()
    }
}
