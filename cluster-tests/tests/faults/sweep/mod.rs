//! Hits every distinct statement of a project's life with every fault. The project must end equal by itself.
//!
//! `SWEEP_SHARDS=3,7` runs only these lives of a long test.
#![allow(clippy::print_stdout)]

mod life;
mod plan;

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use oms_testbed::{StatementFault, WireProtocol};

use self::plan::FaultPlan;

/// The statements are spread over so many lives for each fault.
const SHARDS: u64 = 16;
/// The sample hits one statement in so many.
const SAMPLE_SHARDS: u64 = 60;

/// Returns the number of faults, or why the life has failed.
async fn live(protocol: WireProtocol, plan: FaultPlan) -> Result<usize, String> {
    let plan = Arc::new(plan);
    let lived = tokio::spawn(Box::pin(life::live(protocol, plan.clone())))
        .await
        .unwrap();
    lived
        .map(|()| plan.hits().len())
        .map_err(|error| format!("{error:#}"))
}

async fn sample(protocol: WireProtocol) {
    let seed = oms_testbed::seed("SWEEP_SEED", 1).unwrap();
    let lived = live(protocol, FaultPlan::new(None, seed, 0, SAMPLE_SHARDS)).await;
    let hits = lived.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    assert!(hits >= 2 || seed != 1, "the sample lacks a slow fault");
}

async fn sweep(protocol: WireProtocol, fault: StatementFault) {
    let only = std::env::var("SWEEP_SHARDS").ok();
    let is_wanted = |shard: &u64| {
        only.as_ref()
            .is_none_or(|only| only.split(',').any(|n| n == shard.to_string()))
    };
    let lives = (0..SHARDS).filter(is_wanted).map(|shard| async move {
        let lived = live(protocol, FaultPlan::new(Some(fault), 0, shard, SHARDS)).await;
        lived.inspect_err(|error| println!("=== {protocol:?}, {fault:?}, shard {shard}:\n{error}"))
    });

    let at_once = match fault {
        // These lives mostly wait.
        StatementFault::Silence | StatementFault::SlowStatement | StatementFault::SlowAnswer => 16,
        _ => 8,
    };
    let outcomes: Vec<_> = stream::iter(lives).buffer_unordered(at_once).collect().await;
    let hits: usize = outcomes.iter().flatten().sum();
    println!(
        "{protocol:?}, {fault:?}: {hits} statements were hit in {} lives",
        outcomes.len()
    );
    assert!(hits > 0 && outcomes.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sample_from_mariadb() {
    sample(WireProtocol::Mysql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sample_from_postgres() {
    sample(WireProtocol::Postgres).await;
}

macro_rules! sweeps {
    ($($name:ident: $protocol:ident, $fault:ident;)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            sweep(WireProtocol::$protocol, StatementFault::$fault).await;
        }
    )*};
}

sweeps! {
    passing_errors_from_mariadb_long: Mysql, PassingError;
    unknown_errors_from_mariadb_long: Mysql, UnknownError;
    resets_from_mariadb_long: Mysql, Reset;
    lost_answers_from_mariadb_long: Mysql, LostAnswer;
    silence_from_mariadb_long: Mysql, Silence;
    slow_statements_from_mariadb_long: Mysql, SlowStatement;
    slow_answers_from_mariadb_long: Mysql, SlowAnswer;
    passing_errors_from_postgres_long: Postgres, PassingError;
    unknown_errors_from_postgres_long: Postgres, UnknownError;
    resets_from_postgres_long: Postgres, Reset;
    lost_answers_from_postgres_long: Postgres, LostAnswer;
    silence_from_postgres_long: Postgres, Silence;
    slow_statements_from_postgres_long: Postgres, SlowStatement;
    slow_answers_from_postgres_long: Postgres, SlowAnswer;
}
