//! Tests replication groups: sites join and leave, and links are protected and resumed.

use oms_meta::{GroupMove, MetaCommand, MetaState, VisibilityScope, sites_in};
use oms_proto::{
    meta::{
        AdvanceGroup, AntiEntropyState, ChangeGroup, ComponentFacts, CreateProject, DeleteDataSource,
        GroupChange, GroupRecord, GroupStep, ProjectChange, ProjectRecord, PutGroup, QualifiedName,
        ReportComponent, SelectedObject, command::Body,
    },
    v1::{ErrorInfo, Group, GroupSite, GroupSpec, ProjectState, SiteState, Steps},
};
use oms_types::{ComponentKind, codes};

use crate::made::{Cluster, project};

const GROUP: &str = "p_0123456789abcdef0123456789abcdef";

fn link(source: &str, destination: &str) -> String {
    format!("{GROUP}r{source}{destination}")
}

fn record(id: &str, source: &str, destination: &str, copies: bool) -> ProjectRecord {
    let mut record = project(id, source, destination);
    record.public.as_mut().unwrap().spec.as_mut().unwrap().steps = Some(Steps {
        schema: copies,
        full: copies,
        incremental: true,
        verification: false,
    });
    let table = Some(QualifiedName {
        database: "d".into(),
        table: "t".into(),
    });
    record.selection = vec![SelectedObject {
        source: table.clone(),
        destination: table,
        ..Default::default()
    }];
    record
}

fn group(cluster: &Cluster) -> &GroupRecord {
    cluster.state.group("shop").unwrap()
}

fn put(cluster: &mut Cluster, sites: &[&str], force: bool) -> Result<u64, String> {
    let site = |id: &&str| GroupSite {
        data_source: (*id).into(),
        name: (*id).into(),
        ..Default::default()
    };
    let public = Group {
        id: GROUP.into(),
        spec: Some(GroupSpec {
            name: "shop".into(),
            ..Default::default()
        }),
        sites: sites.iter().map(site).collect(),
        owner: "ann".into(),
        ..Default::default()
    };
    let expected_version = cluster.state.group(GROUP).map_or(0, |group| group.version);
    cluster.propose(Body::PutGroup(PutGroup {
        record: Some(GroupRecord {
            public: Some(public),
            ddl_site: sites[0].into(),
            ..Default::default()
        }),
        expected_version,
        force,
        links: Vec::new(),
    }))
}

fn change(cluster: &mut Cluster, change: GroupChange) {
    let command = ChangeGroup {
        group: GROUP.into(),
        change: change as i32,
    };
    cluster.propose(Body::ChangeGroup(command)).unwrap();
}

/// Lets scheduler and owners work until nothing but a move of the group would change the links.
fn run(cluster: &mut Cluster) {
    for _ in 0..60 {
        cluster.round();
        cluster.owners();
    }
}

/// Makes the move that is due as a new leader would, from a snapshot. A former leader's repetition is refused.
fn advance(cluster: &mut Cluster, step: GroupStep) -> GroupMove {
    run(cluster);
    let restored = MetaState::restore(&cluster.state.snapshot()).unwrap();
    assert_eq!(restored.group(GROUP), Some(group(cluster)));
    let next = restored.group_move(group(cluster)).unwrap();
    assert_eq!(next.step, step);
    let links = next.created.iter().map(|ends| {
        record(
            &link(&ends.source, &ends.destination),
            &ends.source,
            &ends.destination,
            ends.copies,
        )
    });
    let command: MetaCommand = Body::AdvanceGroup(AdvanceGroup {
        group: GROUP.into(),
        expected_version: group(cluster).version,
        step: step as i32,
        links: links.collect(),
        error: None,
    });
    cluster.propose(command.clone()).unwrap();
    cluster.propose(command).unwrap_err();
    next
}

fn finish_scan(cluster: &mut Cluster) {
    run(cluster);
    assert_eq!(cluster.state.group_move(group(cluster)), None);
    let topology = cluster
        .state
        .topology(cluster.state.links(GROUP).next().unwrap())
        .unwrap();
    let epoch = cluster
        .state
        .component(&topology.host, ComponentKind::AntiEntropy)
        .unwrap()
        .epoch;
    let scanned = AntiEntropyState {
        scanned_links: topology.links,
        ..Default::default()
    };
    let report = ReportComponent {
        project: topology.host,
        kind: ComponentKind::AntiEntropy.as_str().into(),
        epoch,
        facts: Some(ComponentFacts {
            anti_entropy: Some(Box::new(scanned)),
            ..Default::default()
        }),
        ..Default::default()
    };
    cluster.propose(Body::ReportComponent(report)).unwrap();
    advance(cluster, GroupStep::Activate);
}

/// Reports that the links which are to settle have done so, at a position named like their source.
fn settle_links(cluster: &mut Cluster) {
    run(cluster);
    let settling: Vec<ProjectRecord> = cluster.state.links(GROUP).filter(|l| l.settle).cloned().collect();
    for record in settling {
        let id = link(&record.source_id, &record.destination_id);
        let report = ReportComponent {
            epoch: cluster
                .state
                .component(&id, ComponentKind::IncrSync)
                .unwrap()
                .epoch,
            project: id,
            kind: ComponentKind::IncrSync.as_str().into(),
            facts: Some(ComponentFacts {
                settled: record.source_id,
                ..Default::default()
            }),
            ..Default::default()
        };
        cluster.propose(Body::ReportComponent(report)).unwrap();
    }
}

fn held_links(cluster: &Cluster) -> Vec<String> {
    let held = cluster.state.links(GROUP).filter(|l| l.settle);
    held.map(|l| link(&l.source_id, &l.destination_id)).collect()
}

fn active_group(sites: &[&str]) -> Cluster {
    let mut cluster = Cluster::in_zone("east", "1");
    for id in ["a", "b", "c", "x"] {
        cluster.data_source(id, "east");
    }
    put(&mut cluster, sites, false).unwrap();
    advance(&mut cluster, GroupStep::BeginJoin);
    advance(&mut cluster, GroupStep::StartScan);
    finish_scan(&mut cluster);
    assert_eq!(sites_in(group(&cluster), SiteState::Active), sites);
    cluster
}

#[test]
fn a_handover_that_fails_or_is_given_up_releases_the_donor() {
    let mut cluster = active_group(&["a", "b"]);
    put(&mut cluster, &["a", "b", "c"], false).unwrap();
    advance(&mut cluster, GroupStep::BeginJoin);
    advance(&mut cluster, GroupStep::HoldDonor);
    let mut given_up = cluster.clone();
    put(&mut given_up, &["a", "b"], false).unwrap();
    assert!(held_links(&given_up).is_empty());

    let failure = AdvanceGroup {
        group: GROUP.into(),
        expected_version: group(&cluster).version,
        step: GroupStep::HandOver as i32,
        links: Vec::new(),
        error: Some(ErrorInfo::default()),
    };
    cluster.propose(Body::AdvanceGroup(failure)).unwrap();
    assert!(held_links(&cluster).is_empty() && group(&cluster).error.is_some());
    assert!(
        cluster
            .state
            .relays(cluster.state.project(&link("a", "c")).unwrap())
    );
    advance(&mut cluster, GroupStep::HoldDonor);
}

#[test]
fn links_to_a_joining_site_start_where_the_donors_relay_ends() {
    let mut cluster = active_group(&["a", "b"]);
    let (copy, other) = (link("a", "c"), link("b", "c"));
    let relays = |cluster: &Cluster, id: &str| cluster.state.relays(cluster.state.project(id).unwrap());
    put(&mut cluster, &["c", "a", "b"], false).unwrap();
    advance(&mut cluster, GroupStep::BeginJoin);
    assert!(relays(&cluster, &copy) && !relays(&cluster, &link("a", "b")));
    assert!(
        put(&mut cluster, &["c", "a"], true)
            .unwrap_err()
            .contains("while others join")
    );

    assert_eq!(
        advance(&mut cluster, GroupStep::HoldDonor).awaited,
        [copy.clone(), link("b", "a")]
    );
    assert_eq!(held_links(&cluster), [link("b", "a")]);
    run(&mut cluster);
    assert!(!cluster.state.is_donor_held(group(&cluster)));
    settle_links(&mut cluster);
    assert!(cluster.state.is_donor_held(group(&cluster)));

    assert_eq!(
        advance(&mut cluster, GroupStep::HandOver).awaited,
        [link("a", "c")]
    );
    assert_eq!(cluster.state.project(&other).unwrap().log_start, "b");
    assert!(!relays(&cluster, &copy));
    // The donor stays held until the relaying components have restarted.
    assert_eq!(cluster.state.group_move(group(&cluster)), None);
    assert_eq!(held_links(&cluster), [link("b", "a")]);

    advance(&mut cluster, GroupStep::StartCatchUp);
    assert!(held_links(&cluster).is_empty());
    assert!(cluster.state.links(GROUP).all(|link| link.source_id != "c"));

    assert_eq!(
        advance(&mut cluster, GroupStep::StartScan).awaited,
        [link("a", "b"), copy, link("b", "a"), other]
    );
    assert_eq!(group(&cluster).ddl_site, "a");
    finish_scan(&mut cluster);
    assert_eq!(sites_in(group(&cluster), SiteState::Active), ["c", "a", "b"]);
    assert_eq!(
        (
            cluster.state.links(GROUP).count(),
            group(&cluster).ddl_site.as_str()
        ),
        (6, "c")
    );
}

#[test]
fn a_leaving_site_drains_unless_it_is_forced_or_incomplete() {
    let mut cluster = active_group(&["a", "b", "c"]);
    let mut forced = cluster.clone();
    put(&mut forced, &["b", "c"], true).unwrap();
    assert_eq!(forced.project_state(&link("a", "b")), ProjectState::Releasing);
    advance(&mut forced, GroupStep::RemoveSites);

    put(&mut cluster, &["b", "c"], false).unwrap();
    put(&mut cluster, &["a", "b", "c"], false).unwrap_err();
    assert_eq!(group(&cluster).ddl_site, "a");
    assert_eq!(
        advance(&mut cluster, GroupStep::ReleaseSites).drained,
        [link("a", "b"), link("a", "c")]
    );
    advance(&mut cluster, GroupStep::RemoveSites);
    assert_eq!(
        (
            cluster.state.links(GROUP).count(),
            group(&cluster).ddl_site.as_str()
        ),
        (2, "b")
    );
    assert_eq!(cluster.project_state(&link("b", "c")), ProjectState::Running);
    let writers = cluster.state.other_conflict_writers(group(&cluster), "b");
    for kind in [ComponentKind::IncrSync, ComponentKind::AntiEntropy] {
        assert!(writers.contains(&(link("a", "b"), kind)), "{writers:?}");
    }

    put(&mut cluster, &["b", "c", "x"], false).unwrap();
    advance(&mut cluster, GroupStep::BeginJoin);
    advance(&mut cluster, GroupStep::HoldDonor);
    settle_links(&mut cluster);
    for step in [GroupStep::HandOver, GroupStep::StartCatchUp, GroupStep::StartScan] {
        advance(&mut cluster, step);
    }
    put(&mut cluster, &["b", "c"], false).unwrap();
    assert_eq!(cluster.project_state(&link("x", "b")), ProjectState::Releasing);
    advance(&mut cluster, GroupStep::RemoveSites);
    assert_eq!(cluster.state.group_move(group(&cluster)), None);

    change(&mut cluster, GroupChange::Delete);
    advance(&mut cluster, GroupStep::RemoveGroup);
    assert_eq!(
        (cluster.state.groups().count(), cluster.state.projects().count()),
        (0, 0)
    );
}

#[test]
fn nothing_but_the_group_changes_its_mesh() {
    let mut cluster = active_group(&["a", "b"]);
    cluster.change(&link("a", "b"), ProjectChange::Pause).unwrap();
    let release = cluster.change(&link("a", "b"), ProjectChange::Release);
    assert!(release.unwrap_err().contains(codes::api::LINK_OF_GROUP.as_str()));
    let deletion = cluster.propose(Body::DeleteDataSource(DeleteDataSource { id: "b".into() }));
    assert!(deletion.unwrap_err().contains("group \"shop\""));
    let mut create = |id: &str, source: &str, destination: &str| {
        let record = Some(record(id, source, destination, false));
        cluster.propose(Body::CreateProject(CreateProject { record }))
    };
    assert!(
        create("p_in", "x", "a")
            .unwrap_err()
            .contains(codes::api::OVERLAPPING_OBJECTS.as_str())
    );
    assert!(
        create("shop", "a", "x")
            .unwrap_err()
            .contains(codes::api::ALREADY_EXISTS.as_str())
    );
    create("p_out", "a", "x").unwrap();
    for (owner, groups, links) in [("ann", 1, 2), ("bob", 0, 0)] {
        let seen = cluster.state.within(&VisibilityScope::Owner(owner.into()));
        assert_eq!(
            (seen.groups().count(), seen.links(GROUP).count()),
            (groups, links)
        );
    }
}

#[test]
fn a_link_resumes_by_itself_after_an_outage_only() {
    let mut cluster = active_group(&["a", "b", "c"]);
    cluster.policy.crash_moves = 0;
    let (unreachable, broken) = (link("b", "c"), link("c", "b"));
    cluster.fail(
        &format!("{unreachable}.incr-sync"),
        codes::dst::UNREACHABLE.as_str(),
    );
    cluster.fail(
        &format!("{broken}.incr-sync"),
        codes::dst::COLUMN_MISSING.as_str(),
    );
    run(&mut cluster);
    assert_eq!(cluster.project_state(&unreachable), ProjectState::Failed);
    assert_eq!(cluster.project_state(&link("a", "b")), ProjectState::Running);
    cluster.now += 60_000;
    let mut paused = cluster.clone();
    change(&mut paused, GroupChange::Pause);
    run(&mut paused);
    assert_eq!(paused.project_state(&unreachable), ProjectState::Failed);

    run(&mut cluster);
    assert_eq!(cluster.project_state(&unreachable), ProjectState::Running);
    assert_eq!(cluster.project_state(&broken), ProjectState::Failed);
    change(&mut cluster, GroupChange::Resume);
    assert_eq!(cluster.project_state(&broken), ProjectState::Running);
}
