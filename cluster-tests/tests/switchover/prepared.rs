//! A switchover verifies before writes stop, and still finds whatever happens after that.

use std::collections::BTreeSet;

use oms_proto::v1::{
    ChangeVerification, Project, StartSwitchoverRequest, StepKind, StepState, Steps, SwitchStepKind as K,
    SwitchStepState as S, SwitchoverDecision as D, SwitchoverState,
};
use oms_testbed::{Bank, BankOptions, Client, Scenario, ServerKind, ServerOptions};

use crate::{
    switchover::{
        confirmation, decide, decision, last, present, read_only, start, wait, wait_at, wait_state,
    },
    wording::{BINLOG_FORMAT_IS, CHANGED_ROW, CHECKED_BEFORE_STOP, IN_WRITE_STOP, READ_COMPLETELY},
};

/// Tables of the same shape, each for one thing that can happen to it.
const PLAIN: [&str; 6] = ["updated", "deleted", "inserted", "lost", "emptied", "untouched"];

struct SwitchoverFixture {
    scenario: Scenario,
    source: Client,
    there: Client,
}

async fn migrated(destination: ServerKind, options: ServerOptions) -> SwitchoverFixture {
    let logged = ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(ServerKind::MariaDb, logged, destination, options)
        .await
        .unwrap();
    let (mut source, mut there) = (
        scenario.source.client().await.unwrap(),
        scenario.destination.client().await.unwrap(),
    );
    for client in [&mut source, &mut there] {
        client
            .query_drop("GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'")
            .await
            .unwrap();
    }
    source
        .run_all(&["CREATE DATABASE shop DEFAULT CHARSET utf8mb4", "USE shop"])
        .await
        .unwrap();
    for table in PLAIN {
        let create = format!("CREATE TABLE {table} (id INT PRIMARY KEY, v INT NOT NULL)");
        source
            .run_all(&[
                create,
                format!("INSERT INTO {table} SELECT seq, seq FROM seq_1_to_50"),
            ])
            .await
            .unwrap();
    }
    let others = [
        "CREATE TABLE named (name VARCHAR(20), code BINARY(4), day DATE, v INT, PRIMARY KEY (name, code, day))",
        "INSERT INTO named VALUES ('grün', 'a', '2024-02-29', 1), ('b', 'b', '2024-01-01', 2)",
        "CREATE TABLE bare (a INT, b INT)",
        "INSERT INTO bare VALUES (1, 1), (1, 1), (2, 2)",
        "CREATE TABLE parents (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE children (id INT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE CASCADE)",
        "INSERT INTO parents VALUES (1, 0), (2, 0)",
        "INSERT INTO children VALUES (1, 1), (2, 2)",
        "CREATE TABLE orders (id INT PRIMARY KEY)",
        "CREATE TABLE items (id INT PRIMARY KEY, orders INT NOT NULL, FOREIGN KEY (orders) REFERENCES orders (id) ON DELETE CASCADE)",
        "CREATE TABLE parts (id INT PRIMARY KEY, item INT NOT NULL, FOREIGN KEY (item) REFERENCES items (id) ON DELETE CASCADE)",
        "CREATE TABLE remarks (id INT PRIMARY KEY, orders INT, FOREIGN KEY (orders) REFERENCES orders (id) ON DELETE SET NULL)",
        "INSERT INTO orders SELECT seq FROM seq_1_to_5",
        "INSERT INTO items SELECT seq, seq FROM seq_1_to_5",
        "INSERT INTO parts SELECT seq, seq FROM seq_1_to_5",
        "INSERT INTO remarks VALUES (1, 1), (5, 5)",
    ];
    source.run_all(&others).await.unwrap();
    Bank::prepare(&scenario.source, &bank()).await.unwrap();
    let mut spec = scenario.spec(&["shop", "bank"]);
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    });
    scenario.launch(spec).await.unwrap();
    scenario
        .project
        .wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    there.query_drop("USE shop").await.unwrap();
    SwitchoverFixture {
        scenario,
        source,
        there,
    }
}

fn bank() -> BankOptions {
    BankOptions {
        accounts: 200,
        connections: 2,
        rate: 40,
        ..BankOptions::default()
    }
}

fn one_way() -> StartSwitchoverRequest {
    StartSwitchoverRequest {
        without_way_back: "not needed".to_owned(),
        max_lag_seconds: 120,
        ..Default::default()
    }
}

fn untracked(known: Option<&ChangeVerification>) -> BTreeSet<String> {
    let tables = known.iter().flat_map(|known| &known.untracked);
    tables.map(|t| t.table.replace('`', "")).collect()
}

fn known(project: &Project) -> Option<&ChangeVerification> {
    last(project)?.change_verification.as_ref()
}

fn names<const N: usize>(tables: [&str; N]) -> BTreeSet<String> {
    tables.iter().map(|table| format!("shop.{table}")).collect()
}

fn summary(project: &Project, kind: K) -> String {
    last(project)
        .unwrap()
        .steps
        .iter()
        .find(|s| s.kind() == kind)
        .unwrap()
        .summary
        .clone()
}

/// The tables in which the sub-step has found differences.
async fn differing(scenario: &Scenario, kind: K) -> BTreeSet<String> {
    let project = wait_at(scenario, kind, S::Failed).await;
    let error = present(&project).unwrap().error.clone().unwrap();
    assert_eq!(error.code, "OMS-SWITCH-0003", "{}", error.message);
    let all = scenario.project.differences(&scenario.node, false).await.unwrap();
    all.into_iter()
        .map(|d| format!("{}.{}", d.database, d.table))
        .collect()
}

const WRITES_OF_OTHERS: [&str; 5] = [
    "UPDATE updated SET v = -1 WHERE id = 7",
    "DELETE FROM deleted WHERE id = 7",
    "INSERT INTO inserted VALUES (77, 77)",
    "UPDATE named SET name = 'GRÜN' WHERE name = 'grün'",
    "DELETE FROM bare WHERE a = 1 LIMIT 1",
];
const TAKEN_BACK: [&str; 5] = [
    "UPDATE updated SET v = 7 WHERE id = 7",
    "INSERT INTO deleted VALUES (7, 7)",
    "DELETE FROM inserted WHERE id = 77",
    "UPDATE named SET name = 'grün' WHERE name = 'GRÜN'",
    "INSERT INTO bare VALUES (1, 1)",
];

#[tokio::test(flavor = "multi_thread")]
async fn whatever_happens_after_the_verification_is_found_in_the_write_stop() {
    let SwitchoverFixture {
        mut scenario,
        mut source,
        mut there,
    } = migrated(ServerKind::MariaDb, ServerOptions::source().gtid(true)).await;
    let plan = start(
        &scenario.node,
        StartSwitchoverRequest {
            dry_run: true,
            ..one_way()
        },
    )
    .await
    .unwrap();
    assert_eq!(untracked(plan.change_verification.as_ref()), names([]));
    there
        .query_drop("CREATE TRIGGER loses BEFORE UPDATE ON lost FOR EACH ROW SET NEW.v = OLD.v")
        .await
        .unwrap();

    // What differs beforehand is found while writes continue.
    let load = Bank::start(&scenario.source, &bank()).await.unwrap();
    there
        .query_drop("UPDATE untouched SET v = 0 WHERE id = 3")
        .await
        .unwrap();
    let request = StartSwitchoverRequest {
        set_read_only: true,
        ask_before_stop: true,
        ..one_way()
    };
    start(&scenario.node, request).await.unwrap();
    assert_eq!(differing(&scenario, K::Prepared).await, names(["untouched"]));
    there
        .query_drop("UPDATE untouched SET v = 3 WHERE id = 3")
        .await
        .unwrap();
    decide(&scenario.node, decision(D::Retry)).await.unwrap();
    let project = wait_at(&scenario, K::WritesStopped, S::NeedsUser).await;
    assert_eq!(
        (read_only(&mut source).await, untracked(known(&project))),
        (0, names([]))
    );

    // Changes that arrive, of keys too, are no differences. One that does not arrive leaves nothing in the destination's log.
    let at_source = [
        "UPDATE named SET name = 'B' WHERE name = 'b'",
        "UPDATE untouched SET id = 100 WHERE id = 1",
        "UPDATE parents SET v = 1",
        "UPDATE lost SET v = -1 WHERE id = 7",
    ];
    source.run_all(&at_source).await.unwrap();
    let project = wait(&scenario, "the lost change", |p| {
        known(p).is_some_and(|k| k.differing_rows == 1)
    })
    .await;
    assert_eq!(untracked(known(&project)), names([]));
    assert!(project.verification.is_none() && project.verification_expiry.is_some());
    assert!(scenario.project.differences(&scenario.node, false).await.is_err());

    // The next owner knows that, and what happened while there was none.
    scenario.node.kill().unwrap();
    there.run_all(&WRITES_OF_OTHERS[..2]).await.unwrap();
    scenario.node.restart().await.unwrap();
    wait(&scenario, "three rows", |p| {
        known(p).is_some_and(|k| k.differing_rows == 3)
    })
    .await;
    let total = load.stop().await.unwrap();
    there.run_all(&WRITES_OF_OTHERS[2..]).await.unwrap();
    let unlogged = [
        "TRUNCATE emptied",
        "DELETE FROM parents WHERE id = 1",
        "INSERT INTO parents VALUES (1, 1)",
    ];
    there.run_all(&unlogged).await.unwrap();
    decide(&scenario.node, confirmation()).await.unwrap();
    let all = names([
        "updated", "deleted", "inserted", "named", "bare", "lost", "emptied", "children",
    ]);
    assert_eq!(differing(&scenario, K::Verified).await, all);
    assert_eq!(read_only(&mut source).await, 1);

    there.run_all(&TAKEN_BACK).await.unwrap();
    let corrections = [
        "DROP TRIGGER loses",
        "UPDATE lost SET v = -1 WHERE id = 7",
        "INSERT INTO emptied SELECT seq, seq FROM seq_1_to_50",
        "INSERT INTO children VALUES (1, 1)",
    ];
    there.run_all(&corrections).await.unwrap();
    decide(&scenario.node, decision(D::Retry)).await.unwrap();
    let project = wait_state(&scenario, SwitchoverState::Done).await;
    let verified = summary(&project, K::Verified);
    // After DDL, and after the action of a foreign key at the destination.
    assert_eq!(untracked(known(&project)), names(["emptied", "children"]));
    assert!(
        verified.ends_with(&format!("2 tables {READ_COMPLETELY}")),
        "{verified}"
    );
    assert!(project.verification.unwrap().rows > 500, "{verified}");
    Bank::check_invariants(&mut there, "bank", Some(total))
        .await
        .unwrap();
    scenario.assert_equal("shop", &PLAIN).await.unwrap();
    scenario
        .assert_equal("shop", &["named", "bare", "parents", "children"])
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_others_at_oceanbase_are_found_long() {
    let SwitchoverFixture {
        scenario,
        mut source,
        mut there,
    } = migrated(ServerKind::SeekDb, ServerOptions::source()).await;
    let load = Bank::start(&scenario.source, &bank()).await.unwrap();
    start(&scenario.node, one_way()).await.unwrap();
    wait_at(&scenario, K::WritesStopped, S::NeedsUser).await;
    source
        .run_all(&[
            "DELETE FROM parents WHERE id = 2",
            "DELETE FROM orders WHERE id = 1",
        ])
        .await
        .unwrap();
    load.stop().await.unwrap();
    // The applier finds no item then, and leaves its part.
    there
        .run_all(&["SET foreign_key_checks = 0", "DELETE FROM items WHERE id = 2"])
        .await
        .unwrap();
    source
        .query_drop("DELETE FROM orders WHERE id = 2")
        .await
        .unwrap();
    there.run_all(&WRITES_OF_OTHERS).await.unwrap();
    decide(&scenario.node, confirmation()).await.unwrap();
    assert_eq!(
        differing(&scenario, K::Verified).await,
        names(["updated", "deleted", "inserted", "named", "bare", "parts"])
    );
    there.run_all(&TAKEN_BACK).await.unwrap();
    there.query_drop("DELETE FROM parts WHERE id = 2").await.unwrap();
    decide(&scenario.node, decision(D::Retry)).await.unwrap();
    let project = wait_state(&scenario, SwitchoverState::Done).await;
    assert_no_table_was_read(&project);
}

fn assert_no_table_was_read(project: &Project) {
    let verified = summary(project, K::Verified);
    assert!(
        verified.contains(IN_WRITE_STOP) && !verified.contains(READ_COMPLETELY),
        "{verified}: {:?}",
        known(project)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cascades_and_tables_without_a_key_are_verified_without_reading_them() {
    let SwitchoverFixture {
        scenario,
        mut source,
        mut there,
    } = migrated(ServerKind::MariaDb, ServerOptions::source().gtid(true)).await;
    let loses = "CREATE TRIGGER loses BEFORE UPDATE ON remarks FOR EACH ROW SET NEW.orders = OLD.orders";
    there
        .run_all(&["SET foreign_key_checks = 0", loses])
        .await
        .unwrap();
    let load = Bank::start(&scenario.source, &bank()).await.unwrap();
    let request = StartSwitchoverRequest {
        max_lag_seconds: 120,
        ..Default::default()
    };
    start(&scenario.node, request).await.unwrap();
    wait_at(&scenario, K::WritesStopped, S::NeedsUser).await;

    // Neither log names remark 1, which keeps its order, nor part 2, whose item the applier does not find.
    there.query_drop("DELETE FROM items WHERE id = 2").await.unwrap();
    let at_source = [
        "DELETE FROM orders WHERE id <= 4",
        "INSERT INTO bare VALUES (3, 3), (3, 3), (4, NULL)",
        "UPDATE bare SET b = 5 WHERE a = 2",
        "DELETE FROM bare WHERE a = 3 LIMIT 1",
    ];
    source.run_all(&at_source).await.unwrap();
    load.stop().await.unwrap();
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    // The number of rows in `bare` stays right.
    let damage = [
        "INSERT INTO items VALUES (3, 3)",
        "INSERT INTO bare VALUES (9, 9)",
        "DELETE FROM bare WHERE a = 1 LIMIT 1",
    ];
    there.run_all(&damage).await.unwrap();
    let project = wait(&scenario, "three surviving rows", |p| {
        known(p).is_some_and(|k| k.differing_rows == 3)
    })
    .await;
    assert_eq!(untracked(known(&project)), names([]));

    decide(&scenario.node, confirmation()).await.unwrap();
    assert_eq!(
        differing(&scenario, K::Verified).await,
        names(["items", "parts", "remarks", "bare"])
    );
    let corrections = [
        "DROP TRIGGER loses",
        "UPDATE remarks SET orders = NULL WHERE id = 1",
        "DELETE FROM parts WHERE id = 2",
        "DELETE FROM items WHERE id = 3",
        "UPDATE bare SET a = 1, b = 1 WHERE a = 9",
    ];
    there.run_all(&corrections).await.unwrap();
    decide(&scenario.node, decision(D::Retry)).await.unwrap();
    assert_no_table_was_read(&wait_state(&scenario, SwitchoverState::Done).await);
    scenario
        .assert_equal("shop", &["orders", "items", "parts", "remarks", "bare"])
        .await
        .unwrap();
    let log = scenario.node.log();
    assert!(log.contains(CHECKED_BEFORE_STOP), "{log}");
}

/// The limit of reading logs, which also shows that unchanged rows are not read in the write stop.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_comparison_at_rest_finds_a_write_that_is_not_logged() {
    let SwitchoverFixture {
        scenario, mut there, ..
    } = migrated(ServerKind::Mysql97, ServerOptions::source().gtid(true)).await;
    there.query_drop("SET sql_log_bin = 0").await.unwrap();
    start(
        &scenario.node,
        StartSwitchoverRequest {
            verify_at_rest: true,
            ..one_way()
        },
    )
    .await
    .unwrap();
    let project = wait_at(&scenario, K::WritesStopped, S::NeedsUser).await;
    assert!(
        last(&project)
            .unwrap()
            .steps
            .iter()
            .all(|s| s.kind() != K::Prepared)
    );
    there.query_drop(WRITES_OF_OTHERS[0]).await.unwrap();
    decide(&scenario.node, confirmation()).await.unwrap();
    assert_eq!(differing(&scenario, K::Verified).await, names(["updated"]));
    decide(&scenario.node, decision(D::Cancel)).await.unwrap();
    wait_state(&scenario, SwitchoverState::Canceled).await;
    there.query_drop(TAKEN_BACK[0]).await.unwrap();

    start(&scenario.node, one_way()).await.unwrap();
    wait_at(&scenario, K::WritesStopped, S::NeedsUser).await;
    there.query_drop(WRITES_OF_OTHERS[0]).await.unwrap();
    decide(&scenario.node, confirmation()).await.unwrap();
    let verified = summary(&wait_state(&scenario, SwitchoverState::Done).await, K::Verified);
    assert!(
        verified.contains(IN_WRITE_STOP)
            && !verified.contains(CHANGED_ROW)
            && !verified.contains(READ_COMPLETELY),
        "{verified}"
    );
}

/// Where the destination's log cannot tell, all rows are compared at rest, and both the dry run and the switchover say so.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_usable_log_all_rows_are_compared_at_rest() {
    let SwitchoverFixture {
        scenario, mut there, ..
    } = migrated(ServerKind::MariaDb, ServerOptions::source().gtid(true)).await;
    there
        .query_drop("SET GLOBAL binlog_format = MIXED")
        .await
        .unwrap();
    let shown = scenario
        .node
        .client(&[
            "project",
            "switchover",
            "start",
            "test",
            "--dry-run",
            "--no-reverse",
            "x",
        ])
        .unwrap();
    assert!(
        shown.contains("`untouched`") && shown.contains(&format!("{BINLOG_FORMAT_IS} MIXED")),
        "{shown}"
    );
    there.query_drop("SET GLOBAL binlog_format = ROW").await.unwrap();

    start(&scenario.node, one_way()).await.unwrap();
    wait_at(&scenario, K::WritesStopped, S::NeedsUser).await;
    there
        .run_all(&["SET binlog_format = STATEMENT", WRITES_OF_OTHERS[0]])
        .await
        .unwrap();
    wait(&scenario, "the lost log", |p| {
        untracked(known(p)).contains("shop.untouched")
    })
    .await;
    decide(&scenario.node, confirmation()).await.unwrap();
    assert_eq!(differing(&scenario, K::Verified).await, names(["updated"]));
}
