//! Tests whole projects from an OceanBase source that is polled because it has no Binlog Service.
#![allow(clippy::print_stdout)]

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use oms_proto::v1::{
    Connection, CreateDataSourceRequest, CreateProjectRequest, DataSourceKind, DatabaseSelection,
    DdlSynchronization, DetectionMethod, FullOptions, ListComponentsRequest, Project, ProjectSpec,
    ProjectState, SetProjectRequest, Setting, StepKind, StepState, TableSelection, TlsMode,
};
use oms_testbed::{LOAD_TABLES, Load, LoadOptions, Scenario, ServerKind};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::{
    ddl::table_states::until,
    usage::stop_advice::{ends, sql},
    wording::CANNOT_MERGE,
};

const OTHERS: [&str; 8] = [
    "swaps", "parted", "large", "loose", "noted", "parents", "children", "measured",
];

/// How long a server may take to forget rows that it need not keep.
const FORGOTTEN_WITHIN: Duration = Duration::from_secs(300);

async fn polled(source: ServerKind, destination: ServerKind) -> Scenario {
    let scenario = Scenario::start(source, destination).await.unwrap();
    scenario.node.use_polling("src").await.unwrap();
    scenario
}

/// Tables beside those of the load.
async fn prepare(scenario: &Scenario) {
    let mut client = scenario.source.client().await.unwrap();
    let long: Vec<String> = (100..112)
        .map(|id| format!("({id}, REPEAT('x', 900000))"))
        .collect();
    let statements = [
        "CREATE TABLE load.swaps (id INT PRIMARY KEY, u INT NOT NULL, w VARCHAR(20), UNIQUE KEY u (u), UNIQUE KEY w (w))",
        "CREATE TABLE load.parted (id INT, r INT, v VARCHAR(40), PRIMARY KEY (id, r)) \
         PARTITION BY RANGE (r) (PARTITION p0 VALUES LESS THAN (100), PARTITION p1 VALUES LESS THAN (1000))",
        "CREATE TABLE load.large (id INT PRIMARY KEY, t LONGTEXT, b LONGBLOB, j JSON)",
        "CREATE TABLE load.noted (a INT, t TEXT)",
        "CREATE TABLE load.parents (id INT PRIMARY KEY, CONSTRAINT plus CHECK (id > 0))",
        "CREATE TABLE load.children (id INT PRIMARY KEY, p INT, CONSTRAINT f FOREIGN KEY (p) REFERENCES load.parents (id))",
        "CREATE TABLE load.loose (a INT, b VARCHAR(20)) PARTITION BY HASH (a) PARTITIONS 3",
        "CREATE TABLE load.measured (f FLOAT, d DOUBLE, n INT, PRIMARY KEY (f, d))",
        "INSERT INTO load.measured VALUES (0.1, 0.1, 1), (16777217, 1e300, 2), (-1.5e-30, 0.30000000000000004, 3), (0.1, 0.3, 4)",
        "INSERT INTO load.swaps VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c'), (4, 4, NULL)",
        "INSERT INTO load.parted VALUES (1, 1, 'x'), (2, 200, 'y'), (3, 99, 'z')",
        "INSERT INTO load.large VALUES (1, REPEAT('ä', 400000), REPEAT(X'00ff', 300000), '{\"a\": [1, 2]}'), (2, NULL, '', NULL)",
        // More bytes of changes, when all of them are updated, than a round holds before it asks for deletes.
        &format!("INSERT INTO load.large (id, t) VALUES {}", long.join(", ")),
        "INSERT INTO load.noted VALUES (1, 'x'), (2, 'same'), (2, 'same'), (3, 'y')",
        "INSERT INTO load.parents VALUES (1), (2)",
        "INSERT INTO load.children VALUES (1, 1), (2, 2), (3, NULL)",
        "INSERT INTO load.loose VALUES (1, 'same'), (1, 'same'), (2, 'other'), (NULL, NULL)",
    ];
    for statement in statements {
        client.query_drop(statement).await.unwrap();
    }
    client.close().await.unwrap();
}

/// Changes that no order of updates could follow, and some of each other kind.
async fn change(scenario: &Scenario) {
    let mut client = scenario.source.client().await.unwrap();
    let statements = [
        // Smaller than the table, and younger than the snapshot of the next polling cycle.
        "CREATE INDEX v ON load.parted (v)",
        "BEGIN",
        "UPDATE load.swaps SET u = 100 WHERE id = 1",
        "UPDATE load.swaps SET u = 1, w = NULL WHERE id = 2",
        "UPDATE load.swaps SET u = 2, w = 'b' WHERE id = 1",
        "UPDATE load.swaps SET id = 30 WHERE id = 3",
        "INSERT INTO load.swaps VALUES (3, 300, 'd')",
        "COMMIT",
        "UPDATE load.parted SET r = 300 WHERE id = 1",
        "DELETE FROM load.parted WHERE id = 3",
        "UPDATE load.large SET t = REPEAT('é', 300000), j = '{\"b\": 2.5}' WHERE id = 1",
        "INSERT INTO load.large VALUES (3, 'new', REPEAT(X'01', 2000000), '[]')",
        "BEGIN",
        "DELETE FROM load.large WHERE id IN (2, 111)",
        "UPDATE load.large SET t = REPEAT('y', 900001) WHERE id >= 100",
        "INSERT INTO load.large (id, t) VALUES (200, 'new')",
        "COMMIT",
        "UPDATE load.noted SET t = 'updated' WHERE a = 1",
        "DELETE FROM load.noted WHERE a = 2 LIMIT 1",
        "INSERT INTO load.noted VALUES (4, 'z')",
        "DELETE FROM load.children WHERE p = 1",
        "DELETE FROM load.parents WHERE id = 1",
        "INSERT INTO load.parents VALUES (3)",
        "INSERT INTO load.children VALUES (4, 3)",
        "DELETE FROM load.loose WHERE a = 1 LIMIT 1",
        "INSERT INTO load.loose VALUES (2, 'other'), (2, 'other'), (5, NULL)",
        "UPDATE load.loose SET b = 'moved', a = 7 WHERE a IS NULL",
        "UPDATE load.measured SET n = 10 WHERE n = 1",
        "UPDATE load.measured SET f = 0.7, d = d / 3 WHERE n = 2",
        "DELETE FROM load.measured WHERE n = 3",
        "INSERT INTO load.measured VALUES (3.4e38, -2.5e-300, 5)",
    ];
    for statement in statements {
        client.query_drop(statement).await.unwrap();
    }
    client.close().await.unwrap();
}

/// For how long the source keeps what the Store has not read, as the API reports.
async fn kept(scenario: &Scenario) -> Duration {
    let mut components = scenario.node.components().await.unwrap();
    let listed = components.list_components(ListComponentsRequest::default()).await;
    let listed = listed.unwrap().into_inner().components;
    let store = listed.iter().find(|c| c.kind == "store").unwrap();
    let progress = store.progress.as_ref().unwrap();
    Duration::from_millis(progress.kept_ms.unwrap_or_default())
}

async fn moves_under_load(source: ServerKind, destination: ServerKind) {
    let mut scenario = polled(source, destination).await;
    let options = LoadOptions {
        rate: 30,
        connections: 2,
        ..Default::default()
    };
    Load::prepare(&scenario.source, &options, 2_000).await.unwrap();
    prepare(&scenario).await;
    let load = Load::start(&scenario.source, &options).await.unwrap();
    scenario.launch(scenario.spec(&["load"])).await.unwrap();
    let project = scenario.project.clone();
    project
        .wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    change(&scenario).await;
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert!(kept(&scenario).await > Duration::from_secs(600));
    let shows_log = async || {
        let health = project.get(&scenario.node).await.unwrap().health.unwrap();
        let method = health.change_detection.map(|detection| detection.method());
        method == Some(DetectionMethod::RedoLog)
    };
    until("the redo log in the project's health", shows_log).await;
    // Rounds continue from the last durable position, and what was half captured is void.
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    let mut client = scenario.source.client().await.unwrap();
    client
        .query_drop("UPDATE load.swaps SET w = CONCAT(id, 'w')")
        .await
        .unwrap();
    let counters = load.stop().await.unwrap();
    assert!(
        counters.inserts > 0 && counters.updates > 0 && counters.deletes > 0,
        "{counters:?}"
    );
    project.wait_caught_up(&scenario.node).await.unwrap();
    let tables: Vec<&str> = LOAD_TABLES.into_iter().chain(OTHERS).collect();
    let rows = scenario.assert_equal("load", &tables).await.unwrap();
    println!("{source} to {destination}: {rows} rows are equal after {counters:?}");
    let verified = project.verify(&scenario.node).await.unwrap();
    assert!(verified.consistent, "{verified:?}");

    // What cannot be compared stops the project, and nothing of it is applied.
    let mut there = scenario.destination.client().await.unwrap();
    let query = "SELECT COUNT(*) FROM load.parted WHERE r >= 100";
    let before = there.query_count(query).await.unwrap();
    assert!(before > 0);
    client
        .query_drop("ALTER TABLE load.parted TRUNCATE PARTITION p1")
        .await
        .unwrap();
    let (code, message) = project.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0019", "{message}");
    assert!(message.contains("`load`.`parted`"), "{message}");
    assert_eq!(there.query_count(query).await.unwrap(), before);
}

/// Statements of each kind that rounds go over in their own way, among changes that they need or leave.
const FOLLOWED: &[&[&str]] = &[
    &[
        "INSERT INTO load.swaps VALUES (5, 5, 'twice'), (6, 6, 'once')",
        "ALTER TABLE load.swaps ADD same INT DEFAULT 1",
        // Refused, and taken back: rows have it twice.
        "ALTER TABLE load.swaps ADD UNIQUE s (same)",
        "UPDATE load.swaps SET same = id",
        // The rows fulfil it only since then.
        "ALTER TABLE load.swaps ADD UNIQUE s (same)",
        "UPDATE load.swaps SET u = u + 1000",
        "ALTER TABLE load.large ADD at DATETIME(6) DEFAULT CURRENT_TIMESTAMP(6)",
        "UPDATE load.large SET j = '[]' WHERE id = 1",
        "DELETE FROM load.large WHERE id = 111",
    ],
    &[
        "ALTER TABLE load.parted ADD PARTITION (PARTITION p2 VALUES LESS THAN (2000))",
        "INSERT INTO load.parted VALUES (5, 1500, 'new'), (6, 5, 'old')",
        "ALTER TABLE load.parted TRUNCATE PARTITION p1",
        "INSERT INTO load.parted VALUES (2, 200, 'again')",
        "TRUNCATE TABLE load.noted",
        "INSERT INTO load.noted VALUES (9, 'behind'), (9, 'behind')",
        "ALTER TABLE load.loose ADD c VARCHAR(5) DEFAULT 'c'",
        "DELETE FROM load.loose WHERE a = 2 LIMIT 1",
    ],
    &[
        "ALTER TABLE load.parted DROP PARTITION p0",
        "INSERT INTO load.parted VALUES (8, 8, 'in the next one')",
        // Made anew by the server.
        "DELETE FROM load.swaps WHERE id = 6",
        "ALTER TABLE load.swaps MODIFY w VARCHAR(10)",
        "UPDATE load.swaps SET w = NULL WHERE id = 5",
        "CREATE TABLE load.later (id INT PRIMARY KEY, t TEXT)",
        "INSERT INTO load.later VALUES (1, 'x'), (2, 'y')",
        "RENAME TABLE load.later TO load.latest",
        "UPDATE load.latest SET t = 'z' WHERE id = 1",
    ],
];

/// The project continues after DDL statements, also after those that ran while it was not polling.
async fn follows_definitions(source: ServerKind, destination: ServerKind) {
    let mut scenario = polled(source, destination).await;
    let options = LoadOptions {
        rate: 20,
        connections: 2,
        ..Default::default()
    };
    Load::prepare(&scenario.source, &options, 500).await.unwrap();
    prepare(&scenario).await;
    let load = Load::start(&scenario.source, &options).await.unwrap();
    let mut spec = scenario.spec(&["load"]);
    spec.incremental.get_or_insert_default().ddl = DdlSynchronization::Follow.into();
    scenario.launch(spec).await.unwrap();
    let project = scenario.project.clone();
    project
        .wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    let mut client = scenario.source.client().await.unwrap();
    let all = LOAD_TABLES.into_iter().chain(OTHERS);
    let tables: Vec<&str> = all.clone().collect();
    for (number, statements) in FOLLOWED.iter().enumerate() {
        let is_down = number == 1;
        if is_down {
            scenario.node.kill().unwrap();
        }
        for statement in *statements {
            if let Err(refused) = client.query_drop(statement).await {
                assert_eq!(refused.server_code(), Some(1062), "{statement}: {refused}");
            }
        }
        if is_down {
            scenario.node.restart().await.unwrap();
        }
        project.wait_caught_up(&scenario.node).await.unwrap();
        println!("{source} to {destination}: followed part {number}");
    }
    load.stop().await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    let rows = scenario.assert_equal("load", &tables).await.unwrap();
    scenario.assert_equal("load", &["latest"]).await.unwrap();
    let verified = project.verify(&scenario.node).await.unwrap();
    assert!(verified.consistent, "{verified:?}");
    println!("{source} to {destination}: {rows} rows are equal behind all statements");
    // Too much to follow without a word.
    client.query_drop("DROP DATABASE `load`").await.unwrap();
    let (code, message) = project.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-APPLY-0011", "{message}");
    assert!(message.to_uppercase().contains("DROP DATABASE"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn follows_definitions_to_mariadb_long() {
    follows_definitions(ServerKind::SeekDb, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follows_definitions_from_the_earlier_release_long() {
    follows_definitions(ServerKind::SeekDb12, ServerKind::SeekDb).await;
}

/// Tells a project that has stopped to compare all rows, and waits until it has.
async fn make_up_for_it(scenario: &Scenario) {
    let project = &scenario.project;
    let mut projects = scenario.node.projects().await.unwrap();
    let reconcile = SetProjectRequest {
        project: project.name.clone(),
        settings: vec![Setting {
            key: "incremental.lost_changes".into(),
            value: "reconcile".into(),
        }],
        ..Default::default()
    };
    projects.set_project(reconcile).await.unwrap();
    project.resume(&scenario.node).await.unwrap().unwrap();
    let running = |p: &Project| p.state() == ProjectState::Running;
    project.wait(&scenario.node, "running", running).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
}

/// Changes that cannot be told any more are made up for by comparing all rows, once that is asked for.
async fn goes_on_where_changes_are_lost(destination: ServerKind) {
    let mut scenario = polled(ServerKind::SeekDb, destination).await;
    let mut client = scenario.source.client().await.unwrap();
    client.query_drop("CREATE DATABASE `load`").await.unwrap();
    prepare(&scenario).await;
    scenario.launch(scenario.spec(&["load"])).await.unwrap();
    let project = scenario.project.clone();
    project.wait_caught_up(&scenario.node).await.unwrap();

    // While nobody reads, rows change in every way, and of two tables the past is gone.
    scenario.node.kill().unwrap();
    change(&scenario).await;
    let statements = [
        "ALTER TABLE load.parted TRUNCATE PARTITION p0",
        "TRUNCATE TABLE load.children",
        "INSERT INTO load.parted VALUES (7, 7, 'new')",
    ];
    client.run_all(&statements).await.unwrap();
    scenario.node.restart().await.unwrap();
    let (code, message) = project.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0019", "{message}");
    make_up_for_it(&scenario).await;
    scenario.assert_equal("load", &OTHERS).await.unwrap();

    // Now it continues by itself, and what comes later is applied once.
    let statements = [
        "UPDATE load.swaps SET u = u + 1000",
        "TRUNCATE TABLE load.noted",
        "INSERT INTO load.noted VALUES (1, 'x'), (1, 'x')",
        "INSERT INTO load.loose VALUES (1, 'same'), (1, 'same')",
    ];
    client.run_all(&statements).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    client
        .query_drop("INSERT INTO load.noted VALUES (1, 'x')")
        .await
        .unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("load", &OTHERS).await.unwrap();
    let verified = project.verify(&scenario.node).await.unwrap();
    assert!(verified.consistent, "{verified:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn goes_on_where_changes_are_lost_to_mariadb_long() {
    goes_on_where_changes_are_lost(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn goes_on_where_changes_are_lost_to_oceanbase_long() {
    goes_on_where_changes_are_lost(ServerKind::SeekDb).await;
}

/// Nobody reads for so long that the server no longer knows what rows were like. It keeps them for longer than it has to, and
/// forgets them within a minute when it merges what it has stored.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_skipped_that_the_source_has_forgotten_long() {
    let mut scenario = polled(ServerKind::SeekDb, ServerKind::MariaDb).await;
    let mut client = scenario.source.client().await.unwrap();
    client.query_drop("CREATE DATABASE `load`").await.unwrap();
    prepare(&scenario).await;
    let mut spec = scenario.spec(&["load"]);
    spec.incremental.get_or_insert_default().ddl = DdlSynchronization::Follow.into();
    scenario.launch(spec).await.unwrap();
    let project = scenario.project.clone();
    project.wait_caught_up(&scenario.node).await.unwrap();
    // Another project is still importing then.
    let slow = [
        "CREATE DATABASE slow",
        "CREATE TABLE slow.t (id INT PRIMARY KEY, n INT)",
        "INSERT INTO slow.t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 500) SELECT n, 0 FROM s",
    ];
    client.run_all(&slow).await.unwrap();
    let mut spec = scenario.spec(&["slow"]);
    spec.name = "slow".into();
    spec.incremental
        .get_or_insert_default()
        .set_lost_changes(oms_proto::v1::LostChanges::Reconcile);
    spec.full = Some(FullOptions {
        max_rows_per_second: 50,
        chunk_rows: 50,
        ..Default::default()
    });
    scenario.node.launch(spec).await.unwrap();
    let copied = async || {
        crate::ddl::table_states::value(&scenario.destination, "SELECT COUNT(*) FROM slow.t").await != "0"
    };
    let importing = oms_testbed::ProjectClient { name: "slow".into() };
    importing
        .wait_step(&scenario.node, StepKind::FullTransfer, &[StepState::Running])
        .await
        .unwrap();
    crate::ddl::table_states::until("a chunk", copied).await;

    scenario.node.kill().unwrap();
    client.query_drop("UPDATE slow.t SET n = 1").await.unwrap();
    let then = client.query_count("SELECT current_scn()").await.unwrap();
    let past = format!("SELECT COUNT(*) FROM load.swaps AS OF SNAPSHOT {then} n");
    change(&scenario).await;
    client
        .query_drop("ALTER SYSTEM SET undo_retention = 1")
        .await
        .unwrap();
    let end = Instant::now() + FORGOTTEN_WITHIN;
    while client.query_count(&past).await.is_ok() {
        assert!(Instant::now() < end, "the server still knows the past");
        client.query_drop("ALTER SYSTEM MAJOR FREEZE").await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    client
        .query_drop("ALTER SYSTEM SET undo_retention = 1800")
        .await
        .unwrap();
    scenario.node.restart().await.unwrap();
    let (code, message) = project.wait_failed(&scenario.node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0008", "{message}");
    make_up_for_it(&scenario).await;
    scenario.assert_equal("load", &OTHERS).await.unwrap();
    let later = [
        "ALTER TABLE load.swaps ADD n INT",
        "UPDATE load.swaps SET u = u + 1000, n = 1",
    ];
    client.run_all(&later).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    scenario.assert_equal("load", &OTHERS).await.unwrap();
    ends(0, &scenario, "project watch slow --until verified --timeout 3m");
    assert_eq!(scenario.assert_equal("slow", &["t"]).await.unwrap(), 500);
}

/// Forwards a connection to a port of this machine, and notes the queries and the statements that are prepared or executed.
async fn note_statements(
    mut client: TcpStream,
    port: u16,
    noted: Arc<Mutex<Vec<String>>>,
) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let commands = async {
        while let Ok(head) = from_client.read_u32_le().await {
            let mut payload = vec![0; (head & 0xff_ffff) as usize];
            from_client.read_exact(&mut payload).await?;
            if let (0, [0x03 | 0x16 | 0x17, text @ ..]) = (head >> 24, payload.as_slice()) {
                noted
                    .lock()
                    .unwrap()
                    .push(String::from_utf8_lossy(text).into_owned());
            }
            to_server
                .write_all(&[&head.to_le_bytes()[..], &payload[..]].concat())
                .await?;
        }
        Ok::<(), std::io::Error>(())
    };
    tokio::select! {
        ended = commands => ended,
        ended = tokio::io::copy(&mut from_server, &mut to_client) => ended.map(drop),
    }
}

async fn idle_tables_cost_no_statements_of_their_own(scenario: &Scenario) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let (source, noted) = (&scenario.source, Arc::<Mutex<Vec<String>>>::default());
    let request = CreateDataSourceRequest {
        name: "counted".to_owned(),
        connection: Some(Connection {
            kind: DataSourceKind::Oceanbase as i32,
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port().into(),
            user: source.oms_user().to_owned(),
            tls: TlsMode::Disable as i32,
            ..Default::default()
        }),
        password: source.password().to_owned(),
        ..Default::default()
    };
    let (port, notes) = (source.port(), noted.clone());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(note_statements(client, port, notes.clone()));
        }
    });
    let mut data_sources = scenario.node.data_sources().await.unwrap();
    data_sources.create_data_source(request).await.unwrap();
    sql(
        source,
        &[
            "CREATE DATABASE idle",
            "CREATE TABLE idle.t0 (id INT PRIMARY KEY)",
        ],
    )
    .await;
    let spec = "{name: idle, source: counted, destination: dst, databases: [{name: idle}], \
                steps: {schema: true, full: true, incremental: true}, incremental: {ddl: follow}}";
    scenario
        .node
        .launch(yaml_serde::from_str(spec).unwrap())
        .await
        .unwrap();
    ends(0, scenario, "project watch idle --until monitoring --timeout 2m");

    // Each cycle reads the server's DDL once. Other components send statements too, so the shortest cycle counts.
    let cycles = || -> Vec<Vec<String>> {
        let noted = noted.lock().unwrap();
        let mut cycles: Vec<_> = noted
            .split(|text| text.contains("ddl_stmt_str"))
            .skip(1)
            .map(<[String]>::to_vec)
            .collect();
        cycles.pop();
        cycles
    };
    let shortest_cycle = async || {
        ends(0, scenario, "project wait idle --timeout 2m");
        noted.lock().unwrap().clear();
        until("five cycles", async || cycles().len() >= 5).await;
        cycles().into_iter().min_by_key(Vec::len).unwrap()
    };
    let of_one = shortest_cycle().await;
    for number in 1..=15 {
        sql(
            source,
            &[&format!("CREATE TABLE idle.t{number} (id INT PRIMARY KEY)")],
        )
        .await;
    }
    let of_many = shortest_cycle().await;
    assert!(
        of_many.iter().any(|text| text.contains("`idle`.`t15`")),
        "{of_many:#?}"
    );
    assert!(of_many.len() <= of_one.len() + 3, "{of_one:#?}\n{of_many:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_are_added_and_removed_but_not_merged_long() {
    let scenario = polled(ServerKind::SeekDb, ServerKind::MariaDb).await;
    let mut root = scenario.source.client().await.unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.one (id INT PRIMARY KEY)",
        "CREATE TABLE shop.two (id INT PRIMARY KEY)",
        "INSERT INTO shop.one VALUES (1)",
        "INSERT INTO shop.two VALUES (1)",
    ];
    root.run_all(&statements).await.unwrap();
    let only = |table: &str| DatabaseSelection {
        name: "shop".into(),
        tables: vec![TableSelection {
            name: table.into(),
            ..TableSelection::default()
        }],
        ..DatabaseSelection::default()
    };
    let spec = ProjectSpec {
        databases: vec![only("one")],
        ..scenario.spec(&[])
    };
    let mut client = scenario.node.projects().await.unwrap();
    let merges = ProjectSpec {
        merge_tables: true,
        ..spec.clone()
    };
    let request = CreateProjectRequest { spec: Some(merges) };
    let refused = client.create_project(request).await.unwrap_err();
    assert!(
        refused.message().contains(&format!("OceanBase {CANNOT_MERGE}")),
        "{}",
        refused.message()
    );
    scenario.launch(spec).await.unwrap();
    let project = &scenario.project;
    project.wait_caught_up(&scenario.node).await.unwrap();
    let name = &project.name;
    crate::selection::objects::add_table(project, &scenario.node, "shop", "two").await;
    root.query_drop("INSERT INTO shop.two VALUES (2)").await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["one", "two"]).await.unwrap(), 3);

    root.query_drop("DROP TABLE shop.one").await.unwrap();
    project.wait_failed(&scenario.node).await.unwrap();
    ends(
        0,
        &scenario,
        &format!("project objects remove {name} --table shop.one --yes"),
    );
    project.resume(&scenario.node).await.unwrap().unwrap();
    root.query_drop("INSERT INTO shop.two VALUES (3)").await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["two"]).await.unwrap(), 3);
    Box::pin(idle_tables_cost_no_statements_of_their_own(&scenario)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn to_mysql97_long() {
    moves_under_load(ServerKind::SeekDb, ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn to_mariadb() {
    moves_under_load(ServerKind::SeekDb, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn to_oceanbase_long() {
    moves_under_load(ServerKind::SeekDb, ServerKind::SeekDb).await;
}

/// The earlier release's kernel reports what changed, instead of comparing all rows.
#[tokio::test(flavor = "multi_thread")]
async fn from_the_earlier_release_to_mariadb_long() {
    moves_under_load(ServerKind::SeekDb12, ServerKind::MariaDb).await;
}
