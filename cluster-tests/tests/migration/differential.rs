//! Runs the differential test on a few random histories; `deploy/differential` runs more.

use oms_cluster_tests::differential::{HistoryOutcome, run};
use oms_testbed::ServerKind;

async fn end_rightly(pair: (ServerKind, ServerKind), seeds: std::ops::Range<u64>) {
    let mut wrong = Vec::new();
    let note = |seed: u64, outcome: &HistoryOutcome| {
        if let HistoryOutcome::Wrong(details) = outcome {
            wrong.push(format!("seed {seed}: {details}"));
        }
    };
    let tally = Box::pin(run(pair, seeds, 2, note)).await.unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    // A product that stops at everything would pass otherwise.
    assert!(tally.equal >= 2, "{tally}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_mysql97_long() {
    end_rightly((ServerKind::MariaDb, ServerKind::Mysql97), 0..6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_to_oceanbase_long() {
    end_rightly((ServerKind::Mysql57, ServerKind::SeekDb), 6..12).await;
}
