//! Runs a whole migration at the sizes n and 10 n along each axis, and compares its counts (`node/docs/design/testing.md`).
#![allow(clippy::print_stdout, reason = "the counts are the result")]

mod counts;
mod migration;
mod other_tables;
mod workload;

use oms_testbed::ServerKind;

use workload::{Axis, Workload};

const MAX_GROWTH: f64 = 15.0;

async fn assert_linear(server: ServerKind, axis: Axis, n: usize) {
    let seed = oms_testbed::seed("GROWTH_SEED", 1).unwrap();
    let workload = Workload::along(axis, n, seed);
    let small = Box::pin(migration::run(server, &workload)).await;
    let large = Box::pin(migration::run(server, &Workload::along(axis, 10 * n, seed))).await;

    let mut excessive = Vec::new();
    for (&(phase, counter), &after) in &large {
        let before = small[&(phase, counter)];
        let growth = after as f64 / before.max(counter.noise(&workload)) as f64;
        let line = format!("{axis:?}, {phase:?}, {counter:?}: {before} -> {after} ({growth:.1} x)");
        println!("{line}");
        if growth > MAX_GROWTH {
            excessive.push(line);
        }
    }

    assert!(
        excessive.is_empty(),
        "with GROWTH_SEED={seed}:\n{}",
        excessive.join("\n")
    );
}

macro_rules! axes {
    ($($test:ident: $server:ident, $axis:ident, $n:literal;)*) => {
        $(#[tokio::test(flavor = "multi_thread")]
        async fn $test() {
            assert_linear(ServerKind::$server, Axis::$axis, $n).await;
        })*
    };
}

axes! {
    rows: MariaDb, Rows, 1_000;
    tables: MariaDb, Tables, 6;

    rows_long: MariaDb, Rows, 10_000;
    tables_long: MariaDb, Tables, 60;
    partitions_long: MariaDb, Partitions, 20;
    ddl_statements_long: MariaDb, Ddl, 80;
    backlog_long: MariaDb, Backlog, 200;
    differing_rows_long: MariaDb, Differences, 300;

    rows_of_mysql_long: Mysql84, Rows, 3_000;
    tables_of_mysql_long: Mysql84, Tables, 20;
}
