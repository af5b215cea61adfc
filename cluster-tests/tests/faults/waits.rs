//! Tests that health names the session for which a step waits.

use oms_proto::v1::{CreateDataSourceRequest, Health, HealthState, Project};
use oms_testbed::{OmsNode, Postgres, ProjectClient, Scenario, Server, ServerKind, ServerOptions};

use crate::usage::stop_advice::sql;

pub(crate) fn names_session(project: &Project, session: &str) -> bool {
    let summary = project.health.as_ref().and_then(|health| health.summary.as_ref());
    let named = format!("session {session} ");
    summary.is_some_and(|summary| summary.en.contains(&named) && summary.zh.contains(&named))
}

async fn assert_named(project: &ProjectClient, node: &OmsNode, session: &str) {
    let blocked = project.wait(node, "the session's name", |project| {
        names_session(project, session)
    });
    let health: Health = blocked.await.unwrap().health.unwrap();
    assert_ne!(health.state(), HealthState::Healthy);
}

async fn assert_ended(project: &ProjectClient, node: &OmsNode, session: &str) {
    project.wait_caught_up(node).await.unwrap();
    let ended = project.wait(node, "the wait's end", |project| !names_session(project, session));
    ended.await.unwrap();
}

async fn apply_names_the_holder(destination: ServerKind, lock: &str) {
    let s = Scenario::start(ServerKind::MariaDb, destination).await.unwrap();
    let table = "CREATE TABLE d.t (id INT PRIMARY KEY, v INT) SELECT 1 id, 0 v";
    sql(&s.source, &["CREATE DATABASE d", table]).await;
    sql(&s.destination, &["GRANT PROCESS ON *.* TO oms"]).await;
    s.launch(s.spec(&["d"])).await.unwrap();
    s.node
        .client(&[
            "project",
            "watch",
            &s.project.name,
            "--until=verified",
            "--timeout=2m",
        ])
        .unwrap();

    let mut holder = s.destination.client().await.unwrap();
    holder.run_all(&["BEGIN", lock]).await.unwrap();
    let session = holder.query_one("SELECT CONNECTION_ID()").await.unwrap().unwrap();
    sql(&s.source, &["UPDATE d.t SET v = 2"]).await;
    assert_named(&s.project, &s.node, &session).await;

    holder.run_all(&["ROLLBACK", "UNLOCK TABLES"]).await.unwrap();
    assert_ended(&s.project, &s.node, &session).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_holder_of_a_row_lock_is_named() {
    Box::pin(apply_names_the_holder(
        ServerKind::MariaDb,
        "SELECT * FROM d.t FOR UPDATE",
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writer_of_a_row_is_named_at_mysql_long() {
    Box::pin(apply_names_the_holder(
        ServerKind::Mysql84,
        "UPDATE d.t SET v = 1",
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_transaction_that_a_new_slot_waits_for_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let node = Box::pin(OmsNode::start(&folder.path().join("node")))
        .await
        .unwrap();
    let source = Box::pin(Postgres::start(Postgres::USUAL, &[])).await.unwrap();
    let destination = Box::pin(Server::start(ServerKind::MariaDb, ServerOptions::destination()))
        .await
        .unwrap();
    node.register("dst", &destination).await.unwrap();
    let request = CreateDataSourceRequest {
        name: "src".to_owned(),
        connection: Some(source.connection()),
        password: source.password().to_owned(),
        ..Default::default()
    };
    node.data_sources()
        .await
        .unwrap()
        .create_data_source(request)
        .await
        .unwrap();

    let job = source.client().await.unwrap();
    job.execute("CREATE SCHEMA d; CREATE TABLE d.t (id INT PRIMARY KEY)")
        .await
        .unwrap();
    job.execute("BEGIN; INSERT INTO d.t VALUES (1)").await.unwrap();
    let session = job
        .query_strings("SELECT pg_backend_pid()")
        .await
        .unwrap()
        .concat()
        .concat();
    let project = ProjectClient {
        name: "test".to_owned(),
    };
    node.launch(project.spec(&["d"])).await.unwrap();
    assert_named(&project, &node, &session).await;

    job.execute("COMMIT").await.unwrap();
    assert_ended(&project, &node, &session).await;
}
