//! Tests unusual source sessions (XA, wrapped statements, other character sets, statement-based logging), and sources
//! that log too little.

use oms_proto::v1::{DdlSynchronization, IncrementalOptions, ProjectSpec, StepKind, StepState};
use oms_testbed::{Client, ProjectClient, Scenario, Server, ServerKind, ServerOptions};

use crate::wording::IS_A_REPLICA;

/// Creates a database with a table `t`, and gives a session in it.
async fn database(scenario: &Scenario, name: &str) -> Client {
    let mut client = scenario.source.client().await.unwrap();
    let statements = [
        &format!("CREATE DATABASE {name} CHARACTER SET utf8mb4"),
        &format!("USE {name}"),
        "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO t VALUES (1, 1), (2, 2)",
    ];
    client.run_all(&statements).await.unwrap();
    client
}

/// Starts a project that is named like its database and follows DDL.
async fn launch(scenario: &Scenario, name: &str) -> ProjectClient {
    let project = ProjectClient {
        name: name.to_owned(),
    };
    let incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    let spec = ProjectSpec {
        incremental,
        ..project.spec(&[name])
    };
    scenario.launch(spec).await.unwrap();
    project
}

async fn verified(scenario: &Scenario, name: &str) -> ProjectClient {
    let project = launch(scenario, name).await;
    let done = project.wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished]);
    done.await.unwrap();
    project
}

async fn prepared(scenario: &Scenario, xid: &str, change: &str) -> Client {
    let mut client = scenario.source.client().await.unwrap();
    let statements = [
        &format!("XA START '{xid}'"),
        change,
        &format!("XA END '{xid}'"),
        &format!("XA PREPARE '{xid}'"),
    ];
    client.run_all(&statements).await.unwrap();
    client
}

async fn xa_transactions_outlive_the_node(scenario: &mut Scenario) {
    let mut client = database(scenario, "bank").await;
    let mut before = prepared(scenario, "before", "UPDATE bank.t SET v = 10 WHERE id = 1").await;
    let project = verified(scenario, "bank").await;
    let mut kept = prepared(scenario, "kept", "INSERT INTO bank.t VALUES (3, 3)").await;
    let mut undone = prepared(scenario, "undone", "DELETE FROM bank.t WHERE id = 2").await;
    client.query_drop("INSERT INTO t VALUES (4, 4)").await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(scenario.assert_equal("bank", &["t"]).await.unwrap(), 3);
    scenario.node.kill().unwrap();
    kept.query_drop("XA COMMIT 'kept'").await.unwrap();
    scenario.node.restart().await.unwrap();
    undone.query_drop("XA ROLLBACK 'undone'").await.unwrap();
    before.query_drop("XA COMMIT 'before'").await.unwrap();
    let partly = [
        "BEGIN",
        "INSERT INTO t VALUES (5, 5)",
        "SAVEPOINT s",
        "CREATE TEMPORARY TABLE scratch (a INT)",
        "DELETE FROM t",
        "ROLLBACK TO s",
        "COMMIT",
    ];
    client.run_all(&partly).await.unwrap();
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(scenario.assert_equal("bank", &["t"]).await.unwrap(), 5);
}

async fn ddl_keeps_its_meaning(scenario: &Scenario) {
    let mut client = database(scenario, "shop").await;
    let project = verified(scenario, "shop").await;
    let wrapped = [
        "SET STATEMENT lock_wait_timeout = 5 FOR TRUNCATE t",
        "SET STATEMENT foreign_key_checks = 0, sql_mode = '' FOR CREATE TABLE n (id INT PRIMARY KEY)",
        "INSERT INTO n VALUES (1)",
        "INSERT INTO t VALUES (3, 3)",
    ];
    client.run_all(&wrapped).await.unwrap();
    for (charset, column) in [
        ("latin1", &b"a CHAR(3) DEFAULT '\x80\xe9'"[..]),
        ("latin1", b"b VARBINARY(3) DEFAULT '\xe9'"),
        ("latin1", b"c CHAR(3) DEFAULT _utf8mb4'\xc3\xa9'"),
        ("gbk", b"d CHAR(3) DEFAULT '\x81\x5c', ADD `\xd6\xd0` INT"),
        ("sjis", b"e CHAR(3) DEFAULT '\x83\x5c'"),
    ] {
        let hex: String = column.iter().map(|byte| format!("{byte:02x}")).collect();
        let statements = [
            &format!("SET NAMES {charset}"),
            &format!("SET @sql = CONCAT('ALTER TABLE t ADD ', _{charset} X'{hex}')"),
            "EXECUTE IMMEDIATE @sql",
        ];
        client.run_all(&statements).await.unwrap();
    }
    project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["t", "n"]).await.unwrap(), 2);
    let mut there = scenario.destination.client().await.unwrap();
    let row = there.query_strings("SELECT a, HEX(b), c, d, e, COUNT(`中`) FROM shop.t");
    assert_eq!(row.await.unwrap(), [["€é", "E9", "é", "乗", "ソ", "0"]]);
}

/// The tables are created without the log, as if that was long ago.
async fn a_grant_helps_where_triggers_are_hidden(scenario: &Scenario) {
    let mut client = database(scenario, "crm").await;
    let tools = [
        "SET sql_log_bin = 0",
        "CREATE DATABASE tools",
        "CREATE TABLE tools.sums (db CHAR(64), tbl CHAR(64), this_crc BIGINT)",
        "CREATE TABLE tools.beats (a INT)",
        "CREATE TABLE tools.visits (a INT)",
        "CREATE TRIGGER tools.counts AFTER INSERT ON tools.visits FOR EACH ROW UPDATE crm.t SET v = v + 1",
        "SET sql_log_bin = 1",
    ];
    client.run_all(&tools).await.unwrap();
    let revoke = format!("REVOKE TRIGGER ON *.* FROM '{}'@'%'", scenario.source.oms_user());
    client.query_drop(&revoke).await.unwrap();
    let (project, node) = (verified(scenario, "crm").await, &scenario.node);
    let mut tool = scenario.source.client().await.unwrap();
    let checksum = [
        "USE crm",
        "SET binlog_format = STATEMENT",
        "DELETE FROM tools.sums WHERE db = 'crm'",
        "REPLACE INTO tools.sums SELECT 'crm', 't', BIT_XOR(CRC32(v)) FROM t",
    ];
    tool.run_all(&checksum).await.unwrap();
    client.query_drop("INSERT INTO t VALUES (3, 3)").await.unwrap();
    project.wait_caught_up(node).await.unwrap();

    tool.query_drop("INSERT INTO tools.beats VALUES (1)")
        .await
        .unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0007", "{message}");
    assert!(
        message.contains("GRANT SELECT, TRIGGER ON `tools`.*"),
        "{message}"
    );
    let grant = format!(
        "GRANT SELECT, TRIGGER ON `tools`.* TO '{}'@'%'",
        scenario.source.oms_user()
    );
    client
        .run_all(&[&grant, "INSERT INTO t VALUES (4, 4)"])
        .await
        .unwrap();
    project.resume(node).await.unwrap().unwrap();
    project.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("crm", &["t"]).await.unwrap(), 4);

    tool.query_drop("INSERT INTO tools.visits VALUES (1)")
        .await
        .unwrap();
    let (code, message) = project.wait_failed(node).await.unwrap();
    assert_eq!(code, "OMS-SRC-0007", "{message}");
    assert!(
        message.contains("`crm`.`t`") && message.contains("trigger `tools`.`counts`"),
        "{message}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_of_all_kinds() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    Box::pin(xa_transactions_outlive_the_node(&mut scenario)).await;
    Box::pin(ddl_keeps_its_meaning(&scenario)).await;
    Box::pin(a_grant_helps_where_triggers_are_hidden(&scenario)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_precheck_finds_what_is_not_logged() {
    let (kind, filtered) = (
        ServerKind::MariaDb,
        ServerOptions::source()
            .set("binlog_do_db", "logged")
            .set("log_slave_updates", "0"),
    );
    let scenario = Scenario::start_with(kind, filtered, kind, ServerOptions::destination())
        .await
        .unwrap();
    let refusal = async |name: &str| {
        database(&scenario, name).await;
        let (code, message) = launch(&scenario, name)
            .await
            .wait_failed(&scenario.node)
            .await
            .unwrap();
        assert_eq!(code, "OMS-PRECHECK-0001", "{message}");
        message
    };
    let message = refusal("unlogged").await;
    assert!(
        message.contains("OMS-SRC-0023") && message.contains("`unlogged`"),
        "{message}"
    );

    let primary = Server::start(kind, ServerOptions::source()).await.unwrap();
    let (host, port, user, password) = (primary.host(), primary.port(), primary.user(), primary.password());
    let follow = format!(
        "CHANGE MASTER TO master_host = '{host}', master_port = {port}, master_user = '{user}', \
         master_password = '{password}'"
    );
    let mut replica = scenario.source.client().await.unwrap();
    replica.run_all(&[&follow, "START SLAVE"]).await.unwrap();
    let running =
        "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'SLAVE_RUNNING'";
    while replica.query_one(running).await.unwrap().as_deref() != Some("ON") {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let message = refusal("logged").await;
    assert!(
        message.contains(IS_A_REPLICA) && message.contains("log_slave_updates"),
        "{message}"
    );
}
