//! Tests that no state looks better than it is, and that a stop shows what its advice names.

use oms_proto::v1::{Project, TableState, Verdict};

use super::{migrate, omsnode, scenario, sql};

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_table_shows_the_key_of_its_change() {
    let s = scenario().await;
    migrate(&s, "incremental: {on_table_error: park}").await;
    sql(&s.destination, &["ALTER TABLE d.t MODIFY v TINYINT"]).await;
    sql(&s.source, &["INSERT INTO d.t VALUES (4711, 1000)"]).await;
    let is_parked = |p: &Project| {
        p.table_states
            .iter()
            .any(|table| table.state() == TableState::Parked)
    };
    s.project
        .wait(&s.node, "a parked table", is_parked)
        .await
        .unwrap();
    assert!(omsnode(&s, "project failed-change test").contains("4711"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emergency_switchover_expires_the_verdict() {
    let mut s = scenario().await;
    migrate(&s, "").await;
    s.source.kill().unwrap();
    omsnode(&s, "project switchover emergency test");
    assert_eq!(
        s.project.get(&s.node).await.unwrap().health.unwrap().verdict(),
        Verdict::Expired
    );
}
