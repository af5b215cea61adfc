//! Tests shared change logs: a log starts with its first reading project and ends with its last.

use crate::made;

use made::{Cluster, project};
use oms_meta::MetaState;
use oms_proto::{
    meta::{
        ComponentFacts, CreateProject, DeleteProject, ProjectChange, ProjectRecord, ReportComponent,
        command::Body,
    },
    v1::{KafkaOptions, ProjectState},
};

/// With data sources `src` and `dst`.
fn cluster() -> Cluster {
    let mut cluster = Cluster::in_zone("r", "z");
    cluster.data_source("src", "r");
    cluster.data_source("dst", "r");
    cluster
}

/// A project that would keep a new log under this id.
fn reader(id: &str, log: &str) -> Body {
    let mut record = project(id, "src", "dst");
    record.log_project = log.into();
    Body::CreateProject(CreateProject { record: Some(record) })
}

fn delete(id: &str) -> Body {
    Body::DeleteProject(DeleteProject { id: id.into() })
}

fn log_of(state: &MetaState, id: &str) -> String {
    state.project(id).unwrap().log_project.clone()
}

fn error_of(cluster: &Cluster, id: &str) -> Option<String> {
    let public = cluster.state.project(id)?.public.clone()?;
    public.error.map(|e| e.code)
}

#[test]
fn it_lives_as_long_as_somebody_reads_it() {
    let mut c = cluster();
    c.propose(reader("a", "log_1")).unwrap();
    c.propose(reader("b", "log_2")).unwrap();
    assert_eq!(log_of(&c.state, "b"), "log_1", "the one that is there");
    assert!(c.state.project("log_2").is_none());
    c.settle();
    assert_eq!(
        c.project_state("log_1"),
        ProjectState::Init,
        "nobody needs it yet"
    );
    c.change("a", ProjectChange::Start).unwrap();
    c.settle();
    assert_eq!(c.project_state("log_1"), ProjectState::Running);
    assert!(c.placed().contains_key("log_1.store"));
    c.change("b", ProjectChange::Start).unwrap();
    c.settle();
    // Nobody but its readers decides about it.
    for change in [ProjectChange::Pause, ProjectChange::Release] {
        let refused = c.change("log_1", change).unwrap_err();
        assert!(refused.contains("a, b"), "{refused}");
    }
    assert!(c.propose(delete("log_1")).unwrap_err().contains("a, b"));
    c.change("a", ProjectChange::Pause).unwrap();
    c.settle();
    c.change("a", ProjectChange::Release).unwrap();
    c.settle();
    assert_eq!(c.project_state("a"), ProjectState::Released);
    assert!(c.placed().contains_key("log_1.store"), "b reads it");
    let readers: Vec<_> = c
        .state
        .log_readers("log_1")
        .map(|r| r.log_project.clone())
        .collect();
    assert_eq!(readers, ["log_1"]);
    c.change("b", ProjectChange::Pause).unwrap();
    c.change("b", ProjectChange::Release).unwrap();
    c.settle();
    assert!(c.state.project("log_1").is_none(), "it is forgotten");
    // Deleted before it was started.
    c.propose(reader("d", "log_3")).unwrap();
    c.propose(delete("d")).unwrap();
    assert!(c.state.project("log_3").is_none());
}

#[test]
fn its_readers_fail_and_go_on_with_it() {
    let mut c = cluster();
    for id in ["a", "b", "own"] {
        c.propose(reader(id, if id == "own" { "" } else { "log" }))
            .unwrap();
        c.change(id, ProjectChange::Start).unwrap();
    }
    c.settle();
    c.change("b", ProjectChange::Pause).unwrap();
    c.settle();
    c.fail("log.store", "OMS-SRC-0008");
    c.settle();
    assert_eq!(c.project_state("a"), ProjectState::Failed);
    assert_eq!(error_of(&c, "a").as_deref(), Some("OMS-SRC-0008"));
    assert_eq!(c.project_state("b"), ProjectState::Suspend, "it rests");
    assert_eq!(c.project_state("own"), ProjectState::Running);
    // Whichever is resumed.
    c.change("b", ProjectChange::Resume).unwrap();
    c.settle();
    for id in ["a", "b", "log"] {
        assert_eq!(c.project_state(id), ProjectState::Running, "{id}");
        assert_eq!(error_of(&c, id), None, "{id}");
    }
}

#[test]
fn where_a_reader_begins_is_decided_once() {
    let mut c = cluster();
    c.propose(reader("a", "log")).unwrap();
    c.change("a", ProjectChange::Start).unwrap();
    let assigned = |c: &Cluster| {
        let project = c.state.project("a").unwrap();
        project.components.iter().any(|k| k.kind == "store")
    };
    while !assigned(&c) {
        c.owners();
        c.round();
    }
    let start = |c: &mut Cluster, position: &str, shares_log| {
        let report = ReportComponent {
            project: "a".into(),
            kind: "store".into(),
            epoch: c.component("a.store").epoch,
            facts: Some(ComponentFacts {
                store_start: position.into(),
                shares_log,
                ..Default::default()
            }),
            ..Default::default()
        };
        c.propose(Body::ReportComponent(report))
    };
    start(&mut c, "early", true).unwrap();
    start(&mut c, "late", true).unwrap();
    let facts = c.component("a.store").facts.unwrap();
    assert_eq!((facts.store_start.as_str(), facts.shares_log), ("early", true));
    // The other way round: a log of its own was begun.
    c.propose(reader("b", "")).unwrap();
    c.change("b", ProjectChange::Start).unwrap();
    c.settle();
    let report = ReportComponent {
        project: "b".into(),
        kind: "store".into(),
        epoch: c.component("b.store").epoch,
        facts: Some(ComponentFacts {
            store_start: "late".into(),
            shares_log: true,
            ..Default::default()
        }),
        ..Default::default()
    };
    assert!(c.propose(Body::ReportComponent(report)).is_err());
}

/// Messages overwrite nothing, so projects to Kafka may have tables of one name; others may not.
#[test]
fn only_projects_to_databases_overlap() {
    let mut c = cluster();
    let to = |id: &str, kafka: bool| -> ProjectRecord {
        let mut record = project(id, "src", "dst");
        record.selection = project("same", "src", "dst").selection;
        let spec = record.public.as_mut().unwrap().spec.as_mut().unwrap();
        spec.kafka = kafka.then(KafkaOptions::default);
        record
    };
    let create = |record| Body::CreateProject(CreateProject { record: Some(record) });
    c.propose(create(to("a", true))).unwrap();
    c.propose(create(to("b", true))).unwrap();
    let refused = c.propose(create(to("c", false))).unwrap_err();
    assert!(refused.starts_with("OMS-API-0006"), "{refused}");
}
