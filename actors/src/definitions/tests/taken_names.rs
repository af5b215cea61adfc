//! Tests statements that give a table a name which the destination uses for rows of its own.

use super::*;

const CREATE: &str = "CREATE TABLE own (id INT PRIMARY KEY)";

#[tokio::test]
async fn a_table_with_rows_stops_every_statement_that_takes_its_name() {
    for statement in [
        CREATE,
        "CREATE TABLE IF NOT EXISTS own (id INT PRIMARY KEY)",
        "CREATE OR REPLACE TABLE own (id INT PRIMARY KEY)",
        "CREATE TABLE own LIKE b",
        "RENAME TABLE b TO own",
        "ALTER TABLE b ADD c INT, RENAME TO own",
    ] {
        let world = FakeDatabases::new(vec![(20, statement), (30, "DROP TABLE own")]);
        world.add_own_table();
        world.assert_name_is_taken().await;
        world.assert_name_is_taken().await;

        world.run_at_destination("RENAME TABLE own TO saved");
        world.follow().await.unwrap();
        assert_eq!(world.states().await, [EntryState::Done; 2], "{statement}");
        assert!(world.tables().contains(&TableName::new("d", "saved")));
    }
}

#[tokio::test]
async fn a_table_is_adopted_if_it_is_empty_or_the_statement_is_skipped() {
    for is_empty in [true, false] {
        let world = FakeDatabases::new(vec![(20, CREATE), (30, "ALTER TABLE own ADD c INT")]);
        world.add_own_table();
        if is_empty {
            world.filled.lock().clear();
        } else {
            world.assert_name_is_taken().await;
            world.skip(1);
        }

        world.follow().await.unwrap();
        let destination = world.destination.lock();
        assert!(
            destination
                .table(&TableName::new("d", "own"))
                .unwrap()
                .column("c")
                .is_some()
        );
    }
}

/// Applications of a group may write to a new table at once.
#[tokio::test]
async fn the_projects_own_tables_never_stop_it_wherever_it_is_interrupted() {
    let log = vec![
        (20, CREATE),
        (30, "CREATE OR REPLACE TABLE own (id BIGINT PRIMARY KEY)"),
        (40, "RENAME TABLE own TO spare, b TO own"),
    ];
    for step in 0.. {
        let mut interruptions = 0;
        for after_effect in [false, true] {
            let world = FakeDatabases::new(log.clone());
            *world.filled.lock() = ["own", "spare"].map(|table| TableName::new("d", table)).into();
            *world.fault.lock() = Some((step, after_effect));
            interruptions += world.follow_through().await.unwrap();
            assert_eq!(world.states().await, [EntryState::Done; 3]);
        }
        if interruptions == 0 {
            assert!(step > 10, "{step}");
            break;
        }
    }
}
