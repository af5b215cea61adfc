//! Tests with HBase as the source, and their fixture. HBase's own client gives the expected rows.

mod backlog;
mod cells;
mod failover;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use oms_proto::v1::{ProjectSpec, StepKind, StepState};
use oms_testbed::{
    Client, HbaseClient, HbaseCluster, HbaseRelease, OmsNode, ProjectClient, Server, ServerKind,
    ServerOptions,
};
use tempfile::TempDir;

/// HBase as `src`, a destination as `dst`, and a node.
struct HbaseFixture {
    source: HbaseCluster,
    destination: Server,
    node: OmsNode,
    hbase: HbaseClient,
    sql: Client,
    project: ProjectClient,
    folder: TempDir,
}

/// A spec that moves the namespace `shop`, with these further keys.
fn spec(more: &str) -> ProjectSpec {
    let text = format!("{{name: test, source: src, destination: dst, databases: [{{name: shop}}], {more}}}");
    yaml_serde::from_str(&text).unwrap()
}

fn now_ms() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()
}

/// Both ends have the same cells of `shop:TABLE$FAMILY`, up to so many versions; their number.
async fn assert_same(
    hbase: &mut HbaseClient,
    sql: &mut Client,
    (table, family): (&str, &str),
    versions: u32,
) -> usize {
    let cells = hbase
        .run(&format!("dump shop:{table} {family} {versions}"))
        .await
        .unwrap();
    let query = format!(
        "SELECT HEX(K), HEX(Q), -T, UPPER(MD5(V)) FROM shop.`shop:{table}${family}` ORDER BY K, Q, T"
    );
    let rows: Vec<String> = sql
        .query_strings(&query)
        .await
        .unwrap()
        .iter()
        .map(|row| row.join(" "))
        .collect();
    assert_eq!(
        cells.iter().zip(&rows).find(|(a, b)| a != b),
        None,
        "{table}${family}"
    );
    assert_eq!(cells.len(), rows.len(), "cells of {table}${family}");
    cells.len()
}

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(240);
    while !is_so().await {
        assert!(Instant::now() < end, "{what} did not happen");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

impl HbaseFixture {
    async fn start(release: HbaseRelease, region_servers: usize, destination: ServerKind) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("node");
        let (source, destination, node) = tokio::join!(
            Box::pin(HbaseCluster::start(release, region_servers)),
            Box::pin(Server::start(destination, ServerOptions::destination())),
            Box::pin(OmsNode::start_with(
                &data,
                &[("OMSNODE_TELEMETRY__LOG", "info,openraft=warn,oms_hbase=debug")]
            )),
        );
        let (source, destination, node) = (source.unwrap(), destination.unwrap(), node.unwrap());
        source.register(&node, "src").await.unwrap();
        node.register("dst", &destination).await.unwrap();
        let mut hbase = source.client().await.unwrap();
        hbase.run("namespace shop").await.unwrap();
        let sql = destination.client().await.unwrap();
        let project = ProjectClient {
            name: "test".to_owned(),
        };
        Self {
            source,
            destination,
            node,
            hbase,
            sql,
            project,
            folder,
        }
    }

    async fn run(&mut self, commands: &str) -> Vec<String> {
        self.hbase.run(commands).await.unwrap()
    }

    async fn wait_verified(&self) {
        let done = self
            .project
            .wait_step(&self.node, StepKind::FullVerifier, &[StepState::Finished]);
        let result = done.await.unwrap().verification.unwrap();
        assert!(result.consistent, "{result:?}");
    }

    async fn assert_same(&mut self, family: (&str, &str), versions: u32) -> usize {
        self.project.wait_caught_up(&self.node).await.unwrap();
        assert_same(&mut self.hbase, &mut self.sql, family, versions).await
    }

    /// Runs `omsnode project ARGUMENTS`.
    fn command(&self, arguments: &str) -> anyhow::Result<String> {
        let arguments: Vec<&str> = ["project"].into_iter().chain(arguments.split(' ')).collect();
        tokio::task::block_in_place(|| self.node.client(&arguments))
    }
}
