//! Every bench runs through at a small size, so that none of them stops working unnoticed. Figures are not judged.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::collections::BTreeSet;

use oms_bench::{BenchOptions, ResultTable, benches};

async fn runs(name: &str, rows: u64) {
    runs_cases(name, rows, &[]).await;
}

async fn runs_cases(name: &str, rows: u64, cases: &[&str]) {
    let bench = benches().iter().find(|bench| bench.name == name).unwrap();
    let mut options = BenchOptions::new(rows, 1);
    options.cases = cases.iter().map(|case| (*case).to_owned()).collect();
    let results = bench.run(&options, &mut |line| println!("{line}")).await.unwrap();
    print!("{}", ResultTable(&results));
    assert!(!results.is_empty());
    for result in &results {
        assert_eq!(result.bench, bench.name);
        assert!(result.ours.is_finite() && result.ours > 0.0, "{result:?}");
    }
    let cases: BTreeSet<_> = results.iter().map(|result| &result.case).collect();
    assert_eq!(cases.len(), results.len(), "two results with one name");
}

macro_rules! small_runs {
    ($($test:ident $name:literal $rows:literal;)*) => {
        $(#[tokio::test(flavor = "multi_thread")]
        async fn $test() {
            runs($name, $rows).await;
        })*

        #[test]
        fn all_are_tried() {
            let tried = BTreeSet::from([$($name,)* "incr-sync", "kafka", "postgres", "workloads"]);
            let all: BTreeSet<_> = benches().iter().map(|bench| bench.name).collect();
            assert_eq!(tried, all);
        }
    };
}

// The test, the bench and its --rows.
small_runs! {
    decode_long "decode" 4_000;
    capture_long "capture" 4_000;
    latency_long "latency" 1_500;
    full_import_long "full-import" 8_000;
    group_long "group" 4_000;
    verify_long "verify" 4_000;
    switchover_long "switchover" 4_000;
    keyless_long "keyless" 1_200;
    oceanbase_source_long "oceanbase-source" 4_000;
    memory_long "memory" 50;
    hbase_long "hbase" 4_000;
    idle_long "idle" 6;
    scale_out_long "scale-out" 1_000;
    failover_long "failover" 0;
}

// Without the distances to OceanBase, each of which restarts the server.
#[tokio::test(flavor = "multi_thread")]
async fn incr_sync_long() {
    let cases = [
        "oltp_write_only",
        "hot rows",
        "to MariaDB",
        "application to OceanBase at 0 ms",
    ];
    runs_cases("incr-sync", 4_000, &cases).await;
}

// Without Debezium, which the tests do not install.
#[tokio::test(flavor = "multi_thread")]
async fn kafka_long() {
    runs_cases("kafka", 4_000, &["rdkafka", "from OceanBase"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_long() {
    runs_cases("postgres", 4_000, &["import", "transaction"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workloads_long() {
    runs_cases("workloads", 1, &["tenants"]).await;
}
