//! Tests that a project survives changes to its accounts and addresses without a command.

use oms_proto::v1::UpdateDataSourceRequest;
use oms_testbed::{Scenario, ServerKind};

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
