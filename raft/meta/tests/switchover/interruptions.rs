//! Tests switchovers with expired verifications, early confirmations, and cancellation while the project does not run.

use super::*;

pub(super) fn expire(c: &mut Cluster) {
    let expired = ComponentFacts {
        verification_expired: "restored".into(),
        ..Default::default()
    };
    facts(c, "incr-sync", ComponentState::Unspecified, expired);
}

fn step_state(c: &Cluster, kind: StepKind) -> StepState {
    public(c).steps.iter().find(|s| s.kind() == kind).unwrap().state()
}

fn preparing(asks_for_read_only: bool) -> Cluster {
    let mut c = running();
    let wanted = StartSwitchover {
        set_read_only: asks_for_read_only,
        ask_before_stop: asks_for_read_only,
        ..Default::default()
    };
    begin_prepared(&mut c, wanted).unwrap();
    c.settle();
    assert!(confirm(&mut c).is_err(), "not during the precheck");
    report_outcome(&mut c, ReportOutcome::Done("close".into())).unwrap();
    assigned(&mut c);
    c
}

fn confirm(c: &mut Cluster) -> Result<u64, String> {
    decide(c, D::Confirm, K::WritesStopped, "")
}

fn finish_preparing(c: &mut Cluster) {
    assigned(c);
    prepared(c).unwrap();
    assigned(c);
}

#[test]
fn expiry_removes_equal_keeps_differences_and_restarts_a_run() {
    for consistent in [true, false] {
        let result = VerificationResult {
            consistent,
            ..Default::default()
        };
        let mut c = changed(&running(), "p", |p| p.verification = Some(result));
        expire(&mut c);
        assert_eq!(public(&c).verification, (!consistent).then_some(result));
        assigned(&mut c);
        assert_eq!(step_state(&c, StepKind::FullVerifier), StepState::Running);
        let (epoch, run) = (c.component("p.full-verification").epoch, record(&c).verify_run);
        expire(&mut c);
        assert!(c.component("p.full-verification").epoch > epoch && record(&c).verify_run > run);
        c.propose(Body::ChangeProject(ChangeProject {
            id: "p".into(),
            change: ProjectChange::Verify as i32,
            verify_scope: oms_proto::v1::VerifyScope::Differences as i32,
            ..Default::default()
        }))
        .unwrap();
        assert_eq!(record(&c).verify_scope(), oms_proto::v1::VerifyScope::All);
        assert_eq!(public(&c).verification_expiry.unwrap().reason, "restored");
        c.settle();
        assert_eq!(public(&c).verification_expiry, None);
    }
}

#[test]
fn a_switchover_takes_the_place_of_the_repeated_verification_until_it_is_cancelled() {
    let mut c = running();
    expire(&mut c);
    assigned(&mut c);
    drained(&mut c);
    assert_eq!(step_state(&c, StepKind::FullVerifier), StepState::Init);
    let mut cancelled = c.clone();
    decide(&mut cancelled, D::Cancel, K::Unspecified, "").unwrap();
    cancelled.settle();
    report_outcome(&mut c, ReportOutcome::QuietUntil("6".into())).unwrap();
    verifies(&mut c, true);
    for c in [c, cancelled] {
        assert_eq!(step_state(&c, StepKind::FullVerifier), StepState::Finished);
        assert_eq!(public(&c).verification_expiry, None);
    }
}

fn with_equal(c: &Cluster) -> Cluster {
    let equal = VerificationResult {
        consistent: true,
        ..Default::default()
    };
    changed(c, "p", |p| p.verification = Some(equal))
}

#[track_caller]
fn assert_expired(c: &Cluster) {
    assert_eq!(public(c).verification, None);
    assert!(public(c).verification_expiry.is_some());
    assert_eq!(step_state(c, StepKind::FullVerifier), StepState::Init);
}

#[test]
fn differences_in_the_write_stop_expire_an_earlier_equal() {
    let mut c = with_equal(&running());
    drained(&mut c);
    report_outcome(&mut c, ReportOutcome::QuietUntil("6".into())).unwrap();
    verifies(&mut c, false);
    assert_eq!(at(&c), (K::Verified, S::Failed));
    assert_expired(&c);

    let mut cancelled = c.clone();
    decide(&mut cancelled, D::Cancel, K::Unspecified, "").unwrap();
    assert_expired(&cancelled);
    cancelled.settle();
    decide(&mut c, D::Retry, K::Unspecified, "").unwrap();
    verifies(&mut c, true);
    assert!(public(&c).verification.unwrap().consistent);
    for c in [c, cancelled] {
        assert_eq!(step_state(&c, StepKind::FullVerifier), StepState::Finished);
        assert_eq!(public(&c).verification_expiry, None);
    }
}

#[test]
fn changed_rows_that_differ_expire_an_earlier_equal_and_stay_tracked() {
    let mut c = with_equal(&preparing(false));
    finish_preparing(&mut c);
    let order = verification_order(&record(&c)).unwrap();
    let epoch = c.component("p.full-verification").epoch;
    for differing_rows in [0, 1] {
        assert!(public(&c).verification.unwrap().consistent);
        let known = oms_proto::v1::ChangeVerification {
            differing_rows,
            ..Default::default()
        };
        c.propose(Body::ReportSwitchover(ReportSwitchover {
            project: "p".into(),
            epoch,
            number: order.number,
            outcome: Some(ReportOutcome::ChangeVerification(known)),
            ..Default::default()
        }))
        .unwrap();
        assigned(&mut c);
    }
    assert_expired(&c);
    assert_eq!(verification_order(&record(&c)), Some(order));
    assert_eq!(c.component("p.full-verification").epoch, epoch);
}

#[test]
fn expiry_repeats_the_preparation_or_the_drain() {
    let mut c = preparing(true);
    finish_preparing(&mut c);
    let tracking = verification_order(&record(&c)).unwrap().tracking;
    expire(&mut c);
    finish_preparing(&mut c);
    assert_ne!(verification_order(&record(&c)).unwrap().tracking, tracking);
    assert_eq!(at(&c), (K::WritesStopped, S::NeedsUser));

    confirm(&mut c).unwrap();
    report_outcome(&mut c, ReportOutcome::StoppedAt("5".into())).unwrap();
    assigned(&mut c);
    settles(&mut c, "5");
    report_outcome(&mut c, ReportOutcome::QuietUntil("5".into())).unwrap();
    assigned(&mut c);
    verifies(&mut c, true);
    assert_eq!(at(&c), (K::ForwardStopped, S::Running));
    expire(&mut c);
    assigned(&mut c);
    assert_eq!(
        (at(&c), public(&c).verification),
        ((K::Drained, S::Running), None)
    );
    assert_eq!(switchover_order(&record(&c)), None, "it must settle again");
    // The next owner meets the same cause, and must get past it.
    let epoch = c.component("p.incr-sync").epoch;
    expire(&mut c);
    assigned(&mut c);
    assert_eq!(c.component("p.incr-sync").epoch, epoch);
}

#[test]
fn an_early_confirmation_takes_effect_unless_the_preparation_fails_or_expires() {
    for read_only in [false, true] {
        let mut c = preparing(read_only);
        confirm(&mut c).unwrap();
        assert_eq!(
            (at(&c), switchover_order(&record(&c))),
            ((K::Prepared, S::Running), None)
        );
        let (mut failed, mut expired) = (c.clone(), c.clone());
        finish_preparing(&mut c);
        assert_eq!(
            (at(&c), last(&c).set_read_only),
            ((K::WritesStopped, S::Running), read_only)
        );

        verifies(&mut failed, false);
        decide(&mut failed, D::Retry, K::Unspecified, "").unwrap();
        expire(&mut expired);
        for mut c in [failed, expired] {
            finish_preparing(&mut c);
            assert_eq!(at(&c), (K::WritesStopped, S::NeedsUser));
        }
    }
}

#[test]
fn a_paused_or_failed_project_is_cancelled_and_a_refused_undo_is_repeated() {
    for failing in [None, Some("p.incr-sync"), Some("p.switchover")] {
        let mut c = running();
        begin(&mut c, true).unwrap();
        c.settle();
        report_outcome(&mut c, ReportOutcome::Done("close".into())).unwrap();
        c.settle();
        report_outcome(&mut c, ReportOutcome::Before(SourceWrites::default())).unwrap();
        match failing {
            Some(component) => c.fail(component, "OMS-SRC-0002"),
            None => c.change("p", ProjectChange::Pause).map(drop).unwrap(),
        }
        c.settle();
        let before = (c.project_state("p"), public(&c).error);
        assert_ne!(before.0, P::Running);
        for is_refused in [true, false] {
            decide(&mut c, D::Cancel, K::Unspecified, "").unwrap();
            c.settle();
            assert_eq!(c.component("p.switchover").state(), ComponentState::Running);
            if is_refused {
                c.fail("p.switchover", "OMS-SWITCH-0004");
                c.settle();
                assert_eq!(step_state(&c, StepKind::TransferAppSwitch), StepState::Failed);
            }
        }
        report_outcome(&mut c, ReportOutcome::Undone("writable".into())).unwrap();
        c.settle();
        assert_eq!(last(&c).state(), SwitchoverState::Canceled);
        assert_eq!((c.project_state("p"), public(&c).error), before);
    }
}
