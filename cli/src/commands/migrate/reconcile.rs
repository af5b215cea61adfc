//! Lets a reverse project catch up before a switch back, by comparing all rows if the changes of the new database are lost.

use oms_proto::v1::{ErrorInfo, Project, ProjectState, RecopyMode, RecopyTablesRequest};
use oms_types::{ErrorCode, codes};

use super::{plan::PROJECT, project::follow_args};
use crate::{
    client::Context,
    confirm::{can_ask, confirm},
    error::CliError,
    exit::Exit,
    watch::{WatchCondition, follow, follow_resumed},
};

/// After these, only a comparison can tell what was changed.
const CHANGES_LOST: [ErrorCode; 3] = [
    codes::src::LOG_PURGED,
    codes::src::REDEFINED,
    codes::apply::POSITION_BEHIND_STORE,
];
const CONSEQUENCE: &str =
    "compares all rows, and overwrites or deletes those that differ at the database that takes no writes";

fn are_changes_lost(error: &ErrorInfo) -> bool {
    CHANGES_LOST.iter().any(|code| code.as_str() == error.code)
}

/// Waits until the project has applied all changes. `reconciles`: the user has agreed to replace lost ones, which `--yes` does not say.
pub(super) async fn catch_up(
    context: &Context,
    project: &Project,
    reconciles: bool,
) -> Result<Exit, CliError> {
    let caught_up = follow_resumed(context, project, &follow_args(WatchCondition::Monitoring)).await;

    match caught_up {
        Err(failure @ CliError::ProjectFailed { .. }) if failure.info().is_some_and(are_changes_lost) => {
            if !reconciles && !offer(context, &failure).await? {
                return Ok(failure.exit());
            }
            restart_capture(context, &project.id).await?;
        }
        // An earlier command may have been interrupted between the two steps.
        Ok(_) | Err(CliError::ProjectFailed { .. }) if reconciles => {}
        other => return other,
    }

    let repairing = recopy(context, &project.id, RecopyMode::RepairAll).await?;
    follow_resumed(context, &repairing, &follow_args(WatchCondition::Monitoring)).await
}

/// Prints the failure with its way out, and asks for that where a person can answer.
async fn offer(context: &Context, failure: &CliError) -> Result<bool, CliError> {
    let asks = can_ask(context) && !context.yes;
    let advice = match asks {
        true => "Reconcile both databases.".to_owned(),
        false => format!("Repeat the command with --reconcile, which {CONSEQUENCE}."),
    };
    context.out.error_with_advice(failure, Some(advice));

    if asks {
        confirm(context, &format!("Reconciling {CONSEQUENCE}"), PROJECT).await?;
    }
    Ok(asks)
}

/// Captures from the present on, and returns when that has begun.
async fn restart_capture(context: &Context, id: &str) -> Result<(), CliError> {
    let restarted = recopy(context, id, RecopyMode::RestartCapture).await?;
    let monitoring = follow_args(WatchCondition::Monitoring);

    match follow(context, id, restarted.version, &monitoring).await {
        // A new change may need a row that only the repair brings.
        Err(_) if context.project(id).await?.state() == ProjectState::Failed => Ok(()),
        followed => followed.map(drop),
    }
}

async fn recopy(context: &Context, id: &str, mode: RecopyMode) -> Result<Project, CliError> {
    let request = RecopyTablesRequest {
        project: id.to_owned(),
        mode: mode as i32,
        ..RecopyTablesRequest::default()
    };
    let begun = context.projects().await?.recopy_tables(request).await;

    Ok(begun
        .map_err(context.failed())?
        .into_inner()
        .project
        .unwrap_or_default())
}
