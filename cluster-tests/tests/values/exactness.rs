//! Tests against silent data loss: digits and types in JSON, colliding keys, and differing tables and definitions.

use oms_proto::v1::{
    DmlSelection, IncrementalOptions, ProjectSpec, StepKind, StepState, Steps, VerifyOptions,
};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind};

struct ExactnessFixture {
    scenario: Scenario,
    source: Client,
    destination: Client,
}

impl ExactnessFixture {
    /// Creates a database at the source and starts a project of the same name for it.
    async fn launch(
        &mut self,
        name: &str,
        setup: &[&str],
        change: impl FnOnce(&mut ProjectSpec),
    ) -> ProjectClient {
        let database = [format!("CREATE DATABASE {name}"), format!("USE {name}")];
        self.source.run_all(&database).await.unwrap();
        self.source.run_all(setup).await.unwrap();
        let project = ProjectClient {
            name: name.to_owned(),
        };
        let mut spec = project.spec(&[name]);
        spec.verify = Some(VerifyOptions {
            recheck_rounds: 2,
            ..Default::default()
        });
        change(&mut spec);
        self.scenario.launch(spec).await.unwrap();
        project
    }

    async fn verified(&self, project: &ProjectClient) {
        let done = project.wait_step(
            &self.scenario.node,
            StepKind::FullVerifier,
            &[StepState::Finished],
        );
        let result = done.await.unwrap().verification.unwrap();
        assert!(
            result.consistent,
            "{:?}",
            project.verified_tables(&self.scenario.node).await
        );
    }

    async fn is_consistent(&self, project: &ProjectClient) -> bool {
        project.wait_caught_up(&self.scenario.node).await.unwrap();
        project.verify(&self.scenario.node).await.unwrap().consistent
    }

    async fn assert_same_answer(&mut self, query: &str) {
        let wanted = self.source.query_strings(query).await.unwrap();
        assert!(!wanted.is_empty());
        assert_eq!(
            self.destination.query_strings(query).await.unwrap(),
            wanted,
            "{query}"
        );
    }
}

const DOCUMENT: &str = "JSON_OBJECT('padded', 7.50, 'short', 7.25, 'long', 98765432109876543.21, 'real', 7.25e0, \
    'list', JSON_ARRAY(0.9999999999999999e0, 18446744073709551615, NULL, 'it''s', DATE'2031-05-06', '2031-05-06'), \
    'at', TIMESTAMP'2031-05-06 07:08:09.5', 'span', TIME'100:00:01', 'bytes', CAST('ab' AS BINARY))";

async fn json_keeps_digits_and_types(bed: &mut ExactnessFixture) {
    let insert = |table: &str, id: u32| format!("INSERT INTO {table} (id, j) VALUES ({id}, {DOCUMENT})");
    let setup = [
        "CREATE TABLE keyed (id INT PRIMARY KEY, j JSON, at TIMESTAMP NOT NULL DEFAULT '2020-01-01' ON UPDATE CURRENT_TIMESTAMP)",
        "CREATE TABLE keyless (id INT, j JSON)",
        &insert("keyed", 1),
        "INSERT INTO keyed (id, j) VALUES (3, '{\"short\": 7.25, \"at\": \"2031-05-06 07:08:09.500000\"}')",
        &insert("keyless", 1),
    ];
    let project = bed.launch("documents", &setup, |_| {}).await;
    bed.verified(&project).await;
    let changes = [
        &insert("keyed", 2),
        &insert("keyless", 2),
        "UPDATE keyless SET id = 4 WHERE id = 1",
    ];
    bed.source.run_all(&changes).await.unwrap();
    assert!(bed.is_consistent(&project).await);
    let paths = [
        "padded", "short", "long", "real", "list[0]", "list[4]", "list[5]", "at", "span", "bytes",
    ];
    let types = paths
        .map(|path| format!("IFNULL(JSON_TYPE(j->'$.{path}'), '')"))
        .join(", ");
    let query =
        |table: &str| format!("SELECT id, CAST(j AS CHAR), {types} FROM documents.{table} ORDER BY id");
    bed.assert_same_answer(&query("keyed")).await;
    bed.assert_same_answer(&query("keyless")).await;

    // Lost digits are a difference, and its correction brings them back without making another one.
    let lose = "UPDATE documents.keyed SET j = JSON_SET(j, '$.padded', 7.5e0), at = at WHERE id = 1";
    bed.destination.query_drop(lose).await.unwrap();
    assert!(!bed.is_consistent(&project).await);
    let differences = project.differences(&bed.scenario.node, false).await.unwrap();
    assert_eq!(differences.len(), 1);
    let script = project.correction_sql(&bed.scenario.node).unwrap();
    let statements: Vec<&str> = script.lines().collect();
    bed.destination.run_all(&statements).await.unwrap();
    assert!(bed.is_consistent(&project).await);
    bed.assert_same_answer(&query("keyed")).await;
}

async fn colliding_keys_stop_and_replace_nothing(bed: &mut ExactnessFixture) {
    const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9), UNIQUE KEY by_name (name))";
    let names_them = |message: &str| {
        let named = ["`by_name`", "utf8mb4_0900_ai_ci", "utf8mb4_general_ci"];
        assert!(named.iter().all(|words| message.contains(words)), "{message}");
    };
    let setup = [TABLE, "INSERT INTO t VALUES (1, '🐈'), (2, '🐕')"];
    let project = bed.launch("copied", &setup, |_| {}).await;
    let (code, message) = project.wait_failed(&bed.scenario.node).await.unwrap();
    assert_eq!(code, "OMS-IMPORT-0005", "{message}");
    names_them(&message);
    let keep_apart = "ALTER TABLE copied.t MODIFY name VARCHAR(9) COLLATE utf8mb4_bin";
    bed.destination.query_drop(keep_apart).await.unwrap();
    project.resume(&bed.scenario.node).await.unwrap().unwrap();
    bed.verified(&project).await;

    // A table of which only some kinds of change move is always written as the log is replayed over a copy.
    for (name, delete, wanted) in [
        ("in_order", true, "OMS-APPLY-0002"),
        ("replayed", false, "OMS-IMPORT-0005"),
    ] {
        let setup = [TABLE, "INSERT INTO t VALUES (1, 'a'), (2, 'Bé')"];
        let choose = |spec: &mut ProjectSpec| {
            let dml = DmlSelection {
                insert: true,
                update: true,
                delete,
            };
            spec.verify = None;
            spec.steps = Some(Steps {
                schema: delete,
                full: true,
                incremental: true,
                verification: false,
            });
            spec.incremental = Some(IncrementalOptions {
                dml: Some(dml),
                ..Default::default()
            });
        };
        // omsnode would create an archive's key as a plain index.
        if !delete {
            let existing = [
                format!("CREATE DATABASE {name} COLLATE utf8mb4_general_ci"),
                TABLE.replace("TABLE t", &format!("TABLE {name}.t")),
            ];
            bed.destination.run_all(&existing).await.unwrap();
        }
        let project = bed.launch(name, &setup, choose).await;
        let copied = project.wait_step(&bed.scenario.node, StepKind::FullTransfer, &[StepState::Finished]);
        copied.await.unwrap();
        bed.source
            .query_drop("UPDATE t SET name = 'be' WHERE id = 2")
            .await
            .unwrap();
        project.wait_caught_up(&bed.scenario.node).await.unwrap();
        bed.source
            .query_drop("INSERT INTO t VALUES (3, 'a ')")
            .await
            .unwrap();
        let (code, message) = project.wait_failed(&bed.scenario.node).await.unwrap();
        assert_eq!(code, wanted, "{message}");
        names_them(&message);
        bed.assert_same_answer(&format!("SELECT * FROM {name}.t WHERE id < 3 ORDER BY id"))
            .await;
    }
}

async fn tables_and_definitions_are_compared(bed: &mut ExactnessFixture) {
    let setup = [
        "CREATE TABLE same (id INT PRIMARY KEY, s VARCHAR(5) NOT NULL DEFAULT '', d DECIMAL(5,2) DEFAULT 1, e ENUM('?', 'y'))",
        "INSERT INTO same (id, e) VALUES (1, '?')",
        "CREATE TABLE unkeyed (id INT PRIMARY KEY, n INT, UNIQUE KEY by_n (n))",
        "CREATE TABLE defaulted (id INT PRIMARY KEY, n INT DEFAULT 1)",
        "CREATE TABLE widened (id INT PRIMARY KEY, v VARCHAR(5))",
        "CREATE TABLE computed (id INT PRIMARY KEY, g INT AS (id + 1) STORED)",
        "INSERT INTO computed (id) VALUES (1)",
        "CREATE TABLE labelled (id INT PRIMARY KEY, s SET('x', '🐈'))",
        "INSERT INTO labelled VALUES (1, 3)",
        "CREATE TABLE excluded (id INT PRIMARY KEY)",
    ];
    let exclude = |spec: &mut ProjectSpec| spec.databases[0].exclude.push("excluded".to_owned());
    let project = bed.launch("defined", &setup, exclude).await;
    bed.verified(&project).await;
    let later = [
        "CREATE TABLE later (id INT PRIMARY KEY)",
        "CREATE TABLE _same_gho (id INT PRIMARY KEY)",
    ];
    bed.source.run_all(&later).await.unwrap();
    let tampered = [
        "USE defined",
        "ALTER TABLE unkeyed DROP INDEX by_n",
        "ALTER TABLE defaulted ALTER n SET DEFAULT 2",
        "ALTER TABLE widened MODIFY v VARCHAR(9)",
        "DROP TABLE computed, labelled",
        "CREATE TABLE computed (id INT PRIMARY KEY, g INT AS (id + 2) STORED)",
        "INSERT INTO computed (id) VALUES (1)",
        "CREATE TABLE labelled (id INT PRIMARY KEY, s SET('x', '?'))",
        "INSERT INTO labelled VALUES (1, 3)",
    ];
    bed.destination.run_all(&tampered).await.unwrap();
    assert!(!bed.is_consistent(&project).await);
    let tables = project.verified_tables(&bed.scenario.node).await.unwrap();
    let mut found: Vec<(&str, &str)> = Vec::new();
    for table in &tables {
        found.push((&table.table, table.error.as_ref().map_or("", |e| &e.code)));
        assert!(table.table != "computed" || table.mismatched == 1, "{table:?}");
    }
    found.retain(|(table, _)| *table != "computed");
    found.sort_unstable();
    let wanted = [
        ("_same_gho", "OMS-VERIFY-0006"),
        ("defaulted", "OMS-VERIFY-0007"),
        ("labelled", "OMS-VERIFY-0007"),
        ("later", "OMS-VERIFY-0006"),
        ("same", ""),
        ("unkeyed", "OMS-VERIFY-0007"),
        ("widened", ""),
    ];
    assert_eq!(found, wanted, "{tables:?}");
    let steps = project.get(&bed.scenario.node).await.unwrap().steps;
    assert!(steps.iter().any(|s| s.summary.contains("`widened`")), "{steps:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_in_silence_from_mysql_to_oceanbase() {
    let scenario = Scenario::start(ServerKind::Mysql97, ServerKind::SeekDb)
        .await
        .unwrap();
    let mut bed = ExactnessFixture {
        source: scenario.source.client().await.unwrap(),
        destination: scenario.destination.client().await.unwrap(),
        scenario,
    };
    Box::pin(json_keeps_digits_and_types(&mut bed)).await;
    Box::pin(colliding_keys_stop_and_replace_nothing(&mut bed)).await;
    Box::pin(tables_and_definitions_are_compared(&mut bed)).await;
}
