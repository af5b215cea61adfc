//! Tests that a switchover reports its manual steps before writes stop, and that all other objects behave as at the
//! source.

use oms_proto::v1::{
    Project, StartSwitchoverRequest, StepKind, StepState, SwitchStepKind, SwitchStepState, Switchover,
    SwitchoverItem, SwitchoverState,
};
use oms_testbed::{Client, ProjectClient, Scenario, ServerKind, ServerOptions};

/// Accounts of MySQL 8 with privileges on the database `d`.
const ACCOUNTS: [&str; 11] = [
    "CREATE ROLE reader, writer",
    "GRANT SELECT ON d.* TO reader",
    "GRANT INSERT ON d.* TO writer",
    "CREATE USER app IDENTIFIED WITH mysql_native_password BY 'secret'",
    "GRANT DELETE, CREATE TEMPORARY TABLES ON d.* TO app",
    "GRANT reader, writer TO app",
    "SET DEFAULT ROLE ALL TO app",
    "CREATE USER modern IDENTIFIED WITH caching_sha2_password BY 'secret'",
    "CREATE USER barred IDENTIFIED WITH mysql_native_password BY 'secret' ACCOUNT LOCK",
    "CREATE USER stale IDENTIFIED WITH mysql_native_password BY 'secret' PASSWORD EXPIRE",
    "GRANT SELECT ON d.* TO modern, barred, stale",
];

/// A verified project from MySQL 8 with GTIDs, and the administrator's sessions at both ends.
async fn verified(destination: ServerKind, setup: &[&str]) -> (Scenario, Client, Client) {
    let logged = || ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(ServerKind::Mysql80, logged(), destination, logged())
        .await
        .unwrap();
    let mut old = scenario.source.client().await.unwrap();
    let mut new = scenario.destination.client().await.unwrap();
    let grant = "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%' WITH GRANT OPTION";
    new.query_drop(grant).await.unwrap();
    old.run_all(&[grant, "CREATE DATABASE d", "USE d"]).await.unwrap();
    old.run_all(setup).await.unwrap();
    old.run_all(&ACCOUNTS).await.unwrap();
    let mut spec = scenario.spec(&["d"]);
    spec.full.get_or_insert_default().lock_keyless_tables = true;
    scenario.launch(spec).await.unwrap();
    let project = &scenario.project;
    project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    new.query_drop("USE d").await.unwrap();
    (scenario, old, new)
}

fn command(scenario: &Scenario, verb: &str, rest: &[&str]) {
    let argv = ["project", "switchover", verb, scenario.project.name.as_str()];
    scenario.node.client(&[&argv[..], rest].concat()).unwrap();
}

/// Waits until the switchover has ended, has failed, or needs the user at this sub-step or after the stop of writes.
async fn resting(scenario: &Scenario, asking: SwitchStepKind) -> Switchover {
    let rests = |s: &Switchover| match s.state() {
        SwitchoverState::Running => s.steps.iter().any(|step| {
            let asks = [asking, SwitchStepKind::Objects].contains(&step.kind());
            step.state() == SwitchStepState::Failed || (asks && step.state() == SwitchStepState::NeedsUser)
        }),
        state => state != SwitchoverState::Cancelling,
    };
    let project = &scenario.project;
    let found = project.wait(&scenario.node, "the switchover", |p| {
        p.switchovers.last().is_some_and(rests)
    });
    found.await.unwrap().switchovers.pop().unwrap()
}

/// The names of the items that are left to the user, sorted; without differences of the schema.
fn left(items: &[SwitchoverItem]) -> Vec<&str> {
    let open = items
        .iter()
        .filter(|i| i.completed_at_ms == 0 && !i.error.is_empty());
    let mut names: Vec<&str> = open.map(|i| i.name.as_str()).collect();
    let kinds = ["account", "event", "fallback", "function", "procedure", "trigger"];
    names.retain(|name| kinds.iter().any(|kind| name.starts_with(kind)));
    names.sort_unstable();
    names
}

/// The rows of a query, with `,` between values and `;` between rows.
async fn answer(client: &mut Client, query: &str) -> String {
    let rows = client.query_strings(query).await.unwrap();
    rows.iter().map(|row| row.join(",")).collect::<Vec<_>>().join(";")
}

/// Whether the account can log in at the destination and execute the statement.
async fn may(scenario: &Scenario, user: &str, password: &str, statement: &str) -> bool {
    let server = &scenario.destination;
    match Client::connect_to(server.host(), server.port(), user, password).await {
        Ok(mut client) => client.query_drop(statement).await.is_ok(),
        Err(_) => false,
    }
}

/// Tables, programs and accounts, scratch objects among them.
async fn objects(client: &mut Client) -> Vec<String> {
    let mut all = Vec::new();
    for query in [
        "SHOW TABLES FROM d",
        "SELECT routine_name FROM information_schema.routines WHERE routine_schema = 'd' ORDER BY 1",
        "SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'd' ORDER BY 1",
        "SELECT user FROM mysql.user ORDER BY 1",
    ] {
        all.push(answer(client, query).await);
    }
    all
}

const READ: &str = "SELECT * FROM d.p";

#[tokio::test(flavor = "multi_thread")]
async fn oceanbase_gets_what_it_can_hold_and_the_rest_is_named_before_writes_stop_long() {
    let setup = [
        "CREATE TABLE p (id INT PRIMARY KEY)",
        "CREATE TABLE line (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE)",
        "CREATE TABLE stock (id INT PRIMARY KEY, n INT)",
        "CREATE TABLE words (id INT PRIMARY KEY, n INT) ENGINE=MyISAM",
        "CREATE TABLE hits (n INT) ENGINE=MyISAM",
        "INSERT INTO p VALUES (1), (2)",
        "INSERT INTO line VALUES (1, 1), (2, 2)",
        "INSERT INTO stock VALUES (1, 10)",
        "INSERT INTO words VALUES (1, 1), (2, 2)",
        "CREATE TRIGGER restock AFTER DELETE ON line FOR EACH ROW UPDATE stock SET n = n + 1",
        "CREATE FUNCTION rate() RETURNS INT DETERMINISTIC RETURN 1",
        "CREATE FUNCTION pinyin(s TEXT) RETURNS TEXT DETERMINISTIC RETURN HEX(CONVERT(s USING gbk))",
        "CREATE PROCEDURE report() BEGIN CREATE TEMPORARY TABLE w (n INT); DROP TEMPORARY TABLE w; END",
        "CREATE TRIGGER sorted BEFORE INSERT ON stock FOR EACH ROW SET @sorted = pinyin('a')",
        "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY STARTS '2035-01-01' DO DELETE FROM hits",
    ];
    let expected = [
        "account/modern@%",
        "account/stale@%",
        "event/d.tidy",
        "fallback/d.hits",
        "function/d.pinyin",
        "procedure/d.report",
        "trigger/d.sorted",
    ];
    let (scenario, mut old, mut new) = verified(ServerKind::SeekDb, &setup).await;

    let before = objects(&mut new).await;
    let request = StartSwitchoverRequest {
        project: scenario.project.name.clone(),
        dry_run: true,
        move_accounts: true,
        ..Default::default()
    };
    let mut projects = scenario.node.projects().await.unwrap();
    let plan = projects.start_switchover(request).await.unwrap().into_inner();
    assert!(plan.missing.is_empty(), "{:?}", plan.missing);
    let predicted = plan.switchover.unwrap().items;
    assert_eq!(left(&predicted), expected, "{predicted:#?}");
    assert_eq!(objects(&mut new).await, before);

    command(&scenario, "start", &["--move-accounts"]);
    let asking = resting(&scenario, SwitchStepKind::WritesStopped).await;
    assert_eq!(left(&asking.items), expected, "{asking:#?}");
    assert_eq!(answer(&mut new, "SELECT rate()").await, "1");
    let now = objects(&mut new).await;
    assert_eq!((&now[0], &now[2]), (&before[0], &before[2]));
    for (user, reads) in [
        ("app", true),
        ("modern", false),
        ("barred", false),
        ("stale", false),
    ] {
        assert_eq!(may(&scenario, user, "secret", READ).await, reads, "{user}");
    }
    let item = asking
        .items
        .iter()
        .find(|i| i.name == "account/modern@%")
        .unwrap();
    let statement = item
        .statement
        .trim_end_matches(";\n")
        .replace("<password>", "secret");
    new.query_drop(&statement).await.unwrap();
    assert!(may(&scenario, "modern", "secret", READ).await);

    // What changes at the source afterwards still arrives.
    let changes = [
        "DROP FUNCTION rate",
        "CREATE FUNCTION rate() RETURNS INT DETERMINISTIC RETURN 2",
        "ALTER USER app IDENTIFIED WITH mysql_native_password BY 'other'",
        "REVOKE DELETE ON d.* FROM app",
    ];
    old.run_all(&changes).await.unwrap();
    for name in expected {
        command(&scenario, "complete", &[name]);
    }
    command(&scenario, "confirm", &["writes-stopped"]);
    let ended = resting(&scenario, SwitchStepKind::Objects).await;
    assert_eq!(ended.state(), SwitchoverState::Done, "{ended:#?}");
    assert_eq!(answer(&mut new, "SELECT rate()").await, "2");
    assert!(may(&scenario, "modern", "secret", READ).await);
    assert!(may(&scenario, "app", "other", "INSERT INTO d.p VALUES (3)").await);
    assert!(!may(&scenario, "app", "other", "DELETE FROM d.p WHERE id = 3").await);

    // The row that is already there stands for a change that an interrupted worker has written. The watch must not see it.
    let planted = [
        "SET sql_log_bin = 0",
        "INSERT INTO words VALUES (3, 3)",
        "SET sql_log_bin = 1",
    ];
    old.run_all(&planted).await.unwrap();
    let writes = [
        "DELETE FROM p WHERE id = 1",
        "BEGIN",
        "DELETE FROM line WHERE id = 2",
        "INSERT INTO words VALUES (3, 3)",
        "UPDATE words SET n = 5 WHERE id = 1",
        "DELETE FROM words WHERE id = 2",
        "INSERT INTO hits VALUES (7), (7)",
        "COMMIT",
    ];
    new.run_all(&writes).await.unwrap();
    let reverse = ProjectClient {
        name: format!("{} (reverse)", scenario.project.name),
    };
    reverse.wait_caught_up(&scenario.node).await.unwrap();
    for client in [&mut new, &mut old] {
        assert_eq!(answer(client, "SELECT n FROM stock").await, "11");
        assert_eq!(answer(client, "SELECT * FROM words ORDER BY id").await, "1,5;3,3");
        assert_eq!(answer(client, "SELECT * FROM hits").await, "7;7");
    }

    // Writes to MyISAM tables have no marker, and the watch still tells those of others from the reverse project's.
    old.query_drop("INSERT INTO hits VALUES (8)").await.unwrap();
    let written = |p: &Project| {
        let watch = p.switchovers.last().and_then(|s| s.source_watch.clone());
        Vec::from_iter(watch.unwrap().written.into_iter().map(|w| w.table))
    };
    let found = scenario
        .project
        .wait(&scenario.node, "the write", |p| !written(p).is_empty());
    assert_eq!(written(&found.await.unwrap()), ["`d`.`hits`"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_cancelled_switchover_created_at_mariadb_is_brought_up_to_date_by_the_next() {
    let setup = [
        "CREATE TABLE p (id INT PRIMARY KEY)",
        "CREATE PROCEDURE moves() SELECT 1",
        "CREATE PROCEDURE ported() SELECT 1",
        "CREATE PROCEDURE packs() SELECT UUID_TO_BIN(UUID())",
    ];
    let (scenario, mut old, mut new) = verified(ServerKind::MariaDb, &setup).await;
    let options = ["--move-accounts", "--no-reverse", "test"];
    command(&scenario, "start", &options);
    let asking = resting(&scenario, SwitchStepKind::WritesStopped).await;
    assert_eq!(
        left(&asking.items),
        ["account/modern@%", "procedure/d.packs"],
        "{asking:#?}"
    );
    for (user, reads) in [("app", true), ("barred", false), ("stale", false)] {
        assert_eq!(may(&scenario, user, "secret", READ).await, reads, "{user}");
    }
    assert!(
        may(
            &scenario,
            "app",
            "secret",
            "INSERT INTO d.p SELECT 1 FROM DUAL WHERE FALSE"
        )
        .await
    );
    command(&scenario, "cancel", &[]);
    assert_eq!(
        resting(&scenario, SwitchStepKind::Objects).await.state(),
        SwitchoverState::Canceled
    );

    let changes = [
        "DROP PROCEDURE moves",
        "CREATE PROCEDURE moves() SELECT 2",
        "DROP PROCEDURE packs",
        "ALTER USER barred ACCOUNT UNLOCK",
        "REVOKE reader FROM app",
        "CREATE USER narrowed IDENTIFIED WITH mysql_native_password BY 'secret'",
        "GRANT SELECT, DELETE ON `d%`.* TO narrowed",
        "GRANT SELECT ON d.* TO narrowed",
    ];
    old.run_all(&changes).await.unwrap();
    let own = [
        "CREATE OR REPLACE PROCEDURE ported() SELECT 3",
        "ALTER USER modern IDENTIFIED BY 'mine'",
    ];
    new.run_all(&own).await.unwrap();
    command(&scenario, "start", &options);
    let asking = resting(&scenario, SwitchStepKind::WritesStopped).await;
    assert_eq!(left(&asking.items), ["procedure/d.ported"], "{asking:#?}");
    let bodies = "SELECT routine_definition FROM information_schema.routines WHERE routine_schema = 'd' ORDER BY routine_name";
    assert_eq!(answer(&mut new, bodies).await, "SELECT 2;SELECT 3");
    for (user, password, reads) in [
        ("app", "secret", false),
        ("barred", "secret", true),
        ("modern", "mine", true),
    ] {
        assert_eq!(may(&scenario, user, password, READ).await, reads, "{user}");
    }
    assert!(may(&scenario, "narrowed", "secret", READ).await);
    assert!(!may(&scenario, "narrowed", "secret", "DELETE FROM d.p").await);
}
