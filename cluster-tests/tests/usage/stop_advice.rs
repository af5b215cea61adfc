//! Follows the advice of each stop on the command line, and checks that it works.

use std::time::{Duration, Instant};

use oms_testbed::{Scenario, Server, ServerKind};

use super::stops::{create, omsnode, scenario};
use crate::wording::{
    ADVICE, ARE_EQUAL, BLOCKS_PROJECT, DDL_REPLICATED_FROM, DDL_STAYS_ON, DESTINATION_ONLY, NO_DIFFERENCES,
    RECOPIED, REPAIRED, SAFE_MODE, SKIPPED, SOURCE_ONLY, STILL_FAILED, WILL_BE_COMPARED, all_equal,
};

pub(crate) async fn sql(server: &Server, statements: &[&str]) {
    server.client().await.unwrap().run_all(statements).await.unwrap();
}

/// Runs a command that must exit with this code, and returns its output.
pub(crate) fn ends(code: i32, scenario: &Scenario, words: &str) -> String {
    let (found, said) = omsnode(scenario, words);
    assert_eq!(found, code, "{words}: {said}");
    said
}

/// Waits for the project's failure, which must have this code, and gives what was said of it.
pub(crate) fn stop(scenario: &Scenario, code: &str) -> String {
    let said = ends(1, scenario, "project watch p --timeout 2m");
    assert!(said.contains(code), "{code}: {said}");
    said
}

/// The fields of the project's error.
fn failure_fields(scenario: &Scenario) -> serde_json::Value {
    let shown = ends(0, scenario, "--output json project show p");
    serde_json::from_str::<serde_json::Value>(&shown).unwrap()["error"]["fields"].take()
}

/// The first command that the code's advice names, for the failed project `p` and a table of the database `d`.
fn advised(scenario: &Scenario, table: &str) -> String {
    let output = ends(1, scenario, "--output json project watch p");
    let error: serde_json::Value = serde_json::from_str(output.lines().last().unwrap()).unwrap();
    let advice = error["error"]["action"].as_str().unwrap();
    assert!(!advice.contains("PROJECT"), "{advice}");
    let command = advice
        .split('`')
        .find_map(|part| part.strip_prefix("omsnode "))
        .unwrap();
    let command = command.replace("DB.TABLE", &format!("d.{table}"));
    let until = if command.contains("--until") {
        ""
    } else {
        " --until verified"
    };
    format!("{command}{until} --yes --timeout 2m")
}

pub(crate) fn follow_advice(scenario: &Scenario, code: &str, table: &str) {
    let output = stop(scenario, code);
    let (advice, _actions) = output.rsplit_once(ADVICE).unwrap().1.split_once("\n1. ").unwrap();
    assert!(
        !advice.contains("omsnode project"),
        "commands beside the actions: {output}"
    );
    let said = ends(0, scenario, &advised(scenario, table));
    assert!(said.contains(ARE_EQUAL), "{said}");
}

pub(crate) fn launch(scenario: &Scenario, lines: &str) {
    let (code, said) = create(scenario, lines, " --start --until verified");
    assert_eq!(code, 0, "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_or_duplicate_row_is_shown_verified_and_repaired_smoke() {
    let scenario = scenario().await;
    let (source, destination) = (&scenario.source, &scenario.destination);
    sql(
        source,
        &[
            "CREATE TABLE d.bag (n INT)",
            "INSERT INTO d.bag VALUES (1), (1), (2)",
        ],
    )
    .await;
    launch(&scenario, "databases: [d]");

    // One statement writes the three rows, and the second is missing.
    sql(
        destination,
        &[
            "DELETE FROM d.orders WHERE id = 2",
            "INSERT INTO d.orders VALUES (77, 'foreign')",
        ],
    )
    .await;
    sql(source, &["UPDATE d.orders SET state = 'paid'"]).await;
    let said = stop(&scenario, "OMS-APPLY-0001");
    let fields = failure_fields(&scenario);
    assert_eq!(
        [&fields["end"], &fields["database"], &fields["table"]],
        ["destination", "d", "orders"]
    );
    let position = fields["position"].as_str().unwrap();
    let (_, error) = said.rsplit_once("error[").unwrap();
    assert_eq!(error.matches(position).count(), 1, "{said}");
    let shown = ends(0, &scenario, "project failed-change p");
    assert!(
        shown.contains("d.orders") && shown.contains("update") && shown.contains("`id` = 2"),
        "{shown}"
    );
    assert!(!scenario.node.log().contains("`id` = 2"));
    let said = ends(3, &scenario, "project verify p --wait --timeout 2m");
    assert!(
        said.contains("4 differences") && said.contains(STILL_FAILED),
        "{said}"
    );
    assert!(ends(0, &scenario, "project diff p").contains(&format!("id = 77  {DESTINATION_ONLY}")));
    assert!(
        ends(2, &scenario, "project repair p").contains(&format!("1 table (d.orders) {WILL_BE_COMPARED}"))
    );
    follow_advice(&scenario, "OMS-APPLY-0001", "");

    // This stop also shows that changes are strict again.
    sql(destination, &["INSERT INTO d.orders VALUES (4, 'foreign')"]).await;
    sql(source, &["INSERT INTO d.orders VALUES (4, 'new')"]).await;
    follow_advice(&scenario, "OMS-APPLY-0002", "");

    sql(destination, &["DELETE FROM d.bag WHERE n = 2"]).await;
    sql(
        source,
        &[
            "UPDATE d.bag SET n = 3 WHERE n = 2",
            "INSERT INTO d.bag VALUES (1)",
        ],
    )
    .await;
    follow_advice(&scenario, "OMS-APPLY-0001", "");

    sql(destination, &["DELETE FROM d.orders WHERE id = 1"]).await;
    sql(source, &["UPDATE d.orders SET state = 'sent' WHERE id = 1"]).await;
    stop(&scenario, "OMS-APPLY-0001");
    ends(0, &scenario, "project resume p --safe-mode --until verified");
    assert_eq!(scenario.assert_equal("d", &["orders", "bag"]).await.unwrap(), 8);
    let shown = ends(0, &scenario, "project show p");
    assert!(
        [REPAIRED, RECOPIED, SAFE_MODE]
            .iter()
            .all(|word| shown.contains(word)),
        "{shown}"
    );
}

/// Whether OMS's HTTP API shows a finished verification step, an equal table, and a count of 0 differences.
async fn equal_in_oms_api(scenario: &Scenario) -> [bool; 3] {
    let project = oms_testbed::ProjectClient { name: "p".to_owned() };
    let id = project.get(&scenario.node).await.unwrap().id;
    let call = async |action: &str| {
        let url = format!("http://{}/api/v2?Action={action}", scenario.node.address());
        let body = serde_json::json!({ "id": id, "projectId": id });
        let sent = crate::operations::http().post(url).json(&body).send().await;
        let answer: serde_json::Value = sent.unwrap().json().await.unwrap();
        assert_eq!(answer["success"], true, "{action}: {answer}");
        answer["data"].clone()
    };
    let steps = call("DescribeProjectSteps").await;
    let step = steps
        .as_array()
        .unwrap()
        .iter()
        .find(|s| s["name"] == "FULL_VERIFIER");
    let result = call("ListProjectFullVerifyResult").await;
    let tables = result["fullVerifyTableStatistics"].as_array().unwrap();
    let components = call("DescribeProjectComponents").await;
    [
        step.unwrap()["status"] == "FINISHED",
        result["differentNumber"] == 0 || tables.iter().any(|t| t["resultType"] == "CONSISTENT"),
        components["fullVerifyComponents"][0]["inconsistentQuantity"] == 0,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_named_transaction_is_skipped_and_that_is_recorded() {
    let scenario = scenario().await;
    let (source, destination) = (&scenario.source, &scenario.destination);
    launch(&scenario, "databases: [d]");
    assert_eq!(Box::pin(equal_in_oms_api(&scenario)).await, [true; 3]);
    ends(0, &scenario, "project pause p");
    sql(destination, &["INSERT INTO d.orders VALUES (150, 'foreign')"]).await;
    let inserts: Vec<String> = (100..200)
        .map(|id| format!("INSERT INTO d.orders VALUES ({id}, 'a'), (-{id}, 'b')"))
        .collect();
    sql(source, &inserts.iter().map(String::as_str).collect::<Vec<_>>()).await;
    ends(0, &scenario, "project resume p");
    let said = stop(&scenario, "OMS-APPLY-0002");
    let (_, number) = said.rsplit_once(": transaction ").expect(&said);
    let number: u64 = number.split([' ', ',']).next().unwrap().parse().unwrap();

    // The refused row has voided "equal" everywhere.
    assert_eq!(Box::pin(equal_in_oms_api(&scenario)).await, [false; 3]);
    let json = |words: &str| serde_json::from_str::<serde_json::Value>(&ends(0, &scenario, words)).unwrap();
    let project = json("--output json project show p");
    assert!(
        project["verification"].is_null() && project["verification_expiry"].is_object(),
        "{project}"
    );
    assert!(!ends(0, &scenario, "project show p").contains(NO_DIFFERENCES));
    assert_eq!(
        json("--output json project verified-tables p")["tables"],
        serde_json::json!([])
    );
    assert!(ends(1, &scenario, "project diff p").contains("OMS-VERIFY-0008"));
    let (_, metrics) = crate::operations::get(&scenario.node.address(), "/metrics", None).await;
    assert!(
        metrics.contains("omsnode_verification_expired{")
            && !metrics.contains("omsnode_verification_differences{")
    );

    let other = ends(
        1,
        &scenario,
        &format!("project resume p --skip-transaction {} --yes", number + 1),
    );
    assert!(
        other.contains(&format!("transaction {number} {BLOCKS_PROJECT}")),
        "{other}"
    );
    ends(1, &scenario, "project resume p --ddl-applied");
    let said = ends(
        3,
        &scenario,
        &format!("project resume p --skip-transaction {number} --yes --until verified"),
    );
    let differences = ends(0, &scenario, "project diff p");
    assert_eq!(differences.lines().count(), 2, "{differences}");
    assert!(
        differences.contains(&format!("id = -150  {SOURCE_ONLY}"))
            && differences.contains("id = 150  different")
    );
    let shown = ends(0, &scenario, "project show p");
    assert!(
        shown.contains(SKIPPED) && shown.contains(&format!("transaction {number} (GTID ")),
        "{shown}"
    );

    assert!(said.contains("omsnode project repair"), "{said}");
    ends(0, &scenario, "project repair p --yes --until verified");
    assert_eq!(scenario.assert_equal("d", &["orders"]).await.unwrap(), 203);

    // A skipped statement expires the verification too, and the next one comes unasked.
    sql(source, &["TRUNCATE d.orders"]).await;
    stop(&scenario, "OMS-APPLY-0003");
    ends(0, &scenario, "project resume p --ddl-applied");
    ends(3, &scenario, "project watch p --until verified --timeout 2m");
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_is_applied_by_hand_and_then_replicated() {
    let scenario = scenario().await;
    let (source, destination) = (&scenario.source, &scenario.destination);
    launch(&scenario, "databases: [d]");
    let add = "ALTER TABLE d.orders ADD a INT DEFAULT 7, ADD b INT";
    sql(source, &[add, "INSERT INTO d.orders VALUES (5, 'late', 8, 9)"]).await;
    stop(&scenario, "OMS-APPLY-0003");
    let fields = failure_fields(&scenario);
    assert_eq!([&fields["end"], &fields["table"]], ["source", "orders"]);
    assert_ne!(fields["position"], "");
    let refused = ends(1, &scenario, "project resume p --safe-mode");
    assert!(
        refused.contains("OMS-API-0004") && refused.contains("OMS-APPLY-0001"),
        "{refused}"
    );
    assert!(ends(1, &scenario, "project resume p --until monitoring").contains("OMS-APPLY-0003"));
    sql(destination, &[add]).await;
    assert!(ends(0, &scenario, &advised(&scenario, "")).contains(&all_equal("4 rows", "1 table")));

    // The row between the two must not be read with `a` and `b` exchanged.
    let (index, exchange) = (
        "CREATE INDEX s ON d.orders (state)",
        "ALTER TABLE d.orders MODIFY a INT DEFAULT 7 AFTER b",
    );
    sql(source, &[index]).await;
    stop(&scenario, "OMS-APPLY-0003");
    sql(
        source,
        &["INSERT INTO d.orders VALUES (6, 'between', 1, 2)", exchange],
    )
    .await;
    sql(destination, &[index, exchange]).await;
    ends(0, &scenario, "project resume p --ddl-applied");
    assert!(stop(&scenario, "OMS-APPLY-0003").contains(exchange));
    ends(0, &scenario, "project resume p --ddl-applied");
    ends(0, &scenario, "project wait p");
    assert_eq!(scenario.assert_equal("d", &["orders"]).await.unwrap(), 5);

    // DDL that is not logged shows only in the rows after it.
    let unlogged = [
        "SET sql_log_bin = 0",
        "ALTER TABLE d.orders ADD u INT",
        "SET sql_log_bin = 1",
        "UPDATE d.orders SET u = id",
    ];
    sql(source, &unlogged).await;
    stop(&scenario, "OMS-SCHEMA-0005");
    sql(destination, &["DROP TABLE d.orders"]).await;
    follow_advice(&scenario, "OMS-SCHEMA-0005", "orders");

    let (first, second) = ("ALTER TABLE d.orders DROP b", "ALTER TABLE d.orders ADD c INT");
    sql(
        source,
        &[first, second, "INSERT INTO d.orders (id, c) VALUES (7, 1)"],
    )
    .await;
    stop(&scenario, "OMS-APPLY-0003");
    sql(destination, &[first, second]).await;
    ends(0, &scenario, "project set p incremental.ddl=follow");
    assert!(ends(1, &scenario, "project set p incremental.ddl=stop").contains(DDL_STAYS_ON));
    ends(0, &scenario, "project resume p --ddl-applied --until monitoring");
    let began = Instant::now();
    while !ends(0, &scenario, "project logs p").contains(DDL_REPLICATED_FROM) {
        assert!(
            began.elapsed() < Duration::from_secs(120),
            "DDL replication does not begin"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    sql(
        source,
        &[
            "ALTER TABLE d.orders ADD e INT",
            "INSERT INTO d.orders (id, e) VALUES (8, 1)",
        ],
    )
    .await;
    ends(0, &scenario, "project wait p");
    assert_eq!(scenario.assert_equal("d", &["orders"]).await.unwrap(), 7);

    sql(destination, &["DROP TABLE d.orders"]).await;
    sql(
        source,
        &["UPDATE d.orders SET e = 2", "ALTER TABLE d.orders DROP c"],
    )
    .await;
    follow_advice(&scenario, "OMS-DST-0009", "orders");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logged_statement_and_a_dropped_table_of_a_project_with_rules() {
    let scenario = scenario().await;
    let source = &scenario.source;
    sql(source, &["CREATE TABLE d.`o``ld` (id INT PRIMARY KEY)"]).await;
    launch(&scenario, "rules: {include: ['d.*']}");
    sql(
        source,
        &[
            "SET SESSION binlog_format = STATEMENT",
            "UPDATE d.orders SET state = 'text'",
        ],
    )
    .await;
    follow_advice(&scenario, "OMS-SRC-0007", "orders");
    sql(
        source,
        &["DROP TABLE d.`o``ld`", "DELETE FROM d.orders WHERE id = 1"],
    )
    .await;
    stop(&scenario, "OMS-APPLY-0003");
    ends(0, &scenario, "project objects remove p --table d.`o``ld` --yes");
    assert!(
        ends(0, &scenario, "project resume p --until verified").contains(&all_equal("2 rows", "1 table"))
    );
    assert!(ends(0, &scenario, "project export p").contains("`d`.`o``ld`"));
}

pub(crate) async fn purge(source: &Server) {
    let mut client = source.client().await.unwrap();
    client.query_drop("FLUSH BINARY LOGS").await.unwrap();
    let began = Instant::now();
    while let [_, .., last] = client.query_strings("SHOW BINARY LOGS").await.unwrap().as_slice() {
        assert!(
            began.elapsed() < Duration::from_secs(120),
            "the log is not purged"
        );
        client
            .query_drop(&format!("PURGE BINARY LOGS TO '{}'", last[0]))
            .await
            .unwrap();
    }
}

async fn goes_on_after_a_purge(source: ServerKind, destination: ServerKind, options: &str) {
    let mut scenario = Scenario::start(source, destination).await.unwrap();
    let tables = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY)",
        "CREATE TABLE d.bag (n INT)",
    ];
    sql(&scenario.source, &tables).await;
    sql(
        &scenario.source,
        &[
            "INSERT INTO d.t VALUES (1), (2)",
            "INSERT INTO d.bag VALUES (1), (1)",
        ],
    )
    .await;
    launch(&scenario, &format!("databases: [d]\n{options}"));
    sql(&scenario.source, &["INSERT INTO d.t VALUES (3)"]).await;
    ends(0, &scenario, "project wait p");
    scenario.node.kill().unwrap();
    sql(
        &scenario.source,
        &[
            "DELETE FROM d.t WHERE id = 1",
            "INSERT INTO d.bag VALUES (2)",
            "ALTER TABLE d.t ADD v INT",
        ],
    )
    .await;
    purge(&scenario.source).await;
    scenario.node.restart().await.unwrap();
    stop(&scenario, "OMS-SRC-0008");
    assert!(ends(1, &scenario, "project recopy p --table d.t --yes").contains("--all"));
    sql(&scenario.destination, &["DROP TABLE d.t"]).await;
    follow_advice(&scenario, "OMS-SRC-0008", "");
    sql(
        &scenario.source,
        &["INSERT INTO d.t VALUES (4, 4)", "INSERT INTO d.bag VALUES (1)"],
    )
    .await;
    ends(0, &scenario, "project wait p");
    assert_eq!(scenario.assert_equal("d", &["t", "bag"]).await.unwrap(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_log() {
    goes_on_after_a_purge(ServerKind::MariaDb, ServerKind::MariaDb, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_log_with_ddl_replication() {
    goes_on_after_a_purge(
        ServerKind::MariaDb,
        ServerKind::MariaDb,
        "incremental: {ddl: follow}",
    )
    .await;
}
