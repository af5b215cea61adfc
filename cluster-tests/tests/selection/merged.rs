//! Tests merging several source tables into one, between real servers.
#![allow(clippy::print_stdout, reason = "tests")]

use oms_proto::v1::{
    CreateProjectRequest, DatabaseSelection, DifferenceKind, MatchRules, Project, ProjectSpec,
    ResumeProjectRequest, StepKind, StepState, TableSelection,
};
use oms_testbed::{Load, LoadOptions, ProjectClient, Scenario, ServerKind};

use crate::{
    ddl::table_states::{until, value},
    usage::stop_advice::{ends, sql},
    wording::{AT_LEAST, COLUMN_DIFFERS, KEYS_COLLIDE, MERGED_COLUMN_MISSING, WAITS_FOR_COPY},
};

fn table(name: &str, to: &str, filter: &str) -> TableSelection {
    TableSelection {
        name: name.into(),
        rename_to: to.into(),
        filter: filter.into(),
        ..Default::default()
    }
}

fn database(name: &str, to: &str, tables: Vec<TableSelection>) -> DatabaseSelection {
    DatabaseSelection {
        name: name.into(),
        rename_to: to.into(),
        tables,
        ..Default::default()
    }
}

/// Pairs of a union query at the source and the query that must give the same rows at the destination.
const MERGED: [(&str, &str); 2] = [
    (
        "SELECT id, n, v, at FROM odd.load_single WHERE id % 2 = 1 UNION ALL \
         SELECT id, n, v, at FROM even.load_single WHERE id % 2 = 0 ORDER BY id",
        "SELECT id, n, v, at FROM whole.singles ORDER BY id",
    ),
    (
        "SELECT id, n, v, at FROM odd.load_unique WHERE id % 2 = 1 UNION ALL \
         SELECT id, n, v, at FROM even.load_unique WHERE id % 2 = 0 ORDER BY id",
        "SELECT id, n, v, at FROM whole.load_unique ORDER BY id",
    ),
];

async fn assert_merged(scenario: &Scenario) -> usize {
    let mut source = scenario.source.client().await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();
    let mut rows = 0;
    for (wanted, found) in MERGED {
        let wanted = source.query_rows(wanted).await.unwrap();
        let found = destination.query_rows(found).await.unwrap();
        assert!(!wanted.is_empty());
        assert_eq!(wanted.len(), found.len());
        assert!(wanted == found, "{MERGED:?}");
        rows += wanted.len();
    }
    rows
}

/// Tables of two databases become one each, under load on both, with the node killed during the copy and the
/// synchronization. Filters keep the keys apart, and rows cross their borders all the time.
async fn merged_under_load(source: ServerKind, destination: ServerKind) {
    let mut scenario = Scenario::start(source, destination).await.unwrap();
    let mut loads = Vec::new();
    for (seed, name) in [(1, "odd"), (2, "even")] {
        let options = LoadOptions {
            database: name.into(),
            seed,
            connections: 2,
            rate: 40,
        };
        Load::prepare(&scenario.source, &options, 8_000).await.unwrap();
        let mut root = scenario.source.client().await.unwrap();
        // Verification reads by one of several keys.
        root.query_drop(&format!(
            "ALTER TABLE {name}.load_single ADD UNIQUE KEY wide (n, id)"
        ))
        .await
        .unwrap();
        loads.push(Load::start(&scenario.source, &options).await.unwrap());
    }
    let tables = |filter: &str| {
        vec![
            table("load_single", "singles", filter),
            table("load_unique", "", filter),
        ]
    };
    let spec = ProjectSpec {
        databases: vec![
            database("odd", "whole", tables("id % 2 = 1")),
            database("even", "whole", tables("id % 2 = 0")),
        ],
        merge_tables: true,
        ..scenario.spec(&[])
    };
    scenario.launch(spec).await.unwrap();
    let project = scenario.project.clone();
    let active = [StepState::Running, StepState::Finished];
    project
        .wait_step(&scenario.node, StepKind::FullTransfer, &active)
        .await
        .unwrap();
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    project
        .wait_step(&scenario.node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    scenario.node.kill().unwrap();
    scenario.node.restart().await.unwrap();
    // Under load.
    let result = project.verify(&scenario.node).await.unwrap();
    assert!(result.consistent, "{result:?}");
    for load in loads {
        let written = load.stop().await.unwrap();
        assert!(written.updates > 50 && written.deletes > 5, "{written:?}");
    }
    project.wait_caught_up(&scenario.node).await.unwrap();
    let rows = assert_merged(&scenario).await;
    println!("{rows} rows of merged tables are equal");

    // A row that no table of the source has.
    let mut client = scenario.destination.client().await.unwrap();
    client
        .query_drop("INSERT INTO whole.singles VALUES (4000000000, 1, 'x', NULL)")
        .await
        .unwrap();
    let result = project.verify(&scenario.node).await.unwrap();
    assert_eq!(
        (result.source_only, result.destination_only, result.mismatched),
        (0, 1, 0)
    );
    let differences = project.differences(&scenario.node, true).await.unwrap();
    assert_eq!(differences.len(), 1);
    assert_eq!(differences[0].kind(), DifferenceKind::DestinationOnly);
    assert_eq!(differences[0].key[0].value, "4000000000");
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_merge_under_load_from_mariadb_to_oceanbase_long() {
    merged_under_load(ServerKind::MariaDb, ServerKind::SeekDb).await;
}

/// Obstacles to merging tables are reported before anything is executed; a key that two have stops the copy and the
/// synchronization, and what it cost is reported when the project continues.
#[tokio::test(flavor = "multi_thread")]
async fn shapes_and_keys_that_do_not_fit_are_told() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut root = scenario.source.client().await.unwrap();
    let statements = [
        "CREATE DATABASE shop",
        "CREATE DATABASE other",
        "CREATE TABLE shop.orders_1 (id INT PRIMARY KEY, v VARCHAR(20), UNIQUE KEY by_v (v))",
        "CREATE TABLE shop.orders_2 (id INT PRIMARY KEY, v VARCHAR(21), UNIQUE KEY v (v))",
        "CREATE TABLE other.orders_3 (id INT PRIMARY KEY)",
        "INSERT INTO shop.orders_1 VALUES (1, 'a'), (3, 'c')",
        "INSERT INTO shop.orders_2 VALUES (2, 'b'), (3, 'd')",
    ];
    root.run_all(&statements).await.unwrap();
    let rules = ["shop.orders_?=all.orders", "other.orders_?=all.orders"];
    let mut spec = ProjectSpec {
        rules: Some(MatchRules {
            include: rules.iter().map(|r| (*r).to_owned()).collect(),
            exclude: Vec::new(),
        }),
        ..scenario.spec(&[])
    };
    let mut client = scenario.node.projects().await.unwrap();
    let request = CreateProjectRequest {
        spec: Some(spec.clone()),
    };
    let refused = client.create_project(request).await.unwrap_err();
    assert!(
        refused.message().contains("`merge_tables: true`"),
        "{}",
        refused.message()
    );
    spec.merge_tables = true;
    scenario.launch(spec).await.unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let (_, told) = project.wait_failed(node).await.unwrap();
    for part in [
        "DB_MERGED_TABLES",
        format!("`shop`.`orders_2`: column `v` {COLUMN_DIFFERS}").as_str(),
        format!("`other`.`orders_3`: {MERGED_COLUMN_MISSING} `v`").as_str(),
    ] {
        assert!(told.contains(part), "{part}: {told}");
    }
    let mend = [
        "ALTER TABLE shop.orders_2 MODIFY v VARCHAR(20)",
        "ALTER TABLE other.orders_3 ADD v VARCHAR(20), ADD UNIQUE KEY (v)",
    ];
    root.run_all(&mend).await.unwrap();
    let resume = || ResumeProjectRequest {
        project: project.name.clone(),
        ..Default::default()
    };
    client.resume_project(resume()).await.unwrap();
    let keys = |p: &Project| {
        let error = p.error.as_ref();
        error.is_some_and(|e| e.message.contains("DB_MERGED_KEYS") && e.message.contains("`shop`.`orders_1`"))
    };
    project.wait(node, "the precheck of keys", keys).await.unwrap();
    node.client(&["project", "set", &project.name, "precheck.skip=DB_MERGED_KEYS"])
        .unwrap();
    client.resume_project(resume()).await.unwrap();
    let stopped = |wanted: &'static str| async move {
        project
            .wait(node, wanted, |p| {
                p.error.as_ref().is_some_and(|e| e.code == wanted)
            })
            .await
            .unwrap()
            .error
            .unwrap()
            .message
    };
    let told = stopped("OMS-SRC-0018").await;
    assert!(
        told.contains(&format!(
            "{AT_LEAST} 1 {KEYS_COLLIDE} `shop`.`orders_1`, `shop`.`orders_2`"
        )),
        "{told}"
    );
    root.query_drop("DELETE FROM shop.orders_2 WHERE id = 3")
        .await
        .unwrap();
    client.resume_project(resume()).await.unwrap();
    project
        .wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring])
        .await
        .unwrap();
    project.wait_caught_up(node).await.unwrap();
    // The log since the project's start holds the delete, and replaying it takes the other row with that key, too: it is
    // reported, and the correction brings it back.
    let result = project.verify(node).await.unwrap();
    assert_eq!(
        (result.source_only, result.destination_only, result.mismatched),
        (1, 0, 0)
    );
    let differences = project.differences(node, true).await.unwrap();
    assert_eq!(differences[0].key[0].value, "3");
    let mut there = scenario.destination.client().await.unwrap();
    there
        .query_drop("INSERT INTO `all`.orders VALUES (3, 'c')")
        .await
        .unwrap();
    root.run_all(&[
        "INSERT INTO other.orders_3 VALUES (9, 'n')",
        "UPDATE shop.orders_1 SET id = 4 WHERE id = 1",
    ])
    .await
    .unwrap();
    project.wait_caught_up(node).await.unwrap();
    let result = project.verify(node).await.unwrap();
    assert!(result.consistent, "{result:?}");
    let all = "SELECT id, v FROM `all`.orders ORDER BY id";
    let wanted = [["2", "b"], ["3", "c"], ["4", "a"], ["9", "n"]];
    assert_eq!(there.query_strings(all).await.unwrap(), wanted);

    root.query_drop("INSERT INTO other.orders_3 VALUES (2, 'taken')")
        .await
        .unwrap();
    stopped("OMS-APPLY-0002").await;
    assert_eq!(there.query_strings(all).await.unwrap(), wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_take_added_columns_at_once_and_other_changes_when_all_have_them() {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let run = async |statements: &str| sql(&s.source, &statements.split("; ").collect::<Vec<_>>()).await;
    run(
        "CREATE DATABASE d; CREATE TABLE d.s1 (id INT PRIMARY KEY, v INT); CREATE TABLE d.s2 LIKE d.s1; \
         INSERT INTO d.s1 VALUES (1, 1); INSERT INTO d.s2 VALUES (2, 2)",
    )
    .await;
    let spec = "{name: p, source: src, destination: dst, merge_tables: true, rules: {include: ['d.s*=d.whole']}, incremental: {ddl: follow}}";
    s.node.launch(yaml_serde::from_str(spec).unwrap()).await.unwrap();
    ends(0, &s, "project watch p --until verified --timeout 2m");
    let rows = async |columns: &str| {
        ends(0, &s, "project wait p");
        value(
            &s.destination,
            &format!("SELECT GROUP_CONCAT(CONCAT_WS(':', {columns}) ORDER BY id) FROM d.whole"),
        )
        .await
    };

    run(
        "ALTER TABLE d.s2 ADD n INT NOT NULL DEFAULT 7 AFTER id; INSERT INTO d.s2 VALUES (3, 8, 3); \
         INSERT INTO d.s1 VALUES (4, 4); UPDATE d.s1 SET v = 0 WHERE id = 1",
    )
    .await;
    assert_eq!(rows("id, n, v").await, "1:7:0,2:7:2,3:8:3,4:7:4");
    assert!(!s.node.log().contains(WAITS_FOR_COPY));
    // Rows of a shard without the column are expected to hold its default.
    ends(0, &s, "project verify p --wait --timeout 2m");
    sql(&s.destination, &["UPDATE d.whole SET n = 0 WHERE id IN (1, 3)"]).await;
    let project = ProjectClient { name: "p".into() };
    let result = project.verify(&s.node).await.unwrap();
    assert_eq!((result.consistent, result.mismatched), (false, 2), "{result:?}");
    ends(0, &s, "project repair p --until verified --yes --timeout 2m");
    assert_eq!(rows("id, n, v").await, "1:7:0,2:7:2,3:8:3,4:7:4");
    let copies = s.node.log().matches(WAITS_FOR_COPY).count();
    run("ALTER TABLE d.s1 ADD n INT NOT NULL DEFAULT 7 AFTER id; CREATE INDEX v ON d.s1 (v); CREATE INDEX v ON d.s2 (v); \
         CREATE TABLE d.s0 LIKE d.s1; INSERT INTO d.s0 VALUES (5, 5, 5); UPDATE d.s1 SET n = 9").await;
    assert_eq!(rows("id, n, v").await, "1:9:0,2:7:2,3:8:3,4:9:4,5:5:5");
    let indexes =
        "SELECT COUNT(*) FROM information_schema.statistics WHERE table_name = 'whole' AND index_name = 'v'";
    assert_eq!(value(&s.destination, indexes).await, "1");
    assert_eq!(s.node.log().matches(WAITS_FOR_COPY).count(), copies);

    run("ALTER TABLE d.s1 DROP n; INSERT INTO d.s1 VALUES (6, 6)").await;
    until("parked shards", async || {
        ends(0, &s, "project show p").contains("Parked")
    })
    .await;
    run("ALTER TABLE d.s2 DROP n; DROP TABLE d.s0").await;
    until("rebuilt shards", async || {
        !ends(0, &s, "project show p").contains("Parked")
    })
    .await;
    run("INSERT INTO d.s2 VALUES (7, 7)").await;
    assert_eq!(rows("id, v").await, "1:0,2:2,3:3,4:4,6:6,7:7");

    sql(&s.destination, &["DELETE FROM d.whole WHERE id < 3"]).await;
    ends(
        0,
        &s,
        "project repair p --table d.s2 --until verified --yes --timeout 2m",
    );
    assert_eq!(rows("id").await, "1,2,3,4,6,7");
}
