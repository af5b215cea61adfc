//! Tests that DDL waits for the running statement of a former owner, although OceanBase has no lock for that.

use std::{sync::Arc, time::Duration};

use oms_testbed::{Server, ServerKind, ServerOptions};

use crate::sink_bed::oms_endpoint;
use oms_core::{ClaimToken, DdlExecutor, Epoch, Sink, SinkOptions};
use oms_oceanbase::oceanbase_sink;

async fn definer(sink: &dyn Sink, component: &str, epoch: u64) -> Box<dyn DdlExecutor> {
    let token = ClaimToken {
        component: component.parse().unwrap(),
        epoch: Epoch(epoch),
    };
    let options = SinkOptions {
        tables: Arc::default(),
        lanes: 0,
    };
    let claim = sink.claim(token, options).await.unwrap();
    claim.definer(&[]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rename_that_waits_is_waited_for_long() {
    let server = Server::start(ServerKind::SeekDb, ServerOptions::destination())
        .await
        .unwrap();
    let sink = oceanbase_sink(oms_endpoint(&server));
    let mut former = definer(&sink, "p_one.incr-sync", 1).await;
    let mut holder = server.client().await.unwrap();
    let hold = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY)",
        "BEGIN",
        "INSERT INTO d.t VALUES (1)",
    ];
    holder.run_all(&hold).await.unwrap();
    let renaming = tokio::spawn(async move { former.execute("RENAME TABLE d.t TO d.u").await });
    let running = "SELECT COUNT(*) FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND info LIKE '%RENAME%'";
    while holder.query_count(running).await.unwrap() == 0 {
        assert!(!renaming.is_finished(), "nothing kept it waiting");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let mut other = definer(&sink, "p_other.incr-sync", 1).await;
    other.settle(&["d"]).await.expect("not its statement");
    let mut latest = definer(&sink, "p_one.incr-sync", 2).await;
    let waited = latest.settle(&["d"]).await.expect_err("it still runs");
    assert!(waited.is_transient(), "{waited}");

    holder.query_drop("COMMIT").await.unwrap();
    latest.settle(&["d"]).await.unwrap();
    assert_eq!(holder.query_count("SELECT COUNT(*) FROM d.u").await.unwrap(), 1);
    renaming.await.unwrap().unwrap();
}
