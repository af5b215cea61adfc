//! Runs the life-cycle test with a few seeds; `deploy/differential --life` runs more.

use oms_cluster_tests::differential::life::{
    DdlMode, DestinationKind, LifeCyclePlan, Operation, Route, SourceKind, run,
};
use oms_testbed::ServerKind;

/// Runs the plans, and returns the codes of all their stops.
async fn end_equal(route: Route, plans: Vec<LifeCyclePlan>) -> Vec<String> {
    let count = plans.len();
    let mut reports = Vec::new();
    Box::pin(run(route, plans.into_iter(), 2, |report| reports.push(report)))
        .await
        .unwrap();
    assert_eq!(reports.len(), count);
    for report in &reports {
        assert!(
            report.failure.is_none(),
            "{report}\n{route} {}\n{}",
            report.plan,
            report.trace
        );
    }
    reports.into_iter().flat_map(|report| report.stops).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn seeded_lives_end_equal_long() {
    use Operation::*;
    let mut plans = [0, 1, 2, 3].map(LifeCyclePlan::random).to_vec();
    plans.push(LifeCyclePlan {
        operations: vec![Write, CatchUp, Alter, Write, SwitchOverAndBack],
        ..LifeCyclePlan::random(1)
    });
    end_equal(Route::MARIADB, plans).await;
}

fn plan_of(operations: &[Operation]) -> LifeCyclePlan {
    LifeCyclePlan {
        operations: operations.to_vec(),
        ..LifeCyclePlan::random(1)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_offered_action_changes_a_database_that_is_at_both_ends() {
    use Operation::*;
    let plan = plan_of(&[
        MoveSourceAddress,
        MoveDestinationAddress,
        SwitchOverWithReverse,
        MoveSourceAddress,
    ]);
    assert_eq!(end_equal(Route::MARIADB, vec![plan]).await, ["OMS-SRC-0042"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_and_archived_rows_stay() {
    let plan = plan_of(&[Operation::RenameAway, Operation::Archive]);
    let from_postgres = Route {
        source: SourceKind::Postgres,
        ..Route::MARIADB
    };
    tokio::join!(
        Box::pin(end_equal(Route::MARIADB, vec![plan.clone()])),
        Box::pin(end_equal(from_postgres, vec![plan])),
    );
}

async fn application_is_unharmed(source: SourceKind, destination: ServerKind) {
    let route = Route {
        source,
        destination: DestinationKind::Database(destination),
    };
    let plan = plan_of(&[Operation::LockDuringCopy, Operation::SwitchOverAndLeave]);
    assert_eq!(end_equal(route, vec![plan]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_application_goes_first_and_works_at_oceanbase_without_omsnode_long() {
    application_is_unharmed(Route::MARIADB.source, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_application_goes_first_and_works_without_omsnode_on_further_routes_long() {
    application_is_unharmed(SourceKind::Postgres, ServerKind::SeekDb).await;
    application_is_unharmed(SourceKind::Postgres, ServerKind::MariaDb).await;
    application_is_unharmed(SourceKind::Mysql(ServerKind::Mysql80), ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_during_the_import_and_a_restore_before_manual_ddl_are_named() {
    use Operation::*;
    let plan = |operations: &[Operation]| LifeCyclePlan {
        seed: 0,
        ddl: DdlMode::Stop,
        no_restores: false,
        operations: operations.to_vec(),
        key_types: Vec::new(),
        has_transactions: false,
        has_defaults: false,
    };
    let plans = vec![
        plan(&[Write, ResetLog, Write]),
        plan(&[Recopy, Write, ResetLog, Write]),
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
    let stops = end_equal(Route::MARIADB, plans).await;
    assert!(stops.iter().any(|stop| stop == "OMS-APPLY-0016"), "{stops:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_to_oceanbase_survives_a_backlog_and_every_restore_long() {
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
    let plan = LifeCyclePlan {
        seed: 0,
        ddl: DdlMode::Stop,
        no_restores: false,
        operations: events.concat(),
        key_types: Vec::new(),
        has_transactions: false,
        has_defaults: false,
    };
    let route = Route {
        destination: DestinationKind::Database(ServerKind::SeekDb),
        ..Route::MARIADB
    };
    let stops = end_equal(route, vec![plan]).await;
    for code in ["OMS-APPLY-0003", "OMS-SRC-0035", "OMS-APPLY-0017"] {
        assert!(stops.iter().any(|stop| stop == code), "no {code} in {stops:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lives_from_postgres_and_to_kafka_end_equal_long() {
    use Operation::*;
    for (source, destination) in [
        (SourceKind::Postgres, Route::MARIADB.destination),
        (SourceKind::Postgres, DestinationKind::Kafka),
        (Route::MARIADB.source, DestinationKind::Kafka),
    ] {
        let route = Route { source, destination };
        // The first seed that has these, so that the test keeps them when the episodes change.
        let plan = (0..1_000)
            .map(|seed| LifeCyclePlan::for_route(seed, route, false))
            .find(|plan| {
                [Alter, KillNode, Recopy]
                    .iter()
                    .all(|o| plan.operations.contains(o))
            })
            .unwrap();
        let during_copies = (destination == DestinationKind::Kafka).then(|| LifeCyclePlan {
            operations: vec![
                Alter,
                ChangeTables,
                Write,
                Recopy,
                MoveColumn,
                Write,
                ChangeTables,
            ],
            ..plan.clone()
        });
        let stops = end_equal(route, during_copies.into_iter().chain([plan]).collect()).await;
        assert!(stops.is_empty(), "{route}: {stops:?}");
    }
}

/// Release 0.6.0 fails each of these: by its rounded floats, a changed key, or its filter's rules.
#[tokio::test(flavor = "multi_thread")]
async fn lives_without_options_end_right_at_a_database_and_at_kafka() {
    use Operation::*;
    for (destination, seed) in [(Route::MARIADB.destination, 2), (DestinationKind::Kafka, 0)] {
        let route = Route {
            destination,
            ..Route::MARIADB
        };
        let plan = LifeCyclePlan {
            operations: vec![Write, CatchUp, Write, Write, Write, Write],
            ..LifeCyclePlan::of_seed(seed, route)
        };
        assert_eq!(end_equal(route, vec![plan]).await, [""; 0]);
    }
}

/// One life in each format.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_has_the_sources_rows_after_other_keys_and_defaults_long() {
    use Operation::*;
    let events = [ChangeKeysAndDefaults, Write, CatchUp, Verify];
    for source in [SourceKind::Postgres, Route::MARIADB.source] {
        let route = Route {
            source,
            destination: DestinationKind::Kafka,
        };
        let plans = (0..3).map(|seed| LifeCyclePlan {
            operations: [&[CatchUp], &events.repeat(3)[..], &[Repair]].concat(),
            ..LifeCyclePlan::for_route(seed, route, false)
        });
        assert_eq!(end_equal(route, plans.collect()).await, [""; 0]);
    }
}

fn from_oceanbase(source: ServerKind, destination: DestinationKind) -> Route {
    Route {
        source: SourceKind::Mysql(source),
        destination,
    }
}

/// A short life whose primary keys begin with these types.
fn with_key(route: Route, seed: u64, types: &[&str]) -> LifeCyclePlan {
    use Operation::*;
    LifeCyclePlan {
        operations: vec![CatchUp, Write, Write, Write],
        key_types: types.iter().map(|ty| (*ty).to_owned()).collect(),
        ..LifeCyclePlan::for_route(seed, route, false)
    }
}

/// Each of the first two lives fails if polling joins keys by `=` and `IS NULL`.
#[tokio::test(flavor = "multi_thread")]
async fn lives_from_oceanbase_end_equal_with_members_and_zero_dates_in_keys() {
    use Operation::*;
    let route = from_oceanbase(ServerKind::SeekDb, Route::MARIADB.destination);
    let plans = vec![
        with_key(route, 1, &["ENUM('c','b','a')", "SET('c','a','b')"]),
        with_key(route, 1, &["DATE"]),
        LifeCyclePlan {
            operations: vec![CatchUp, KillNode, Write, Alter, Write, Recopy, Write],
            ..LifeCyclePlan::for_route(3, route, false)
        },
    ];
    assert_eq!(end_equal(route, plans).await, [""; 0]);
}

/// Consecutive seeds have defaults and options, and so both DDL modes.
async fn seeded_lives_from_oceanbase(source: ServerKind, destination: DestinationKind, count: u64) {
    let route = from_oceanbase(source, destination);
    let first = oms_testbed::seed("LIFE_SEED", 0).unwrap();
    let seeds = (0..count).map(|number| first.wrapping_add(number));
    let plans = seeds.map(|seed| LifeCyclePlan {
        has_transactions: seed % 4 != 1,
        ..LifeCyclePlan::of_seed(seed, route)
    });
    end_equal(route, plans.collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn seeded_lives_from_oceanbase_to_databases_end_equal_long() {
    for (source, destination) in [
        (ServerKind::SeekDb, ServerKind::Mysql84),
        (ServerKind::SeekDb, ServerKind::SeekDb),
        (ServerKind::SeekDb12, ServerKind::MariaDb),
    ] {
        seeded_lives_from_oceanbase(source, DestinationKind::Database(destination), 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn seeded_lives_from_oceanbase_to_kafka_end_equal_long() {
    seeded_lives_from_oceanbase(ServerKind::SeekDb, DestinationKind::Kafka, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_life_from_oceanbase_reconciles_after_ddl_and_switches_over_and_back_long() {
    use Operation::*;
    let route = from_oceanbase(ServerKind::SeekDb, DestinationKind::Database(ServerKind::SeekDb));
    let plan = LifeCyclePlan {
        ddl: DdlMode::Stop,
        operations: vec![CatchUp, Write, MoveColumn, Write, SwitchOverAndBack],
        ..with_key(route, 0, &["DATE", "ENUM('c','b','a')"])
    };
    let stops = end_equal(route, vec![plan]).await;
    assert!(stops.iter().any(|stop| stop == "OMS-SRC-0019"), "{stops:?}");
}

/// The seed gives a table whose only key has a prefix, beside one with a row key.
#[tokio::test(flavor = "multi_thread")]
async fn reconciling_empties_only_a_table_without_a_row_key_long() {
    use Operation::*;
    let route = from_oceanbase(ServerKind::SeekDb, DestinationKind::Database(ServerKind::Mysql84));
    let plan = LifeCyclePlan {
        ddl: DdlMode::Stop,
        operations: vec![CatchUp, Write, MoveColumn, Write, CatchUp],
        ..LifeCyclePlan::for_route(368_289_706, route, false)
    };
    let stops = end_equal(route, vec![plan]).await;
    assert!(stops.iter().any(|stop| stop == "OMS-SRC-0019"), "{stops:?}");
}

/// The seed gives Avro, and a table whose only key has a prefix, so that its repair needs a truncate event.
#[tokio::test(flavor = "multi_thread")]
async fn a_repair_truncates_the_avro_topic_of_a_table_without_a_row_key_long() {
    use Operation::*;
    let route = from_oceanbase(ServerKind::SeekDb, DestinationKind::Kafka);
    let plan = LifeCyclePlan {
        operations: vec![Repair, Repair],
        ..LifeCyclePlan::for_route(281, route, false)
    };
    assert_eq!(end_equal(route, vec![plan]).await, [""; 0]);
}

/// The seed gives Debezium's JSON, and widens `id` of a table whose messages are keyed by a unique key on a prefix.
#[tokio::test(flavor = "multi_thread")]
async fn a_changed_message_key_that_is_no_row_key_makes_the_topic_stale_long() {
    use Operation::*;
    let route = from_oceanbase(ServerKind::SeekDb, DestinationKind::Kafka);
    let plan = LifeCyclePlan {
        operations: vec![Write, CatchUp, ChangeKeysAndDefaults, Write, Write, CatchUp],
        ..LifeCyclePlan::for_route(1219, route, false)
    };
    assert_eq!(end_equal(route, vec![plan]).await, [""; 0]);
}
