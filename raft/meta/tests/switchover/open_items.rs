//! Tests that open items defer the write stop.

use super::*;

fn item(name: &str, error: &str, schema_difference: bool) -> SwitchoverItem {
    SwitchoverItem {
        name: name.into(),
        error: error.into(),
        schema_difference,
        ..Default::default()
    }
}

fn reports(c: &mut Cluster, said: ReportOutcome, items: Vec<SwitchoverItem>) {
    let order = switchover_order(&record(c)).expect("nothing is to be done");
    let mut body = report(&order, c.component("p.switchover").epoch, said);
    if let Body::ReportSwitchover(r) = &mut body {
        r.items = items;
    }
    c.propose(body).unwrap();
    assigned(c);
}

fn prepare(c: &mut Cluster, items: Vec<SwitchoverItem>) {
    assert_eq!(work_of_verification(c), None, "the schema comes first");
    reports(c, ReportOutcome::SchemaApplied("applied".into()), items);
    prepared(c).unwrap();
    assigned(c);
}

/// With a trigger that omsnode will create, an event that it cannot, and a lost default.
fn held(set_read_only: bool) -> Cluster {
    let mut c = running();
    let wanted = StartSwitchover {
        set_read_only,
        moves_programs: true,
        compares_schemas: true,
        ..Default::default()
    };
    begin_prepared(&mut c, wanted).unwrap();
    c.settle();
    let listed = vec![item("trigger", "", false), item("event", "refused", false)];
    reports(&mut c, ReportOutcome::Done("close".into()), listed);
    prepare(&mut c, vec![item("default", "lost", true)]);
    assert_eq!(at(&c), (K::WritesStopped, S::NeedsUser));
    assert!(last(&c).awaits_items && switchover_order(&record(&c)).is_none());
    c
}

fn open(c: &Cluster) -> Vec<String> {
    let items = last(c).items.into_iter();
    items.filter(|i| i.completed_at_ms == 0).map(|i| i.name).collect()
}

#[test]
fn the_source_is_set_read_only_when_every_item_is_decided() {
    let mut c = held(true);
    assert_eq!(open(&c), ["event", "default"], "a script completes all of these");
    decide(&mut c, D::Confirm, K::WritesStopped, "").unwrap();
    decide(&mut c, D::Complete, K::Unspecified, "default").unwrap();
    assert!(switchover_order(&record(&c)).is_none());
    assert!(decide(&mut c, D::Defer, K::Unspecified, "default").is_err());
    decide(&mut c, D::Defer, K::Unspecified, "event").unwrap();
    assert_eq!(at(&c), (K::WritesStopped, S::Running));
    assert_eq!(open(&c), ["event", "trigger"]);
}

#[test]
fn a_confirmation_accepts_the_differences_and_keeps_the_tasks() {
    let mut c = held(false);
    decide(&mut c, D::Confirm, K::WritesStopped, "").unwrap();
    report_outcome(&mut c, ReportOutcome::StoppedAt("5".into())).unwrap();
    assigned(&mut c);
    assert_eq!(at(&c), (K::Drained, S::Running));
    assert_eq!(open(&c), ["trigger", "event"]);
}

#[test]
fn a_retry_compares_again_and_only_the_comparison_closes_its_items() {
    let done = |name: &str, schema_difference| SwitchoverItem {
        automatic: true,
        ..item(name, "", schema_difference)
    };
    let mut c = held(true);
    for (items, left) in [
        (vec![done("event", false), done("default", false)], "default"),
        (vec![done("default", true)], "trigger"),
    ] {
        decide(&mut c, D::Retry, K::Unspecified, "").unwrap();
        assigned(&mut c);
        prepare(&mut c, items);
        assert_eq!(open(&c), [left]);
    }
    assert_eq!(at(&c), (K::WritesStopped, S::Running));
}

#[test]
fn a_cancellation_ends_the_wait() {
    let mut c = held(true);
    decide(&mut c, D::Cancel, K::Unspecified, "").unwrap();
    let switchover = last(&c);
    assert_eq!(switchover.state(), SwitchoverState::Canceled);
    assert!(!switchover.awaits_items && switchover.planned_items.is_empty());
}

#[test]
fn an_emergency_ends_the_wait_and_compares_no_schemas() {
    let mut c = held(true);
    c.propose(Body::StartSwitchover(StartSwitchover {
        project: "p".into(),
        moves_programs: true,
        emergency: true,
        ..Default::default()
    }))
    .unwrap();
    c.settle();
    assert_eq!(at(&c), (K::Drained, S::Running));
    assert!(!last(&c).awaits_items && !last(&c).compares_schemas);
    assert_eq!(open(&c), ["event", "default", "trigger"]);
}
