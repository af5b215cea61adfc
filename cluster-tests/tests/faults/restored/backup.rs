//! Tests that restoring a metadata backup never makes an ended project write again.

use oms_core::Epoch;
use oms_proto::v1::Project;
use oms_testbed::{Scenario, ServerKind};

use super::{
    ENDED, REWOUND, assert_stays_stopped, assert_stops, back_up,
    destination::{finish_import, importing, until},
    project, restore, run,
};
use crate::usage::stop_advice::sql;

async fn assert_untouched(s: &Scenario) {
    let rows = s
        .destination
        .client()
        .await
        .unwrap()
        .query_strings("SELECT COUNT(*) FROM d.t")
        .await;
    assert_eq!(rows.unwrap(), [["2000"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_outlasts_every_backup() {
    let mut s = importing(ServerKind::MariaDb).await;
    let folder = tempfile::tempdir().unwrap();
    let [import, sync, switching] = ["import", "sync", "switching"].map(|name| folder.path().join(name));
    back_up(&s.node, &import);
    finish_import(&s);
    back_up(&s.node, &sync);
    run(&s.node, "project switchover start p --no-reverse none --watch");
    back_up(&s.node, &switching);
    run(&s.node, "project switchover confirm p writes-stopped");
    run(&s.node, "project watch p --until finished --timeout 2m");
    sql(&s.source, &["DELETE FROM d.t"]).await;

    for backup in [&import, &switching, &sync] {
        restore(&mut s.node, backup).await;
        assert_stays_stopped(&s.node, ENDED).await;
    }
    for command in ["project repair p --table d.t", "project recopy p --all"] {
        run(&s.node, command);
        assert_stops(&s.node, ENDED).await;
    }
    assert!(
        s.node
            .client(&["project", "restart-capture", "p", "--yes"])
            .is_err()
    );
    run(&s.node, "project release p --force --watch");
    assert_untouched(&s).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recopy_and_a_forced_release_outlast_a_backup() {
    let mut s = importing(ServerKind::MariaDb).await;
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    // This one has no incr-sync, and the destination will have seen its second epoch.
    let early = folder.path().join("early");
    back_up(&s.node, &early);
    finish_import(&s);
    run(
        &s.node,
        "project repair p --table d.t --until verified --timeout 2m",
    );
    restore(&mut s.node, &early).await;
    run(&s.node, "project watch p --until verified --timeout 2m");
    // The same backup again, after the first restored cluster has claimed a later epoch.
    run(&s.node, "project verify p --wait --timeout 2m");
    restore(&mut s.node, &early).await;
    run(&s.node, "project watch p --until verified --timeout 2m");
    back_up(&s.node, &backup);

    // The backup has brought the slow rate back.
    run(&s.node, "project recopy p --table d.t");
    // The source is idle, so the position from before the recopy is still its last.
    let waited = s.node.client(&["project", "wait", "p", "--timeout", "1s"]);
    assert!(waited.is_err(), "{waited:?}");
    until(&s.destination, "SELECT COUNT(*) < 2000 FROM d.t").await;
    // The destination knows that the table is being copied, so that continues.
    restore(&mut s.node, &backup).await;
    let is_copied = |p: &Project| !p.table_states.is_empty() && p.verification.is_none();
    project().wait(&s.node, "the copy", is_copied).await.unwrap();
    run(&s.node, "project recopy p --all");
    let is_emptied = "SELECT COUNT(*) = 0 FROM omsnode_meta.receipt_v1 WHERE component LIKE '%.full-import' AND range_through IS NULL AND source_table = 't'";
    until(&s.destination, is_emptied).await;
    restore(&mut s.node, &backup).await;
    assert_stops(&s.node, REWOUND).await;
    run(&s.node, "project recopy p --all");
    finish_import(&s);

    // As after a release by an earlier version, the destination does not know of the end until a node tells it.
    run(&s.node, "project pause p");
    s.destination.stop().await.unwrap();
    run(&s.node, "project release p --force --watch");
    s.node.kill().unwrap();
    s.destination.restart().await.unwrap();
    s.node.restart().await.unwrap();
    until(
        &s.destination,
        &format!(
            "SELECT COUNT(*) = 2 FROM omsnode_meta.fence_v1 WHERE lane = -1 AND epoch = {}",
            Epoch::ENDED
        ),
    )
    .await;
    sql(&s.source, &["DELETE FROM d.t"]).await;
    restore(&mut s.node, &backup).await;
    assert_stops(&s.node, ENDED).await;
    assert_untouched(&s).await;
}
