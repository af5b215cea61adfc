//! Tests the placement of a component's shards.

use oms_meta::{Liveness, shards_of};
use oms_proto::{
    meta::{AssignShards, FreezeComponent, NodeRecord, ProjectChange, RequestShards, command::Body},
    v1::{ComponentState, NodeState},
};
use oms_types::ComponentKind;

use crate::made::{Cluster, record};

const IMPORT: &str = "p.full-import";

/// Starts project `p` and stops answering once its import runs.
fn start_import(c: &mut Cluster, destination_region: &str) {
    c.data_source("s", "");
    c.data_source("d", destination_region);
    c.project("p", "s", "d");
    c.settle_until(|c| {
        let import = c.state.component("p", ComponentKind::FullImport);
        import.is_some_and(|import| import.state() == ComponentState::Running)
    });
}

fn request(c: &mut Cluster, epoch: u64) -> Result<u64, String> {
    c.propose(Body::RequestShards(RequestShards {
        project: "p".into(),
        kind: "full-import".into(),
        epoch,
    }))
}

fn assign(c: &mut Cluster, nodes: &[u64]) -> Result<u64, String> {
    let epoch = c.component(IMPORT).epoch;
    c.propose(Body::AssignShards(AssignShards {
        project: "p".into(),
        kind: "full-import".into(),
        epoch,
        nodes: nodes.to_vec(),
    }))
}

/// The nodes with a shard after one round of the scheduler.
fn shards(c: &mut Cluster) -> Vec<u64> {
    c.round();
    let import = c.component(IMPORT);
    shards_of(&import)
        .map(|shards| shards.nodes.clone())
        .unwrap_or_default()
}

#[test]
fn shards_follow_the_nodes_that_can_work() {
    let mut c = Cluster::in_zone("a", "z1");
    start_import(&mut c, "a");
    let second = c.join("a", "z2");
    assert!(shards(&mut c).is_empty(), "not asked for");
    assert!(assign(&mut c, &[second]).is_err());
    let epoch = c.component(IMPORT).epoch;
    request(&mut c, epoch).unwrap();
    assert_eq!(shards(&mut c), [second]);
    request(&mut c, epoch).unwrap();
    assert!(c.plan().is_empty(), "a repeated request changes nothing");

    c.join("b", "z1");
    let witness = NodeRecord {
        witness: true,
        ..record("witness", "a", "z3")
    };
    let witness = c.join_as(witness).unwrap();
    let third = c.join("a", "z3");
    assert_eq!(shards(&mut c), [second, third]);
    assert!(assign(&mut c, &[witness]).is_err());

    c.see(second, Liveness::Unknown);
    assert_eq!(shards(&mut c), [second, third], "a new leader moves nothing");
    c.lose(second);
    assert_eq!(shards(&mut c), [third]);
    c.alive(second);
    c.change_node(third, NodeState::Draining);
    assert_eq!(shards(&mut c), [second]);
    assert_eq!(c.component(IMPORT).epoch, epoch);

    c.propose(Body::FreezeComponent(FreezeComponent {
        project: "p".into(),
        kind: "full-import".into(),
        reason: "only this node has access".into(),
    }))
    .unwrap();
    assert!(shards(&mut c).is_empty());
}

#[test]
fn shards_end_with_the_owner_that_asked() {
    let mut c = Cluster::in_zone("a", "z1");
    start_import(&mut c, "");
    let others = [c.join("a", "z2"), c.join("b", "z1")];
    let epoch = c.component(IMPORT).epoch;
    request(&mut c, epoch).unwrap();
    assert_eq!(shards(&mut c), others);

    let mut paused = c.clone();
    paused.change("p", ProjectChange::Pause).unwrap();
    assert!(shards_of(&paused.component(IMPORT)).is_none());

    c.lose(1);
    assert!(shards(&mut c).is_empty());
    assert!(request(&mut c, epoch).unwrap_err().starts_with("OMS-APPLY-0004"));
    let moved = c.component(IMPORT);
    request(&mut c, moved.epoch).unwrap();
    let rest: Vec<u64> = others.into_iter().filter(|node| *node != moved.node).collect();
    assert_eq!(shards(&mut c), rest);
}
