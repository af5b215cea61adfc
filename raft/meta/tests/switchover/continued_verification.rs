//! Tests when a switchover continues the verification of a cancelled one.

use super::*;

/// Starts a switchover, and returns the tracking under which it verifies.
fn start(c: &mut Cluster) -> u32 {
    let wanted = StartSwitchover {
        continues_verification: true,
        ..Default::default()
    };
    begin_prepared(c, wanted).unwrap();
    c.settle();
    report_outcome(c, ReportOutcome::Done("close".into())).unwrap();
    c.settle_until(|c| {
        let verification = c.component("p.full-verification");
        verification.step() == StepKind::TransferAppSwitch && verification.state() == ComponentState::Running
    });

    verification_order(&record(c)).unwrap().tracking
}

fn cancel(c: &mut Cluster) {
    decide(c, D::Cancel, K::Unspecified, "").unwrap();
    c.settle();
}

#[test]
fn only_a_finished_and_undisputed_verification_is_continued() {
    let expire = |c: &mut Cluster| {
        let expired = ComponentFacts {
            verification_expired: "a change was skipped".into(),
            ..Default::default()
        };
        facts(c, "incr-sync", ComponentState::Unspecified, expired);
    };
    let verify = |c: &mut Cluster| {
        c.change("p", ProjectChange::Verify).unwrap();
        c.settle();
    };
    type Event = fn(&mut Cluster);
    let cases: [(&str, bool, Event, bool); 5] = [
        ("nothing", true, |_| {}, true),
        ("an unfinished preparation", false, |_| {}, false),
        ("a day", true, |c| c.now += 25 * 3_600_000, false),
        ("an expiry", true, expire, false),
        ("another verification", true, verify, false),
    ];

    for (name, is_prepared, event, is_continued) in cases {
        let mut c = running();
        let first = start(&mut c);
        if is_prepared {
            prepared(&mut c).unwrap();
        }
        cancel(&mut c);

        event(&mut c);

        assert_eq!(start(&mut c) == first, is_continued, "{name}");
    }
}
