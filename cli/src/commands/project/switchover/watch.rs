//! Watches a switchover until it has ended or waits for the user.

use oms_proto::v1::{
    Project, ProjectRequest, ProjectState, SwitchStepState, Switchover, SwitchoverLogLine, SwitchoverState,
};
use tokio_stream::StreamExt as _;

use super::{
    direction::EndNames,
    view::{note_failures, note_open_items, status_line, step_error},
};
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
    /// The command drives the switchover, and so must go on when its output is closed.
    is_driving: bool,
    pub(super) names: EndNames,
}

impl SwitchoverWatch {
    pub(super) fn driving() -> Self {
        Self {
            is_driving: true,
            ..Self::default()
        }
    }

    /// Prints the switchover's log until `is_over`, and returns the project as it is then.
    pub(super) async fn until(
        &mut self,
        context: &Context,
        name: &str,
        is_over: impl Fn(&Project, &Switchover) -> bool,
    ) -> Result<(Project, Switchover), CliError> {
        let request = ProjectRequest {
            project: name.to_owned(),
        };
        let watching = context.projects().await?.watch_project(request).await;
        let mut stream = watching.map_err(context.failed())?.into_inner();

        while let Some(snapshot) = stream.next().await {
            let Some(project) = snapshot.map_err(context.failed())?.project else {
                continue;
            };
            let Some(switchover) = project.switchovers.last().cloned() else {
                return Err(CliError::Usage(format!(
                    "project {} has no switchover",
                    name_of(&project)
                )));
            };

            let printed = self.print_log(context, &switchover);
            if !self.is_driving {
                printed?;
            }
            if is_over(&project, &switchover) {
                return Ok((project, switchover));
            }
        }
        Err(CliError::Usage("the project is gone".to_owned()))
    }

    /// Prints the lines that are new. Lines with one timestamp come in order, and the oldest may be dropped.
    fn print_log(&mut self, context: &Context, switchover: &Switchover) -> Result<(), CliError> {
        let log = &switchover.log;
        let same = log
            .iter()
            .filter(|line| line.at_ms == self.logged)
            .skip(self.at_that);
        let later = log.iter().filter(|line| line.at_ms > self.logged);
        let new: Vec<&SwitchoverLogLine> = same.chain(later).collect();
        self.logged = log.iter().map(|line| line.at_ms).max().unwrap_or(self.logged);
        self.at_that = log.iter().filter(|line| line.at_ms == self.logged).count();

        // The status line that ends the command says the same.
        let closing_line = log
            .iter()
            .rfind(|line| line.at_ms == switchover.finished_at_ms)
            .filter(|_| self.is_driving && switchover.state() == SwitchoverState::Done);
        for line in new {
            // A sub-step that ends without a summary logs only its name.
            let is_blank = line.text.ends_with(": ");
            if context.out.is_json() {
                context.out.json_line(line)?;
            } else if Some(line) != closing_line && !is_blank {
                context.out.line(&format!(
                    "{} {}",
                    timestamp(line.at_ms),
                    self.names.apply(&line.text)
                ))?;
            }
        }
        Ok(())
    }
}

/// Follows the switchover until it has ended, failed or waits for the user.
pub(crate) async fn follow(
    context: &Context,
    name: String,
    goal: Option<SwitchoverGoal>,
    watch: &mut SwitchoverWatch,
) -> Result<Exit, CliError> {
    let has_ended =
        |project: &Project, switchover: &Switchover| exit_if_ended(project, switchover, goal).is_some();
    let (project, switchover) = watch.until(context, &name, has_ended).await?;

    print_end(context, &project, &switchover, watch.names)?;
    Ok(exit_if_ended(&project, &switchover, goal).unwrap_or(Exit::Failure))
}

/// Prints the state in which a watch ends.
pub(super) fn print_end(
    context: &Context,
    project: &Project,
    switchover: &Switchover,
    names: EndNames,
) -> Result<(), CliError> {
    let status = names.apply(&status_line(name_of(project), switchover));
    context.out.done(switchover, &status)?;
    note_failures(context, project)?;
    note_open_items(context, switchover)
}

/// The exit code of the watch, if it ends now.
pub(super) fn exit_if_ended(
    project: &Project,
    switchover: &Switchover,
    goal: Option<SwitchoverGoal>,
) -> Option<Exit> {
    if project.state() == ProjectState::Failed && switchover.state() != SwitchoverState::Cancelling {
        return Some(Exit::Failure);
    }
    match switchover.state() {
        SwitchoverState::Canceled if goal.is_some() => Some(Exit::Failure),
        SwitchoverState::Done | SwitchoverState::Canceled => Some(Exit::Ok),
        SwitchoverState::Cancelling => step_error(project).map(|_| Exit::Failure),
        SwitchoverState::Running | SwitchoverState::Unspecified => match switchover.current_step()?.state() {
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
