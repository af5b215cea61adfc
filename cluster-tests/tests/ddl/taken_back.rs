//! OceanBase shows a key that it is still building, and may take it back when the statement's client is gone. The next owner
//! must not take it for done. An open transaction at the destination keeps the server at that work.

use std::time::Duration;

use oms_proto::v1::{
    DdlState, DdlSynchronization, FullOptions, IncrementalOptions, ListDdlRequest, ProjectSpec,
    SchemaOptions, StepKind, StepState, Steps,
};
use oms_testbed::{Client, Scenario, ServerKind};

use crate::wording::AWAITS_DDL;

const TASKS: &str = "SELECT COUNT(*) FROM oceanbase.__all_ddl_task_status";
const STATEMENTS: &str = "SELECT COUNT(*) FROM information_schema.processlist \
    WHERE state = 'ACTIVE' AND id <> CONNECTION_ID() AND (info LIKE '%ALTER TABLE%' OR info LIKE '%CREATE INDEX%')";

struct KeyBuildFixture {
    scenario: Scenario,
    source: Client,
    watcher: Client,
    holder: Client,
}

impl KeyBuildFixture {
    async fn launch(choose: impl FnOnce(&mut ProjectSpec)) -> Self {
        let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
            .await
            .unwrap();
        let mut source = scenario.source.client().await.unwrap();
        let prepare = [
            "CREATE DATABASE d CHARACTER SET utf8mb4",
            "CREATE TABLE d.t (id INT PRIMARY KEY, n INT, v VARCHAR(20), KEY by_n (n))",
            "INSERT INTO d.t SELECT seq, seq, seq FROM d.seq_1_to_1000",
        ];
        source.run_all(&prepare).await.unwrap();
        let mut spec = scenario.spec(&["d"]);
        spec.steps = Some(Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: false,
        });
        choose(&mut spec);
        scenario.launch(spec).await.unwrap();
        Self {
            watcher: scenario.destination.client().await.unwrap(),
            holder: scenario.destination.client().await.unwrap(),
            scenario,
            source,
        }
    }

    async fn following() -> Self {
        let bed = Self::launch(|spec| {
            spec.incremental = Some(IncrementalOptions {
                ddl: DdlSynchronization::Follow as i32,
                ..Default::default()
            });
        })
        .await;
        bed.caught_up().await;
        bed
    }

    async fn caught_up(&self) {
        let Scenario { project, node, .. } = &self.scenario;
        let monitoring = project.wait_step(node, StepKind::IncrTransfer, &[StepState::Monitoring]);
        monitoring.await.unwrap();
        project.wait_caught_up(node).await.unwrap();
    }

    async fn hold(&mut self) {
        let hold = ["BEGIN", "INSERT INTO d.t VALUES (0, 0, 'held')"];
        self.holder.run_all(&hold).await.unwrap();
    }

    /// Kills the node when the server has a task, and ends the transaction when the next owner has made up its mind: it waits,
    /// executes the statement again, or says `done`.
    async fn interrupt(&mut self, done: impl AsyncFn(&Scenario) -> bool) {
        let Self {
            scenario, watcher, ..
        } = self;
        // Not while the server still makes the new definition known: that may jam it (`OMS-DST-0013`).
        let waiting = format!("{STATEMENTS} AND time >= 3");
        until("a statement that waits for its task", async || {
            watcher.query_count(&waiting).await.unwrap() > 0 && watcher.query_count(TASKS).await.unwrap() > 0
        })
        .await;
        let waits = |scenario: &Scenario| scenario.node.log().matches(AWAITS_DDL).count();
        let waited = waits(scenario);
        scenario.node.kill().unwrap();
        until("the end of the session", async || {
            watcher.query_count(STATEMENTS).await.unwrap() == 0
        })
        .await;
        scenario.node.restart().await.unwrap();
        until("the next owner", async || {
            waits(scenario) > waited
                || watcher.query_count(STATEMENTS).await.unwrap() > 0
                || done(scenario).await
        })
        .await;
        self.holder.query_drop("ROLLBACK").await.unwrap();
    }

    async fn assert_keeps(&mut self, part: &str) {
        self.caught_up().await;
        let watcher = &mut self.watcher;
        until("no task", async || watcher.query_count(TASKS).await.unwrap() == 0).await;
        let shown = watcher.query_strings("SHOW CREATE TABLE d.t").await.unwrap();
        assert!(shown[0][1].contains(part), "{part}: {shown:?}");
    }
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(120), waiting).await;
    assert!(waited.is_ok(), "waited in vain for {what}");
}

async fn no_statement_runs(scenario: &Scenario) -> bool {
    let request = ListDdlRequest {
        project: scenario.project.name.clone(),
        ..Default::default()
    };
    let mut projects = scenario.node.projects().await.unwrap();
    let listed = projects.list_ddl(request).await.unwrap().into_inner().statements;
    listed.iter().all(|s| s.state() != DdlState::Running)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_is_followed() {
    let mut bed = KeyBuildFixture::following().await;
    for (change, part) in [
        ("ADD UNIQUE KEY once (v)", "UNIQUE KEY `once`"),
        ("MODIFY v VARCHAR(20) NOT NULL", "`v` varchar(20) NOT NULL"),
    ] {
        bed.hold().await;
        let alter = format!("ALTER TABLE d.t {change}");
        bed.source.query_drop(&alter).await.unwrap();
        bed.interrupt(no_statement_runs).await;
        bed.assert_keeps(part).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_behind_the_rows_long() {
    let mut bed = KeyBuildFixture::launch(|spec| {
        spec.schema = Some(SchemaOptions {
            postpone_indexes: true,
            ..Default::default()
        });
        // Time to begin the transaction.
        spec.full = Some(FullOptions {
            max_rows_per_second: 100,
            ..Default::default()
        });
    })
    .await;
    let Scenario { project, node, .. } = &bed.scenario;
    let importing = project.wait_step(node, StepKind::FullTransfer, &[StepState::Running]);
    importing.await.unwrap();
    bed.hold().await;
    bed.interrupt(async |scenario: &Scenario| {
        let steps = scenario.project.get(&scenario.node).await.unwrap().steps;
        let mut indexes = steps.iter().filter(|step| step.kind() == StepKind::IndexTransfer);
        indexes.any(|step| step.state() == StepState::Finished)
    })
    .await;
    bed.assert_keeps("KEY `by_n`").await;
}
