//! Raises the destination's counters when a migration ends without a switchover.

use oms_proto::v1::{Handover, Project, ProjectRequest, ProjectState, StepKind, StepState};

use crate::{client::Context, commands::project::switchover_of, error::CliError};

/// Raises the counters and sequences, and warns of each that stays behind the source's.
pub(super) async fn run(context: &Context, id: &str) -> Result<Handover, CliError> {
    let request = ProjectRequest {
        project: id.to_owned(),
    };
    let handover = context.projects().await?.hand_over(request).await;
    let handover = handover.map_err(context.failed())?.into_inner();

    for item in &handover.failed {
        let text = format!(
            "{} was not raised, and may give numbers that the source has given: {}\n{}\n{}",
            item.name, item.error, item.what, item.statement
        );
        context.out.warning(text.trim_end())?;
    }
    Ok(handover)
}

/// Raises them a last time, because the node may have replicated since the last verdict. A release must also work
/// without the source, so a failure is only a warning.
pub(super) async fn before_release(context: &Context, project: &Project) -> Result<(), CliError> {
    let mut steps = project.steps.iter();
    let is_imported =
        steps.any(|step| step.kind() == StepKind::FullTransfer && step.state() == StepState::Finished);
    let is_released = matches!(project.state(), ProjectState::Releasing | ProjectState::Released);
    if !is_imported || is_released || switchover_of(project).is_some() {
        return Ok(());
    }

    match run(context, &project.id).await {
        Ok(_) => Ok(()),
        Err(error) => context.out.warning(&format!(
            "the destination's counters were not raised, and may give numbers that the source has given: {error}"
        )),
    }
}
