//! Tests the wait for open transactions, the watch of the old database, and how long the replication slot is held.

use oms_meta::{keeps_slot, running_watch};
use oms_proto::v1::{SourceWatch, WrittenTable};

use super::*;

fn watching() -> Cluster {
    let mut c = running();
    c.propose(Body::StartSwitchover(StartSwitchover {
        project: "p".into(),
        way_back: Some(WantedWayBack::default()),
        moves_programs: true,
        watches_source: true,
        ..Default::default()
    }))
    .unwrap();
    c.settle();
    report_outcome(&mut c, ReportOutcome::Done("close".into())).unwrap();
    c.settle();
    decide(&mut c, D::Confirm, K::WritesStopped, "").unwrap();
    report_outcome(&mut c, ReportOutcome::Note("waiting".into())).unwrap();
    report_outcome(&mut c, ReportOutcome::Failed(error("OMS-SWITCH-0013"))).unwrap();
    // This omits only the wait: there is a stop position, and so a reverse project.
    decide(&mut c, D::Skip, K::WritesStopped, "of another application").unwrap();
    assert_eq!(at(&c), (K::WritesStopped, S::Running));
    report_outcome(&mut c, ReportOutcome::StoppedAt("5".into())).unwrap();
    c.settle();
    settles(&mut c, "6");
    c.settle();
    report_outcome(&mut c, ReportOutcome::QuietUntil("6".into())).unwrap();
    verifies(&mut c, true);
    for said in [
        ReportOutcome::QuietUntil("7".into()),
        ReportOutcome::ProgramsCreated("created".into()),
        ReportOutcome::QuietUntil("8".into()),
        ReportOutcome::ProgramsActivated("activated".into()),
        ReportOutcome::Done("changes come back".into()),
    ] {
        report_outcome(&mut c, said).unwrap();
        c.settle();
    }
    assert_eq!(public(&c).state(), P::Finished);
    c
}

fn finds(c: &mut Cluster, position: &str, tables: &[&str]) -> Result<u64, String> {
    let written = |table: &&str| WrittenTable {
        table: (*table).into(),
        ..Default::default()
    };
    let epoch = c.component("p.switchover").epoch;
    c.propose(Body::ReportSwitchover(ReportSwitchover {
        project: "p".into(),
        epoch,
        outcome: Some(ReportOutcome::Watched(SourceWatch {
            position: position.into(),
            written: tables.iter().map(written).collect(),
            ..Default::default()
        })),
        ..Default::default()
    }))
}

fn found(c: &Cluster) -> (String, Vec<String>) {
    let watch = last(c).source_watch.unwrap();
    (
        watch.position,
        watch.written.into_iter().map(|w| w.table).collect(),
    )
}

#[test]
fn the_watch_goes_on_from_the_last_check_and_keeps_its_findings_until_they_are_cleared() {
    let mut c = watching();
    assert_eq!(found(&c), ("8".into(), vec![]));
    assert_eq!(c.component("p.switchover").desired(), Desired::Run);
    finds(&mut c, "9", &["a"]).unwrap();
    finds(&mut c, "10", &["a", "b"]).unwrap();
    finds(&mut c, "11", &[]).unwrap();
    assert_eq!(found(&c), ("11".into(), vec!["a".into(), "b".into()]));
    decide(&mut c, D::ClearAlert, K::Unspecified, "").unwrap();
    assert_eq!(found(&c), ("11".into(), vec![]));
    assert!(running_watch(&public(&c)).is_some());
}

#[test]
fn the_slot_is_dropped_however_the_watch_ends() {
    for is_released in [false, true] {
        let mut c = watching();
        assert!(keeps_slot(&record(&c)) && c.component("p.store").removed);
        match is_released {
            true => c.change("p", ProjectChange::Release).unwrap(),
            false => decide(&mut c, D::StopWatching, K::Unspecified, "").unwrap(),
        };
        assert!(!keeps_slot(&record(&c)) && !c.component("p.store").removed);
        assert!(finds(&mut c, "9", &["a"]).is_err());
        assert_ne!(c.component("p.switchover").desired(), Desired::Run);
    }
}

#[test]
fn the_slot_stands_still_until_the_verification_has_opened_the_logs() {
    let mut c = running();
    begin_prepared(&mut c, StartSwitchover::default()).unwrap();
    c.settle();
    report_outcome(&mut c, ReportOutcome::Done("close".into())).unwrap();
    c.settle_until(|c| work_of_verification(c) == Some(VerificationWork::Prepare));
    assert!(keeps_slot(&record(&c)));
    let opened = ComponentFacts {
        caught_up: true,
        ..Default::default()
    };
    facts(&mut c, "full-verification", ComponentState::Unspecified, opened);
    assert!(!keeps_slot(&record(&c)));
}
