//! Decides which database of a migration is writable.
//!
//! The cluster's records may be outdated, so the latest switchover decides, whether it is in the records or only in the
//! production marks at the databases.

use std::time::Duration;

use oms_actors::{MarkedSwitchover, ProjectEnd, marked_switchovers};
use oms_meta::{MetaState, MigrationProjects};
use oms_proto::v1::{Project, SwitchStepKind, Switchover, SwitchoverState, WritableDatabase};

use super::End;
use crate::api::Backend;

/// For reading the marks of one database.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The marks of the ends that were read, or why they cannot be.
pub(super) type Marks = Vec<(End, Result<Vec<MarkedSwitchover>, String>)>;

/// The writable database, with the evidence.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Writable {
    /// The records say so, and the marks agree.
    Recorded(End),
    /// A switchover that the records lack has gone there.
    Marked(End, MarkedSwitchover),
    /// A switchover has stopped the writes at this end.
    Stopped(End),
    Both,
    /// The marks at this end cannot be read.
    Unreadable(End, String),
    /// The marks show a switchover from another source, or switchovers in no known order.
    Ambiguous(MarkedSwitchover),
}

impl Writable {
    pub(super) fn database(&self) -> WritableDatabase {
        match self {
            Self::Recorded(End::Source) | Self::Marked(End::Source, _) => WritableDatabase::Source,
            Self::Recorded(End::Destination) | Self::Marked(End::Destination, _) => {
                WritableDatabase::Destination
            }
            Self::Stopped(_) => WritableDatabase::Neither,
            Self::Both => WritableDatabase::Both,
            Self::Unreadable(..) | Self::Ambiguous(_) => WritableDatabase::Unknown,
        }
    }
}

/// The end to which the records' last switchover has gone past its point of no return, or else the first project's source.
struct RecordedEnd {
    end: End,
    /// `None` without such a switchover.
    since_ms: Option<i64>,
    /// Whether a reverse project could have switched back from there.
    can_be_left: bool,
}

fn recorded_end(projects: &MigrationProjects<'_>) -> RecordedEnd {
    let switchovers = projects.directed().filter_map(|(project, is_backward)| {
        let switchover = project.switchovers.iter().find(|s| s.forward_stopped)?;
        Some(RecordedEnd {
            end: End::read_by(is_backward).other(),
            since_ms: Some(switchover.forward_stopped_at_ms),
            can_be_left: switchover.has_reverse(),
        })
    });
    let begins_backward = projects
        .directed()
        .next()
        .is_some_and(|(_, is_backward)| is_backward);

    switchovers
        .max_by_key(|recorded| recorded.since_ms)
        .unwrap_or(RecordedEnd {
            end: End::read_by(begins_backward),
            since_ms: None,
            can_be_left: true,
        })
}

/// Reads the marks that could overturn the records: those of the other end, and if it has any, those of the recorded end.
pub(super) async fn read_marks(backend: &Backend, state: &MetaState, project: &Project) -> Marks {
    let projects = state.migration_of(project);
    let recorded = recorded_end(&projects);
    let first = projects.directed().next();
    let Some((record, is_backward)) = first
        .and_then(|(first, is_backward)| Some((state.project(&first.id)?, is_backward)))
        .filter(|_| recorded.can_be_left)
    else {
        return Marks::new();
    };

    let mut marks = Marks::new();
    for end in [recorded.end.other(), recorded.end] {
        let project_end = match end == End::read_by(is_backward) {
            true => ProjectEnd::Source,
            false => ProjectEnd::Destination,
        };
        let reading = Box::pin(marked_switchovers(&*backend.wiring, state, record, project_end));
        let found = match tokio::time::timeout(READ_TIMEOUT, reading).await {
            Ok(found) => found.map_err(|failure| failure.to_string()),
            Err(_) => Err("it does not answer".to_owned()),
        };

        let has_news = found
            .as_ref()
            .is_ok_and(|found| latest_unrecorded(&projects, found, recorded.since_ms).is_some());
        marks.push((end, found));
        if !has_news {
            break;
        }
    }
    marks
}

/// The latest of these switchovers that the records lack, unless it came before theirs.
fn latest_unrecorded<'m>(
    projects: &MigrationProjects<'_>,
    marked: &'m [MarkedSwitchover],
    recorded_at_ms: Option<i64>,
) -> Option<&'m MarkedSwitchover> {
    let is_unrecorded = |mark: &&MarkedSwitchover| match projects
        .directed()
        .find(|(project, _)| project.id == mark.project)
    {
        Some((own, _)) => !own.switchovers.iter().any(|s| s.forward_stopped),
        None => recorded_at_ms.is_none_or(|at_ms| mark.at_ms > at_ms),
    };

    marked.iter().filter(is_unrecorded).max_by_key(|mark| mark.at_ms)
}

pub(super) fn decide(projects: &MigrationProjects<'_>, marks: &Marks) -> Writable {
    let recorded = recorded_end(projects);
    let stopped = stopped_end(projects);

    let mut unrecorded: Vec<(End, &MarkedSwitchover)> = Vec::new();
    for (end, found) in marks {
        match found {
            Ok(found) => unrecorded
                .extend(latest_unrecorded(projects, found, recorded.since_ms).map(|mark| (*end, mark))),
            // Nobody must write in a write stop, whatever the marks say.
            Err(_) if stopped.is_some() => {}
            Err(reason) => return Writable::Unreadable(*end, reason.clone()),
        }
    }

    unrecorded.sort_by_key(|(_, mark)| mark.at_ms);
    match (unrecorded.as_slice(), stopped) {
        ([(_, earlier), _], _) if earlier.at_ms == 0 => Writable::Ambiguous((*earlier).clone()),
        ([.., (_, latest)], _) if !latest.has_same_origin => Writable::Ambiguous((*latest).clone()),
        ([.., (end, latest)], _) => Writable::Marked(*end, (*latest).clone()),
        ([], Some(end)) => Writable::Stopped(end),
        ([], None) if projects.replicating().count() > 1 => Writable::Both,
        ([], None) => Writable::Recorded(recorded.end),
    }
}

/// The source of the latest switchover, while that lets applications write at neither end.
fn stopped_end(projects: &MigrationProjects<'_>) -> Option<End> {
    let (owner, switchover) = projects.latest_switchover()?;
    let (_, is_backward) = projects.directed().find(|(project, _)| project.id == owner.id)?;
    // A forced release gives a switchover up, even past its point of no return.
    let is_abandoned = switchover.forward_stopped && switchover.state() == SwitchoverState::Canceled;

    (switchover.is_in_write_stop() || is_left_read_only(switchover) || is_abandoned)
        .then(|| End::read_by(is_backward))
}

/// Whether the switchover has set its source read-only, will not go on, and has not undone that.
pub(super) fn is_left_read_only(switchover: &Switchover) -> bool {
    let was_frozen = switchover.source_writes.is_some_and(|before| !before.read_only);
    let is_undo_skipped = switchover
        .skips
        .iter()
        .any(|skip| skip.step() == SwitchStepKind::WritesStopped);

    match switchover.state() {
        SwitchoverState::Cancelling => was_frozen,
        SwitchoverState::Canceled => was_frozen && is_undo_skipped,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{SourceWrites, SwitchStep, SwitchStepState};

    use super::*;

    const SWITCHED_AT_MS: i64 = 100;

    fn project(switchover: Option<(SwitchoverState, SwitchStepKind, SwitchStepState)>) -> Project {
        let switchover = switchover.map(|(state, kind, step)| Switchover {
            state: state as i32,
            steps: vec![SwitchStep {
                kind: kind as i32,
                state: step as i32,
                ..SwitchStep::default()
            }],
            forward_stopped: kind == SwitchStepKind::Objects,
            forward_stopped_at_ms: SWITCHED_AT_MS,
            ..Switchover::default()
        });

        Project {
            id: "own".to_owned(),
            switchovers: Vec::from_iter(switchover),
            ..Project::default()
        }
    }

    fn mark(end: End, project: &str, at_ms: i64) -> (End, Result<Vec<MarkedSwitchover>, String>) {
        let switchover = MarkedSwitchover {
            project: project.to_owned(),
            name: String::new(),
            location: String::new(),
            at_ms,
            has_same_origin: true,
        };
        (end, Ok(vec![switchover]))
    }

    fn writable(project: &Project, marks: Marks) -> WritableDatabase {
        decide(&MetaState::default().migration_of(project), &marks).database()
    }

    #[test]
    fn every_state_names_the_writable_database() {
        use {SwitchStepKind as K, SwitchStepState as Step, SwitchoverState as S, WritableDatabase as W};

        for (state, kind, step, is_frozen, expected) in [
            (S::Running, K::Prepared, Step::Running, false, W::Source),
            (S::Running, K::WritesStopped, Step::NeedsUser, false, W::Source),
            (S::Running, K::WritesStopped, Step::Failed, false, W::Source),
            (S::Running, K::WritesStopped, Step::Failed, true, W::Neither),
            (S::Running, K::Drained, Step::Running, false, W::Neither),
            (S::Running, K::Objects, Step::NeedsUser, true, W::Neither),
            (S::Running, K::Objects, Step::Done, true, W::Destination),
            (S::Cancelling, K::Drained, Step::Running, true, W::Neither),
            (S::Canceled, K::Drained, Step::Running, true, W::Source),
            (S::Done, K::Objects, Step::Skipped, false, W::Destination),
        ] {
            let mut project = project(Some((state, kind, step)));
            project.switchovers[0].source_writes = is_frozen.then(SourceWrites::default);

            assert_eq!(
                writable(&project, Marks::new()),
                expected,
                "{state:?} {kind:?} {step:?}"
            );
            // A statement that is advised while the node goes on would race it.
            assert_eq!(is_left_read_only(&project.switchovers[0]), state == S::Cancelling);
        }
    }

    #[test]
    fn the_latest_switchover_decides_wherever_it_is_recorded() {
        use {End::*, WritableDatabase as W};
        let unswitched = project(None);
        let switched = project(Some((
            SwitchoverState::Done,
            SwitchStepKind::Objects,
            SwitchStepState::Done,
        )));

        for (project, marks, expected) in [
            (&unswitched, vec![mark(Destination, "other", 5)], W::Destination),
            (&unswitched, vec![mark(Destination, "own", 0)], W::Destination),
            (
                &unswitched,
                vec![mark(Destination, "other", 5), mark(Source, "back", 6)],
                W::Source,
            ),
            (
                &unswitched,
                vec![mark(Destination, "other", 0), mark(Source, "back", 0)],
                W::Unknown,
            ),
            (
                &unswitched,
                vec![(Destination, Err("down".to_owned()))],
                W::Unknown,
            ),
            (
                &switched,
                vec![mark(Source, "back", SWITCHED_AT_MS - 1)],
                W::Destination,
            ),
            (
                &switched,
                vec![
                    mark(Source, "back", SWITCHED_AT_MS + 1),
                    mark(Destination, "own", 0),
                ],
                W::Source,
            ),
        ] {
            assert_eq!(writable(project, marks.clone()), expected, "{marks:?}");
        }
    }
}
