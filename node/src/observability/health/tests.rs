//! Tests the health reported for each project state.

use oms_meta::MetaState;
use oms_proto::{
    meta::{ComponentRecord, Desired, ProjectRecord, State},
    v1::{
        ChangeDetection, ComponentState, DetectionMethod, ErrorInfo, Health, HealthState, ObjectName,
        Project, ProjectSpec, ProjectState, SourceWrites, Step, StepKind, StepProgress, StepState,
        SwitchStep, SwitchStepKind, SwitchStepState, Switchover, SwitchoverState, TableState, TableStatus,
        TrafficState, Verdict, VerificationExpiry, VerificationResult,
    },
};
use prost::Message as _;

use super::{
    ProgressByComponent,
    judge::{DependentProjects, judge},
};

const NOW_MS: i64 = 1_000_000;

/// A project and its incremental synchronization.
struct Case {
    project: Project,
    component: ComponentRecord,
    progress: Option<StepProgress>,
}

impl Case {
    /// A project that is verified and keeps up, after a change.
    fn new(id: &str, change: impl FnOnce(&mut Self)) -> Self {
        let mut case = Self {
            project: Project {
                id: id.into(),
                spec: Some(ProjectSpec {
                    name: id.into(),
                    ..Default::default()
                }),
                state: ProjectState::Running as i32,
                steps: vec![Step {
                    kind: StepKind::IncrTransfer as i32,
                    state: StepState::Monitoring as i32,
                    ..Default::default()
                }],
                verification: Some(VerificationResult {
                    consistent: true,
                    ..Default::default()
                }),
                ..Default::default()
            },
            component: ComponentRecord {
                kind: "incr-sync".into(),
                step: StepKind::IncrTransfer as i32,
                node: 1,
                desired: Desired::Run as i32,
                state: ComponentState::Running as i32,
                assigned_at_ms: 100,
                ..Default::default()
            },
            progress: Some(StepProgress {
                lag_ms: Some(20),
                source_time_ms: NOW_MS - 90_000,
                ..Default::default()
            }),
        };
        change(&mut case);
        case
    }

    fn progress(&mut self) -> &mut StepProgress {
        self.progress.as_mut().unwrap()
    }

    fn stop(&mut self, state: ProjectState) {
        self.project.set_state(state);
        self.component.set_state(ComponentState::Stopped);
        self.component.set_desired(Desired::Stop);
        self.component.updated_at_ms = NOW_MS - 60_000;
    }

    fn fail(&mut self) {
        self.stop(ProjectState::Failed);
        self.project.error = Some(error());
    }

    fn table(&mut self, state: TableState) {
        self.project.table_states.push(TableStatus {
            table: Some(ObjectName::default()),
            state: state as i32,
            since_ms: 400,
            ..Default::default()
        });
    }

    fn switch(&mut self, kind: SwitchStepKind, state: SwitchStepState, writes_stopped_at_ms: i64) {
        self.project.switchovers.push(Switchover {
            state: SwitchoverState::Running as i32,
            started_at_ms: 500,
            writes_stopped_at_ms,
            steps: vec![SwitchStep {
                kind: kind as i32,
                state: state as i32,
                started_at_ms: 550,
                error: (state == SwitchStepState::Failed).then(error),
                ..Default::default()
            }],
            ..Default::default()
        });
    }
}

fn error() -> ErrorInfo {
    ErrorInfo {
        code: "OMS-DST-0001".into(),
        failed_at_ms: 300,
        ..Default::default()
    }
}

/// The health of the project `p_1`.
fn judged(cases: Vec<Case>) -> Health {
    let (mut stored, mut progress) = (State::default(), ProgressByComponent::new());
    for case in cases {
        progress.extend(
            case.progress
                .map(|p| (format!("{}.incr-sync", case.project.id), p)),
        );
        stored.projects.push(ProjectRecord {
            public: Some(case.project),
            components: vec![case.component],
            ..Default::default()
        });
    }
    let state = MetaState::restore(&stored.encode_to_vec()).unwrap();
    let record = state.project("p_1").unwrap();
    let at = |now_ms| {
        judge(
            &state,
            &DependentProjects::from_state(&state),
            record,
            &progress,
            now_ms,
        )
        .unwrap()
    };
    let health = at(NOW_MS);
    assert_eq!(health.since_ms, at(NOW_MS + 7_000).since_ms);
    let summary = health.summary.as_ref().unwrap();
    assert!(
        summary.en.ends_with('.') && summary.zh.ends_with('。'),
        "{summary:?}"
    );
    health
}

fn health(change: impl FnOnce(&mut Case)) -> Health {
    judged(vec![Case::new("p_1", change)])
}

#[test]
fn each_situation_has_its_state_time_and_lag() {
    use HealthState::{Behind, Failed, Healthy, Inactive, NeedsYou, Retrying};
    use SwitchStepKind::{Objects, Prepared, WritesStopped};
    use SwitchStepState as S;
    #[track_caller]
    fn check(state: HealthState, since_ms: i64, lag_ms: Option<u64>, change: impl FnOnce(&mut Case)) {
        let found = health(change);
        assert_eq!(
            (found.state(), found.since_ms, found.lag_ms),
            (state, since_ms, lag_ms)
        );
    }
    let low = Some(20);
    check(Healthy, 100, low, |_| ());
    check(Healthy, 200, low, |c| c.progress().retried_at_ms = 200);
    check(Healthy, 100, low, |c| c.table(TableState::Copying));
    check(Behind, 200, Some(31_000), |c| {
        c.progress().lag_ms = Some(31_000);
        c.progress().lag_crossed_at_ms = 200;
    });
    check(Behind, 100, None, |c| c.progress().lag_ms = None);
    check(Retrying, 200, Some(90_000), |c| {
        c.progress().retrying = Some(error());
        c.progress().retried_at_ms = 200;
    });
    check(Retrying, 0, None, |c| c.progress = None);
    check(Failed, 300, Some(90_000), Case::fail);
    check(Inactive, NOW_MS - 60_000, Some(90_000), |c| {
        c.stop(ProjectState::Suspend)
    });
    check(Inactive, NOW_MS - 60_000, Some(60_000), |c| {
        c.stop(ProjectState::Suspend);
        c.progress = None;
    });
    check(Inactive, 0, None, |c| c.stop(ProjectState::Finished));
    check(Inactive, 0, None, |c| {
        c.table(TableState::Parked);
        c.stop(ProjectState::Released);
    });
    check(NeedsYou, 400, low, |c| c.table(TableState::Parked));
    check(NeedsYou, 400, low, |c| c.table(TableState::Incomplete));
    check(NeedsYou, 0, low, |c| {
        c.project.new_tables.push(ObjectName::default())
    });
    check(NeedsYou, 0, low, |c| {
        c.project.verification = Some(VerificationResult::default())
    });
    check(NeedsYou, 500, low, |c| c.switch(WritesStopped, S::NeedsUser, 0));
    check(NeedsYou, 500, low, |c| c.switch(Objects, S::NeedsUser, 600));
    check(NeedsYou, 300, low, |c| c.switch(Prepared, S::Failed, 0));
    check(NeedsYou, 500, Some(90_000), |c| {
        c.switch(Objects, S::Running, 600);
        c.stop(ProjectState::Suspend);
    });
}

#[test]
fn a_verdict_holds_until_the_ends_may_differ() {
    assert_eq!(health(|_| ()).verdict(), Verdict::Equal);
    assert_eq!(
        health(|c| c.project.verification = None).verdict(),
        Verdict::Unspecified
    );
    assert_eq!(
        health(|c| c.table(TableState::Parked)).verdict(),
        Verdict::Expired
    );
    let expiry = || Some(VerificationExpiry::default());
    assert_eq!(
        health(|c| c.project.verification_expiry = expiry()).verdict(),
        Verdict::Expired
    );
    let differs = health(|c| {
        c.project.verification = Some(VerificationResult::default());
        c.project.verification_expiry = expiry();
    });
    assert_eq!(differs.verdict(), Verdict::Different);
}

#[test]
fn stopped_writes_have_a_clock_and_rank_first() {
    let asks = health(|c| c.switch(SwitchStepKind::WritesStopped, SwitchStepState::NeedsUser, 0));
    let drains = health(|c| c.switch(SwitchStepKind::Drained, SwitchStepState::Running, 600));
    let waits = health(|c| c.switch(SwitchStepKind::Objects, SwitchStepState::NeedsUser, 600));
    let read_only = health(|c| {
        c.switch(SwitchStepKind::WritesStopped, SwitchStepState::Failed, 0);
        c.project.switchovers[0].set_read_only = true;
        c.project.switchovers[0].source_writes = Some(SourceWrites::default());
    });
    let clocks = [&asks, &drains, &waits, &read_only].map(|h| h.writes_stopped_at_ms);
    assert_eq!(clocks, [0, 600, 600, 550]);
    let ranks = [waits, drains, health(Case::fail), asks, health(|_| ())].map(|h| h.rank);
    assert!(ranks.windows(2).all(|pair| pair[0] < pair[1]), "{ranks:?}");
}

#[test]
fn writes_are_not_stopped_once_traffic_has_moved() {
    let clock = |traffic: TrafficState| {
        let failed = health(|c| {
            c.switch(SwitchStepKind::WayBack, SwitchStepState::Failed, 600);
            c.project.switchovers[0].set_traffic(traffic);
        });
        assert_eq!(failed.failure.unwrap().code, error().code);
        failed.writes_stopped_at_ms
    };
    assert_eq!([TrafficState::Held, TrafficState::Released].map(clock), [600, 0]);
}

#[test]
fn a_project_shows_the_trouble_of_its_dependents() {
    let finished = || Case::new("p_1", |c| c.stop(ProjectState::Finished));
    let reverse = |change: fn(&mut Case)| {
        let mut case = Case::new("p_2", change);
        case.project.reverse_of = "p_1".into();
        case
    };
    let well = judged(vec![finished(), reverse(|_| ())]);
    assert_eq!(
        (well.state(), well.caused_by.as_str()),
        (HealthState::Inactive, "")
    );
    let failed = judged(vec![finished(), reverse(Case::fail)]);
    assert_eq!(
        (failed.state(), failed.caused_by.as_str()),
        (HealthState::Failed, "p_2")
    );
    assert_eq!(failed.failure.unwrap().code, "OMS-DST-0001");
    let paused = || reverse(|c| c.stop(ProjectState::Suspend));
    let waiting = judged(vec![finished(), paused()]);
    assert_eq!(
        (waiting.state(), waiting.caused_by.as_str(), waiting.since_ms),
        (HealthState::NeedsYou, "p_2", NOW_MS - 60_000)
    );
    let both = judged(vec![
        Case::new("p_1", |c| c.stop(ProjectState::Suspend)),
        paused(),
    ]);
    assert_eq!(both.state(), HealthState::Inactive);

    let mut sub = Case::new("p_2", |c| c.progress = None);
    sub.project.parent = "p_1".into();
    let parent = judged(vec![Case::new("p_1", |_| ()), sub]);
    assert_eq!(
        (parent.state(), parent.caused_by.as_str()),
        (HealthState::Retrying, "p_2")
    );
}

#[test]
fn a_running_step_is_never_complete() {
    for (rows, percent) in [(45, 45), (200, 99)] {
        let found = health(|c| {
            c.project.steps[0].set_state(StepState::Running);
            let p = c.progress();
            (p.rows, p.total_rows, p.eta_seconds) = (rows, 100, 11);
        });
        assert_eq!((found.percent, found.eta_seconds), (Some(percent), Some(11)));
    }
}

#[test]
fn scanning_is_shown_and_is_healthy() {
    let scanning = Box::new(ChangeDetection {
        method: DetectionMethod::Scanning as i32,
        fell_back_at_ms: 1,
        ..Default::default()
    });
    let polled = Case::new("p_1", |case| {
        case.progress().change_detection = Some(scanning.clone())
    });

    let health = judged(vec![polled]);
    assert_eq!(health.state(), HealthState::Healthy);
    assert_eq!(health.change_detection, Some(scanning));
}
