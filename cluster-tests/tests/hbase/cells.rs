//! Tests a project from HBase, from its precheck to its release, with each kind of cell.

use oms_proto::v1::{PrecheckStatus, StepKind, StepState};
use oms_testbed::{HbaseRelease, ServerKind};

use super::{HbaseFixture, now_ms, spec, until};
use crate::wording::NO_SWITCHOVER;

const ORDERS: (&str, &str) = ("orders", "a");

#[tokio::test(flavor = "multi_thread")]
async fn release_1_moves_to_obkv() {
    Box::pin(moves(HbaseRelease::V1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_2_moves_to_obkv_long() {
    Box::pin(moves(HbaseRelease::V2)).await;
}

async fn moves(release: HbaseRelease) {
    let mut bed = Box::pin(HbaseFixture::start(release, 1, ServerKind::SeekDb12)).await;
    bed.run(
        r"create shop:orders m a:VERSIONS=3:REPLICATION_SCOPE=1 brief:TTL=3600
          create other - a:REPLICATION_SCOPE=1
          put shop:orders \x00\xFF' a - 0 -
          put shop:orders early a q 5 copied
          delete shop:orders early a hidden 10 column
          fill shop:orders a 300 3 20",
    )
    .await;
    Box::pin(starts_when_families_are_replicated(&mut bed)).await;
    Box::pin(follows_each_kind_of_cell(&mut bed)).await;
    Box::pin(expired_cells_are_no_difference(&mut bed)).await;
    Box::pin(finds_what_is_not_logged(&mut bed)).await;
    Box::pin(stops_at_a_cell_with_a_ttl(&mut bed)).await;
    Box::pin(stops_when_the_peer_is_removed(&mut bed)).await;

    let refused = bed.command("switchover start test").unwrap_err().to_string();
    assert!(refused.contains(NO_SWITCHOVER), "{refused}");
    assert_eq!(bed.run("peers").await.len(), 1);
    bed.project.pause(&bed.node).await.unwrap().unwrap();
    bed.project.release(&bed.node).await.unwrap().unwrap();
    bed.project.wait_released(&bed.node).await.unwrap();
    assert_eq!(bed.run("peers").await, [""; 0]);
}

async fn starts_when_families_are_replicated(bed: &mut HbaseFixture) {
    bed.node.launch(spec("")).await.unwrap();
    bed.project.wait_failed(&bed.node).await.unwrap();
    let mut items = bed.project.precheck_items(&bed.node).await.unwrap();
    items.retain(|item| item.status() == PrecheckStatus::Failed);
    let told: Vec<_> = items
        .iter()
        .map(|item| (item.key.as_str(), item.action.as_str()))
        .collect();
    let action = "In HBase's shell: alter 'shop:orders', {NAME => 'brief', REPLICATION_SCOPE => 1}";
    assert_eq!(told, [("HBASE_REPLICATION_SCOPE", action)], "{items:?}");
    assert_eq!(bed.run("peers").await, [""; 0]);

    bed.run("alter shop:orders brief REPLICATION_SCOPE 1").await;
    bed.project.resume(&bed.node).await.unwrap().unwrap();
    bed.wait_verified().await;
    assert_eq!(bed.assert_same(ORDERS, 3).await, 902);
    for (family, attributes) in [("a", r#""MaxVersions": 3"#), ("brief", r#""TimeToLive": 3600"#)] {
        let shown = bed
            .sql
            .query_strings(&format!("SHOW CREATE TABLE shop.`shop:orders${family}`"))
            .await
            .unwrap();
        let shown = &shown[0][1];
        assert!(
            shown.contains("TABLEGROUP = 'shop:orders'") && shown.contains(attributes),
            "{shown}"
        );
    }
}

async fn follows_each_kind_of_cell(bed: &mut HbaseFixture) {
    // Each step, and the columns and timestamps that the row has afterwards.
    for (edits, left) in [
        (
            "put x 1, put x 2, put x 3, put y 2, put y 3, put z 5",
            "x3 x2 x1 y3 y2 z5",
        ),
        ("put x 4", "x4 x3 x2 y3 y2 z5"),
        ("delete y 3 version", "x4 x3 x2 y2 z5"),
        ("delete x 3 column", "x4 y2 z5"),
        ("put x 2", "x4 y2 z5"),
        ("put y 7, delete - 5 family-version", "x4 y7 y2"),
        ("delete - 6 family", "y7"),
        ("put w 6", "y7"),
        // A get of `w` from 1.2.6 now passes over the family's marker (HBASE-18471), and a scan does not.
        ("put - 8, put w 9", "8 w9 y7"),
        ("put w 10", "8 w10 w9 y7"),
    ] {
        for edit in edits.split(", ") {
            let (verb, rest) = edit.split_once(' ').unwrap();
            let value = if verb == "put" { "v" } else { "" };
            bed.run(&format!("{verb} shop:orders row a {rest} {value}")).await;
        }
        bed.assert_same(ORDERS, 3).await;
        let query = "SELECT Q, -T FROM shop.`shop:orders$a` WHERE K = 'row' ORDER BY Q, T";
        let rows: Vec<String> = bed
            .sql
            .query_strings(query)
            .await
            .unwrap()
            .iter()
            .map(|row| row.concat())
            .collect();
        assert_eq!(rows.join(" "), left, "after {edits}");
    }
    // Below a marker that is older than the project; the empty qualifier, which is not the row; a table that is not selected.
    bed.run(
        r"put shop:orders early a hidden 9 v
          put shop:orders \x00\xFF' a q 1 v
          delete shop:orders \x00\xFF' a - 0 column
          put other row a q 1 v",
    )
    .await;
    assert_eq!(bed.assert_same(ORDERS, 3).await, 906);
}

async fn expired_cells_are_no_difference(bed: &mut HbaseFixture) {
    let (now, expired) = (now_ms(), now_ms() - 7_200_000);
    bed.run(&format!(
        "put shop:orders new brief q {now} v\nput shop:orders old brief q {expired} v"
    ))
    .await;
    assert_eq!(bed.assert_same(("orders", "brief"), 1).await, 1);
    // As if they had been copied in time: the second would still be there.
    let insert = format!(
        "INSERT INTO shop.`shop:orders$brief` VALUES ('x', 'q', -{expired}, 'v'), ('y', 'q', -{now}, 'v')"
    );
    bed.sql.query_drop(&insert).await.unwrap();
    let result = bed.project.verify(&bed.node).await.unwrap();
    assert_eq!(
        (result.source_only, result.destination_only, result.mismatched),
        (0, 1, 0)
    );
    bed.sql
        .query_drop("DELETE FROM shop.`shop:orders$brief` WHERE K = 'y'")
        .await
        .unwrap();
}

async fn finds_what_is_not_logged(bed: &mut HbaseFixture) {
    bed.run("put shop:orders early a q 5 changed unlogged\nput shop:orders late a q 5 v unlogged")
        .await;
    let result = bed.project.verify(&bed.node).await.unwrap();
    assert_eq!(
        (result.source_only, result.destination_only, result.mismatched),
        (1, 0, 1)
    );
    bed.command("repair test --yes --until verified --timeout 5m")
        .unwrap();
    assert_eq!(bed.assert_same(ORDERS, 3).await, 907);
}

async fn stops_at_a_cell_with_a_ttl(bed: &mut HbaseFixture) {
    bed.run(&format!("put shop:orders tagged a q {} v ttl", now_ms()))
        .await;
    assert_eq!(
        bed.project.wait_failed(&bed.node).await.unwrap().0,
        "OMS-HBASE-0004"
    );
    bed.command("set test hbase.drop_cell_tags=true").unwrap();
    bed.project.resume(&bed.node).await.unwrap().unwrap();
    assert_eq!(bed.assert_same(ORDERS, 3).await, 908);
}

async fn stops_when_the_peer_is_removed(bed: &mut HbaseFixture) {
    let peer = bed.run("peers").await.remove(0);
    bed.run(&format!("remove-peer {peer}\nput shop:orders missed a q 1 v"))
        .await;
    assert_eq!(
        bed.project.wait_failed(&bed.node).await.unwrap().0,
        "OMS-HBASE-0003"
    );
    bed.project.resume(&bed.node).await.unwrap().unwrap();
    assert_eq!(
        bed.project.wait_failed(&bed.node).await.unwrap().0,
        "OMS-HBASE-0003"
    );
    bed.command("recopy test --all --yes --until verified --timeout 5m")
        .unwrap();
    let monitoring = bed
        .project
        .wait_step(&bed.node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    monitoring.await.unwrap();
    // A put arrives without a barrier, too.
    bed.run("put shop:orders last a q 1 v").await;
    let count = "SELECT COUNT(*) FROM shop.`shop:orders$a`";
    until("the last put", async || {
        bed.sql.query_count(count).await.unwrap() == 910
    })
    .await;
    assert_eq!(bed.assert_same(ORDERS, 3).await, 910);
}
