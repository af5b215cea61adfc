//! Drives the project of `omsnode migrate` from its current state to a verification result, or through its switchover.

use oms_proto::v1::{
    Connection, CreateDataSourceRequest, CreateProjectRequest, DecideObjectRequest, DeleteDataSourceRequest,
    GetProjectRequest, ListDataSourcesRequest, ListProjectsRequest, ObjectDecision, Project, ProjectRequest,
    ProjectSpec, ProjectState, ReleaseProjectRequest, StepKind, StepState, SwitchoverState,
    UpdateDataSourceRequest,
};
use oms_types::{ErrorCode, codes};

use super::{
    MigrateArgs,
    plan::{MigrationEndpoint, MigrationPlan, PROJECT},
    report::{print_report, print_warnings},
    switchover::{switch_over, switchover_of},
};
use crate::{
    client::Context,
    commands::project::{ResumeDecisionArgs, explain_prechecks, resume_confirmed},
    confirm::confirm,
    error::CliError,
    exit::Exit,
    watch::{FollowArgs, WatchCondition, follow, follow_resumed},
};

pub(super) async fn run_migration(
    context: &Context,
    migration: MigrationPlan,
    arguments: &MigrateArgs,
) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let listed = client.list_projects(ListProjectsRequest::default()).await;
    let all = listed.map_err(context.failed())?.into_inner().projects;
    let (mut stored, mut reverse): (Vec<_>, Vec<_>) = all.into_iter().partition(|p| p.reverse_of.is_empty());
    let is_ours = |project: &Project| project.spec.as_ref().is_some_and(|spec| spec.name == PROJECT);
    if !stored.iter().all(is_ours) {
        return Err(migration_conflict_error("other projects"));
    }
    let mut stored = stored.pop();
    if arguments.release && stored.is_none() {
        return Err(CliError::Usage(
            "the data directory holds no migration to release".to_owned(),
        ));
    }
    if arguments.switchover.switch_back && reverse.is_empty() {
        return Err(CliError::Usage(
            "the data directory holds no switchover with reverse replication".to_owned(),
        ));
    }
    // Nothing has been written before the precheck has passed, so the arguments may still change.
    if let Some(project) = stored.take_if(|project| !arguments.release && is_before_schema(project)) {
        discard_project(context, &project).await?;
    }
    if stored
        .as_ref()
        .is_some_and(|project| !matches_spec(project, &migration.spec))
    {
        return Err(migration_conflict_error(
            "a migration of other databases or steps",
        ));
    }
    for end in migration.ends {
        register_data_source(context, end, stored.is_some()).await?;
    }
    let mut project = match stored {
        Some(project) if arguments.release => {
            confirm(
                context,
                "The migration will be released and cannot go on afterwards",
                PROJECT,
            )
            .await?;
            reverse.sort_by_key(|project| project.created_at_ms);
            for reverse in reverse.iter().rev() {
                release(context, reverse).await?;
            }
            return release(context, &project).await;
        }
        Some(project) => project,
        None => {
            let request = CreateProjectRequest {
                spec: Some(migration.spec),
            };
            client
                .create_project(request)
                .await
                .map_err(context.failed())?
                .into_inner()
        }
    };
    match project.state() {
        ProjectState::Init => {
            let started = client.start_project(ProjectRequest { project: project.id }).await;
            project = started.map_err(context.failed())?.into_inner();
        }
        ProjectState::Suspend | ProjectState::Failed => {
            retry_failed_objects(context, &project).await?;
            project = resume_confirmed(context, PROJECT.to_owned(), ResumeDecisionArgs::default()).await?;
        }
        ProjectState::Releasing | ProjectState::Released => {
            return Err(migration_conflict_error("a released migration"));
        }
        _ => {}
    }
    let switchover = switchover_of(&project).map(|switchover| switchover.state());
    if switchover == Some(SwitchoverState::Done) {
        return run_reverse_replication(context, &project.id, arguments).await;
    } else if switchover.is_some() && !arguments.switchover.switch_over {
        let message = "a switchover is under way; go on with --switch-over. To cancel it, run `omsnode start` in the data directory, \
                     and `omsnode project switchover cancel migration`";
        return Err(CliError::Usage(message.to_owned()));
    }
    let mut exit = Exit::Ok;
    if switchover.is_none() {
        let ended = follow_resumed(context, &project, &follow_args(WatchCondition::Verified)).await;
        exit = explain_prechecks(context, &project.id, ended).await?;
        print_warnings(context, &project.id).await?;
    }
    if exit == Exit::Ok && arguments.switchover.switch_over {
        return match Box::pin(switch_over(context, PROJECT, &arguments.switchover)).await? {
            Exit::Ok => run_reverse_replication(context, &project.id, arguments).await,
            other => Ok(other),
        };
    }
    print_report(context, &project.id).await?;
    if exit != Exit::Ok || arguments.no_incremental {
        return Ok(exit);
    }
    if arguments.keep_running {
        return follow(context, &project.id, 0, &follow_args(WatchCondition::Finished)).await;
    }
    if !context.out.is_json() {
        context.out.note(
            "changes are no longer applied; stop writing to the source and run the same command again for a last verdict",
        )?;
    }
    Ok(exit)
}

/// Fetches a project by name or ID.
pub(super) async fn get_project(context: &Context, name: &str) -> Result<Project, CliError> {
    let request = GetProjectRequest {
        project: name.to_owned(),
    };
    let found = context.projects().await?.get_project(request).await;
    Ok(found.map_err(context.failed())?.into_inner())
}

/// Resumes the project that has taken over from this one through all switchovers, and says whether it writes to the first source.
async fn replicating_project(context: &Context, id: &str) -> Result<Option<(Project, bool)>, CliError> {
    let listed = context
        .projects()
        .await?
        .list_projects(ListProjectsRequest::default())
        .await;
    let all = listed.map_err(context.failed())?.into_inner().projects;
    let reverse_of = |id: &str| all.iter().find(|project| project.reverse_of == id);
    let mut chain = std::iter::successors(reverse_of(id), |project| reverse_of(&project.id)).enumerate();
    let Some((place, project)) =
        chain.find(|(_, p)| switchover_of(p).is_none_or(|s| s.state() != SwitchoverState::Done))
    else {
        return Ok(None);
    };
    let project = match project.state() {
        ProjectState::Suspend | ProjectState::Failed => {
            resume_confirmed(context, project.id.clone(), ResumeDecisionArgs::default()).await?
        }
        _ => project.clone(),
    };
    Ok(Some((project, place % 2 == 0)))
}

/// After the first switchover: prints the report, switches again if that is asked for, and runs reverse replication.
async fn run_reverse_replication(
    context: &Context,
    id: &str,
    arguments: &MigrateArgs,
) -> Result<Exit, CliError> {
    if !arguments.switchover.switch_back {
        print_report(context, id).await?;
    }
    let Some((mut reverse, is_backward)) = replicating_project(context, id).await? else {
        return Ok(Exit::Ok);
    };
    let wanted = &arguments.switchover;
    let switches = if is_backward {
        wanted.switch_back
    } else {
        wanted.switch_over
    };
    if switches {
        let mut exit = Exit::Ok;
        if switchover_of(&reverse).is_none() {
            exit = follow_resumed(context, &reverse, &follow_args(WatchCondition::Monitoring)).await?;
        }
        if exit == Exit::Ok {
            exit = Box::pin(switch_over(context, &reverse.id, wanted)).await?;
        }
        match replicating_project(context, id).await? {
            Some((next, _)) if exit == Exit::Ok => reverse = next,
            _ => return Ok(exit),
        }
    }
    if arguments.keep_running {
        return follow(
            context,
            &reverse.id,
            reverse.version,
            &follow_args(WatchCondition::Finished),
        )
        .await;
    }
    let exit = follow_resumed(context, &reverse, &follow_args(WatchCondition::Monitoring)).await?;
    context.out.warning(
        "reverse replication runs only with this command; add --keep-running for as long as you need the fallback",
    )?;
    Ok(exit)
}

fn follow_args(until: WatchCondition) -> FollowArgs {
    FollowArgs {
        until,
        ..FollowArgs::default()
    }
}

fn migration_conflict_error(what: &str) -> CliError {
    CliError::Usage(format!(
        "the data directory holds {what}; name another with --data-dir"
    ))
}

fn is_before_schema(project: &Project) -> bool {
    let mut steps = project.steps.iter();
    steps.any(|step| step.kind() == StepKind::TransferPrecheck && step.state() == StepState::Failed)
        && project.state() == ProjectState::Failed
}

fn matches_spec(project: &Project, wanted: &ProjectSpec) -> bool {
    let stored = project.spec.as_ref();
    stored.is_some_and(|stored| stored.databases == wanted.databases && stored.steps == wanted.steps)
}

/// Creates or updates a data source. One that is in use may change its credentials but not its server, because
/// checkpoints are valid only on the server that they came from.
pub(super) async fn register_data_source(
    context: &Context,
    end: MigrationEndpoint,
    is_used: bool,
) -> Result<(), CliError> {
    let mut client = context.data_sources().await?;
    let listed = client.list_data_sources(ListDataSourcesRequest::default()).await;
    let all = listed.map_err(context.failed())?.into_inner().data_sources;
    let stored = all
        .into_iter()
        .find(|d| d.name == end.name)
        .and_then(|d| d.connection);
    let name = end.name.to_owned();
    let naming_the_end = |status| match context.failed()(status) {
        CliError::Api(mut error) => {
            // The daemon tests a data source without knowing its role, and answers with the source's codes.
            if let Some(code) = ErrorCode::find(&error.code).filter(|_| end.name == "destination") {
                error.code = code.at_destination().to_string();
            }
            CliError::MigrationEnd { end: end.name, error }
        }
        other => other,
    };
    let server = |c: &Connection| {
        (
            c.kind,
            c.host.clone(),
            c.port,
            c.database.clone(),
            c.user.split_once('@').map(|(_, tenant)| tenant.to_owned()),
        )
    };
    if let Some(stored) = stored {
        if is_used && server(&stored) != server(&end.connection) {
            return Err(migration_conflict_error(&format!(
                "a migration with another {name}"
            )));
        }
        if is_used {
            let request = UpdateDataSourceRequest {
                name,
                user: Some(end.connection.user),
                password: Some(end.password),
                tls: Some(end.connection.tls),
                ..UpdateDataSourceRequest::default()
            };
            return client
                .update_data_source(request)
                .await
                .map(drop)
                .map_err(naming_the_end);
        }
        let request = DeleteDataSourceRequest { name: name.clone() };
        client
            .delete_data_source(request)
            .await
            .map_err(context.failed())?;
    }
    let request = CreateDataSourceRequest {
        name,
        connection: Some(end.connection),
        password: end.password,
        ..CreateDataSourceRequest::default()
    };
    client
        .create_data_source(request)
        .await
        .map(drop)
        .map_err(naming_the_end)
}

/// Marks the objects that failed in schema migration for retry; resuming alone would stop at them again.
async fn retry_failed_objects(context: &Context, project: &Project) -> Result<(), CliError> {
    if project
        .error
        .as_ref()
        .is_none_or(|e| e.code != codes::schema::OBJECT_FAILED.as_str())
    {
        return Ok(());
    }
    let request = DecideObjectRequest {
        project: project.id.clone(),
        decision: ObjectDecision::Retry as i32,
        ..DecideObjectRequest::default()
    };
    let retried = context.projects().await?.decide_object(request).await;
    // The user may have decided about all of them already.
    match retried.map_err(context.failed()) {
        Err(error) if error.is_lost() => Err(error),
        _ => Ok(()),
    }
}

/// Removes a project that has written nothing.
async fn discard_project(context: &Context, project: &Project) -> Result<(), CliError> {
    let mut client = context.projects().await?;
    let request = ReleaseProjectRequest {
        project: project.id.clone(),
        force: true,
    };
    client.release_project(request).await.map_err(context.failed())?;
    let request = ProjectRequest {
        project: project.id.clone(),
    };
    let mut snapshots = client
        .watch_project(request.clone())
        .await
        .map_err(context.failed())?
        .into_inner();
    while let Some(snapshot) = snapshots.message().await.map_err(context.failed())? {
        if snapshot
            .project
            .is_some_and(|p| p.state() == ProjectState::Released)
        {
            break;
        }
    }
    client
        .delete_project(request)
        .await
        .map(drop)
        .map_err(context.failed())
}

async fn release(context: &Context, project: &Project) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let id = || project.id.clone();
    if project.state() == ProjectState::Running {
        client
            .pause_project(ProjectRequest { project: id() })
            .await
            .map_err(context.failed())?;
    }
    let mut version = project.version;
    if !matches!(project.state(), ProjectState::Releasing | ProjectState::Released) {
        let request = ReleaseProjectRequest {
            project: id(),
            force: false,
        };
        version = client
            .release_project(request)
            .await
            .map_err(context.failed())?
            .into_inner()
            .version;
    }
    follow(
        context,
        &project.id,
        version,
        &follow_args(WatchCondition::Released),
    )
    .await
}
