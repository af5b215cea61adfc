//! `omsnode project switchover emergency`: the cut-over without the source.

use oms_proto::v1::{StartSwitchoverRequest, SwitchStep, SwitchStepKind, SwitchStepState, Switchover};

use super::switchover::{show, start};
use crate::{
    client::Context,
    confirm::confirm,
    error::CliError,
    exit::Exit,
    output::{amount, timestamp},
    timeout::Timeout,
};

/// Cuts over without the source, and ends with the report of what is left.
pub(super) async fn run(context: &Context, name: String, timeout: Timeout) -> Result<Exit, CliError> {
    let what = format!(
        "Project {name} will apply what it has captured and end for good, without verification or reverse replication. Later \
         commits of the source are lost, also if it still runs"
    );
    confirm(context, &what, &name).await?;
    let request = StartSwitchoverRequest {
        project: name.clone(),
        emergency: true,
        ..Default::default()
    };
    let exit = Box::pin(start(context, request, Some(timeout))).await?;
    match exit {
        Exit::Ok if !context.out.is_json() => show(context, name, false).await,
        _ => Ok(exit),
    }
}

/// Describes the destination's state after a completed cut-over.
pub(super) fn outcome(switchover: &Switchover) -> String {
    let is_drained =
        |s: &SwitchStep| s.kind() == SwitchStepKind::Drained && s.state() == SwitchStepState::Done;
    let last = match &switchover.captured {
        _ if !switchover.steps.iter().any(is_drained) => "not all captured changes are applied".to_owned(),
        Some(end) if end.source_time_ms > 0 => format!(
            "the last position is {}, captured at about {}",
            end.description,
            timestamp(end.source_time_ms)
        ),
        Some(end) => format!("the last position is {}", end.description),
        None => "all changes up to the stop of writes are applied".to_owned(),
    };
    let left = switchover.items.iter().filter(|i| i.completed_at_ms == 0).count();
    let left = amount(left as u64, "item");
    format!("{last}; later commits are lost; {left} left to you")
}
