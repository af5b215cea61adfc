//! Tests that a project survives changes to its accounts and addresses without a command.

use oms_proto::v1::{StepKind, StepState, UpdateDataSourceRequest};
use oms_testbed::{MovableAddress, Scenario, Server, ServerKind, ServerOptions};

use super::restored::destination::until;
use crate::usage::stop_advice::sql;

async fn scenario() -> Scenario {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    sql(
        &s.source,
        &["CREATE DATABASE d", "CREATE TABLE d.t (id INT PRIMARY KEY)"],
    )
    .await;
    s
}

async fn update(s: &Scenario, request: UpdateDataSourceRequest) {
    let mut data_sources = s.node.data_sources().await.unwrap();
    data_sources.update_data_source(request).await.unwrap();
}

fn password_of(name: &str) -> UpdateDataSourceRequest {
    UpdateDataSourceRequest {
        name: name.to_owned(),
        password: Some("rotated".to_owned()),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_passwords_are_rotated() {
    let s = scenario().await;
    s.launch(s.spec(&["d"])).await.unwrap();
    s.project.wait_caught_up(&s.node).await.unwrap();

    for server in [&s.source, &s.destination] {
        let rotate = format!("ALTER USER {} IDENTIFIED BY 'rotated'", server.oms_user());
        sql(server, &["SET sql_log_bin = 0", &rotate]).await;
    }
    update(&s, password_of("src")).await;
    let refused = s.project.wait(&s.node, "the refused login", |_| {
        s.node.log().contains("OMS-DST-0002")
    });
    refused.await.unwrap();
    update(&s, password_of("dst")).await;

    sql(&s.source, &["INSERT INTO d.t VALUES (1)"]).await;
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 1);
}

/// A blue/green switchover: the former primary stays up, read-only, and keeps sending heartbeats.
#[tokio::test(flavor = "multi_thread")]
async fn capture_follows_an_address_to_the_successor() {
    let s = scenario().await;
    let blue = &s.source;
    let green = Server::start(
        ServerKind::MariaDb,
        ServerOptions::source().set("log_slave_updates", "ON"),
    )
    .await
    .unwrap();
    let same_password = format!(
        "ALTER USER {} IDENTIFIED BY '{}'",
        green.oms_user(),
        blue.password()
    );
    let follow = format!(
        "CHANGE MASTER TO master_host = '{}', master_port = {}, master_user = '{}', master_password = '{}', master_use_gtid = slave_pos",
        blue.host(),
        blue.port(),
        blue.user(),
        blue.password()
    );
    sql(
        &green,
        &["SET sql_log_bin = 0", &same_password, &follow, "START SLAVE"],
    )
    .await;

    let address = MovableAddress::start(blue.port()).await.unwrap();
    let through_address = UpdateDataSourceRequest {
        name: "src".to_owned(),
        port: Some(address.port().into()),
        ..Default::default()
    };
    update(&s, through_address).await;
    s.launch(s.spec(&["d"])).await.unwrap();
    s.project.wait_caught_up(&s.node).await.unwrap();

    sql(blue, &["SET GLOBAL read_only = ON"]).await;
    let end = blue
        .client()
        .await
        .unwrap()
        .query_one("SELECT @@gtid_binlog_pos")
        .await
        .unwrap()
        .unwrap();
    let catch_up = format!("SELECT MASTER_GTID_WAIT('{end}')");
    sql(
        &green,
        &[
            &catch_up,
            "STOP SLAVE",
            "RESET SLAVE ALL",
            "INSERT INTO d.t VALUES (1)",
        ],
    )
    .await;
    address.repoint_to(green.port());

    until(&s.destination, "SELECT COUNT(*) FROM d.t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn few_allowed_connections_make_a_project_slower() {
    let s = scenario().await;
    for n in 0..20 {
        let create = format!("CREATE TABLE t{n} (id INT PRIMARY KEY) SELECT seq id FROM seq_1_to_500");
        sql(&s.source, &["USE d", &create]).await;
    }
    for server in [&s.source, &s.destination] {
        let limit = format!("ALTER USER {} WITH MAX_USER_CONNECTIONS 10", server.oms_user());
        sql(server, &["SET sql_log_bin = 0", &limit]).await;
    }

    s.launch(s.spec(&["d"])).await.unwrap();
    let verified = s
        .project
        .wait_step(&s.node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();
    s.node
        .client(&["project", "watch", "test", "--until", "verified"])
        .unwrap();

    sql(&s.source, &["INSERT INTO d.t VALUES (1)"]).await;
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(s.assert_equal("d", &["t", "t19"]).await.unwrap(), 501);
}
