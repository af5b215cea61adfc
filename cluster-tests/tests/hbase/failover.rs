//! Tests an HBase copy under random edits, while regions split and move, a region server ends and nodes die.

use anyhow::ensure;
use oms_proto::v1::{StepKind, StepState};
use oms_testbed::{
    HbaseCluster, HbaseRelease, Lan, NodeCluster, NodeLocation, ProjectClient, Server, ServerKind,
    ServerOptions,
};

use super::{assert_same, spec, until};

#[tokio::test(flavor = "multi_thread")]
async fn release_1_is_copied_while_nodes_die_long() {
    Box::pin(is_copied(HbaseRelease::V1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_2_is_copied_while_nodes_die_long() {
    Box::pin(is_copied(HbaseRelease::V2)).await;
}

async fn is_copied(release: HbaseRelease) {
    let (source, destination) = tokio::join!(
        Box::pin(HbaseCluster::start(release, 2)),
        Box::pin(Server::start(ServerKind::SeekDb, ServerOptions::destination())),
    );
    let (mut source, destination) = (source.unwrap(), destination.unwrap());
    let (mut hbase, mut sql) = (
        source.client().await.unwrap(),
        destination.client().await.unwrap(),
    );
    let tables = "namespace shop
                  create shop:t r002500,r007500 a:VERSIONS=3:REPLICATION_SCOPE=1 b:VERSIONS=100000:REPLICATION_SCOPE=1
                  fill shop:t a 10000 3 20
                  fill shop:t b 10000 1 20";
    hbase.run(tables).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = NodeCluster::on(Lan::on_loopback(), folder.path(), &[]);
    cluster
        .grow(&["a", "b", "c"].map(|zone| NodeLocation::new("default", zone)))
        .await
        .unwrap();
    let first = cluster.other_than(&[]).unwrap();
    source.register(cluster.node(first), "src").await.unwrap();
    cluster.node(first).register("dst", &destination).await.unwrap();

    hbase.run("load shop:t 10000").await.unwrap();
    let project = ProjectClient {
        name: "test".to_owned(),
    };
    // Slow until all has happened that is to happen during the copy.
    cluster
        .node(first)
        .launch(spec("full: {chunk_rows: 200, max_rows_per_second: 200}"))
        .await
        .unwrap();
    project
        .wait_step(cluster.node(first), StepKind::FullTransfer, &[StepState::Running])
        .await
        .unwrap();
    let copied = "SELECT COUNT(*) FROM shop.`shop:t$a`";
    until("a first chunk", async || {
        sql.query_count(copied).await.unwrap() > 0
    })
    .await;
    hbase
        .run("move shop:t r000000\nsplit shop:t r005000")
        .await
        .unwrap();
    until("the split", async || {
        hbase.run("regions shop:t").await.unwrap() == ["4"]
    })
    .await;
    let asked = replace(&mut cluster, "full-import").await;
    source.stop_region_server().await.unwrap();
    project
        .wait_step(cluster.node(asked), StepKind::FullTransfer, &[StepState::Running])
        .await
        .unwrap();
    let unthrottle = ["project", "set", "test", "full.max_rows_per_second=0"];
    tokio::task::block_in_place(|| cluster.node(asked).client(&unthrottle)).unwrap();
    project
        .wait_step(
            cluster.node(asked),
            StepKind::IncrTransfer,
            &[StepState::Monitoring],
        )
        .await
        .unwrap();
    replace(&mut cluster, "incr-sync").await;

    // What the Store has read while the destination stands still is lost with its disk, and only HBase still has it.
    let mut locker = destination.client().await.unwrap();
    let lock = "SELECT * FROM omsnode_meta.fence_v1 FOR UPDATE";
    locker.run_all(&["BEGIN", lock]).await.unwrap();
    hbase.run("put shop:t unapplied a q 1 v").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    let (owner, _) = cluster
        .owner(cluster.other_than(&[]).unwrap(), "store")
        .await
        .unwrap();
    cluster.lose(owner).unwrap();
    locker.query_drop("ROLLBACK").await.unwrap();
    let node = cluster.node(moved(&cluster, "store", owner).await);
    project.wait_caught_up(node).await.unwrap();

    let edits: u64 = hbase.run("stop").await.unwrap()[0].parse().unwrap();
    assert!(edits > 500, "{edits} edits");
    project.wait_caught_up(node).await.unwrap();
    assert!(assert_same(&mut hbase, &mut sql, ("t", "a"), 3).await > 29_000);
    assert!(assert_same(&mut hbase, &mut sql, ("t", "b"), 100_000).await > 9_000);
    let result = project.verify(node).await.unwrap();
    assert!(result.consistent, "{result:?}");
}

/// Kills the node of a component, and starts it again when another has taken over; a node that ran all the time.
async fn replace(cluster: &mut NodeCluster, kind: &str) -> u8 {
    let (owner, _) = cluster
        .owner(cluster.other_than(&[]).unwrap(), kind)
        .await
        .unwrap();
    cluster.node_mut(owner).kill().unwrap();
    let other = moved(cluster, kind, owner).await;
    cluster.revive(owner).await.unwrap();
    cluster.settled().await.unwrap();
    other
}

/// Waits until a component has left a node; another node.
async fn moved(cluster: &NodeCluster, kind: &str, from: u8) -> u8 {
    let other = cluster.other_than(&[from]).unwrap();
    let has_moved = || async {
        ensure!(cluster.owner(other, kind).await?.0 != from, "it is still there");
        Ok(())
    };
    cluster.wait("another owner", has_moved).await.unwrap();
    other
}
