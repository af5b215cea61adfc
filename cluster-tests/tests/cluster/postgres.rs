//! Tests that a PostgreSQL replication slot survives the failover of the nodes that read it.

use std::time::Duration;

use anyhow::ensure;
use oms_proto::v1::{Connection, CreateDataSourceRequest, DataSourceKind, StepKind, StepState, TlsMode};
use oms_testbed::{
    LinkEnd, NodeCluster, NodeLocation, Postgres, ProjectClient, Server, ServerKind, ServerOptions,
};

use crate::postgres::{
    bank::{self, Bank},
    spec,
};

/// The destination stands still while the Store reads on. Then the Store's node freezes, and later another is lost with its
/// disk: only the slot still has the changes in between.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_with_the_node_of_the_store_long() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = NodeCluster::create(folder.path(), false, &[]).await.unwrap();
    cluster
        .grow(&["a", "b", "c"].map(|zone| NodeLocation::new("default", zone)))
        .await
        .unwrap();
    let mut source = Postgres::start(Postgres::USUAL, &["listen_addresses = '*'"])
        .await
        .unwrap();
    source
        .write("data/pg_hba.conf", "host all all all scram-sha-256")
        .unwrap();
    source.restart().await.unwrap();
    let destination = Server::start(
        ServerKind::MariaDb,
        ServerOptions::destination().set("bind_address", "0.0.0.0"),
    )
    .await
    .unwrap();
    let mariadb = Connection {
        kind: DataSourceKind::Mariadb as i32,
        port: destination.port().into(),
        user: destination.oms_user().to_owned(),
        tls: TlsMode::Disable as i32,
        ..Connection::default()
    };
    let first = cluster.other_than(&[]).unwrap();
    for (name, end, connection, password) in [
        ("src", LinkEnd::Source, source.connection(), source.password()),
        ("dst", LinkEnd::Destination, mariadb, destination.password()),
    ] {
        let address = cluster
            .lan()
            .attach(end, connection.port.try_into().unwrap())
            .await
            .unwrap();
        let connection = Connection {
            host: address.ip().to_string(),
            port: address.port().into(),
            ..connection
        };
        let request = CreateDataSourceRequest {
            name: name.to_owned(),
            connection: Some(connection),
            password: password.to_owned(),
            ..Default::default()
        };
        cluster
            .node(first)
            .data_sources()
            .await
            .unwrap()
            .create_data_source(request)
            .await
            .unwrap();
    }
    let sql = source.client().await.unwrap();
    sql.execute(bank::TABLES).await.unwrap();
    let bank = Bank::start(&source).await;
    let project = ProjectClient {
        name: "test".to_owned(),
    };
    cluster.node(first).launch(spec("")).await.unwrap();
    project
        .wait_step(
            cluster.node(first),
            StepKind::FullVerifier,
            &[StepState::Finished],
        )
        .await
        .unwrap();

    let mut auditor = destination.client().await.unwrap();
    for loses_disk in [false, true] {
        let (owner, _) = cluster.owner(first, "store").await.unwrap();
        let other = cluster.other_than(&[owner]).unwrap();
        let before = bank::audit(&mut auditor).await;
        auditor
            .query_drop("LOCK TABLES shop.accounts READ")
            .await
            .unwrap();
        let blocked_at = sql.query_one("SELECT pg_current_wal_insert_lsn()").await.unwrap();
        // Long enough for a slot to follow what the Store has on its disk, if it did.
        tokio::time::sleep(Duration::from_secs(3)).await;
        let held = format!(
            "SELECT confirmed_flush_lsn <= '{blocked_at}' FROM pg_replication_slots WHERE NOT temporary"
        );
        assert_eq!(sql.query_one(&held).await.unwrap(), "t");
        match loses_disk {
            true => cluster.lose(owner).unwrap(),
            false => cluster.node_mut(owner).freeze().unwrap(),
        }
        auditor.query_drop("UNLOCK TABLES").await.unwrap();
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
    let node = cluster.node(cluster.other_than(&[]).unwrap());
    project.wait_caught_up(node).await.unwrap();
    bank::assert_equal(&sql, &mut auditor).await;
}
