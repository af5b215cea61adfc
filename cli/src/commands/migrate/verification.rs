//! Gives each run of `omsnode migrate` one verification: the project's, or that of its switchover.

use std::time::Duration;

use oms_proto::v1::{
    Project, ProjectRequest, ProjectState, Step, StepKind, StepState, SwitchStepKind, Switchover,
    VerifyProjectRequest,
};
use oms_types::codes;

use super::project::follow_args;
use crate::{
    client::Context,
    commands::project::switchover_of,
    error::CliError,
    exit::Exit,
    watch::{WatchCondition, follow, follow_resumed},
};

/// Between two looks at a verification that is about to begin.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn step_state(project: &Project) -> Option<StepState> {
    let mut steps = project.steps.iter();

    steps
        .find(|step| step.kind() == StepKind::FullVerifier)
        .map(Step::state)
}

/// Catches up and verifies all rows, also if an earlier run has left that to a switchover.
pub(super) async fn verdict(context: &Context, project: &Project) -> Result<Exit, CliError> {
    let verified = follow_args(WatchCondition::Verified);
    if !matches!(step_state(project), None | Some(StepState::Skipped)) {
        return follow_resumed(context, project, &verified).await;
    }

    let exit = follow_resumed(context, project, &follow_args(WatchCondition::Monitoring)).await?;
    if exit != Exit::Ok {
        return Ok(exit);
    }

    let request = VerifyProjectRequest {
        project: project.id.clone(),
        ..VerifyProjectRequest::default()
    };
    let begun = context.projects().await?.verify_project(request).await;
    let begun = begun.map_err(context.failed())?.into_inner();
    follow(context, &begun.id, begun.version, &verified).await
}

/// Catches up, and ends an unfinished verification. A switchover cannot use its result, because no changes were tracked meanwhile.
pub(super) async fn leave_to_switchover(context: &Context, project: &Project) -> Result<Exit, CliError> {
    let exit = follow_resumed(context, project, &follow_args(WatchCondition::Monitoring)).await?;

    loop {
        let present = context.project(&project.id).await?;
        // A switchover itself takes the place of the run that follows an expiry.
        if exit != Exit::Ok
            || present.state() != ProjectState::Running
            || present.verification_expiry.is_some()
        {
            return Ok(exit);
        }

        match step_state(&present) {
            Some(StepState::Init) => tokio::time::sleep(POLL_INTERVAL).await,
            Some(StepState::Running) => return skip(context, present.id).await.map(|()| exit),
            _ => return Ok(exit),
        }
    }
}

async fn skip(context: &Context, project: String) -> Result<(), CliError> {
    let skipped = context
        .projects()
        .await?
        .skip_verification(ProjectRequest { project })
        .await;

    match skipped.map_err(context.failed()) {
        // It has just finished.
        Err(error) if error.code() == Some(codes::api::WRONG_STATE.as_str()) => Ok(()),
        skipped => skipped.map(drop),
    }
}

/// Whether the project's switchover has stopped at differences, before the write stop.
pub(super) fn has_found_differences(project: &Project) -> bool {
    let step = switchover_of(project).and_then(Switchover::current_step);
    let error = step
        .filter(|step| step.kind() == SwitchStepKind::Prepared)
        .and_then(|step| step.error.as_ref());

    error.is_some_and(|error| error.code == codes::switchover::DIFFERENT.as_str())
}
