//! Provokes each common stop, and takes every action that is offered for it: each in a project of its own.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use oms_proto::{
    error_of,
    v1::{
        CreateProjectRequest, Project, ProjectAction, ProjectState, StepState, SwitchoverState,
        TakeActionRequest,
    },
};
use oms_testbed::{OmsNode, ProjectClient, Scenario, Server, ServerKind};

use super::stop_advice::purge;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9))";
const ADD_COLUMN: &str = "ALTER TABLE t ADD n INT";
const ROW_3: &str = "INSERT INTO t (id, v) VALUES (3, 'c')";

/// The kind of an action, what its consequence asks the user to run at the destination first, and the rows there afterwards.
type ActionOutcome = (&'static str, &'static [&'static str], &'static str);

/// A stop of a project whose source has `t` with the rows `1a,2b`, and the empty table `marker`.
#[derive(Clone, Copy)]
struct StopScenario {
    name: &'static str,
    settings: &'static str,
    /// Run at the destination before the start. The project then stops before its first verification.
    existing: &'static [&'static str],
    destination: &'static [&'static str],
    source: &'static [&'static str],
    /// With `$PROJECT`.
    command: &'static str,
    /// The table whose rows are checked.
    table: &'static str,
    /// All actions, in the order in which they are offered.
    outcomes: &'static [ActionOutcome],
}

const PLAIN: StopScenario = StopScenario {
    name: "",
    settings: "",
    existing: &[],
    destination: &[],
    source: &[],
    command: "",
    table: "t",
    outcomes: &[],
};

const PURGED: StopScenario = StopScenario {
    name: "purged",
    source: &[ROW_3],
    outcomes: &[("recopy-all", &[], "1a,2b,3c"), ("restart-capture", &[], "1a,2b")],
    ..PLAIN
};

const STOPS: &[StopScenario] = &[
    StopScenario {
        name: "missing",
        destination: &["DELETE FROM t WHERE id = 1"],
        source: &["UPDATE t SET v = 'x'"],
        outcomes: &[
            ("repair-table", &[], "1x,2x"),
            ("safe-mode", &[], "1x,2x"),
            ("skip-transaction", &[], "2b"),
            ("resume", &["INSERT INTO t VALUES (1, 'a')"], "1x,2x"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "parked",
        settings: "incremental.on_table_error=park",
        destination: &["DELETE FROM t WHERE id = 1"],
        source: &["UPDATE t SET v = 'x'"],
        outcomes: &[
            ("repair-table", &[], "1x,2x"),
            ("recopy-table", &[], "1x,2x"),
            ("remove-table", &[], "2b"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "duplicate",
        destination: &["INSERT INTO t VALUES (3, 'f')"],
        source: &["INSERT INTO t VALUES (3, 'c'), (4, 'd')"],
        outcomes: &[
            ("repair-table", &[], "1a,2b,3c,4d"),
            ("safe-mode", &[], "1a,2b,3c,4d"),
            ("skip-transaction", &[], "1a,2b,3f"),
            ("resume", &["DELETE FROM t WHERE id = 3"], "1a,2b,3c,4d"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "unfit",
        destination: &["ALTER TABLE t MODIFY v VARCHAR(1)"],
        source: &["INSERT INTO t VALUES (3, 'long')"],
        outcomes: &[
            ("resume", &["ALTER TABLE t MODIFY v VARCHAR(9)"], "1a,2b,3long"),
            ("rebuild-table", &[], "1a,2b,3long"),
            ("remove-table", &[], "1a,2b"),
            ("skip-transaction", &[], "1a,2b"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "altered",
        source: &[ADD_COLUMN, ROW_3],
        outcomes: &[
            ("ddl-applied", &[ADD_COLUMN], "1a,2b,3c"),
            ("follow-ddl", &[], "1a,2b,3c"),
            ("rebuild-table", &[], "1a,2b,3c"),
            ("remove-table", &[], "1a,2b"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "waiting",
        settings: "incremental.ddl=follow incremental.rebuild=ask",
        source: &[
            "ALTER TABLE t ADD n DATE DEFAULT (IF(RAND() < 0, CURDATE(), NULL))",
            ROW_3,
        ],
        outcomes: &[
            ("rebuild-table", &[], "1a,2b,3c"),
            ("recopy-table", &["ALTER TABLE t ADD n DATE"], "1a,2b,3c"),
            ("skip-ddl", &[], "1a,2b,3c"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "dropped",
        source: &["DROP TABLE t"],
        outcomes: &[("remove-table", &[], "1a,2b"), ("follow-ddl", &[], "no table")],
        ..PLAIN
    },
    StopScenario {
        name: "filled",
        existing: &[TABLE, "INSERT INTO t VALUES (1, 'f'), (9, 'f')"],
        outcomes: &[
            ("keep-rows", &[], "1a,2b,9f"),
            ("replace-rows", &[], "1a,2b"),
            ("release", &[], "1f,9f"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "precheck",
        existing: &[
            TABLE,
            "CREATE TRIGGER noted BEFORE INSERT ON t FOR EACH ROW SET @n = 1",
        ],
        outcomes: &[
            ("resume", &["DROP TRIGGER noted"], "1a,2b"),
            ("skip-precheck", &[], "1a,2b"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "object",
        existing: &["CREATE TABLE t (id INT PRIMARY KEY, v INT)"],
        outcomes: &[
            ("retry-object", &["DROP TABLE t"], "1a,2b"),
            ("skip-object", &["DROP TABLE t", TABLE], "1a,2b"),
            ("remove-object", &["INSERT INTO t VALUES (9, 9)"], "99"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "different",
        destination: &["UPDATE t SET v = 'f' WHERE id = 1"],
        command: r#"omsnode project verify "$PROJECT""#,
        outcomes: &[
            ("repair-table", &[], "1a,2b"),
            ("verify", &["UPDATE t SET v = 'a' WHERE id = 1"], "1a,2b"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "switching",
        source: &[ROW_3],
        command: r#"omsnode project switchover start "$PROJECT" --without-way-back test --max-lag 120"#,
        outcomes: &[
            ("confirm-writes-stopped", &[], "1a,2b,3c"),
            ("cancel-switchover", &[], "1a,2b,3c"),
        ],
        ..PLAIN
    },
    StopScenario {
        name: "created",
        source: &[
            "CREATE TABLE `it's $new` LIKE t",
            "INSERT INTO `it's $new` VALUES (5, 'n')",
        ],
        table: "it's $new",
        outcomes: &[("add-table", &[], "5n")],
        ..PLAIN
    },
];

/// One action of a stop, with its own database and project.
#[derive(Clone, Copy)]
struct ActionCase {
    stop: StopScenario,
    index: usize,
}

fn cases(stops: &[StopScenario]) -> Vec<ActionCase> {
    let of = |stop: &StopScenario| {
        let stop = *stop;
        (0..stop.outcomes.len()).map(move |index| ActionCase { stop, index })
    };
    stops.iter().flat_map(of).collect()
}

fn actions(project: &Project) -> Vec<ProjectAction> {
    project.health.clone().unwrap_or_default().actions
}

fn is_equal(project: &Project) -> bool {
    project
        .verification
        .as_ref()
        .is_some_and(|result| result.consistent)
}

impl ActionCase {
    fn database(&self) -> String {
        format!("{}_{}", self.stop.name, self.index)
    }

    /// A name that a shell must get in quotes.
    fn project(&self) -> String {
        format!("{} ({})", self.stop.name, self.index)
    }

    async fn sql(&self, server: &Server, statements: &[&str]) {
        let mut client = server.client().await.unwrap();
        client
            .query_drop(&format!("USE {}", self.database()))
            .await
            .unwrap();
        client.run_all(statements).await.unwrap();
    }

    async fn shell(&self, scenario: &Scenario, script: &str) {
        let mut command = Command::new("sh");
        command
            .arg("-ec")
            .arg(format!("omsnode() {{ \"$BINARY\" --yes \"$@\"; }}\n{script}"))
            .env("BINARY", OmsNode::binary().unwrap())
            .env("OMSNODE_SERVER", scenario.node.advertised())
            .env("PROJECT", self.project());
        let running = tokio::task::spawn_blocking(move || command.output());
        let output = running.await.unwrap().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {script}: {errors}", self.project());
    }

    async fn until(&self, scenario: &Scenario, what: &str, is_reached: impl Fn(&Project) -> bool) -> Project {
        let (client, began) = (ProjectClient { name: self.project() }, Instant::now());
        loop {
            let project = Box::pin(client.get(&scenario.node)).await.unwrap();
            if is_reached(&project) {
                return project;
            }
            assert!(
                began.elapsed() < Duration::from_secs(180),
                "no {what}: {project:#?}"
            );
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
    }

    /// Waits until the destination's table has these rows.
    async fn expect_rows(&self, scenario: &Scenario, table: &str, expected: &str) {
        let query = format!(
            "SELECT GROUP_CONCAT(id, v ORDER BY id) FROM {}.`{table}`",
            self.database()
        );
        let (mut client, began) = (scenario.destination.client().await.unwrap(), Instant::now());
        loop {
            let rows = match client.query_one(&query).await {
                Ok(rows) => rows.unwrap_or_default(),
                Err(_) => "no table".to_owned(),
            };
            if rows == expected {
                return;
            }
            if began.elapsed() > Duration::from_secs(180) {
                let project = Box::pin(self.until(scenario, "project", |_| true)).await;
                panic!("{table} has {rows}, not {expected}: {project:#?}");
            }
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
    }

    async fn launch(&self, scenario: &Scenario) {
        let (stop, database) = (self.stop, self.database());
        let create = format!("CREATE DATABASE {database}");
        super::stop_advice::sql(&scenario.source, &[create.as_str()]).await;
        let tables = [
            TABLE,
            "CREATE TABLE marker LIKE t",
            "INSERT INTO t VALUES (1, 'a'), (2, 'b')",
        ];
        self.sql(&scenario.source, &tables).await;
        if !stop.existing.is_empty() {
            super::stop_advice::sql(&scenario.destination, &[create.as_str()]).await;
            self.sql(&scenario.destination, stop.existing).await;
        }
        let mut spec = scenario.spec(&[database.as_str()]);
        spec.name = self.project();
        let mut projects = scenario.node.projects().await.unwrap();
        let request = CreateProjectRequest { spec: Some(spec) };
        Box::pin(projects.create_project(request)).await.unwrap();
        if !stop.settings.is_empty() {
            let set = format!(r#"omsnode project set "$PROJECT" {}"#, stop.settings);
            self.shell(scenario, &set).await;
        }
        self.shell(scenario, r#"omsnode project start "$PROJECT""#).await;
        if stop.existing.is_empty() {
            Box::pin(self.until(scenario, "verification", is_equal)).await;
        }
    }

    async fn provoke(&self, scenario: &Scenario) {
        self.sql(&scenario.destination, self.stop.destination).await;
        self.sql(&scenario.source, self.stop.source).await;
        self.shell(scenario, self.stop.command).await;
    }

    /// Takes the action by its commands or by the API, in turns.
    async fn take(&self, scenario: &Scenario, action: &ProjectAction) {
        if (self.stop.name.len() + self.index) & 1 == 1 {
            return self.shell(scenario, &action.commands.join("\n")).await;
        }
        let parsed: Vec<String> = action
            .commands
            .iter()
            .map(|command| format!("{command} --help"))
            .collect();
        self.shell(scenario, &parsed.join("\n")).await;
        let mut projects = scenario.node.projects().await.unwrap();
        let request = |id: &str, accept_data_loss: bool| TakeActionRequest {
            project: action.project.clone(),
            action: id.to_owned(),
            accept_data_loss,
        };
        let other = projects
            .take_action(request("skip-transaction:99999", true))
            .await;
        assert_eq!(error_of(&other.unwrap_err()).code, "OMS-API-0020");
        if action.destroys_data {
            let unaccepted = projects.take_action(request(&action.id, false)).await;
            assert_eq!(error_of(&unaccepted.unwrap_err()).code, "OMS-API-0021");
        }
        projects
            .take_action(request(&action.id, action.destroys_data))
            .await
            .unwrap();
    }

    async fn resolve(&self, scenario: &Scenario) {
        let kinds: Vec<&str> = self.stop.outcomes.iter().map(|outcome| outcome.0).collect();
        let offers_all = |project: &Project| {
            let offered = actions(project);
            let found = offered.iter().filter_map(|action| action.id.split(':').next());
            found.eq(kinds.iter().copied())
        };
        let stopped = Box::pin(self.until(scenario, &kinds.join(", "), offers_all)).await;
        let action = actions(&stopped).swap_remove(self.index);
        for text in [&action.label, &action.consequence] {
            let text = text.as_ref().unwrap();
            assert!(!text.en.is_empty() && !text.zh.is_ascii(), "{action:?}");
        }
        let (kind, by_hand, rows) = self.stop.outcomes[self.index];
        if !by_hand.is_empty() {
            self.sql(&scenario.destination, by_hand).await;
        }
        Box::pin(self.take(scenario, &action)).await;

        if kind == "restart-capture" {
            // A change before capture has begun would be left out, too.
            let streams =
                |project: &Project| project.steps.iter().any(|s| s.state() == StepState::Monitoring);
            Box::pin(self.until(scenario, "capture", streams)).await;
        }
        let goes_on = !matches!(kind, "release" | "confirm-writes-stopped");
        if goes_on {
            self.sql(&scenario.source, &["INSERT INTO marker VALUES (1, 'm')"])
                .await;
            Box::pin(self.expect_rows(scenario, "marker", "1m")).await;
        }
        let switchover = |project: &Project| project.switchovers.last().map(|last| last.state());
        let has_ended = |project: &Project| match kind {
            "release" => project.state() == ProjectState::Released,
            "confirm-writes-stopped" => switchover(project) == Some(SwitchoverState::Done),
            "cancel-switchover" => switchover(project) == Some(SwitchoverState::Canceled),
            "verify" => is_equal(project),
            _ => project.state() == ProjectState::Running && project.table_states.is_empty(),
        };
        Box::pin(self.until(scenario, kind, has_ended)).await;
        Box::pin(self.expect_rows(scenario, self.stop.table, rows)).await;
        // An idle project takes processor time from the others.
        if goes_on {
            let end = "omsnode project pause \"$PROJECT\"\nomsnode project release \"$PROJECT\" --watch";
            self.shell(scenario, end).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_offered_action_does_what_it_says_long() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();

    // A purge would stop every project, so these come first.
    let purged = cases(&[PURGED]);
    futures::future::join_all(purged.iter().map(|case| case.launch(&scenario))).await;
    scenario.node.kill().unwrap();
    for case in &purged {
        case.sql(&scenario.source, case.stop.source).await;
    }
    purge(&scenario.source).await;
    scenario.node.restart().await.unwrap();
    futures::future::join_all(purged.iter().map(|case| case.resolve(&scenario))).await;

    let scenario = &scenario;
    let all = futures::stream::iter(cases(STOPS)).for_each_concurrent(12, |case| async move {
        Box::pin(case.launch(scenario)).await;
        if case.stop.existing.is_empty() {
            Box::pin(case.provoke(scenario)).await;
        }
        Box::pin(case.resolve(scenario)).await;
    });
    all.await;
}
