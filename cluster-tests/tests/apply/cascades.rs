//! Tests that CASCADE and SET NULL actions reach the destination although the source does not log them.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use std::time::Duration;

use oms_proto::v1::{
    ConstraintMoment, DdlSynchronization, FullOptions, IncrementalOptions, NameRule, ProjectSpec,
    SchemaOptions, StepKind, StepState, TableSelection,
};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::watch, task::JoinSet};

use crate::wording::PARENT_FILTERED;

const TOUCHED: &str =
    "touched TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)";
const TABLES: [&str; 7] = ["tenant", "plan", "task", "note", "trace", "node", "label"];

/// Four levels with a key that is updated through them, a table without a key, one that refers to itself, and a key of text.
fn schema() -> Vec<String> {
    vec![
        "CREATE DATABASE work".into(),
        "USE work".into(),
        "CREATE TABLE tenant (id INT PRIMARY KEY, code VARCHAR(9) CHARACTER SET latin1, UNIQUE KEY (code))".into(),
        format!(
            "CREATE TABLE plan (id INT PRIMARY KEY, tenant INT, {TOUCHED}, \
             FOREIGN KEY (tenant) REFERENCES tenant (id) ON DELETE CASCADE ON UPDATE CASCADE)"
        ),
        format!(
            "CREATE TABLE task (plan INT, n VARBINARY(4), {TOUCHED}, PRIMARY KEY (plan, n), \
             FOREIGN KEY (plan) REFERENCES plan (id) ON DELETE CASCADE ON UPDATE CASCADE)"
        ),
        format!(
            "CREATE TABLE note (id INT PRIMARY KEY, plan INT, n VARBINARY(4), {TOUCHED}, \
             FOREIGN KEY (plan, n) REFERENCES task (plan, n) ON DELETE SET NULL ON UPDATE CASCADE)"
        ),
        "CREATE TABLE trace (note INT, FOREIGN KEY (note) REFERENCES note (id) ON DELETE CASCADE ON UPDATE SET NULL)".into(),
        "CREATE TABLE node (id INT PRIMARY KEY, up INT, tenant INT, FOREIGN KEY (up) REFERENCES node (id) ON DELETE CASCADE, \
         FOREIGN KEY (tenant) REFERENCES tenant (id) ON DELETE CASCADE)"
            .into(),
        format!(
            "CREATE TABLE label (id INT PRIMARY KEY, code VARCHAR(9) CHARACTER SET latin1, {TOUCHED}, \
             FOREIGN KEY (code) REFERENCES tenant (code) ON DELETE SET NULL ON UPDATE CASCADE)"
        ),
    ]
}

/// A statement on few keys, so that they are deleted, come again and move all the time.
fn statement(random: &mut StdRng) -> String {
    let (t, u) = (random.random_range(0..12), random.random_range(0..12));
    let (p, q) = (random.random_range(0..30), random.random_range(0..30));
    let (a, b) = (random.random_range(0..150), random.random_range(0..150));
    let n = random.random_range(0..3);
    match random.random_range(0..100) {
        0..8 => format!("INSERT INTO tenant VALUES ({t}, 'é{u}')"),
        8..22 => format!("INSERT INTO plan (id, tenant) VALUES ({p}, {t})"),
        22..40 => format!("INSERT INTO task (plan, n) VALUES ({p}, X'FF0{n}')"),
        40..55 => format!("REPLACE INTO note (id, plan, n) VALUES ({a}, {p}, X'FF0{n}')"),
        55..62 => format!("INSERT INTO trace VALUES ({a})"),
        62..65 => format!("INSERT INTO node VALUES ({p}, NULL, {t})"),
        65..74 => format!("INSERT INTO node VALUES ({p}, {q}, NULL)"),
        74..80 => format!("REPLACE INTO label (id, code) VALUES ({a}, 'É{u}')"),
        80..82 => format!("DELETE FROM tenant WHERE id = {t}"),
        82..84 => format!("UPDATE tenant SET id = {u} WHERE id = {t}"),
        84..86 => format!("UPDATE tenant SET code = 'É{u}' WHERE id = {t}"),
        86..90 => format!("UPDATE plan SET id = {q} WHERE id = {p}"),
        90..92 => format!("UPDATE plan SET tenant = {t} WHERE id = {p}"),
        92..94 => format!("DELETE FROM plan WHERE id BETWEEN {p} AND {p} + 2"),
        94..96 => format!("UPDATE note SET id = {b} WHERE id = {a}"),
        96..98 => format!("UPDATE node SET up = {q} WHERE id = {p}"),
        98 => format!("DELETE FROM node WHERE id IN ({p}, {q})"),
        _ => {
            format!("SET foreign_key_checks = 0; DELETE FROM plan WHERE id = {p}; SET foreign_key_checks = 1")
        }
    }
}

/// Whether the server took it; many of the statements break a key.
async fn attempt(client: &mut Client, statement: &str) -> bool {
    let mut taken = true;
    for part in statement.split("; ") {
        if let Err(error) = client.query_drop(part).await {
            assert!(error.server_code().is_some(), "{error}");
            taken = false;
        }
    }
    taken
}

async fn write(mut client: Client, seed: u64, stop: watch::Receiver<bool>, written: Arc<AtomicU64>) {
    let mut random = StdRng::seed_from_u64(seed);
    client.query_drop("USE work").await.unwrap();
    while !*stop.borrow() {
        if attempt(&mut client, &statement(&mut random)).await {
            written.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn written_on(written: &AtomicU64, more: u64) {
    let wanted = written.load(Ordering::Relaxed) + more;
    while written.load(Ordering::Relaxed) < wanted {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn equal(scenario: &Scenario, project: &ProjectClient, database: &str, tables: &[&str]) -> u64 {
    project.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal(database, tables).await.unwrap()
}

async fn monitoring(scenario: &Scenario, project: &ProjectClient) {
    let waited = project.wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    waited.await.unwrap();
}

/// Keys act while the rows are copied slowly, while the copy is interrupted, and afterwards on four lanes.
async fn under_load(scenario: &Scenario, keys: ConstraintMoment) {
    let mut client = scenario.source.client().await.unwrap();
    client.run_all(&schema()).await.unwrap();
    let mut random = StdRng::seed_from_u64(0);
    for _ in 0..1_500 {
        attempt(&mut client, &statement(&mut random)).await;
    }
    let (stop, stopped) = watch::channel(false);
    let written = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for seed in 1..=2 {
        let client = scenario.source.client().await.unwrap();
        writers.spawn(write(client, seed, stopped.clone(), written.clone()));
    }
    let spec = ProjectSpec {
        schema: Some(SchemaOptions {
            foreign_keys: keys as i32,
            ..Default::default()
        }),
        full: Some(FullOptions {
            workers: 1,
            max_rows_per_second: 60,
            ..Default::default()
        }),
        incremental: Some(IncrementalOptions {
            lanes: 4,
            ..Default::default()
        }),
        ..scenario.spec(&["work"])
    };
    scenario.launch(spec).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let importing = project.wait_step(node, StepKind::FullTransfer, &[StepState::Running]);
    importing.await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    while there.query_count("SELECT COUNT(*) FROM work.plan").await.unwrap() == 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    project.pause(node).await.unwrap().unwrap();
    written_on(&written, 60).await;
    project.resume(node).await.unwrap().unwrap();
    monitoring(scenario, project).await;
    written_on(&written, 300).await;
    stop.send(true).unwrap();
    while let Some(writer) = writers.join_next().await {
        writer.unwrap();
    }
    assert!(equal(scenario, project, "work", &TABLES).await > 50);

    // More children than are read at once, at every level.
    let digits = "(SELECT 0 d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 UNION SELECT 6)";
    let numbers = format!(
        "(SELECT 1000 + a.d * 49 + b.d * 7 + c.d AS n FROM {digits} a, {digits} b, {digits} c) numbers"
    );
    let wide = [
        "INSERT INTO tenant VALUES (100, 'wide'), (101, 'stays')".to_owned(),
        format!("INSERT INTO plan (id, tenant) SELECT n, 100 FROM {numbers}"),
        format!("INSERT INTO task (plan, n) SELECT 1000, n FROM {numbers}"),
        format!("INSERT INTO task (plan, n) SELECT n, 'x' FROM {numbers}"),
        format!("INSERT INTO note (id, plan, n) SELECT n, 1000, n FROM {numbers}"),
        format!("INSERT INTO note (id, plan, n) SELECT n + 1000, n, 'x' FROM {numbers}"),
        "INSERT INTO trace SELECT id FROM note WHERE id >= 1000".to_owned(),
        "UPDATE plan SET id = 999 WHERE id = 1000".to_owned(),
    ];
    client.run_all(&wide).await.unwrap();
    assert!(equal(scenario, project, "work", &TABLES).await > 2_000);
    let gone = [
        "DELETE FROM tenant WHERE id = 100",
        "DELETE FROM note WHERE id > 1100",
    ];
    client.run_all(&gone).await.unwrap();
    assert!(equal(scenario, project, "work", &TABLES).await < 1_500);
}

const FAMILY: [&str; 4] = [
    "CREATE TABLE parent (id INT PRIMARY KEY)",
    "CREATE TABLE child (id INT PRIMARY KEY, parent INT, v INT, \
     CONSTRAINT of_parent FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "INSERT INTO parent VALUES (1), (2), (3)",
    "INSERT INTO child VALUES (1, 1, 1), (2, 2, 1), (3, 3, 1), (4, 1, 0)",
];

/// A database with a parent and a child, and a project of its name.
async fn family(scenario: &Scenario, name: &str) -> (Client, ProjectClient, ProjectSpec) {
    let mut client = scenario.source.client().await.unwrap();
    let database = [format!("CREATE DATABASE {name}"), format!("USE {name}")];
    client.run_all(&database).await.unwrap();
    client.run_all(&FAMILY).await.unwrap();
    let project = ProjectClient { name: name.into() };
    let spec = project.spec(&[name]);
    (client, project, spec)
}

fn table(name: &str, filter: &str) -> TableSelection {
    TableSelection {
        name: name.into(),
        filter: filter.into(),
        ..Default::default()
    }
}

async fn a_filtered_parent_is_refused_by_the_name_of_the_key(scenario: &Scenario) {
    let (_, project, mut spec) = family(scenario, "filtered").await;
    spec.databases[0].tables = vec![table("parent", "id > 1"), table("child", "")];
    scenario.launch(spec).await.unwrap();
    project.wait_failed(&scenario.node).await.unwrap();
    let items = project.precheck_items(&scenario.node).await.unwrap();
    let item = items.iter().find(|item| item.key == "DB_NO_FOREIGN_KEY").unwrap();
    assert!(
        item.message.contains("`of_parent` of `filtered`.`child`"),
        "{item:?}"
    );
    assert!(item.message.contains(PARENT_FILTERED), "{item:?}");
}

async fn a_filtered_child_with_a_renamed_column_follows(scenario: &Scenario) {
    let (mut client, project, mut spec) = family(scenario, "renamed").await;
    let child = TableSelection {
        rename_columns: vec![NameRule {
            from: "parent".into(),
            to: "owner".into(),
        }],
        ..table("child", "v = 1")
    };
    spec.databases[0].tables = vec![table("parent", ""), child];
    scenario.launch(spec).await.unwrap();
    monitoring(scenario, &project).await;
    let changes = [
        "DELETE FROM parent WHERE id = 1",
        "UPDATE parent SET id = 7 WHERE id = 2",
    ];
    client.run_all(&changes).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    let rows = there
        .query_strings("SELECT id, owner FROM renamed.child ORDER BY id")
        .await;
    assert_eq!(rows.unwrap(), [["2", "7"], ["3", "3"]]);
}

async fn keys_that_ddl_brings_meet_the_same_rules(scenario: &Scenario) {
    let (mut client, project, mut spec) = family(scenario, "later").await;
    client
        .query_drop("CREATE TABLE outside (id INT PRIMARY KEY)")
        .await
        .unwrap();
    spec.databases[0].exclude = vec!["outside".into()];
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    spec.schema = Some(SchemaOptions {
        omit_foreign_keys: true,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    monitoring(scenario, &project).await;
    let changes = [
        "SET foreign_key_checks = 0",
        "CREATE TABLE leaf (id INT PRIMARY KEY, twig INT, FOREIGN KEY (twig) REFERENCES twig (id) ON DELETE SET NULL)",
        "CREATE TABLE twig (id INT PRIMARY KEY, child INT)",
        "SET foreign_key_checks = 1",
        "INSERT INTO twig VALUES (1, 1), (2, 2)",
        "INSERT INTO leaf VALUES (1, 1), (2, 2)",
        "ALTER TABLE twig ADD FOREIGN KEY (child) REFERENCES child (id) ON DELETE CASCADE",
        "RENAME TABLE parent TO root",
        "DELETE FROM root WHERE id = 1",
        "ALTER TABLE child DROP FOREIGN KEY of_parent",
        "DELETE FROM root WHERE id = 2",
    ];
    client.run_all(&changes).await.unwrap();
    assert_eq!(
        equal(scenario, &project, "later", &["root", "child", "twig", "leaf"]).await,
        6
    );
    let outside = [
        "INSERT INTO outside VALUES (1)",
        "ALTER TABLE child ADD CONSTRAINT of_outside FOREIGN KEY (v) REFERENCES outside (id) ON DELETE CASCADE",
    ];
    client.run_all(&outside).await.unwrap();
    let (code, message) = project.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-DST-0014", "{message}");
    assert!(message.contains("`of_outside`"), "{message}");
}

/// Each direction reproduces the actions of its source, and what it writes does not come back.
async fn the_reverse_link_reproduces_them_too(scenario: &Scenario) {
    let (mut client, project, spec) = family(scenario, "linked").await;
    client.query_drop("GRANT ALL ON *.* TO oms").await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    there.query_drop("GRANT ALL ON *.* TO oms").await.unwrap();
    scenario.launch(spec).await.unwrap();
    monitoring(scenario, &project).await;
    let reverse = ProjectClient { name: "back".into() };
    let spec = ProjectSpec {
        name: reverse.name.clone(),
        reverse_of: project.name.clone(),
        ..Default::default()
    };
    scenario.launch(spec).await.unwrap();
    monitoring(scenario, &reverse).await;
    client
        .query_drop("DELETE FROM parent WHERE id = 1")
        .await
        .unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    let changes = [
        "DELETE FROM linked.parent WHERE id = 2",
        "UPDATE linked.parent SET id = 9",
    ];
    there.run_all(&changes).await.unwrap();
    assert_eq!(equal(scenario, &reverse, "linked", &["parent", "child"]).await, 2);
}

/// UUID keys whose collation OceanBase lacks or may implement otherwise are copied by chunks, and their children found in any case.
async fn with_uuid_keys(scenario: &Scenario) {
    let mut client = scenario.source.client().await.unwrap();
    let setup = [
        "CREATE DATABASE fleet CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci",
        "USE fleet",
        "CREATE TABLE device (id CHAR(36) PRIMARY KEY)",
        "CREATE TABLE login (id INT PRIMARY KEY, device CHAR(36), FOREIGN KEY (device) REFERENCES device (id) ON DELETE CASCADE)",
        "INSERT INTO device SELECT MD5(seq) FROM seq_0_to_9",
        "INSERT INTO login SELECT seq, UPPER(MD5(seq % 10)) FROM seq_1_to_300",
    ];
    client.run_all(&setup).await.unwrap();
    let spec = ProjectSpec {
        name: "fleet".into(),
        full: Some(FullOptions {
            chunk_rows: 50,
            max_rows_per_second: 100,
            ..Default::default()
        }),
        ..scenario.spec(&["fleet"])
    };
    scenario.node.launch(spec).await.unwrap();
    let chunks = "SELECT COUNT(*) FROM omsnode_meta.receipt_v1 WHERE source_table = 'login' AND row_total > 0 AND snapshot IS NULL";
    let has_chunks = async || crate::ddl::table_states::value(&scenario.destination, chunks).await != "0";
    crate::ddl::table_states::until("a chunk", has_chunks).await;
    client
        .query_drop("DELETE FROM device WHERE id = MD5(1)")
        .await
        .unwrap();
    let project = ProjectClient { name: "fleet".into() };
    monitoring(scenario, &project).await;
    assert_eq!(
        equal(scenario, &project, "fleet", &["device", "login"]).await,
        279
    );
    let kept = crate::ddl::table_states::value(&scenario.destination, chunks).await;
    assert_ne!(kept, "0", "the chunks were given up for one snapshot");
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_oceanbase() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    under_load(&scenario, ConstraintMoment::Schema).await;
    Box::pin(with_uuid_keys(&scenario)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_to_mariadb_long() {
    let (source, destination) = (ServerOptions::source(), ServerOptions::destination().binlog(true));
    let started = Scenario::start_with(ServerKind::Mysql57, source, ServerKind::MariaDb, destination);
    let scenario = started.await.unwrap();
    under_load(&scenario, ConstraintMoment::Switchover).await;
    a_filtered_parent_is_refused_by_the_name_of_the_key(&scenario).await;
    a_filtered_child_with_a_renamed_column_follows(&scenario).await;
    keys_that_ddl_brings_meet_the_same_rules(&scenario).await;
    the_reverse_link_reproduces_them_too(&scenario).await;
}
