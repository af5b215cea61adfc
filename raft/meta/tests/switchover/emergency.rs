//! Tests emergency cut-overs, which do not use the source.

use oms_meta::{emergency_switchover, keeps_slot};
use oms_proto::v1::CapturedEnd;

use super::*;

fn cut_over(c: &mut Cluster) -> Result<u64, String> {
    c.propose(Body::StartSwitchover(StartSwitchover {
        project: "p".into(),
        moves_programs: true,
        emergency: true,
        ..Default::default()
    }))
}

fn log_ends(c: &mut Cluster, position: &str) -> Result<u64, String> {
    let epoch = c.component("p.store").epoch;
    c.propose(Body::ReportSwitchover(ReportSwitchover {
        project: "p".into(),
        epoch,
        outcome: Some(ReportOutcome::Captured(CapturedEnd {
            position: position.into(),
            description: position.into(),
            source_time_ms: 1,
        })),
        ..Default::default()
    }))
}

/// An item that is left to the user does not hold it up.
fn ends_with_an_item(c: &mut Cluster) {
    assert_eq!(at(c), (K::Objects, S::Running));
    says_of_items(
        c,
        ReportOutcome::ProgramsCreated("created".into()),
        &[("table/d.t", false)],
    );
    report_outcome(c, ReportOutcome::ProgramsActivated("activated".into())).unwrap();
    c.settle();
    assert_eq!((public(c).state(), last(c).forward_stopped), (P::Finished, true));
    assert_eq!(last(c).items[0].completed_at_ms, 0);
}

#[test]
fn it_settles_at_the_end_of_the_change_log_whatever_the_project_was_doing() {
    let paused = |c: &mut Cluster| {
        c.change("p", ProjectChange::Pause).unwrap();
    };
    let failed = |c: &mut Cluster| facts(c, "store", ComponentState::Failed, ComponentFacts::default());
    let befores: [fn(&mut Cluster); 4] = [|_| (), paused, failed, drained];
    for before in befores {
        let mut c = running();
        before(&mut c);
        c.settle();
        cut_over(&mut c).unwrap();
        c.settle();
        assert_eq!(
            (public(&c).state(), at(&c)),
            (P::Running, (K::Drained, S::Running))
        );
        assert_eq!(public(&c).switchovers.len(), 1);
        log_ends(&mut c, "9").unwrap();
        c.settle();
        assert_eq!((record(&c).settle_behind.as_str(), at(&c).0), ("9", K::Drained));
        settles(&mut c, "9");
        c.settle();
        ends_with_an_item(&mut c);
        assert!(cut_over(&mut c).is_err());
        // Nothing tries to reach the source before the release.
        assert!(keeps_slot(&record(&c)));
        c.change("p", ProjectChange::Release).unwrap();
        assert!(!keeps_slot(&record(&c)) && !c.component("p.store").removed);
    }
}

#[test]
fn without_the_change_log_it_is_cancelled_or_goes_on_without_the_drain() {
    let mut c = running();
    cut_over(&mut c).unwrap();
    c.settle();
    let mut cancelled = c.clone();
    decide(&mut cancelled, D::Cancel, K::Unspecified, "").unwrap();
    assert!(emergency_switchover(&record(&cancelled)).is_none());
    assert!(cancelled.component("p.store").epoch > c.component("p.store").epoch);

    facts(&mut c, "store", ComponentState::Failed, ComponentFacts::default());
    c.settle();
    assert_eq!(public(&c).state(), P::Failed);
    decide(&mut c, D::Skip, K::Drained, "its node is lost").unwrap();
    c.settle();
    ends_with_an_item(&mut c);
}
