//! Tests DDL that OceanBase's Binlog Service leaves out of its log.

use std::time::{SystemTime, UNIX_EPOCH};

use oms_proto::v1::ProjectSpec;
use oms_testbed::{Scenario, ServerKind};

use super::{
    binlog::{TABLES, follows, read_service, with_release, without_verification},
    profile::SERVICE_4_BEHIND_ODP_431,
    shell,
};
use crate::operations::until;

#[tokio::test(flavor = "multi_thread")]
async fn ddl_that_service_4_drops_stops_the_project_before_later_rows_long() {
    let scenario = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let Scenario {
        source,
        destination,
        node,
        project,
        ..
    } = &scenario;
    let (proxy, mut application) = with_release(source, SERVICE_4_BEHIND_ODP_431).await;
    read_service(node, "src", source, proxy.port).await;
    let spec = ProjectSpec {
        steps: without_verification(),
        ..scenario.spec(&["shop"])
    };
    scenario.launch(spec).await.unwrap();
    follows(project, node).await;
    let harmless = [
        "CREATE INDEX n ON shop.items (n) /*OB GLOBAL OB*/",
        "CREATE DATABASE other",
        "CREATE TABLE other.items (id INT PRIMARY KEY) /*OB PCTFREE = 0 OB*/",
        "UPDATE shop.items SET n = 1",
    ];
    application.run_all(&harmless).await.unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 4);

    // The log's table map does not show a change of sign, so this value would arrive as -1.
    let alter = "ALTER TABLE shop.items MODIFY n BIGINT UNSIGNED NOT NULL";
    let unsigned = [
        format!("{alter} /*OB OB*/"),
        format!("UPDATE shop.items SET n = {}", u64::MAX),
    ];
    application.run_all(&unsigned).await.unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert!(
        code == "OMS-SRC-0041" && message.contains(alter),
        "{code} {message}"
    );
    let mut there = destination.client().await.unwrap();
    let unchanged = there
        .query_count("SELECT COUNT(*) FROM shop.items WHERE n = 1")
        .await;
    assert_eq!(unchanged.unwrap(), 2);
    there.query_drop(alter).await.unwrap();
    shell(node, source).ok("project recopy test --all");
    follows(project, node).await;
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &TABLES).await.unwrap(), 4);

    // While nothing captures, and in a later second than the last captured commit: the stand-in's log has no finer times.
    proxy.set_service_away(true);
    until("the error", async || {
        node.log().contains("OMS-SRC-0034").then_some(())
    })
    .await;
    let second = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let left = second();
    until("the next second", async || (second() > left).then_some(())).await;
    application
        .query_drop("TRUNCATE TABLE shop.keyless /*OB OB*/")
        .await
        .unwrap();
    proxy.set_service_away(false);
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert!(
        code == "OMS-SRC-0041" && message.contains("`keyless`"),
        "{code} {message}"
    );
}
