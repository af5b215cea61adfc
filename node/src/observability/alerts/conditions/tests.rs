//! Tests the events of a project by a whole evaluation.

use oms_proto::{
    meta::{ComponentRecord, Desired, ProjectRecord, State},
    v1::{
        ErrorInfo, KafkaOptions, Project, ProjectSpec, StepProgress, SwitchStep, SwitchStepKind,
        SwitchStepState, Switchover, SwitchoverState,
    },
};
use prost::Message as _;

use super::*;

/// The events of a project at this level, whose only component shows this progress.
pub(super) fn events(
    level: AlertLevel,
    publishes: bool,
    change: impl Fn(&mut Project, &mut ComponentRecord, &mut StepProgress),
) -> Vec<String> {
    let spec = ProjectSpec {
        alert_level: level as i32,
        kafka: publishes.then(KafkaOptions::default),
        ..Default::default()
    };
    let steps = vec![Step {
        kind: StepKind::IncrTransfer as i32,
        state: StepState::Monitoring as i32,
        ..Default::default()
    }];
    let mut project = Project {
        id: "p_1".into(),
        spec: Some(spec),
        state: ProjectState::Running as i32,
        steps,
        ..Default::default()
    };
    let mut component = ComponentRecord {
        kind: "incr-sync".into(),
        desired: Desired::Run as i32,
        state: ComponentState::Running as i32,
        ..Default::default()
    };
    let mut progress = StepProgress {
        lag_ms: Some(0),
        ..Default::default()
    };
    change(&mut project, &mut component, &mut progress);
    let projects = vec![ProjectRecord {
        public: Some(project),
        components: vec![component],
        ..Default::default()
    }];
    let state = MetaState::restore(
        &State {
            projects,
            ..Default::default()
        }
        .encode_to_vec(),
    )
    .unwrap();
    assert!(
        level == AlertLevel::Ignore
            || AlertConditions::evaluate(&state, &ClusterView::default(), &ProgressByComponent::new(), 0)
                .is_unseen("oms_migration_delay/p_1.incr-sync")
    );
    let shown = ProgressByComponent::from([("p_1.incr-sync".to_owned(), progress)]);
    AlertConditions::evaluate(&state, &ClusterView::default(), &shown, 0)
        .found
        .into_iter()
        .map(|c| c.alert.event)
        .collect()
}

#[test]
fn projects_raise_their_events_by_level() {
    use AlertLevel::{High, Ignore, Unspecified};
    let late = |_: &mut Project, _: &mut ComponentRecord, p: &mut StepProgress| p.lag_ms = Some(31_000);
    let failed =
        |p: &mut Project, _: &mut ComponentRecord, _: &mut StepProgress| p.set_state(ProjectState::Failed);
    assert!(
        events(High, false, |_, _, _| ()).is_empty()
            && events(Unspecified, false, late).is_empty()
            && events(Ignore, false, failed).is_empty()
    );
    assert_eq!(
        [events(High, false, late), events(High, true, late)].concat(),
        ["oms_migration_delay", "oms_sync_delay"]
    );
    assert_eq!(
        [events(High, false, failed), events(High, true, failed)].concat(),
        ["oms_migration_failed", "oms_sync_failed"]
    );
    assert_eq!(
        events(High, true, |_, c, _| c.set_desired(Desired::Stop)),
        ["oms_sync_status_inconsistent"]
    );
    assert_eq!(
        events(High, true, |_, _, p| p.retrying = Some(ErrorInfo::default())),
        ["oms_component_retrying"]
    );
    assert!(
        events(High, true, |_, _, p| (p.lag_ms, p.kept_ms) =
            (Some(4_000), Some(6_000)))
        .is_empty()
    );
    assert_eq!(
        events(High, true, |_, _, p| (p.lag_ms, p.kept_ms) =
            (Some(6_000), Some(4_000))),
        ["oms_source_log_expiring"]
    );
    assert_eq!(
        events(High, true, |_, _, p| (p.retained_bytes, p.retained_limit_bytes) =
            (Some(6), Some(10))),
        ["oms_source_log_expiring"]
    );
}

#[test]
fn a_scheduled_verification_that_was_skipped_raises_an_alert() {
    let after_skip = |is_scheduled: bool, only_on_request: bool| {
        events(AlertLevel::Low, true, |project, _, _| {
            project.steps.push(Step {
                kind: StepKind::FullVerifier as i32,
                state: StepState::Skipped as i32,
                ..Default::default()
            });
            project.scheduled_verification = is_scheduled.then(Default::default);

            let spec = project.spec.as_mut().unwrap();
            spec.verify.get_or_insert_default().only_on_request = only_on_request;
        })
    };

    assert_eq!(after_skip(true, false), ["oms_verification_skipped"]);
    assert!(after_skip(false, false).is_empty());
    assert!(after_skip(true, true).is_empty());
}

#[test]
fn a_waiting_switchover_raises_an_alert_for_its_stopped_writes() {
    let waits = |writes_stopped_at_ms| {
        events(AlertLevel::Low, false, |p, _, _| {
            p.switchovers.push(Switchover {
                state: SwitchoverState::Running as i32,
                writes_stopped_at_ms,
                steps: vec![SwitchStep {
                    kind: SwitchStepKind::Objects as i32,
                    state: SwitchStepState::NeedsUser as i32,
                    ..Default::default()
                }],
                ..Default::default()
            });
        })
    };
    assert_eq!(waits(0), ["oms_switchover_waiting"]);
    assert_eq!(waits(1), ["oms_switchover_waiting", "oms_writes_stopped"]);
}
