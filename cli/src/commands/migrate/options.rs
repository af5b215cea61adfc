//! Gives a stored project the options that a later run of `omsnode migrate` has added.

use oms_proto::v1::{Project, ProjectRequest, ProjectSpec, ProjectState, SetProjectRequest, Setting};

use super::MigrateArgs;
use crate::{client::Context, commands::project::switchover_of, error::CliError};

/// An option of `migrate`, as `project set` takes it.
pub(super) struct AddedOption {
    flag: &'static str,
    key: &'static str,
    value: &'static str,
}

/// The options that are given and that none of the specs has. One that is left out is never taken back.
pub(super) fn added(arguments: &MigrateArgs, specs: &[&ProjectSpec]) -> Vec<AddedOption> {
    let lacks = |has: fn(&ProjectSpec) -> bool| !specs.iter().any(|spec| has(spec));
    let options = [
        (
            arguments.follow_ddl && lacks(ProjectSpec::replicates_ddl),
            ["--follow-ddl", "incremental.ddl", "follow"],
        ),
        (
            arguments.park_tables && lacks(ProjectSpec::parks_tables),
            ["--park-tables", "incremental.on_table_error", "park"],
        ),
        (
            arguments.set_replica_identity
                && lacks(|spec| spec.incremental.is_some_and(|i| i.set_replica_identity)),
            [
                "--set-replica-identity",
                "incremental.set_replica_identity",
                "true",
            ],
        ),
        (
            arguments.overwrite_production && lacks(|spec| spec.overwrite_production),
            ["--overwrite-production", "overwrite_production", "true"],
        ),
    ];

    let added = options.into_iter().filter(|(is_added, _)| *is_added);
    added
        .map(|(_, [flag, key, value])| AddedOption { flag, key, value })
        .collect()
}

/// Sets the options. Most need a project at rest, so a running one is paused for that time.
///
/// # Errors
/// A usage error that names the options, if the project cannot take them. It then goes on as it was.
pub(super) async fn apply(
    context: &Context,
    project: &Project,
    options: &[AddedOption],
) -> Result<(), CliError> {
    if options.is_empty() {
        return Ok(());
    }
    let flags: Vec<&str> = options.iter().map(|option| option.flag).collect();
    let refused = |why: &str| CliError::Usage(format!("{} cannot be added: {why}", flags.join(" and ")));
    if switchover_of(project).is_some() {
        return Err(refused(
            "a switchover is under way; first run `omsnode migrate --cancel-switchover`",
        ));
    }

    let mut client = context.projects().await?;
    let pause = ProjectRequest {
        project: project.id.clone(),
    };
    // A project that has just failed refuses the pause, and does not need it.
    let has_paused = project.state() == ProjectState::Running && client.pause_project(pause).await.is_ok();

    let settings = options.iter().map(|option| Setting {
        key: option.key.to_owned(),
        value: option.value.to_owned(),
    });
    let request = SetProjectRequest {
        project: project.id.clone(),
        settings: settings.collect(),
        ..SetProjectRequest::default()
    };
    let set = client.set_project(request).await;

    if has_paused {
        super::project::resume(context, &project.id).await?;
    }
    match set.map_err(context.failed()) {
        Ok(_) if context.out.is_json() => Ok(()),
        Ok(_) => context.out.note(&format!("{} now applies", flags.join(" and "))),
        Err(error) if error.is_lost() => Err(error),
        Err(error) => Err(refused(&error.to_string())),
    }
}
