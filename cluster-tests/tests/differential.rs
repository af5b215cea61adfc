//! A few random histories; `deploy/differential` runs more.

use oms_cluster_tests::differential::{Outcome, run};
use oms_testbed::ServerKind;

async fn end_rightly(pair: (ServerKind, ServerKind), seeds: std::ops::Range<u64>) {
    let mut wrong = Vec::new();
    let note = |seed: u64, outcome: &Outcome| {
        if let Outcome::Wrong(words) = outcome {
            wrong.push(format!("seed {seed}: {words}"));
        }
    };
    let tally = Box::pin(run(pair, seeds, 2, note)).await.unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    // A product that stops at everything would pass otherwise.
    assert!(tally.equal >= 2, "{tally}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_mysql97() {
    end_rightly((ServerKind::MariaDb, ServerKind::Mysql97), 0..6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_to_oceanbase() {
    end_rightly((ServerKind::Mysql57, ServerKind::SeekDb), 6..12).await;
}
