//! After a switchover, and after switching back, applications find counters, programs and accounts as they left them.

use oms_proto::v1::{
    HealthState, PrecheckStatus, ProjectRequest, ProjectSpec, StepKind, StepState, SwitchStepKind,
    SwitchStepState, Switchover, SwitchoverState,
};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions};

use crate::{ddl::table_states::until, wording::RUN_THERE};

/// Both servers with a log, and with the administrator's sessions.
struct ProgramsFixture {
    scenario: Scenario,
    old: Client,
    new: Client,
}

impl ProgramsFixture {
    async fn start(source: ServerKind, destination: ServerKind) -> Self {
        let logged = || ServerOptions::source().gtid(true);
        let scenario = Scenario::start_with(source, logged(), destination, logged())
            .await
            .unwrap();
        let old = scenario.source.client().await.unwrap();
        let mut new = scenario.destination.client().await.unwrap();
        new.query_drop("GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%' WITH GRANT OPTION")
            .await
            .unwrap();
        Self { scenario, old, new }
    }

    /// Runs a project for one database until it is verified.
    async fn launch(&self, name: &str, database: &str, change: impl FnOnce(&mut ProjectSpec)) {
        let mut spec = project(name).spec(&[database]);
        change(&mut spec);
        self.scenario.launch(spec).await.unwrap();
        let (project, node) = (project(name), &self.scenario.node);
        project
            .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
            .await
            .unwrap();
    }

    /// Gives a command, confirms the stop of writes if that is asked for, and waits until the switchover ends, fails or has items.
    async fn switch(&self, verb: &str, name: &str, options: &[&str]) -> Switchover {
        let node = &self.scenario.node;
        node.client(&[&["project", "switchover", verb, name], options].concat())
            .unwrap();
        let waits = |s: &oms_proto::v1::SwitchStep| {
            matches!(s.state(), SwitchStepState::NeedsUser | SwitchStepState::Failed)
        };
        let rests = |s: &Switchover| {
            matches!(s.state(), SwitchoverState::Done | SwitchoverState::Canceled)
                || (s.state() == SwitchoverState::Running && s.steps.iter().any(waits))
        };
        let project = project(name);
        loop {
            let found = project.wait(node, "the switchover", |p| {
                p.switchovers.last().is_some_and(rests)
            });
            let switchover = found.await.unwrap().switchovers.pop().unwrap();
            let asks = switchover
                .steps
                .iter()
                .find(|s| s.state() == SwitchStepState::NeedsUser);
            if asks.is_none_or(|s| s.kind() != SwitchStepKind::WritesStopped) {
                return switchover;
            }
            if switchover.awaits_items {
                let mut open = switchover.items.iter().filter(|i| i.needs_user() && !i.deferred);
                // The first is deferred by its offered action, the others by the command.
                if let Some(item) = open.next() {
                    let request = oms_proto::v1::TakeActionRequest {
                        project: name.to_owned(),
                        action: format!("defer-item:{}", item.name),
                        accept_data_loss: false,
                    };
                    let mut projects = node.projects().await.unwrap();
                    Box::pin(projects.take_action(request)).await.unwrap();
                }
                for item in open {
                    node.client(&["project", "switchover", "defer", name, &item.name])
                        .unwrap();
                }
                continue;
            }
            node.client(&["project", "switchover", "confirm", name, "writes-stopped"])
                .unwrap();
        }
    }

    async fn caught_up(&self, name: &str) {
        project(name).wait_caught_up(&self.scenario.node).await.unwrap();
    }
}

fn project(name: &str) -> ProjectClient {
    ProjectClient {
        name: name.to_owned(),
    }
}

fn assert_done(switchover: &Switchover) {
    assert_eq!(switchover.state(), SwitchoverState::Done, "{switchover:#?}");
}

/// The rows of a query, with `,` between values and `;` between rows.
async fn answer(client: &mut Client, query: &str) -> String {
    let rows = client.query_strings(query).await.unwrap();
    rows.iter().map(|row| row.join(",")).collect::<Vec<_>>().join(";")
}

/// Gives three numbers to rows that never exist.
const SPEND: [&str; 3] = ["BEGIN", "INSERT INTO Album (n) VALUES (0), (0), (0)", "ROLLBACK"];
const EVENT: &str = "SELECT status FROM information_schema.events WHERE event_name = 'tidy'";

#[tokio::test(flavor = "multi_thread")]
async fn counters_and_programs_go_to_oceanbase_and_back_under_names_with_capitals_long() {
    let mut ends = ProgramsFixture::start(ServerKind::MariaDb, ServerKind::SeekDb).await;
    let setup = [
        "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'",
        "CREATE DATABASE Shop",
        "USE Shop",
        "CREATE TABLE Album (id INT PRIMARY KEY AUTO_INCREMENT, n INT)",
        "CREATE TABLE Log (id INT PRIMARY KEY)",
        "CREATE TRIGGER a_second BEFORE INSERT ON Album FOR EACH ROW SET NEW.n = NEW.n + 1",
        "CREATE TRIGGER z_first BEFORE INSERT ON Album FOR EACH ROW PRECEDES a_second SET NEW.n = NEW.n * 10",
        "CREATE TRIGGER noted AFTER INSERT ON Album FOR EACH ROW BEGIN INSERT INTO Shop.Log VALUES (NEW.id); END",
        "CREATE PROCEDURE put(k INT) INSERT INTO Shop.Album (n) VALUES (k)",
        "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DO DELETE FROM Log",
        "SET sql_mode = 'PIPES_AS_CONCAT'",
        "CREATE FUNCTION greet(s TEXT) RETURNS TEXT DETERMINISTIC RETURN s || '😀'",
        "CREATE USER app IDENTIFIED BY 'secret'",
        "GRANT SELECT ON Shop.Album TO app",
        "CALL put(1)",
    ];
    ends.old.run_all(&setup).await.unwrap();
    ends.launch("shop", "Shop", |spec| {
        spec.databases[0].rename_to = "Store".to_owned()
    })
    .await;
    ends.old.run_all(&SPEND).await.unwrap();

    let switchover = ends
        .switch("start", "shop", &["--set-read-only", "--move-accounts"])
        .await;
    let open: Vec<_> = switchover
        .items
        .iter()
        .filter(|i| i.completed_at_ms == 0)
        .collect();
    assert!(
        matches!(open[..], [event] if event.name == "event/Shop.tidy" && event.statement.contains("DELETE FROM")),
        "{switchover:#?}"
    );
    assert_eq!(answer(&mut ends.old, EVENT).await, "DISABLED");
    let node = &ends.scenario.node;
    let health = project("shop").get(node).await.unwrap().health.unwrap();
    assert_eq!(health.state(), HealthState::NeedsYou, "{health:?}");
    assert!(
        health.writes_stopped_at_ms > 0 && health.writes_stopped_at_ms == switchover.writes_stopped_at_ms
    );
    until("the alert", async || {
        node.client(&["alert", "list"])
            .unwrap()
            .contains("oms_writes_stopped")
    })
    .await;
    let switchover = ends.switch("complete", "shop", &["event/Shop.tidy"]).await;
    assert_done(&switchover);
    assert_eq!(
        switchover.accounts[0].grants,
        ["GRANT SELECT ON `store`.`album` TO 'app'@'%'"]
    );
    let hash = answer(&mut ends.old, "SELECT SUBSTRING(PASSWORD('secret'), 2)").await;
    assert!(
        !format!("{switchover:?}{}", ends.scenario.node.log())
            .to_uppercase()
            .contains(&hash)
    );

    ends.new.run_all(&["USE Store", "CALL put(2)"]).await.unwrap();
    assert_eq!(answer(&mut ends.new, "SELECT greet('a')").await, "a😀");
    let server = &ends.scenario.destination;
    let mut app = Client::connect_to(server.host(), server.port(), "app", "secret")
        .await
        .unwrap();
    assert_eq!(
        answer(&mut app, "SELECT * FROM Store.Album ORDER BY id").await,
        "1,11;5,21"
    );
    assert!(app.query_drop("SELECT * FROM Store.Log").await.is_err());
    ends.caught_up("shop (reverse)").await;
    assert_eq!(
        answer(&mut ends.old, "SELECT * FROM Album ORDER BY id").await,
        "1,11;5,21"
    );
    assert_eq!(
        answer(&mut ends.old, "SELECT * FROM Log ORDER BY id").await,
        "1;5"
    );

    ends.new.run_all(&SPEND).await.unwrap();
    assert_done(&ends.switch("start", "shop (reverse)", &[]).await);
    assert_eq!(answer(&mut ends.old, EVENT).await, "ENABLED");
    let guarded = "SELECT COUNT(*) FROM information_schema.triggers WHERE action_statement LIKE '%omsnode%'";
    assert_eq!(answer(&mut ends.old, guarded).await, "0");
    ends.old.query_drop("CALL put(3)").await.unwrap();
    ends.caught_up("shop (forward)").await;
    for client in [&mut ends.old, &mut ends.new] {
        assert_eq!(
            answer(client, "SELECT * FROM Album ORDER BY id").await,
            "1,11;5,21;9,31"
        );
        assert_eq!(answer(client, "SELECT * FROM Log ORDER BY id").await, "1;5;9");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_triggers_are_refused_and_an_event_runs_at_one_end() {
    let mut ends = ProgramsFixture::start(ServerKind::Mysql57, ServerKind::Mysql97).await;
    let setup = [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE Album (id INT PRIMARY KEY AUTO_INCREMENT, n INT)",
        "CREATE TABLE ticks (id INT PRIMARY KEY AUTO_INCREMENT, server INT UNSIGNED)",
        "CREATE TRIGGER bump BEFORE INSERT ON Album FOR EACH ROW SET NEW.n = NEW.n + 1",
        "CREATE EVENT tidy ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ticks (server) VALUES (@@server_id)",
        "REVOKE TRIGGER, EVENT ON *.* FROM 'oms'@'%'",
        "GRANT INSERT, UPDATE, DELETE, CREATE, SUPER ON *.* TO 'oms'@'%'",
    ];
    ends.old.run_all(&setup).await.unwrap();
    ends.launch("p", "d", |_| {}).await;
    let mut projects = ends.scenario.node.projects().await.unwrap();
    let request = ProjectRequest {
        project: "p".to_owned(),
    };
    let items = projects
        .list_precheck_items(request)
        .await
        .unwrap()
        .into_inner()
        .items;
    let warns = |i: &&oms_proto::v1::PrecheckItem| i.status() == PrecheckStatus::Warning;
    let grant = "GRANT TRIGGER ON `d`.* TO 'oms'@'%'";
    assert!(
        items.iter().filter(warns).any(|i| i.action.contains(grant)),
        "{items:#?}"
    );

    let switchover = ends.switch("start", "p", &["--set-read-only"]).await;
    let error = switchover.steps[0].error.clone().unwrap();
    assert_eq!(error.code, "OMS-SWITCH-0006");
    let grants = error.message.split_once(RUN_THERE).unwrap().1;
    let grants: Vec<&str> = grants.split_terminator(';').collect();
    assert_eq!(grants, [grant, " GRANT EVENT ON `d`.* TO 'oms'@'%'"]);
    ends.old.run_all(&grants).await.unwrap();
    ends.old.run_all(&SPEND).await.unwrap();
    assert_done(&ends.switch("retry", "p", &[]).await);
    assert_eq!(answer(&mut ends.old, EVENT).await, "DISABLED");
    assert_eq!(answer(&mut ends.new, EVENT).await, "ENABLED");
    ends.new
        .run_all(&["USE d", "INSERT INTO Album (n) VALUES (1)"])
        .await
        .unwrap();
    ends.caught_up("p (reverse)").await;
    assert_eq!(answer(&mut ends.old, "SELECT * FROM Album").await, "4,2");

    // Back, by an account that may not ALTER the old tables, while the event writes.
    ends.new.run_all(&SPEND).await.unwrap();
    ends.old
        .query_drop("SET GLOBAL event_scheduler = ON")
        .await
        .unwrap();
    assert_done(&ends.switch("start", "p (reverse)", &["--set-read-only"]).await);
    assert_eq!(answer(&mut ends.old, EVENT).await, "ENABLED");
    assert_eq!(answer(&mut ends.new, EVENT).await, "DISABLED");
    ends.old
        .run_all(&["INSERT INTO Album (n) VALUES (2)", "ALTER EVENT tidy DISABLE"])
        .await
        .unwrap();
    ends.caught_up("p (forward)").await;
    assert_eq!(
        answer(&mut ends.new, "SELECT * FROM Album ORDER BY id").await,
        "4,2;8,3"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sequences_and_merged_counters_are_advanced_and_a_cancellation_enables_events_again() {
    let mut ends = ProgramsFixture::start(ServerKind::MariaDb, ServerKind::MariaDb).await;
    let setup = [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE a (id INT PRIMARY KEY AUTO_INCREMENT) AUTO_INCREMENT = 10",
        "CREATE TABLE b (id INT PRIMARY KEY AUTO_INCREMENT) AUTO_INCREMENT = 20",
        "CREATE SEQUENCE s START WITH 5 INCREMENT BY 2 NOCACHE",
        "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DO DO 1",
        "GRANT READ_ONLY ADMIN ON *.* TO 'oms'@'%'",
    ];
    ends.old.run_all(&setup).await.unwrap();
    ends.launch("p", "d", |spec| {
        spec.merge_tables = true;
        spec.databases.clear();
        spec.rules.get_or_insert_default().include = vec!["d.a=d.a".to_owned(), "d.b=d.a".to_owned()];
    })
    .await;
    ends.old
        .run_all(&[
            "DO NEXTVAL(s), NEXTVAL(s)",
            "BEGIN",
            "INSERT INTO b VALUES (NULL)",
            "ROLLBACK",
        ])
        .await
        .unwrap();

    // A row that the source does not have fails the verification in the write stop.
    let options = ["--set-read-only", "--no-reverse", "merged"];
    ends.new.query_drop("INSERT INTO d.a VALUES (1)").await.unwrap();
    let at_rest = [&options[..], &["--verify-at-rest"]].concat();
    let failed = ends.switch("start", "p", &at_rest).await;
    assert!(!failed.forward_stopped, "{failed:#?}");
    assert_eq!(answer(&mut ends.old, EVENT).await, "DISABLED");
    ends.switch("cancel", "p", &[]).await;
    assert_eq!(answer(&mut ends.old, EVENT).await, "ENABLED");
    assert_eq!(answer(&mut ends.new, EVENT).await, "");

    ends.new.query_drop("DELETE FROM d.a").await.unwrap();
    // Synchronization does not end while a transaction may still commit.
    let mut xa = ends.scenario.source.client().await.unwrap();
    let prepare = [
        "XA START 'x'",
        "INSERT INTO d.a VALUES (2)",
        "XA END 'x'",
        "XA PREPARE 'x'",
    ];
    xa.run_all(&prepare).await.unwrap();
    let failed = ends.switch("start", "p", &options).await;
    let errors: Vec<_> = failed
        .steps
        .iter()
        .filter_map(|s| Some(&s.error.as_ref()?.code))
        .collect();
    assert_eq!(errors, ["OMS-SWITCH-0008"], "{failed:#?}");
    xa.query_drop("XA ROLLBACK 'x'").await.unwrap();
    assert_done(&ends.switch("retry", "p", &[]).await);
    ends.new
        .query_drop("INSERT INTO d.a VALUES (NULL)")
        .await
        .unwrap();
    assert_eq!(
        answer(&mut ends.new, "SELECT id, NEXTVAL(d.s) FROM d.a").await,
        "21,9"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_that_could_not_be_created_again_is_not_dropped() {
    const BODY: &str = "SELECT action_statement FROM information_schema.triggers WHERE trigger_schema = 'd'";
    let mut ends = ProgramsFixture::start(ServerKind::Mysql80, ServerKind::MariaDb).await;
    let setup = [
        "CREATE DATABASE d CHARACTER SET latin1",
        "USE d",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
        "CREATE TRIGGER bump BEFORE INSERT ON t FOR EACH ROW SET NEW.n = NEW.n + 1",
        "GRANT INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, INDEX ON *.* TO 'oms'@'%'",
    ];
    ends.old.run_all(&setup).await.unwrap();
    ends.launch("p", "d", |_| {}).await;
    for (trust, missing) in [("ON", 0), ("OFF", 1)] {
        let set = format!("SET GLOBAL log_bin_trust_function_creators = {trust}");
        ends.old.query_drop(&set).await.unwrap();
        let request = oms_proto::v1::StartSwitchoverRequest {
            project: "p".to_owned(),
            dry_run: true,
            ..Default::default()
        };
        let mut projects = ends.scenario.node.projects().await.unwrap();
        let plan = projects.start_switchover(request).await.unwrap().into_inner();
        assert_eq!(plan.missing.len(), missing, "{:?}", plan.missing);
        assert!(plan.source_changes[0].contains("`d`.`bump`"), "{plan:?}");
    }
    let refused = ends.switch("start", "p", &[]).await;
    assert_eq!(refused.steps[0].error.as_ref().unwrap().code, "OMS-SWITCH-0010");

    // Past the precheck it stays as it is, and the item's statements replace it.
    let waiting = ends
        .switch("skip", "p", &["precheck", "--reason", "test", "--yes"])
        .await;
    assert_eq!(answer(&mut ends.old, BODY).await, "SET NEW.n = NEW.n + 1");
    let item = waiting.items.iter().find(|i| i.completed_at_ms == 0);
    let item = item.unwrap_or_else(|| panic!("{waiting:#?}"));
    assert!(
        item.name == "source-trigger/d.bump" && item.error.contains("1419"),
        "{item:?}"
    );
    let statements: Vec<&str> = item.statement.split_terminator(";\n").collect();
    ends.old.run_all(&statements).await.unwrap();
    let node = &ends.scenario.node;
    node.client(&["project", "switchover", "complete", "p", &item.name])
        .unwrap();
    project("p")
        .wait_step(node, StepKind::TransferAppSwitch, &[StepState::Finished])
        .await
        .unwrap();
    ends.new
        .query_drop("INSERT INTO d.t VALUES (1, 1)")
        .await
        .unwrap();
    ends.caught_up("p (reverse)").await;
    assert_eq!(answer(&mut ends.old, "SELECT * FROM t").await, "1,2");

    // Switching back keeps the guarded trigger until the original can take its place.
    let guarded = answer(&mut ends.old, BODY).await;
    let waiting = ends
        .switch("start", "p (reverse)", &["--no-reverse", "test"])
        .await;
    assert!(
        waiting.items.iter().any(|i| i.error.contains("1419")),
        "{waiting:#?}"
    );
    assert_eq!(answer(&mut ends.old, BODY).await, guarded);
    ends.old
        .query_drop("SET GLOBAL log_bin_trust_function_creators = ON")
        .await
        .unwrap();
    assert_done(&ends.switch("retry", "p (reverse)", &[]).await);
    assert_eq!(answer(&mut ends.old, BODY).await, "SET NEW.n = NEW.n + 1");
}
