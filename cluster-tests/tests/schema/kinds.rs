//! Tests less common schema features: other engines, binary default character sets, views that call functions, columns
//! that depend on the time zone, characters that definitions do not show, and geometry with an SRID.

use std::sync::atomic::{AtomicBool, Ordering};

use oms_proto::v1::{
    FullOptions, ObjectState, PrecheckItem, PrecheckStatus, ProjectRequest, ProjectSpec, ProjectState,
    ReleaseProjectRequest, StepKind, StepState, ValidateProjectRequest,
};
use oms_testbed::{ProjectClient, Scenario, ServerKind};

/// Creates a database at the source, and names a project after it.
async fn database(scenario: &Scenario, name: &str, statements: &[&str]) -> (ProjectClient, ProjectSpec) {
    let mut root = scenario.source.client().await.unwrap();
    let first = [
        format!("CREATE DATABASE {name} CHARACTER SET utf8mb4"),
        format!("USE {name}"),
    ];
    root.run_all(&first).await.unwrap();
    root.run_all(statements).await.unwrap();
    let project = ProjectClient {
        name: name.to_owned(),
    };
    let spec = project.spec(&[name]);
    (project, spec)
}

async fn until_verified(scenario: &Scenario, project: &ProjectClient, spec: ProjectSpec) {
    scenario.launch(spec).await.unwrap();
    let verified = project.wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished]);
    verified.await.unwrap();
}

async fn failed_items(scenario: &Scenario, spec: &ProjectSpec) -> Vec<PrecheckItem> {
    let request = ValidateProjectRequest {
        spec: Some(spec.clone()),
        offline: false,
    };
    let mut client = scenario.node.projects().await.unwrap();
    let mut items = client.validate_project(request).await.unwrap().into_inner().items;
    items.retain(|item| item.status() == PrecheckStatus::Failed);
    items
}

/// Both ends answer a query alike, and not with nothing.
async fn same_answer(scenario: &Scenario, query: &str) {
    let mut here = scenario.source.client().await.unwrap();
    let mut there = scenario.destination.client().await.unwrap();
    let wanted = here.query_strings(query).await.unwrap();
    assert!(!wanted.is_empty(), "{query}");
    assert_eq!(there.query_strings(query).await.unwrap(), wanted, "{query}");
}

/// A table without a key is refused until it may be locked. Then every row arrives once, although it is written throughout.
async fn other_engines(scenario: &Scenario) {
    let (project, mut spec) = database(
        scenario,
        "engines",
        &[
            "CREATE TABLE pairs (a INT, n INT AUTO_INCREMENT, t TEXT, PRIMARY KEY (a, n), FULLTEXT (t)) ENGINE=MyISAM",
            "CREATE TABLE hashed (k VARCHAR(9) PRIMARY KEY, v INT) ENGINE=MEMORY",
            "CREATE TABLE hits (v INT) ENGINE=MyISAM",
            "INSERT INTO pairs (a, t) VALUES (1, 'x'), (2, 'y'), (1, 'z')",
            "INSERT INTO hashed VALUES ('c', 0), ('a', 0), ('e', 0), ('b', 0), ('d', 0)",
        ],
    )
    .await;
    let failed = failed_items(scenario, &spec).await;
    let [item] = failed.as_slice() else {
        panic!("{failed:?}")
    };
    assert!(
        item.message.contains("`hits`") && !item.message.contains("`pairs`"),
        "{item:?}"
    );
    assert!(item.action.contains("full.lock_keyless_tables"), "{item:?}");

    spec.full = Some(FullOptions {
        lock_keyless_tables: true,
        chunk_rows: 2,
        ..Default::default()
    });
    let copied = AtomicBool::new(false);
    let writes = async {
        let mut root = scenario.source.client().await.unwrap();
        while !copied.load(Ordering::Relaxed) {
            let round = [
                "INSERT INTO engines.hits VALUES (1)",
                "UPDATE engines.hashed SET v = v + 1",
                "DO SLEEP(0.01)",
            ];
            root.run_all(&round).await.unwrap();
        }
    };
    let copy = async {
        scenario.launch(spec).await.unwrap();
        let done = project.wait_step(&scenario.node, StepKind::FullTransfer, &[StepState::Finished]);
        done.await.unwrap();
        copied.store(true, Ordering::Relaxed);
    };
    tokio::join!(writes, copy);
    project.wait_caught_up(&scenario.node).await.unwrap();
    let rows = scenario
        .assert_equal("engines", &["pairs", "hashed", "hits"])
        .await;
    assert!(rows.unwrap() > 8);
}

/// Members and defaults arrive with their real characters and bytes, and stored local dates with the source's values.
async fn exact_values(scenario: &Scenario) {
    let (project, spec) = database(
        scenario,
        "exact",
        &[
            "CREATE TABLE fruit (id INT PRIMARY KEY, e ENUM('?', '🍎', '🍐') COLLATE utf8mb4_bin NOT NULL DEFAULT '🍐', \
             s SET('x', '🍋'), v VARCHAR(5) DEFAULT 'a🍒?', b VARBINARY(3) DEFAULT 0xFF3F80)",
            "CREATE TABLE bytes (id INT PRIMARY KEY, e ENUM('p', 'q') DEFAULT 'p', c CHAR(2)) DEFAULT CHARSET=binary",
            "CREATE TABLE days (id INT PRIMARY KEY, at TIMESTAMP NULL, day DATE AS (DATE(at)) STORED, KEY (day))",
            "INSERT INTO fruit (id, e) VALUES (1, '🍎')",
            "INSERT INTO bytes VALUES (1, 'q', 0xFE)",
            "SET time_zone = '+09:00'",
            "INSERT INTO days (id, at) VALUES (1, '2025-05-05 02:00:00')",
        ],
    )
    .await;
    until_verified(scenario, &project, spec).await;
    let mut root = scenario.source.client().await.unwrap();
    let changes = [
        "SET time_zone = '-07:00'",
        "INSERT INTO exact.days (id, at) VALUES (2, '2025-05-05 22:00:00')",
        "INSERT INTO exact.fruit (id, e, s) VALUES (2, '?', 'x,🍋')",
    ];
    root.run_all(&changes).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    let labels = "SELECT CONCAT(e, '|', IFNULL(s, '')) FROM exact.fruit ORDER BY id";
    same_answer(scenario, labels).await;
    same_answer(scenario, "SELECT HEX(CONCAT(e, c)) FROM exact.bytes").await;
    let mut there = scenario.destination.client().await.unwrap();
    let days = "SELECT COUNT(*) FROM exact.days WHERE day = '2025-05-05'";
    assert_eq!(there.query_count(days).await.unwrap(), 2);

    // What the application does after the switchover.
    let objects = project.objects(&scenario.node).await.unwrap();
    for object in objects.iter().filter(|o| o.at_switchover) {
        there.run_all(&object.statements).await.unwrap();
    }
    let writes = [
        "INSERT INTO exact.days (id, at) VALUES (3, '2025-05-05 12:00:00')",
        "INSERT INTO exact.fruit (id) VALUES (3)",
    ];
    there.run_all(&writes).await.unwrap();
    assert_eq!(there.query_count(days).await.unwrap(), 3);
    let defaults = there.query_one("SELECT CONCAT(e, v, HEX(b)) FROM exact.fruit WHERE id = 3");
    assert_eq!(defaults.await.unwrap().as_deref(), Some("🍐a🍒?FF3F80"));
}

/// Views come with the functions that they call. A later project keeps a view that is the same, and stops at one that is not.
async fn views(scenario: &Scenario) {
    let (project, spec) = database(
        scenario,
        "seen",
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, g INT)",
            "INSERT INTO t VALUES (1, 1), (2, 1)",
            "CREATE FUNCTION inner_one(n INT) RETURNS INT DETERMINISTIC RETURN n + 1",
            "CREATE FUNCTION outer_one(n INT) RETURNS INT DETERMINISTIC RETURN 10 * inner_one(n)",
            "CREATE VIEW grouped AS SELECT g, MAX(id) AS id FROM t GROUP BY g",
            "CREATE VIEW calls AS SELECT outer_one(l.id) AS n FROM t JOIN grouped l ON l.id = t.id",
            "CREATE VIEW calls_too AS SELECT inner_one(n) AS n FROM calls",
        ],
    )
    .await;
    until_verified(scenario, &project, spec).await;
    same_answer(scenario, "SELECT n FROM seen.calls_too").await;
    let (mut client, name) = (scenario.node.projects().await.unwrap(), project.name.clone());
    client
        .pause_project(ProjectRequest {
            project: name.clone(),
        })
        .await
        .unwrap();
    let paused = project.wait(&scenario.node, "the pause", |p| {
        p.state() == ProjectState::Suspend
    });
    paused.await.unwrap();
    let release = ReleaseProjectRequest {
        project: name,
        force: false,
    };
    client.release_project(release).await.unwrap();
    let released = project.wait(&scenario.node, "the release", |p| {
        p.state() == ProjectState::Released
    });
    released.await.unwrap();

    let mut root = scenario.source.client().await.unwrap();
    let other = "CREATE OR REPLACE VIEW seen.calls_too AS SELECT n + 1 AS n FROM seen.calls";
    root.query_drop(other).await.unwrap();
    let again = ProjectClient {
        name: "again".to_owned(),
    };
    let spec = again.spec(&["seen"]);
    scenario.launch(spec).await.unwrap();
    again.wait_failed(&scenario.node).await.unwrap();
    let objects = again.objects(&scenario.node).await.unwrap();
    let failed = objects.iter().filter(|o| o.state() == ObjectState::Failed);
    assert_eq!(
        failed.map(|o| o.table.as_str()).collect::<Vec<_>>(),
        ["calls_too"]
    );
    let count = "SELECT COUNT(*) FROM information_schema.views WHERE table_schema = 'seen'";
    same_answer(scenario, count).await;
}

/// The precheck names the column whose values the destination would refuse, and no other.
async fn reference_systems(scenario: &Scenario) {
    let (_, spec) = database(
        scenario,
        "shapes",
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, flat POINT, globe POINT)",
            "INSERT INTO t VALUES (1, POINT(1, 2), NULL), (2, NULL, ST_GeomFromText('POINT(1 2)', 4326))",
        ],
    )
    .await;
    let failed = failed_items(scenario, &spec).await;
    let [item] = failed.as_slice() else {
        panic!("{failed:?}")
    };
    assert!(
        item.message.contains("`globe` (SRID 4326)") && !item.message.contains("flat"),
        "{item:?}"
    );
}

async fn all_kinds(source: ServerKind, destination: ServerKind) {
    let scenario = Scenario::start(source, destination).await.unwrap();
    Box::pin(other_engines(&scenario)).await;
    Box::pin(exact_values(&scenario)).await;
    Box::pin(views(&scenario)).await;
    if destination.is_oceanbase() {
        Box::pin(reference_systems(&scenario)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn from_mysql_57_to_oceanbase() {
    all_kinds(ServerKind::Mysql57, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_mysql_97_to_mariadb_long() {
    all_kinds(ServerKind::Mysql97, ServerKind::MariaDb).await;
}

/// Tests features that only MariaDB has: Aria, and defaults from sequences.
#[tokio::test(flavor = "multi_thread")]
async fn between_mariadb_servers() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    Box::pin(other_engines(&scenario)).await;
    let (project, mut spec) = database(
        &scenario,
        "counted",
        &[
            "CREATE SEQUENCE s START WITH 40 INCREMENT BY 5",
            "CREATE TABLE t (id INT PRIMARY KEY DEFAULT NEXT VALUE FOR s, v INT) ENGINE=Aria",
            "INSERT INTO t (v) VALUES (1), (2)",
        ],
    )
    .await;
    spec.databases[0].rename_to = "recounted".into();
    until_verified(&scenario, &project, spec).await;
    let mut there = scenario.destination.client().await.unwrap();
    let table = there
        .query_strings("SHOW CREATE TABLE recounted.t")
        .await
        .unwrap();
    let text = &table[0][1];
    assert!(
        text.contains("nextval(`recounted`.`s`)") && text.contains("ENGINE=InnoDB"),
        "{text}"
    );
    assert_eq!(
        there
            .query_count("SELECT SUM(id) FROM recounted.t")
            .await
            .unwrap(),
        85
    );
    assert_eq!(
        there
            .query_count("SELECT increment FROM recounted.s")
            .await
            .unwrap(),
        5
    );
}
