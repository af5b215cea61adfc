//! A few lives of a project; `deploy/differential --life` runs more.

use oms_cluster_tests::differential::life::{DdlMode, Operation, Plan, run};
use oms_testbed::ServerKind;

/// Runs the plans from MariaDB, and returns the codes of all their stops.
async fn end_equal(destination: ServerKind, plans: Vec<Plan>) -> Vec<String> {
    let count = plans.len();
    let mut reports = Vec::new();
    let kinds = (ServerKind::MariaDb, destination);
    Box::pin(run(kinds, plans.into_iter(), 2, |report| reports.push(report)))
        .await
        .unwrap();
    assert_eq!(reports.len(), count);
    for report in &reports {
        assert!(
            report.failure.is_none(),
            "{report}\n{}\n{}",
            report.plan,
            report.trace
        );
    }
    reports.into_iter().flat_map(|report| report.stops).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn seeded_lives_end_equal() {
    end_equal(ServerKind::MariaDb, [0, 1, 2, 3].map(Plan::random).to_vec()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_during_the_import_and_a_restore_before_manual_ddl_are_named() {
    use Operation::*;
    let plan = |operations: &[Operation]| Plan {
        seed: 0,
        ddl: DdlMode::Stop,
        operations: operations.to_vec(),
    };
    let plans = vec![
        plan(&[Write, ResetLog, Write]),
        plan(&[
            CatchUp,
            MoveColumn,
            Write,
            AwaitStop,
            BackUpDestination,
            CatchUp,
            Alter,
            AwaitStop,
            RestoreDestination,
        ]),
    ];
    let stops = end_equal(ServerKind::MariaDb, plans).await;
    assert!(stops.iter().any(|stop| stop == "OMS-APPLY-0016"), "{stops:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_to_oceanbase_survives_a_backlog_and_every_restore() {
    use Operation::*;
    let events: [&[Operation]; 5] = [
        &[Write, CatchUp],
        &[Pause, KillNode, Write, MoveColumn, Write, CatchUp],
        &[
            BackUpSource,
            Write,
            CatchUp,
            KillNode,
            RestoreSource,
            Write,
            Write,
            Write,
            CatchUp,
        ],
        &[BackUpDestination, Write, RestoreDestination, Write, CatchUp],
        &[BackUpMetadata, Write, SwitchOver, RestoreMetadata],
    ];
    let plan = Plan {
        seed: 0,
        ddl: DdlMode::Stop,
        operations: events.concat(),
    };
    let stops = end_equal(ServerKind::SeekDb, vec![plan]).await;
    for code in ["OMS-APPLY-0003", "OMS-SRC-0035", "OMS-APPLY-0017"] {
        assert!(stops.iter().any(|stop| stop == code), "no {code} in {stops:?}");
    }
}
