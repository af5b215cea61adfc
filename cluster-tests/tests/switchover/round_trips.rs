//! The logins and requests of a migration, counted in the general logs of both ends.

use std::time::Duration;

use oms_proto::v1::{
    DdlSynchronization, StartSwitchoverRequest, StepKind, StepState, SwitchStepKind, SwitchStepState,
    SwitchoverState,
};
use oms_testbed::{Client, Scenario, ServerKind, ServerOptions};

use crate::switchover::{confirmation, decide, start, wait_at, wait_state};

/// The logins and the requests that meet a condition.
async fn counts(ends: &mut [Client; 2], condition: &str) -> [u64; 2] {
    let mut counts = [0, 0];
    for end in ends {
        for (count, kinds) in counts
            .iter_mut()
            .zip(["'Connect'", "'Query', 'Execute', 'Prepare'"])
        {
            *count += end
                .query_count(&format!(
                    "SELECT COUNT(*) FROM mysql.general_log WHERE command_type IN ({kinds}) AND {condition}"
                ))
                .await
                .unwrap();
        }
    }
    counts
}

async fn stays_within_its_round_trips(tables: u64) {
    let scenario = Scenario::start_with(
        ServerKind::MariaDb,
        ServerOptions::source(),
        ServerKind::MariaDb,
        ServerOptions::source(),
    )
    .await
    .unwrap();
    let mut ends = [
        scenario.source.client().await.unwrap(),
        scenario.destination.client().await.unwrap(),
    ];
    ends[0].run_all(&["CREATE DATABASE d", "USE d"]).await.unwrap();
    for n in 0..tables {
        let create = format!(
            "CREATE TABLE t{n} (id INT AUTO_INCREMENT PRIMARY KEY, v INT, KEY (v)) SELECT seq AS id, seq AS v FROM seq_1_to_10"
        );
        ends[0].query_drop(&create).await.unwrap();
    }
    for end in &mut ends {
        end.run_all(&[
            "GRANT ALL ON *.* TO oms",
            "SET sql_log_off = 1, GLOBAL log_output = 'TABLE', GLOBAL general_log = 1",
        ])
        .await
        .unwrap();
    }
    let mut spec = scenario.spec(&["d"]);
    spec.incremental
        .get_or_insert_default()
        .set_ddl(DdlSynchronization::Follow);
    scenario.launch(spec).await.unwrap();
    scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    // The periodic checks come every five seconds.
    tokio::time::sleep(Duration::from_secs(12)).await;
    let [logins, requests] = counts(&mut ends, "event_time > NOW(6) - INTERVAL 7 SECOND").await;
    assert!(
        logins == 0 && requests > 0,
        "idle: {logins} logins, {requests} requests"
    );

    start(&scenario.node, StartSwitchoverRequest::default())
        .await
        .unwrap();
    wait_at(
        &scenario,
        SwitchStepKind::WritesStopped,
        SwitchStepState::NeedsUser,
    )
    .await;
    decide(&scenario.node, confirmation()).await.unwrap();
    let done = wait_state(&scenario, SwitchoverState::Done)
        .await
        .switchovers
        .remove(0);
    // The periodic checks grow with the time that a loaded machine takes.
    let write_stop = format!(
        "UNIX_TIMESTAMP(event_time) * 1000 BETWEEN {} AND {} AND argument NOT LIKE '%SHOW GRANTS;%'",
        done.writes_stopped_at_ms, done.finished_at_ms
    );
    let [logins, requests] = counts(&mut ends, &write_stop).await;
    assert!(
        logins <= 10 && (50..=200 + 2 * tables).contains(&requests),
        "write stop: {logins} logins, {requests} requests"
    );
    let [logins, _] = counts(&mut ends, "TRUE").await;
    assert!(logins <= 100, "{logins} logins");
}

#[tokio::test(flavor = "multi_thread")]
async fn fifty_tables_stay_within_their_round_trips() {
    stays_within_its_round_trips(50).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_hundred_tables_stay_within_their_round_trips_long() {
    stays_within_its_round_trips(500).await;
}
