//! Tests that a table without a key keeps the ranges of an exported snapshot that a kill has lost.

use super::{PostgresFixture, spec};
use crate::copy::snapshot_resume::{begun, lift_limit, resumed};

#[tokio::test(flavor = "multi_thread")]
async fn ranges_are_kept_after_rows_have_changed_and_moved() {
    let mut bed = PostgresFixture::usual(
        "CREATE TABLE visits (n int, at timestamptz, amount numeric(8, 2), detail jsonb, tags text[]); \
         ALTER TABLE visits REPLICA IDENTITY FULL; \
         INSERT INTO visits SELECT i / 2, '2020-02-02 02:02:02.5', 1.5, '{\"a\": 1.50}', '{x}' FROM generate_series(0, 9999) i; \
         ANALYZE visits",
    )
    .await;
    let slow = spec("full: {workers: 2, chunk_rows: 500, max_rows_per_second: 400}");
    bed.node.launch(slow).await.unwrap();
    begun(&bed.destination, &["visits"]).await;
    let ranges = "SELECT COUNT(*) > 0 FROM omsnode_meta.receipt_v1 WHERE chunk = (1 << 60) + 5";
    assert_eq!(bed.at_destination(ranges).await, [["1"]]);

    bed.node.kill().unwrap();
    bed.run("DELETE FROM visits WHERE n % 50 = 0; UPDATE visits SET amount = 2 WHERE n % 50 = 1")
        .await;
    bed.run("VACUUM FULL visits").await;
    bed.node.restart().await.unwrap();
    lift_limit(&bed.node, &bed.project);
    bed.verified().await;
    bed.assert_same("n, amount", "visits").await;
    let (written, deleted) = resumed(&bed.node, "visits");
    assert!(written < 9_400 && deleted >= 8, "{written} {deleted}");
}
