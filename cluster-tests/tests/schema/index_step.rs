//! Indexes of large tables are built after the rows unless the spec says otherwise.

use oms_proto::v1::{ProjectState, SchemaOptions, StepKind, Steps};
use oms_testbed::{ProjectClient, Scenario, ServerKind};

#[tokio::test(flavor = "multi_thread")]
async fn large_tables_get_their_indexes_after_the_rows() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let (mut source, mut there) = (
        scenario.source.client().await.unwrap(),
        scenario.destination.client().await.unwrap(),
    );
    for (name, rows, with_tables, postponed) in [
        ("small", 1_000, false, false),
        ("large", 70_000, false, true),
        ("asked", 70_000, true, false),
    ] {
        let setup = [
            format!("CREATE DATABASE {name}"),
            format!("USE {name}"),
            "CREATE TABLE t (id INT PRIMARY KEY, k INT, KEY by_k (k))".to_owned(),
            format!("INSERT INTO t SELECT seq, seq % 7 FROM seq_1_to_{rows}"),
            "ANALYZE TABLE t".to_owned(),
        ];
        source.run_all(&setup).await.unwrap();
        let project = ProjectClient {
            name: name.to_owned(),
        };
        let mut spec = project.spec(&[name]);
        spec.steps = Some(Steps {
            schema: true,
            full: true,
            ..Default::default()
        });
        spec.schema = with_tables.then(|| SchemaOptions {
            indexes_with_tables: true,
            ..Default::default()
        });
        scenario.launch(spec).await.unwrap();
        let done = project
            .wait(&scenario.node, "the end", |p| p.state() == ProjectState::Finished)
            .await
            .unwrap();
        assert_eq!(
            done.steps.iter().any(|s| s.kind() == StepKind::IndexTransfer),
            postponed,
            "{name}"
        );
        let by_index = format!("SELECT COUNT(*) FROM {name}.t FORCE INDEX (by_k) WHERE k >= 0");
        assert_eq!(there.query_count(&by_index).await.unwrap(), rows);
    }
}
