//! Tests the cut-overs that are refused because queries would fail, writes would be lost or the deadline would be missed.

use std::fs;

use oms_proto::v1::{ClientSessions, SwitchStepKind, SwitchoverState};
use oms_testbed::{Client, Server, ServerKind};

use super::{
    haproxy::HaProxy,
    migration::{APPLICATION, Migration, Servers, assert_writable},
};
use crate::{operations::sql, wording::PREPARATION_UPDATED};

const SHOP: [&str; 3] = [
    "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, n INT)",
    "CREATE TABLE counted LIKE t",
    "INSERT INTO t VALUES (1, 0)",
];

/// How a refusal names a user's only session.
fn one_session_of(user: &str) -> String {
    let sessions = ClientSessions {
        user: user.to_owned(),
        count: 1,
        ..Default::default()
    };
    sessions.to_string()
}

async fn session(server: &Server, user: &str) -> Client {
    Client::connect_to(server.host(), server.port(), user, user)
        .await
        .unwrap()
}

/// Opens a transaction that reads a table, as a backup does. Returns it with the number of its session.
async fn reader(server: &Server, table: &str) -> (Client, String) {
    let mut reader = session(server, "report").await;
    let reading = format!("SELECT * FROM shop.{table}");
    reader
        .run_all(&["START TRANSACTION WITH CONSISTENT SNAPSHOT", &reading])
        .await
        .unwrap();

    let number = reader.query_count("SELECT CONNECTION_ID()").await.unwrap();
    (reader, format!("session {number} of report"))
}

async fn with_reporting_account(servers: &Servers) {
    for server in [&servers.source, &servers.destination] {
        let statements = [
            "CREATE USER report IDENTIFIED BY 'report'",
            "GRANT SELECT ON shop.* TO report",
        ];
        sql(server, &statements).await;
    }
}

/// Switches with a traffic command that does nothing.
async fn switch(migration: &Migration, more: &[&str], code: i32) -> String {
    migration
        .migrate(&[&["--detach", "--traffic-command", "true"], more].concat(), code)
        .await
}

async fn assert_refused(migration: &Migration, said: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| said.contains(part)),
        "{parts:?} in {said}"
    );
    assert_writable(said, "source");
    assert_eq!(migration.switchover().await.state(), SwitchoverState::Canceled);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_bypasses_the_proxy_keeps_traffic_from_moving_to_or_from_oceanbase() {
    let servers = Servers::start(ServerKind::SeekDb, &SHOP).await;
    with_reporting_account(&servers).await;
    let migration = servers.migration();
    let mut job = session(&servers.source, APPLICATION).await;
    let _idle_readers = [
        session(&servers.source, "report").await,
        session(&servers.destination, "report").await,
    ];

    let said = switch(&migration, &["--switch-over"], 1).await;
    assert_refused(
        &migration,
        &said,
        &["OMS-SWITCH-0019", &one_session_of(APPLICATION)],
    )
    .await;
    assert!(!said.contains(&one_session_of("report")), "{said}");

    // The next switchover verifies only what has changed since.
    job.query_drop("UPDATE shop.t SET n = 1").await.unwrap();
    let said = switch(&migration, &["--switch-over", "--accept-session", APPLICATION], 0).await;
    assert!(said.contains(PREPARATION_UPDATED), "{said}");
    assert_eq!(servers.values("SELECT n FROM shop.t").await, ["1", "1"]);

    let _job = session(&servers.destination, APPLICATION).await;
    let said = switch(&migration, &["--switch-back"], 1).await;
    assert!(
        said.contains("OMS-SWITCH-0019") && said.contains(&one_session_of(APPLICATION)),
        "{said}"
    );
    assert_writable(&said, "destination");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_difference_from_after_a_cancellation_is_found() {
    let servers = Servers::start(ServerKind::MariaDb, &SHOP).await;
    let migration = servers.migration();
    migration.migrate(&["--switch-over", "--prepare"], 0).await;
    migration.run("migrate --cancel-switchover", 0).await;

    sql(&servers.destination, &["UPDATE shop.t SET n = 7"]).await;

    assert_writable(&switch(&migration, &["--switch-over"], 3).await, "source");
    assert_ne!(migration.switchover().await.continued_tracking, 0);
}

async fn a_reader_at_either_end_is_named_before_the_point_of_no_return(destination: ServerKind) {
    let trigger = "CREATE TRIGGER tidy BEFORE INSERT ON t FOR EACH ROW SET NEW.n = ABS(NEW.n)";
    let servers = Servers::start(destination, &[&SHOP[..], &[trigger]].concat()).await;
    with_reporting_account(&servers).await;
    let migration = servers.migration();
    migration.migrate(&["--switch-over", "--prepare"], 0).await;

    for server in [&servers.source, &servers.destination] {
        let (_reader, name) = reader(server, "t").await;
        let said = switch(&migration, &["--switch-over"], 1).await;
        assert_refused(&migration, &said, &["OMS-SWITCH-0020", &name]).await;
    }

    // This table gets no trigger, but its counter must be raised.
    sql(
        &servers.source,
        &["BEGIN", "INSERT INTO shop.counted VALUES (40, 0)", "ROLLBACK"],
    )
    .await;
    let _readers = [
        reader(&servers.source, "counted").await,
        reader(&servers.destination, "counted").await,
    ];
    assert_writable(&switch(&migration, &["--switch-over"], 0).await, "destination");
    sql(&servers.destination, &["INSERT INTO shop.counted (n) VALUES (0)"]).await;
    let mut client = servers.destination.client().await.unwrap();
    assert!(client.query_count("SELECT id FROM shop.counted").await.unwrap() > 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_at_mysql_is_named_before_the_point_of_no_return() {
    a_reader_at_either_end_is_named_before_the_point_of_no_return(ServerKind::Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_at_mariadb_is_named_before_the_point_of_no_return() {
    a_reader_at_either_end_is_named_before_the_point_of_no_return(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_begins_after_the_point_of_no_return_is_named() {
    let trigger = "CREATE TRIGGER tidy BEFORE INSERT ON t FOR EACH ROW SET NEW.n = ABS(NEW.n)";
    let servers = Servers::start(ServerKind::MariaDb, &[&SHOP[..], &[trigger]].concat()).await;
    with_reporting_account(&servers).await;
    // The destination has another procedure of this name, whose item makes the sub-step `objects` wait.
    sql(&servers.source, &["CREATE PROCEDURE shop.p() DO 1"]).await;
    let migration = servers.migration();
    migration.migrate(&["--detach"], 0).await;
    sql(&servers.destination, &["CREATE PROCEDURE shop.p() DO 2"]).await;
    for line in [
        "start migration --watch",
        "defer migration procedure/shop.p",
        "confirm migration writes-stopped",
        "show migration --watch",
    ] {
        migration.run(&format!("project switchover {line}"), 0).await;
    }
    let waiting = migration.switchover().await;
    assert_eq!(waiting.current_step().unwrap().kind(), SwitchStepKind::Objects);

    let (reader, name) = reader(&servers.source, "t").await;
    migration
        .run("project switchover complete migration procedure/shop.p", 0)
        .await;
    let mut watch = migration.start(&["project", "switchover", "show", "migration", "--until", "done"]);
    watch.prints(&name).await;

    reader.close().await.unwrap();
    watch.ends_with(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn accounts_that_could_not_log_in_hold_up_traffic() {
    let accounts = [
        "CREATE USER missing IDENTIFIED BY 'missing'",
        "CREATE USER other IDENTIFIED BY 'other'",
        "CREATE USER retired ACCOUNT LOCK",
        "GRANT SELECT, INSERT ON shop.* TO missing, other, retired",
    ];
    let servers = Servers::start(ServerKind::MariaDb, &[&SHOP[..], &accounts].concat()).await;
    sql(
        &servers.destination,
        &["CREATE USER other IDENTIFIED BY 'changed'"],
    )
    .await;
    let migration = servers.migration();

    let assessing = migration.start(&["assess", &migration.urls[0], &migration.urls[1]]);
    let (_, assessed) = assessing.ends().await;
    let refused = switch(&migration, &["--switch-over"], 5).await;
    for said in [&assessed, &refused] {
        let named =
            ["app", "missing", "other", "retired"].map(|user| said.contains(&format!("login/{user}@%")));
        assert_eq!(named, [false, true, true, false], "{said}");
    }

    // An account that the destination has keeps its password.
    let said = switch(&migration, &["--switch-over", "--move-accounts"], 5).await;
    assert!(
        said.contains("login/other@%") && !said.contains("login/missing@%"),
        "{said}"
    );

    let said = switch(
        &migration,
        &["--switch-over", "--move-accounts", "--accept", "login/other@%"],
        0,
    )
    .await;
    assert_writable(&said, "destination");
    session(&servers.destination, "missing")
        .await
        .query_drop("SELECT * FROM shop.t")
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dry_run_tries_the_route_and_a_script_without_check_goes_on_working() {
    let servers = Servers::start(ServerKind::MariaDb, &SHOP).await;
    let migration = servers.migration();
    migration.migrate(&["--detach"], 0).await;
    let dry_run = async |traffic: &str, code: i32| {
        let line = [
            "project",
            "switchover",
            "start",
            "migration",
            "--dry-run",
            "--traffic-command",
            traffic,
        ];
        let said = migration.start(&line).ends_with(code).await;
        assert_eq!(said.contains("OMS-SWITCH-0018"), code != 0, "{said}");
    };

    let proxy = HaProxy::start(&servers.source, &servers.destination).await;
    dry_run(&proxy.traffic_command(), 0).await;
    dry_run(&proxy.traffic_command().replace("admin.sock", "typo.sock"), 1).await;

    let exchanged = HaProxy::start(&servers.destination, &servers.source).await;
    dry_run(&exchanged.traffic_command(), 1).await;
    dry_run(&exchanged.traffic_command_with("--other-addresses"), 0).await;
    let options = [
        "--switch-over",
        "--detach",
        "--traffic-command",
        &exchanged.traffic_command(),
    ];
    assert_writable(&migration.migrate(&options, 1).await, "source");

    let released = migration.script("traffic", r#"echo "$1" >>calls"#);
    dry_run(&released, 0).await;
    migration
        .migrate(&["--switch-over", "--traffic-command", &released], 0)
        .await;
    assert_eq!(
        fs::read_to_string(migration.path("calls")).unwrap(),
        "hold\ndestination\n"
    );
}
