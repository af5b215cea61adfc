//! Tests key columns that cannot be looked up by their printed values: ENUM and SET at seekdb, FLOAT and DOUBLE
//! anywhere.

use oms_proto::v1::{FullOptions, StepKind, StepState};
use oms_testbed::{Scenario, ServerKind};

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_found_at_oceanbase() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let mut from = scenario.source.client().await.unwrap();
    from.run_all(&["CREATE DATABASE d", "USE d"]).await.unwrap();
    // Labels that look like the numbers of other members.
    let tables = [
        ("by_enum", "ENUM('3','1','b','2')", "PRIMARY KEY (e, n)"),
        ("by_set", "SET('2','1','x')", "PRIMARY KEY (n, e)"),
        ("by_unique", "ENUM('3','1','b','2')", "UNIQUE KEY (e)"),
        ("keyless", "ENUM('3','1','b','2')", "KEY (e)"),
    ];
    for (name, ty, key) in tables {
        let statements = [
            format!("CREATE TABLE {name} (e {ty} NOT NULL, n INT NOT NULL, v INT, {key})"),
            format!("INSERT INTO {name} VALUES (1, 1, 0), (2, 1, 0), (3, 1, 0)"),
        ];
        from.run_all(&statements).await.unwrap();
    }
    let floats = [
        "CREATE TABLE by_float (f FLOAT, d DOUBLE, v INT, PRIMARY KEY (f, d))",
        "INSERT INTO by_float VALUES (1.1, 0.1, 1), (1.1, 1e-30, 2), (0.1, -0e0, 3), (-0e0, 1.1, 4), (1e-30, 0.1, 5), \
         (1, 0.1, 6), (1, 0.2, 7), (-1.1, 1e300, 8)",
    ];
    from.run_all(&floats).await.unwrap();
    let mut spec = scenario.spec(&["d"]);
    spec.full = Some(FullOptions {
        chunk_rows: 1,
        ..Default::default()
    });
    scenario.launch(spec).await.unwrap();
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let names = tables.map(|(name, ..)| name);
    for change in [
        "UPDATE {} SET v = e + 0",
        "UPDATE {} SET e = 4 WHERE v = 1",
        "DELETE FROM {} WHERE v = 2",
    ] {
        from.run_all(&names.map(|name| change.replace("{}", name)))
            .await
            .unwrap();
        project.wait_caught_up(node).await.unwrap();
        scenario.assert_equal("d", &names).await.unwrap();
    }
    for change in [
        "UPDATE by_float SET v = v + 10",
        "UPDATE by_float SET f = f + 2.2, d = d / 3 WHERE v % 2 = 1",
        "DELETE FROM by_float WHERE v IN (12, 13, 14)",
    ] {
        from.query_drop(change).await.unwrap();
        project.wait_caught_up(node).await.unwrap();
        scenario.assert_equal("d", &["by_float"]).await.unwrap();
    }
    assert!(project.verify(node).await.unwrap().consistent);

    let mut to = scenario.destination.client().await.unwrap();
    let damage = [
        "UPDATE d.by_enum SET v = 9 WHERE v = 3",
        "UPDATE d.by_float SET v = 9 WHERE v = 11",
    ];
    to.run_all(&damage).await.unwrap();
    let result = project.verify(node).await.unwrap();
    assert_eq!((result.mismatched, result.failed_tables), (2, 0), "{result:?}");
    let script = project.correction_sql(node).unwrap();
    to.run_all(&Vec::from_iter(script.lines())).await.unwrap();
    scenario.assert_equal("d", &names).await.unwrap();
    assert_eq!(scenario.assert_equal("d", &["by_float"]).await.unwrap(), 5);
}
