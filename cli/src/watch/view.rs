//! Renders a watch: progress bars on a terminal, plain lines in a pipe, or JSON objects.

use std::time::Duration;

use oms_proto::v1::{HealthState, Project, ProjectSnapshot, Step, StepKind, StepState};

use super::progress::{bar, step_name, step_text, steps};
use crate::{
    error::CliError,
    output::{Bars, Output, health, timestamp},
};

/// Renders the snapshots of a watched project.
pub(crate) struct WatchView<'a> {
    out: &'a Output,
    interval: Duration,
    bars: Option<Bars>,
    /// The steps that had ended before the command began, or that it has shown before. Known from the first snapshot on.
    earlier_steps: Option<Vec<Step>>,
    /// The verification is the command's answer, and so is shown whenever it ended: its summary says what was not compared.
    shows_verification: bool,
    last_states: Vec<(String, String)>,
    last_health: Option<(HealthState, bool)>,
    last_advice: Vec<String>,
    last_progress_ms: i64,
    lost: bool,
}

impl<'a> WatchView<'a> {
    pub(crate) fn new(out: &'a Output, interval: Duration, shows_verification: bool) -> Self {
        let bars = out.is_live().then(Bars::new);
        Self {
            out,
            interval,
            bars,
            earlier_steps: None,
            shows_verification,
            last_states: Vec::new(),
            last_health: None,
            last_advice: Vec::new(),
            last_progress_ms: 0,
            lost: false,
        }
    }

    /// Goes on after [`Self::finish`] with a new verification, without repeating the steps that have not changed.
    pub(crate) fn reopen(&mut self) {
        self.bars = self.out.is_live().then(Bars::new);
        self.earlier_steps = None;
        self.shows_verification = true;
        self.last_states
            .retain(|(step, _)| step != step_name(StepKind::FullVerifier));
    }

    /// Shows a snapshot.
    pub(crate) fn show(&mut self, snapshot: &ProjectSnapshot) -> Result<(), CliError> {
        self.lost = false;
        if self.out.is_json() {
            return self.out.json_line(snapshot);
        }
        let Some(project) = &snapshot.project else {
            return Ok(());
        };
        self.note_earlier_steps(project, snapshot.at_ms);

        let advice = self.new_advice(project);
        let drawn: Vec<_> = steps(snapshot)
            .filter(|(step, _)| self.bars.is_some() && !self.is_earlier(step))
            .map(|(step, progress)| bar(step, progress, snapshot.at_ms))
            .collect();
        if let Some(bars) = &mut self.bars {
            let mut headline = format!("{}  {}", name(project), project.state().name());
            if let Some(judged) = &project.health {
                headline = format!("{headline}  {}", health::line(judged, snapshot.at_ms));
            }
            for line in &advice {
                bars.print(line);
            }
            bars.show(&headline, &drawn, self.out.has_colour());
            return Ok(());
        }
        self.lines(project, snapshot)?;
        advice.iter().try_for_each(|line| self.out.note(line))
    }

    fn note_earlier_steps(&mut self, project: &Project, now_ms: i64) {
        let history_ends_ms = self.out.history().advance(now_ms);
        let is_earlier = |step: &&Step| {
            matches!(step.state(), StepState::Finished | StepState::Skipped)
                && step.finished_at_ms <= history_ends_ms
                && !(self.shows_verification && step.kind() == StepKind::FullVerifier)
        };

        if self.earlier_steps.is_none() {
            self.earlier_steps = Some(project.steps.iter().filter(is_earlier).cloned().collect());
        }
    }

    /// A step that runs again is no longer equal to its earlier self.
    fn is_earlier(&self, step: &Step) -> bool {
        self.earlier_steps.iter().flatten().any(|earlier| earlier == step)
    }

    /// The failure and the actions of a project that waits for a person, when they have changed. A watch ends with the
    /// project's own failure, and the line of a step has the error that it retries.
    fn new_advice(&mut self, project: &Project) -> Vec<String> {
        let waiting = project.health.as_ref().filter(|judged| match judged.state() {
            HealthState::NeedsYou => true,
            HealthState::Failed => !judged.caused_by.is_empty(),
            _ => false,
        });
        let advice = waiting.map(health::advice).unwrap_or_default();
        if advice == self.last_advice {
            return Vec::new();
        }
        self.last_advice.clone_from(&advice);
        advice
    }

    fn lines(&mut self, project: &Project, snapshot: &ProjectSnapshot) -> Result<(), CliError> {
        let at = timestamp(snapshot.at_ms);
        let project_state = ("project".to_owned(), project.state().name().to_owned());
        let states: Vec<_> = std::iter::once(project_state)
            .chain(
                project
                    .steps
                    .iter()
                    .map(|s| (step_name(s.kind()).to_owned(), s.state().name().to_owned())),
            )
            .collect();
        let due = u128::try_from(snapshot.at_ms.saturating_sub(self.last_progress_ms)).unwrap_or_default()
            >= self.interval.as_millis();
        let known = |state: &(String, String)| self.last_states.contains(state);
        let mut lines = Vec::new();
        if let Some(state) = states.first().filter(|s| !known(s)) {
            lines.push(format!("{at}  {:13} {}", state.0, state.1));
        }
        for ((step, progress), state) in steps(snapshot).zip(states.iter().skip(1)) {
            let waiting = matches!(step.state(), StepState::Init | StepState::Unspecified);
            let moving = matches!(step.state(), StepState::Running | StepState::Monitoring);
            if (!known(state) && !waiting && !self.is_earlier(step)) || (due && moving) {
                lines.push(format!(
                    "{at}  {:13} {}",
                    state.0,
                    step_text(step, progress, snapshot.at_ms)
                ));
            }
        }
        if let Some(judged) = &project.health {
            let are_stopped = judged.writes_stopped_at_ms != 0;
            let present = Some((judged.state(), are_stopped));
            let is_quiet =
                matches!(judged.state(), HealthState::Healthy | HealthState::Inactive) && !are_stopped;
            // That all is well is news only after it was not.
            let is_news = present != self.last_health && (self.last_health.is_some() || !is_quiet);
            if is_news || (due && !is_quiet) {
                lines.push(format!(
                    "{at}  {:13} {}",
                    "health",
                    health::line(judged, snapshot.at_ms)
                ));
            }
            self.last_health = present;
        }
        if due {
            self.last_progress_ms = snapshot.at_ms;
        }
        self.last_states = states;
        for line in lines {
            self.out.line(&line)?;
        }
        Ok(())
    }

    /// Reports once that the daemon is unreachable and that the watch is reconnecting.
    pub(crate) fn lost(&mut self, error: &CliError) -> Result<(), CliError> {
        if self.lost {
            return Ok(());
        }
        self.lost = true;
        let message = format!("the daemon is lost ({error}); trying again");
        match &mut self.bars {
            Some(bars) => {
                bars.headline(&message);
                Ok(())
            }
            None => self.out.note(&message),
        }
    }

    /// Leaves what is shown as it is.
    pub(crate) fn finish(&self) {
        if let Some(bars) = &self.bars {
            bars.finish();
        }
    }
}

fn name(project: &Project) -> &str {
    project
        .spec
        .as_ref()
        .map_or(project.id.as_str(), |spec| spec.name.as_str())
}
