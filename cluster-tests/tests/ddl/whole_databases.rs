//! A database that is selected as a whole stays selected when tables are removed.

use oms_proto::v1::{DdlSynchronization, ProjectState, StepKind, StepState};
use oms_testbed::{Scenario, ServerKind};

#[tokio::test(flavor = "multi_thread")]
async fn new_tables_arrive_after_a_removal() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let (node, project) = (&scenario.node, &scenario.project);
    let mut source = scenario.source.client().await.unwrap();
    let create = |table: &str| {
        [
            format!("CREATE TABLE {table} (id INT PRIMARY KEY)"),
            format!("INSERT INTO {table} VALUES (1)"),
        ]
    };
    let databases = ["a", "bare", "emptied"];
    source
        .run_all(&databases.map(|name| format!("CREATE DATABASE {name}")))
        .await
        .unwrap();
    source
        .run_all(&["a.t", "a.u", "emptied.t"].map(create).concat())
        .await
        .unwrap();
    let mut spec = scenario.spec(&databases);
    spec.incremental
        .get_or_insert_default()
        .set_ddl(DdlSynchronization::Follow);
    scenario.launch(spec).await.unwrap();
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();

    let remove = |table| {
        node.client(&["project", "objects", "remove", "test", "--table", table, "--yes"])
            .unwrap()
    };
    for (removed, database) in [("a.u", "bare"), ("emptied.t", "emptied")] {
        remove(removed);
        source.run_all(&create(&format!("{database}.n"))).await.unwrap();
        project.wait_caught_up(node).await.unwrap();
        assert_eq!(scenario.assert_equal(database, &["n"]).await.unwrap(), 1);
    }

    // A table can come back to a database that has no other.
    remove("emptied.n");
    let mut destination = scenario.destination.client().await.unwrap();
    destination.query_drop("DROP TABLE emptied.t").await.unwrap();
    node.client(&["project", "objects", "add", "test", "--table", "emptied.t"])
        .unwrap();
    project
        .wait(node, "the table to join", |p| p.state() == ProjectState::Running)
        .await
        .unwrap();
    source
        .query_drop("INSERT INTO emptied.t VALUES (2)")
        .await
        .unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("emptied", &["t"]).await.unwrap(), 2);
    assert!(project.verify(node).await.unwrap().consistent);

    // A recopy finds the tables whose CREATE it passes over, and leaves removed ones out.
    project.pause(node).await.unwrap().unwrap();
    source
        .run_all(&["SET sql_log_bin = 0", "INSERT INTO a.u VALUES (77)"])
        .await
        .unwrap();
    source.run_all(&create("a.restored")).await.unwrap();
    let recopy = "project recopy test --all --yes --until verified --timeout 4m";
    crate::usage::stop_advice::ends(0, &scenario, recopy);
    source
        .run_all(&["SET sql_log_bin = 1", "INSERT INTO a.restored VALUES (2)"])
        .await
        .unwrap();
    project.wait_caught_up(node).await.unwrap();
    scenario.assert_equal("a", &["restored"]).await.unwrap();
    let mut destination = scenario.destination.client().await.unwrap();
    assert_eq!(
        destination
            .query_count("SELECT COUNT(*) FROM a.u WHERE id = 77")
            .await
            .unwrap(),
        0
    );
}
