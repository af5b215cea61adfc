//! Tests that one-way projects are refused if they would form a replication loop.

use std::fmt::Debug;

use oms_proto::v1::{
    Connection, CreateDataSourceRequest, ProjectSpec, Steps, TlsMode, UpdateDataSourceRequest,
};
use oms_testbed::{OmsNode, ProjectClient, Scenario, Server, ServerKind, ServerOptions, data_source_kind};

/// Registers a server under another address than its usual one.
pub(crate) async fn register_alias(node: &OmsNode, name: &str, server: &Server) {
    assert_eq!(server.host(), "127.0.0.1");
    let request = CreateDataSourceRequest {
        name: name.to_owned(),
        connection: Some(Connection {
            kind: data_source_kind(server.kind()) as i32,
            host: "localhost".to_owned(),
            port: server.port().into(),
            user: server.oms_user().to_owned(),
            tls: TlsMode::Disable as i32,
            ..Default::default()
        }),
        password: server.password().to_owned(),
        ..Default::default()
    };
    node.data_sources()
        .await
        .unwrap()
        .create_data_source(request)
        .await
        .unwrap();
}

/// A project that replicates the changes of a database.
pub(crate) fn incremental(name: &str, source: &str, destination: &str, database: &str) -> ProjectSpec {
    ProjectSpec {
        source: source.to_owned(),
        destination: destination.to_owned(),
        steps: Some(Steps {
            incremental: true,
            ..Default::default()
        }),
        ..ProjectClient {
            name: name.to_owned(),
        }
        .spec(&[database])
    }
}

#[track_caller]
pub(crate) fn assert_cycle(outcome: anyhow::Result<impl Debug>) {
    let refusal = outcome.unwrap_err();
    let told = match refusal.downcast_ref::<tonic::Status>() {
        Some(status) => oms_proto::error_of(status).code,
        None => refusal.to_string(),
    };
    assert!(told.contains("OMS-API-0016"), "{refusal:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn are_refused_however_they_are_closed() {
    let (kind, options) = (ServerKind::MariaDb, || ServerOptions::source().gtid(true));
    let scenario = Scenario::start_with(kind, options(), kind, options())
        .await
        .unwrap();
    let (node, third) = (&scenario.node, Server::start(kind, options()).await.unwrap());
    for server in [&scenario.source, &scenario.destination, &third] {
        let statements = [
            &format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user()),
            "CREATE DATABASE shop",
            "CREATE TABLE shop.t (id INT PRIMARY KEY)",
            "CREATE DATABASE other",
            "CREATE TABLE other.t (id INT PRIMARY KEY)",
        ];
        server.client().await.unwrap().run_all(&statements).await.unwrap();
    }
    node.register("third", &third).await.unwrap();
    register_alias(node, "alias", &scenario.source).await;
    let launch = |name, from, to, database| node.launch(incremental(name, from, to, database));

    launch("first", "src", "dst", "shop").await.unwrap();
    launch("chain", "dst", "third", "shop").await.unwrap();
    for (from, to) in [
        ("dst", "src"),
        ("dst", "alias"),
        ("third", "src"),
        ("third", "alias"),
        ("src", "alias"),
    ] {
        assert_cycle(launch("closing", from, to, "shop").await);
    }
    launch("opposite", "dst", "alias", "other").await.unwrap();
    let add = || node.client(&["project", "objects", "add", "opposite", "--table", "shop.t"]);
    assert_cycle(add());
    let update = UpdateDataSourceRequest {
        name: "third".to_owned(),
        port: Some(scenario.source.port().into()),
        password: Some(scenario.source.password().to_owned()),
        ..Default::default()
    };
    let mut data_sources = node.data_sources().await.unwrap();
    assert_cycle(
        data_sources
            .update_data_source(update)
            .await
            .map_err(anyhow::Error::from),
    );

    let first = ProjectClient { name: "first".into() };
    first.pause(node).await.unwrap().unwrap();
    assert_cycle(add());
    first.release(node).await.unwrap().unwrap();
    add().unwrap();
}
