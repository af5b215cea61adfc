//! Tests the deadline of a write stop, and the record of held traffic.

use oms_proto::v1::{NextStep, TrafficState};

use super::*;

const LIMIT_MS: u64 = 5_000;

/// At the question before the write stop, with these items open.
fn asking(set_read_only: bool, open_items: &[&str]) -> Cluster {
    let mut c = running();
    let wanted = StartSwitchover {
        project: "p".into(),
        set_read_only,
        ask_before_stop: set_read_only,
        compares_schemas: true,
        max_write_stop_ms: LIMIT_MS,
        ..Default::default()
    };
    c.propose(Body::StartSwitchover(wanted)).unwrap();
    c.settle();

    let order = switchover_order(&record(&c)).unwrap();
    let mut done = report(
        &order,
        c.component("p.switchover").epoch,
        ReportOutcome::Done("close".into()),
    );
    if let Body::ReportSwitchover(report) = &mut done {
        report.items.extend(open_items.iter().map(|name| SwitchoverItem {
            name: (*name).into(),
            error: "refused".into(),
            ..Default::default()
        }));
    }
    c.propose(done).unwrap();
    c.settle();

    assert_eq!(at(&c), (K::WritesStopped, S::NeedsUser));
    c
}

fn pass(c: &mut Cluster, ms: u64) {
    c.now += ms as i64;
    assigned(c);
}

/// To the last look at the source's log before the point of no return.
fn verified(c: &mut Cluster) {
    decide(c, D::Confirm, K::WritesStopped, "").unwrap();
    report_outcome(c, ReportOutcome::StoppedAt("5".into())).unwrap();
    c.settle();
    settles(c, "6");
    report_outcome(c, ReportOutcome::QuietUntil("7".into())).unwrap();
    verifies(c, true);
    assert_eq!(at(c), (K::ForwardStopped, S::Running));
}

#[test]
fn the_node_gives_the_source_its_writes_back_at_the_deadline() {
    for is_paused in [false, true] {
        let mut c = asking(true, &[]);
        pass(&mut c, 100 * LIMIT_MS);
        assert_eq!(
            last(&c).state(),
            SwitchoverState::Running,
            "no clock runs before the stop"
        );

        decide(&mut c, D::Confirm, K::WritesStopped, "").unwrap();
        report_outcome(&mut c, ReportOutcome::Before(SourceWrites::default())).unwrap();
        if is_paused {
            c.change("p", ProjectChange::Pause).unwrap();
        }
        pass(&mut c, LIMIT_MS - 1);
        assert_eq!(last(&c).state(), SwitchoverState::Running);
        assert_eq!(c.state.next_deadline_ms(), Some(c.now + 1));

        pass(&mut c, 1);
        let work = switchover_order(&record(&c)).unwrap().work;
        assert!(matches!(work, SwitchoverWork::Undo { .. }), "{work:?}");
        report_outcome(&mut c, ReportOutcome::Undone("read_only is OFF".into())).unwrap();
        assert_eq!(last(&c).state(), SwitchoverState::Canceled);
        assert_eq!(last(&c).cancel_cause.unwrap().code, "OMS-SWITCH-0016");
    }
}

#[test]
fn a_late_switchover_does_not_pass_the_point_of_no_return() {
    let mut c = asking(false, &[]);
    verified(&mut c);
    report_outcome(&mut c, ReportOutcome::QuietUntil("8".into())).unwrap();
    let planned_in_time = c.plan();

    c.now += LIMIT_MS as i64;
    for command in planned_in_time {
        c.propose(command).unwrap();
    }

    assert_eq!(last(&c).state(), SwitchoverState::Canceled);
    assert!(!last(&c).forward_stopped && !record(&c).settle);
}

#[test]
fn past_the_point_of_no_return_it_only_goes_forward() {
    let mut c = asking(false, &[]);
    decide(&mut c, D::HoldTraffic, K::WritesStopped, "").unwrap();
    verified(&mut c);
    report_outcome(&mut c, ReportOutcome::QuietUntil("8".into())).unwrap();
    c.settle();

    pass(&mut c, 2 * LIMIT_MS);
    assert_eq!(at(&c), (K::Objects, S::Running));
    assert!(decide(&mut c, D::ReleaseTraffic, K::Unspecified, "").is_err());

    report_outcome(&mut c, ReportOutcome::QuietUntil("9".into())).unwrap();
    c.settle();
    assert!(last(&c).is_destination_ready());
    for _ in 0..2 {
        decide(&mut c, D::ReleaseTraffic, K::Unspecified, "").unwrap();
        assert_eq!(last(&c).traffic_held_ms, 2 * LIMIT_MS);
        c.now += 1;
    }
}

#[test]
fn held_traffic_starts_the_clock_and_stays_recorded_after_the_cancellation() {
    let mut c = asking(false, &[]);
    decide(&mut c, D::HoldTraffic, K::WritesStopped, "").unwrap();
    pass(&mut c, LIMIT_MS - 1);
    decide(&mut c, D::HoldTraffic, K::WritesStopped, "").unwrap();

    pass(&mut c, 1);
    assert_eq!(last(&c).state(), SwitchoverState::Canceled);
    assert_eq!(last(&c).traffic(), TrafficState::Held);

    decide(&mut c, D::ReleaseTraffic, K::Unspecified, "").unwrap();
    assert_eq!(last(&c).traffic(), TrafficState::Released);
}

#[test]
fn it_does_not_begin_while_an_item_is_open() {
    let mut c = asking(false, &["event"]);

    for decision in [D::HoldTraffic, D::Confirm, D::Defer] {
        let refusal = decide(&mut c, decision, K::WritesStopped, "event").unwrap_err();
        assert!(refusal.starts_with("OMS-SWITCH-0011"), "{decision:?}: {refusal}");
    }
    assert!(!last(&c).is_in_write_stop());

    decide(&mut c, D::Complete, K::Unspecified, "event").unwrap();
    decide(&mut c, D::HoldTraffic, K::WritesStopped, "").unwrap();
    assert!(last(&c).is_in_write_stop());
}

#[test]
fn the_time_that_objects_needs_is_kept_back() {
    let mut c = asking(false, &[]);
    let hold = DecideSwitchover {
        request: Some(DecideSwitchoverRequest {
            project: "p".into(),
            decision: D::HoldTraffic as i32,
            ..Default::default()
        }),
        reserved_ms: 2_000,
    };
    c.propose(Body::DecideSwitchover(hold)).unwrap();

    pass(&mut c, LIMIT_MS - 2_100);
    assert_eq!(last(&c).state(), SwitchoverState::Running);

    pass(&mut c, 100);
    assert_eq!(last(&c).cancel_cause.unwrap().code, "OMS-SWITCH-0016");
}

#[test]
fn the_next_step_follows_the_switchover_and_its_traffic() {
    let next_step = |c: &Cluster| c.state.next_step(&public(c));
    let mut c = asking(false, &["view/shop.v"]);
    assert_eq!(next_step(&c), NextStep::DecideItems);

    decide(&mut c, D::Complete, K::Unspecified, "view/shop.v").unwrap();
    assert_eq!(next_step(&c), NextStep::StopWrites);

    decide(&mut c, D::HoldTraffic, K::WritesStopped, "").unwrap();
    verified(&mut c);
    assert_eq!(next_step(&c), NextStep::Wait);

    report_outcome(&mut c, ReportOutcome::Failed(error("OMS-SWITCH-0019"))).unwrap();
    assert_eq!(next_step(&c), NextStep::Retry);

    decide(&mut c, D::Cancel, K::Unspecified, "").unwrap();
    assert_eq!(next_step(&c), NextStep::RestoreTraffic);

    decide(&mut c, D::ReleaseTraffic, K::Unspecified, "").unwrap();
    assert_eq!(next_step(&c), NextStep::None);
}
