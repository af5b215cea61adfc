//! Watches a switchover until it has ended or waits for the user.

use oms_proto::v1::{Project, ProjectRequest, ProjectState, SwitchStepState, Switchover, SwitchoverState};
use tokio_stream::StreamExt as _;

use super::view::{current_step, note_failures, note_open_items, status_line, step_error};
use crate::{
    client::Context, commands::project::lifecycle::name_of, error::CliError, exit::Exit, output::timestamp,
};

/// The switchover state that a watch must reach to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum SwitchoverGoal {
    /// The applications may use the destination
    Done,
}

/// The state of a command that may follow one switchover several times.
#[derive(Debug, Default)]
pub(crate) struct SwitchoverWatch {
    /// The time of the last printed log line, and the number of lines with that time.
    logged: i64,
    at_that: usize,
    /// The command asks the user itself, so the daemon's commands are not advised.
    asks_user: bool,
}

impl SwitchoverWatch {
    #[cfg(feature = "daemon")]
    pub(crate) fn asking_user() -> Self {
        Self {
            asks_user: true,
            ..Self::default()
        }
    }
}

/// Follows the switchover until it has ended, failed or waits for the user.
pub(crate) async fn follow(
    context: &Context,
    name: String,
    goal: Option<SwitchoverGoal>,
    watch: &mut SwitchoverWatch,
) -> Result<Exit, CliError> {
    let mut client = context.projects().await?;
    let request = ProjectRequest { project: name };
    let mut stream = client
        .watch_project(request)
        .await
        .map_err(context.failed())?
        .into_inner();

    while let Some(snapshot) = stream.next().await {
        let Some(project) = snapshot.map_err(context.failed())?.project else {
            continue;
        };
        let Some(switchover) = project.switchovers.last() else {
            return Err(CliError::Usage(format!(
                "project {} has no switchover",
                name_of(&project)
            )));
        };
        // Lines with one timestamp come in order, and the oldest may be dropped.
        let new = switchover.log.iter().filter(|l| l.at_ms > watch.logged);
        let same = switchover
            .log
            .iter()
            .filter(|l| l.at_ms == watch.logged)
            .skip(watch.at_that);
        for line in same.chain(new) {
            if context.out.is_json() {
                context.out.json_line(line)?;
            } else {
                context
                    .out
                    .line(&format!("{} {}", timestamp(line.at_ms), line.text))?;
            }
        }
        watch.logged = switchover
            .log
            .iter()
            .map(|l| l.at_ms)
            .max()
            .unwrap_or(watch.logged);
        watch.at_that = switchover.log.iter().filter(|l| l.at_ms == watch.logged).count();
        if let Some(exit) = exit_if_ended(&project, switchover, goal) {
            if watch.asks_user && exit == Exit::NeedsUser && !context.out.is_json() {
                return Ok(exit);
            }
            context
                .out
                .done(switchover, &status_line(name_of(&project), switchover))?;
            note_failures(context, &project)?;
            note_open_items(context, switchover)?;
            return Ok(exit);
        }
    }
    Err(CliError::Usage("the project is gone".to_owned()))
}

/// The exit code of the watch, if it ends now.
fn exit_if_ended(project: &Project, switchover: &Switchover, goal: Option<SwitchoverGoal>) -> Option<Exit> {
    if project.state() == ProjectState::Failed && switchover.state() != SwitchoverState::Cancelling {
        return Some(Exit::Failure);
    }
    match switchover.state() {
        SwitchoverState::Canceled if goal.is_some() => Some(Exit::Failure),
        SwitchoverState::Done | SwitchoverState::Canceled => Some(Exit::Ok),
        SwitchoverState::Cancelling => step_error(project).map(|_| Exit::Failure),
        SwitchoverState::Running | SwitchoverState::Unspecified => match current_step(switchover)?.state() {
            SwitchStepState::Failed => Some(Exit::Failure),
            SwitchStepState::NeedsUser => Some(goal.map_or(Exit::Ok, |_| Exit::NeedsUser)),
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::SwitchStep;

    use super::*;

    #[test]
    fn only_a_switchover_that_is_done_reaches_the_goal() {
        use {SwitchStepState as Step, SwitchoverState as S};
        for (state, step, watched, until_done) in [
            (S::Done, Step::Done, Some(Exit::Ok), Some(Exit::Ok)),
            (S::Canceled, Step::NeedsUser, Some(Exit::Ok), Some(Exit::Failure)),
            (S::Running, Step::NeedsUser, Some(Exit::Ok), Some(Exit::NeedsUser)),
            (S::Running, Step::Failed, Some(Exit::Failure), Some(Exit::Failure)),
            (S::Running, Step::Running, None, None),
        ] {
            let switchover = Switchover {
                state: state as i32,
                steps: vec![SwitchStep {
                    state: step as i32,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let exit = |goal| exit_if_ended(&Project::default(), &switchover, goal);
            assert_eq!(
                (exit(None), exit(Some(SwitchoverGoal::Done))),
                (watched, until_done),
                "{state:?} {step:?}"
            );
        }
    }
}
