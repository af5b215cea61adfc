//! Tests tickets, the bounds of alerts and the audit log, and password lockout.

use oms_meta::{MetaState, operation};
use oms_proto::{
    meta::{AlertRecord, NoteLogin, OcpRecord, PutOcp, UserRecord, change_operations::Change},
    v1::{
        AuditEntry, NodeState, Ocp, ParameterValue, Role, SetParametersRequest, TicketKind, TicketState, User,
    },
};

use crate::made::Cluster;

const DAY_MS: i64 = 86_400_000;

fn change(c: &mut Cluster, change: Change) -> u64 {
    c.propose(operation(change)).unwrap()
}

fn last(c: &Cluster, kind: TicketKind) -> TicketState {
    c.state
        .tickets()
        .rfind(|ticket| ticket.kind() == kind)
        .unwrap()
        .state()
}

#[test]
fn a_drain_fails_while_no_node_has_room_and_then_goes_on() {
    let mut c = Cluster::in_zone("r", "a");
    c.data_source("s", "");
    c.data_source("d", "");
    c.project("p", "s", "d");
    c.settle();
    c.change_node(1, NodeState::Draining);
    c.settle();
    assert_eq!(last(&c, TicketKind::Drain), TicketState::Failed);
    c.join("r", "b");
    c.settle();
    assert_eq!(last(&c, TicketKind::Drain), TicketState::Succeeded);
    assert_eq!(
        MetaState::restore(&c.state.snapshot()).unwrap().snapshot(),
        c.state.snapshot()
    );
}

#[test]
fn audit_and_alerts_are_bounded_in_number_and_age() {
    let mut c = Cluster::in_zone("r", "a");
    let fire = |c: &mut Cluster, key: &str| {
        change(
            c,
            Change::FireAlert(AlertRecord {
                key: key.into(),
                public: None,
            }),
        )
    };
    let audit = |c: &mut Cluster, n: u32| {
        let entry = AuditEntry {
            id: n.to_string(),
            at_ms: c.now,
            ..Default::default()
        };
        change(c, Change::PutAuditEntry(entry))
    };
    let lasting = fire(&mut c, "lasts");
    assert_eq!(fire(&mut c, "lasts"), lasting);
    for _ in 0..2_050 {
        let id = fire(&mut c, "flaps");
        change(&mut c, Change::ResolveAlert(id));
    }
    (0..10_050).for_each(|n| _ = audit(&mut c, n));
    assert_eq!(
        (c.state.alerts().count(), c.state.audit().count()),
        (2_001, 10_000)
    );
    c.now += 366 * DAY_MS;
    fire(&mut c, "flaps");
    audit(&mut c, 20_000);
    assert_eq!((c.state.alerts().count(), c.state.audit().count()), (2, 1));
    assert_eq!(c.state.alerts().next().unwrap().id, lasting);
}

#[test]
fn only_wrong_passwords_in_a_row_lock() {
    let mut c = Cluster::in_zone("r", "a");
    let user = User {
        name: "ann".into(),
        role: Role::Root as i32,
        department: "default".into(),
        ..Default::default()
    };
    change(
        &mut c,
        Change::CreateUser(UserRecord {
            public: Some(user),
            ..Default::default()
        }),
    );
    let values = vec![ParameterValue {
        name: "login.attempts".into(),
        value: Some(2),
    }];
    change(&mut c, Change::SetParameters(SetParametersRequest { values }));
    for (succeeded, locked_until_ms) in [(false, 0), (true, 0), (false, 0), (false, c.now + 300_000)] {
        change(
            &mut c,
            Change::NoteLogin(NoteLogin {
                user: "ann".into(),
                succeeded,
            }),
        );
        assert_eq!(c.state.users().next().unwrap().locked_until_ms, locked_until_ms);
    }
}

#[test]
fn associations_with_ocp_are_bounded_and_outlast_a_snapshot() {
    let mut c = Cluster::in_zone("r", "a");
    let put = |name: &str, replace: bool| {
        let record = OcpRecord {
            public: Some(Ocp {
                name: name.to_owned(),
                ..Ocp::default()
            }),
            sealed_password: vec![u8::from(replace)],
        };
        operation(Change::PutOcp(PutOcp {
            record: Some(record),
            replace,
        }))
    };
    for number in 0..32 {
        c.propose(put(&format!("ocp{number}"), false)).unwrap();
    }
    for refused in [put("one more", true), put("more", true), put("ocp0", false)] {
        assert!(c.propose(refused).is_err());
    }
    c.propose(put("ocp0", true)).unwrap();
    change(&mut c, Change::DeleteOcp("ocp1".to_owned()));
    let restored = MetaState::restore(&c.state.snapshot()).unwrap();
    assert_eq!(restored.ocps().count(), 31);
    assert_eq!(restored.ocp("ocp0").unwrap().sealed_password, [1]);
}
