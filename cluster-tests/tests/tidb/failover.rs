//! Tests that a project from TiDB resumes from its topic when nodes die.

use anyhow::ensure;
use oms_proto::v1::{Connection, CreateDataSourceRequest, DataSourceKind, StepKind, StepState, TlsMode};
use oms_testbed::{
    KafkaCluster, LinkEnd, NodeCluster, NodeLocation, ProjectClient, Server, ServerKind, ServerOptions,
};

use super::{
    assert_equal,
    bank::{self, Bank},
    changefeed::{Changefeed, Topic},
    cluster::Cluster,
    encoder::Format,
    register, spec,
};

/// The Store's node freezes and wakes; then the next one is lost with its disk. Transfers continue all the time.
#[tokio::test(flavor = "multi_thread")]
async fn another_node_goes_on_long() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = NodeCluster::create(folder.path(), false, &[]).await.unwrap();
    let (host, options) = (
        cluster.lan().host(),
        ServerOptions::destination().set("bind_address", "0.0.0.0"),
    );
    let (tidb, kafka, destination) = tokio::join!(
        Box::pin(Cluster::start((6, 5), host)),
        Box::pin(KafkaCluster::start_at(1, host)),
        Box::pin(Server::start(ServerKind::MariaDb, options)),
    );
    let (kafka, destination) = (kafka.unwrap(), destination.unwrap());
    let places = ["a", "b", "c"].map(|zone| NodeLocation::new("default", zone));
    cluster.grow(&places).await.unwrap();
    let first = cluster.other_than(&[]).unwrap();
    let topic = Topic::create(&kafka, "changes", 3).await;
    register(cluster.node(first), &kafka, &tidb, host).await;
    let address = cluster
        .lan()
        .attach(LinkEnd::Destination, destination.port())
        .await
        .unwrap();
    let request = CreateDataSourceRequest {
        name: "dst".to_owned(),
        connection: Some(Connection {
            kind: DataSourceKind::Mariadb as i32,
            host: address.ip().to_string(),
            port: address.port().into(),
            user: destination.oms_user().to_owned(),
            tls: TlsMode::Disable as i32,
            ..Connection::default()
        }),
        password: destination.password().to_owned(),
        ..Default::default()
    };
    let mut data_sources = cluster.node(first).data_sources().await.unwrap();
    data_sources.create_data_source(request).await.unwrap();
    bank::create(&tidb).await;
    let _changefeed = Changefeed::start(&tidb, &topic, Format::Open, tidb.now().await).await;
    let project = ProjectClient {
        name: "test".to_owned(),
    };
    cluster.node(first).launch(spec("")).await.unwrap();
    let verified = project.wait_step(
        cluster.node(first),
        StepKind::FullVerifier,
        &[StepState::Finished],
    );
    verified.await.unwrap();

    let mut auditor = destination.client().await.unwrap();
    bank::count_writes(&mut auditor).await;
    let bank = Bank::start(&tidb);
    for loses_disk in [false, true] {
        let (owner, _) = cluster.owner(first, "store").await.unwrap();
        let other = cluster.other_than(&[owner]).unwrap();
        project.wait_caught_up(cluster.node(other)).await.unwrap();
        let before = bank::audit(&mut auditor).await;
        match loses_disk {
            true => cluster.lose(owner).unwrap(),
            false => cluster.node_mut(owner).freeze().unwrap(),
        }
        let moved = || async {
            ensure!(
                cluster.owner(other, "store").await?.0 != owner,
                "it is still there"
            );
            Ok(())
        };
        cluster.wait("another Store", moved).await.unwrap();
        project.wait_caught_up(cluster.node(other)).await.unwrap();
        assert!(bank::audit(&mut auditor).await > before);
        if !loses_disk {
            cluster.node_mut(owner).thaw().unwrap();
            cluster.settled().await.unwrap();
        }
    }
    bank.stop().await;
    project
        .wait_caught_up(cluster.node(cluster.other_than(&[]).unwrap()))
        .await
        .unwrap();
    assert_equal(&tidb, &destination, &bank::TABLES).await;
    let lines = auditor
        .query_count("SELECT COUNT(*) FROM shop.ledger")
        .await
        .unwrap();
    assert_eq!(bank::audit(&mut auditor).await, lines);
}
