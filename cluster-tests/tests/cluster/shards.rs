//! One full import and its verification use all nodes, and survive their loss.

use std::time::Instant;

use anyhow::{Context, ensure};
use oms_proto::v1::{FullOptions, ProjectState, StepKind, StepState, Steps, VerifyOptions};
use oms_testbed::{Client, Deployment, DeploymentOptions, NodeLocation};

use crate::wording::{SHARD_COMPARES, SHARD_WORKS, TAKEN_BACK};

/// Rows of about 1 KiB each: enough for shards.
const ROWS: u64 = 40_000;
const ROWS_PER_SECOND: u64 = 100;
/// Verification then needs more than two minutes, and reaches the planted differences last.
const READS_PER_SECOND: u64 = 600;
const REVOKED: &str = "SELECT COUNT(*) FROM omsnode_meta.fence_v1 WHERE lane >= 2000000 AND claim = 0";
const CLAIM: &str =
    "SELECT claim FROM omsnode_meta.fence_v1 WHERE lane = -1 AND component LIKE '%.full-import'";
const BLOCKED: &str =
    "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%lock'";

async fn count(d: &Deployment, query: &str) -> anyhow::Result<u64> {
    Ok(d.destination.client().await?.query_count(query).await?)
}

async fn reaches(d: &Deployment, query: &str, least: u64) {
    let reached = d.cluster.wait(query, async || {
        let found = count(d, query).await?;
        ensure!(found >= least, "{found} of {least}");
        Ok(())
    });
    reached.await.unwrap();
}

/// Waits until the import's log says that a node has committed a chunk.
async fn works(d: &Deployment, number: u8) {
    let line = format!("node {} {SHARD_WORKS}", d.cluster.id_of(number, 1).await.unwrap());
    let logged = d.cluster.wait(&line, async || {
        let import = d.cluster.component(1, "full-import").await?;
        let log = d.cluster.component_log(1, &import.id).await?;
        log.iter()
            .find(|l| l.message == line)
            .map(drop)
            .context("not in the log")
    });
    logged.await.unwrap();
}

/// Holds all three workers inside their transactions, until the client is closed.
async fn block_writers(d: &Deployment) -> Client {
    let mut client = d.destination.client().await.unwrap();
    client.query_drop("LOCK TABLES big.items READ").await.unwrap();
    reaches(d, BLOCKED, 3).await;
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_join_an_import_and_lost_ones_cost_only_their_chunks_long() {
    let options = DeploymentOptions {
        places: vec![NodeLocation::new("default", "a")],
        ..DeploymentOptions::default()
    };
    let mut d = Deployment::start(options).await.unwrap();
    let setup = [
        "CREATE DATABASE big".to_owned(),
        "USE big".to_owned(),
        "CREATE TABLE items (id INT PRIMARY KEY, body VARCHAR(1024) NOT NULL) DEFAULT CHARSET=utf8mb4"
            .to_owned(),
        format!("INSERT INTO items SELECT seq, REPEAT(MD5(seq), 32) FROM seq_1_to_{ROWS}"),
        "ANALYZE TABLE items".to_owned(),
    ];
    d.source.client().await.unwrap().run_all(&setup).await.unwrap();
    let mut spec = d.spec(&["big"]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        verification: true,
        ..Default::default()
    });
    spec.verify = Some(VerifyOptions {
        max_rows_per_second: READS_PER_SECOND,
        recheck_rounds: 1,
        ..Default::default()
    });
    spec.full = Some(FullOptions {
        workers: 3,
        max_rows_per_second: ROWS_PER_SECOND,
        ..Default::default()
    });
    let begun = Instant::now();
    d.launch(1, spec).await.unwrap();
    reaches(&d, "SELECT COUNT(*) FROM big.items", 1).await;
    let joining = ["b", "c"].map(|zone| NodeLocation::new("default", zone));
    d.cluster.grow(&joining).await.unwrap();
    works(&d, 2).await;
    works(&d, 3).await;
    let epoch = d.cluster.component(1, "full-import").await.unwrap().epoch;
    let claim = count(&d, CLAIM).await.unwrap();

    let lock = block_writers(&d).await;
    let revoked = count(&d, REVOKED).await.unwrap();
    d.cluster.node_mut(2).kill().unwrap();
    reaches(&d, REVOKED, revoked + 1).await;
    lock.close().await.unwrap();
    d.cluster.start(2, None).await.unwrap();
    d.cluster.settled().await.unwrap();

    // The frozen node's session keeps the lock on its fence row, and must be killed.
    let lock = block_writers(&d).await;
    let revoked = count(&d, REVOKED).await.unwrap();
    d.cluster.node_mut(3).freeze().unwrap();
    reaches(&d, REVOKED, revoked + 1).await;
    lock.close().await.unwrap();
    assert_eq!(
        count(&d, CLAIM).await.unwrap(),
        claim,
        "no other chunk was interrupted"
    );
    let copied = count(&d, "SELECT COUNT(*) FROM big.items").await.unwrap();
    assert!(
        copied <= (begun.elapsed().as_secs() + 3) * ROWS_PER_SECOND,
        "{copied} rows"
    );

    let unthrottle = ["project", "set", "test", "full.max_rows_per_second=0"];
    d.cluster.node(1).client(&unthrottle).unwrap();
    d.cluster.node_mut(3).thaw().unwrap();
    let finished = d
        .project
        .wait_step(d.cluster.node(1), StepKind::FullTransfer, &[StepState::Finished]);
    finished.await.unwrap();
    assert_eq!(d.assert_equal("big", &["items"]).await.unwrap(), ROWS);
    let recorded = "SELECT CAST(SUM(row_total) AS UNSIGNED) FROM omsnode_meta.receipt_v1";
    assert_eq!(count(&d, recorded).await.unwrap(), ROWS);
    let components = d.cluster.components(1).await.unwrap();
    let imports: Vec<u64> = components
        .iter()
        .filter(|c| c.kind == "full-import")
        .map(|c| c.epoch)
        .collect();
    assert_eq!(imports, [epoch]);
    Box::pin(verification_survives_a_lost_shard(&mut d)).await;
}

/// How many lines of the verification's log contain a phrase.
async fn logged(d: &Deployment, coordinator: u8, phrase: &str) -> anyhow::Result<usize> {
    let component = d.cluster.component(coordinator, "full-verification").await?;
    let log = d.cluster.component_log(coordinator, &component.id).await?;
    Ok(log.iter().filter(|line| line.message.contains(phrase)).count())
}

async fn logs(d: &Deployment, coordinator: u8, phrase: &str, least: usize) {
    let reached = d.cluster.wait(phrase, async || {
        let found = logged(d, coordinator, phrase).await?;
        ensure!(found >= least, "{found} of {least}");
        Ok(())
    });
    reached.await.unwrap();
}

async fn verification_survives_a_lost_shard(d: &mut Deployment) {
    let mut client = d.destination.client().await.unwrap();
    let plant = "UPDATE big.items SET body = 'x' WHERE id > 36000 AND id % 200 = 0";
    client.query_drop(plant).await.unwrap();
    d.cluster.settled().await.unwrap();
    let cluster = &d.cluster;
    let placed = cluster.wait("an owner", || cluster.owner(1, "full-verification"));
    let (coordinator, before) = placed.await.unwrap();
    let lost = if coordinator == 2 { 3 } else { 2 };
    let id = d.cluster.id_of(lost, 1).await.unwrap();
    logs(d, coordinator, &format!("node {id} {SHARD_COMPARES}"), 1).await;

    // All four workers wait inside a chunk.
    client.query_drop("LOCK TABLES big.items WRITE").await.unwrap();
    reaches(d, BLOCKED, 4).await;
    let taken_back = format!("{TAKEN_BACK} {id}:");
    let earlier = logged(d, coordinator, &taken_back).await.unwrap();
    d.cluster.node_mut(lost).kill().unwrap();
    logs(d, coordinator, &taken_back, earlier + 1).await;
    client.close().await.unwrap();
    let after = d.cluster.component(1, "full-verification").await.unwrap();
    assert_eq!((after.epoch, after.retries), (before.epoch, before.retries));

    // The run continues from the coordinator's journal, without the limit.
    let node = d.cluster.node(1);
    node.client(&["project", "pause", "test"]).unwrap();
    let paused = d
        .project
        .wait(node, "the pause", |p| p.state() == ProjectState::Suspend);
    paused.await.unwrap();
    node.client(&["project", "set", "test", "verify.max_rows_per_second=0"])
        .unwrap();
    node.client(&["project", "resume", "test"]).unwrap();
    let verified = d.project.wait(node, "a result", |p| p.verification.is_some());
    let result = verified.await.unwrap().verification.unwrap();
    assert_eq!((result.run, result.rows, result.mismatched), (1, ROWS, 20));
    assert_eq!(
        result.source_only + result.destination_only + result.failed_tables,
        0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_uses_other_nodes_long() {
    let d = Deployment::start(DeploymentOptions::default()).await.unwrap();
    let setup = [
        "CREATE DATABASE big".to_owned(),
        format!(
            "CREATE TABLE big.items (id INT PRIMARY KEY) SELECT seq id, REPEAT(MD5(seq), 32) body FROM big.seq_1_to_{ROWS}"
        ),
        "ANALYZE TABLE big.items".to_owned(),
    ];
    d.source.client().await.unwrap().run_all(&setup).await.unwrap();
    let mut spec = d.spec(&["big"]);
    spec.full = Some(FullOptions {
        workers: 3,
        ..Default::default()
    });
    d.launch(1, spec).await.unwrap();
    let run = |words: &str| {
        d.cluster
            .node(1)
            .client(&Vec::from_iter(words.split(' ')))
            .unwrap()
    };
    run("project watch test --until verified");
    run("project set test full.max_rows_per_second=500");
    run("project rebuild test --table big.items --yes");
    let shared = d.cluster.wait("a shard", async || {
        let sync = d.cluster.component(1, "incr-sync").await?;
        let log = d.cluster.component_log(1, &sync.id).await?;
        ensure!(log.iter().any(|line| line.message.contains(SHARD_WORKS)));
        Ok(())
    });
    shared.await.unwrap();
    run("project set test full.max_rows_per_second=0");
    run("project wait test");
    assert_eq!(d.assert_equal("big", &["items"]).await.unwrap(), ROWS);
}
