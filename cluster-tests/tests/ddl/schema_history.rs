//! Rows are decoded with the definition under which they were written.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use oms_proto::v1::ProjectSpec;
use oms_testbed::{OmsNode, Scenario, Server, ServerKind};

use crate::{
    kafka::bed::{KafkaFixture, committed},
    usage::{
        stop_advice::{ends, follow_advice, launch, sql, stop},
        stops::create,
    },
};

const COLUMNS: &str = "(id INT PRIMARY KEY, price INT, cost INT, state ENUM('new','paid'))";
const COST_FIRST: &str = "ALTER TABLE d.t MODIFY cost INT AFTER id";
const PRICE_FIRST: &str = "ALTER TABLE d.t MODIFY price INT AFTER id";
const NEW_MEMBER: &str = "ALTER TABLE d.t MODIFY state ENUM('paid','void','new')";
const TIMEOUT: Duration = Duration::from_secs(120);

async fn prices(source: ServerKind) -> Scenario {
    let scenario = Scenario::start(source, ServerKind::MariaDb).await.unwrap();
    sql(
        &scenario.source,
        &["CREATE DATABASE d", &format!("CREATE TABLE d.t {COLUMNS}")],
    )
    .await;
    scenario
}

fn row(id: u32) -> String {
    format!("INSERT INTO d.t (id, price, cost, state) VALUES ({id}, 100, 7, 'paid')")
}

/// The destination has so many rows, all with the values that were written.
async fn assert_rows(scenario: &Scenario, count: u32) {
    let mut client = scenario.destination.client().await.unwrap();
    let found = client.query_strings(
        "SELECT CONCAT_WS(' ', COUNT(*), price, cost, state) FROM d.t GROUP BY price, cost, state",
    );
    assert_eq!(found.await.unwrap(), [[format!("{count} 100 7 paid")]]);
}

/// Waits for the stop at a statement, runs these at the destination, and confirms it.
async fn confirm(scenario: &Scenario, statement: &str, by_hand: &[&str]) {
    let said = stop(scenario, "OMS-APPLY-0003");
    assert!(said.contains(statement), "{statement}: {said}");
    sql(&scenario.destination, by_hand).await;
    ends(0, scenario, "project resume p --ddl-applied");
}

async fn assert_caught_up(scenario: &Scenario, count: u32) {
    ends(0, scenario, "project wait p");
    assert_rows(scenario, count).await;
}

/// Waits until a count at the server is not 0.
pub(crate) async fn until_found(server: &Server, node: &OmsNode, query: &str) {
    let (mut client, began) = (server.client().await.unwrap(), Instant::now());
    while client.query_count(query).await.unwrap_or(0) == 0 {
        assert!(began.elapsed() < TIMEOUT, "{query}\n{}", node.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a change log of the node holds this text, and a later record.
pub(crate) async fn until_captured(node: &OmsNode, text: &str) {
    let list = |dir| {
        std::fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let (began, mut first) = (Instant::now(), None);
    loop {
        let mut files = list(node.data().join("store"))
            .flat_map(list)
            .filter_map(|file| std::fs::read(file).ok());
        if let Some(segment) = files.find(|bytes| String::from_utf8_lossy(bytes).contains(text))
            && *first.get_or_insert_with(|| segment.clone()) != segment
        {
            return;
        }
        assert!(began.elapsed() < TIMEOUT, "{text} is not captured");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backlogs_with_several_statements() {
    let mut s = prices(ServerKind::Mysql84).await;
    launch(&s, "databases: [d]");
    ends(0, &s, "project pause p");
    sql(
        &s.source,
        &[
            &row(1),
            COST_FIRST,
            &row(2),
            NEW_MEMBER,
            &row(3),
            PRICE_FIRST,
            &row(4),
        ],
    )
    .await;
    ends(0, &s, "project resume p");
    confirm(&s, COST_FIRST, &[COST_FIRST]).await;
    s.node.kill().unwrap();
    s.node.restart().await.unwrap();
    confirm(&s, NEW_MEMBER, &[NEW_MEMBER]).await;
    confirm(&s, PRICE_FIRST, &[]).await;
    assert_caught_up(&s, 4).await;

    // Another table takes the name, and the node loses its change log.
    s.node.kill().unwrap();
    std::fs::remove_dir_all(s.node.data().join("store")).unwrap();
    let (swap, add) = (
        "RENAME TABLE d.t TO d.old, d.next TO d.t",
        "ALTER TABLE d.t MODIFY price INT AFTER id, ADD x INT, ADD y INT",
    );
    let copy = [
        "CREATE TABLE d.next LIKE d.t",
        "ALTER TABLE d.next MODIFY cost INT AFTER id",
        &row(5),
        "INSERT INTO d.next SELECT id, cost, price, state FROM d.t",
    ];
    sql(&s.source, &copy).await;
    sql(&s.source, &[swap, &row(6), add, &row(7)]).await;
    s.node.restart().await.unwrap();
    confirm(&s, swap, &[]).await;
    confirm(&s, add, &[add]).await;
    assert_caught_up(&s, 7).await;

    // The destination gets two statements at once.
    let drops = ["ALTER TABLE d.t DROP x", "ALTER TABLE d.t DROP y"];
    sql(&s.source, &[drops[0], drops[1], &row(8)]).await;
    confirm(&s, drops[0], &drops).await;
    confirm(&s, drops[1], &[]).await;
    assert_caught_up(&s, 8).await;

    // DDL replication takes the history over in the middle of a backlog.
    sql(
        &s.source,
        &[COST_FIRST, &row(9), add, &row(10), "ALTER TABLE d.old ADD z INT"],
    )
    .await;
    stop(&s, "OMS-APPLY-0003");
    ends(0, &s, "project set p incremental.ddl=follow");
    ends(0, &s, "project resume p");
    assert_caught_up(&s, 10).await;
    s.assert_equal("d", &["t"]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_that_the_history_lacks() {
    let mut s = prices(ServerKind::MariaDb).await;
    launch(&s, "databases: [d]");
    // The log does not record under which SQL mode the backslash was read.
    let unparsed = |alter: &str| format!("SET STATEMENT sql_mode = '' FOR {alter}, COMMENT 'a\\\\b'");
    sql(&s.source, &[&row(1), &unparsed(COST_FIRST), &row(2)]).await;
    confirm(&s, COST_FIRST, &[]).await;
    assert_caught_up(&s, 2).await;
    sql(&s.source, &[&unparsed(PRICE_FIRST), &row(3), COST_FIRST]).await;
    confirm(&s, PRICE_FIRST, &[]).await;
    stop(&s, "OMS-SCHEMA-0010");
    assert_rows(&s, 2).await;
    sql(&s.destination, &["DROP TABLE d.t"]).await;
    follow_advice(&s, "OMS-SCHEMA-0010", "t");

    // As an earlier release leaves a project. An added column can be undone, a moved one cannot.
    let forget = ["DELETE FROM omsnode_meta.record_v1 WHERE list_name IN ('definitions', 'ddl', 'baseline')"];
    let add = "ALTER TABLE d.t ADD x INT FIRST";
    ends(0, &s, "project pause p");
    sql(&s.destination, &forget).await;
    sql(&s.source, &[&row(4), add, &row(5)]).await;
    ends(0, &s, "project resume p");
    confirm(&s, add, &[add]).await;
    assert_caught_up(&s, 5).await;

    // A table of another database joins the history.
    sql(
        &s.source,
        &["CREATE DATABASE e", &format!("CREATE TABLE e.t {COLUMNS}")],
    )
    .await;
    add_table(&s, "e.t").await;
    ends(0, &s, "project pause p");
    let moved = COST_FIRST.replace("d.t", "e.t");
    sql(&s.source, &[&row(1).replace("d.t", "e.t"), &moved]).await;
    ends(0, &s, "project resume p");
    confirm(&s, &moved, &[&moved]).await;
    ends(0, &s, "project wait p");
    assert_eq!(s.assert_equal("e", &["t"]).await.unwrap(), 1);

    // The way out that needs no recopy.
    s.node.kill().unwrap();
    sql(&s.destination, &forget).await;
    sql(&s.source, &[&row(6), PRICE_FIRST]).await;
    s.node.restart().await.unwrap();
    stop(&s, "OMS-SCHEMA-0010");
    assert_rows(&s, 5).await;
    ends(0, &s, "project objects remove p --table d.t --yes");
    ends(0, &s, "project resume p --until monitoring");
    sql(&s.destination, &["DROP TABLE d.t"]).await;
    add_table(&s, "d.t").await;
    sql(&s.source, &[&row(7)]).await;
    assert_caught_up(&s, 7).await;
}

async fn add_table(scenario: &Scenario, table: &str) {
    ends(0, scenario, &format!("project objects add p --table {table}"));
    ends(0, scenario, "project watch p --until verified --timeout 2m");
    ends(0, scenario, "project wait p");
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_during_the_import_and_a_dead_source() {
    let mut s = prices(ServerKind::MariaDb).await;
    sql(
        &s.source,
        &["INSERT INTO d.t SELECT seq, 100, 7, 'paid' FROM d.seq_101_to_1100"],
    )
    .await;
    let (code, said) = create(
        &s,
        "databases: [d]\nfull: {max_rows_per_second: 300, chunk_rows: 100, workers: 1}",
        " --start",
    );
    assert_eq!(code, 0, "{said}");
    until_found(&s.destination, &s.node, "SELECT COUNT(*) FROM d.t").await;
    s.node.freeze().unwrap();
    sql(&s.source, &[&row(1), COST_FIRST, &row(2), NEW_MEMBER]).await;
    s.node.thaw().unwrap();
    // The import notices the new numbers, and reads the definition again when it is resumed.
    stop(&s, "OMS-SCHEMA-0005");
    ends(0, &s, "project resume p");
    confirm(&s, COST_FIRST, &[COST_FIRST]).await;
    stop(&s, "OMS-APPLY-0012");
    assert_rows(&s, 1002).await;
    sql(&s.destination, &["DROP TABLE d.t"]).await;
    follow_advice(&s, "OMS-APPLY-0012", "t");

    for (id, follows) in [(3, false), (5, true)] {
        if follows {
            s.source.restart().await.unwrap();
            for command in ["pause p", "set p incremental.ddl=follow", "resume p", "wait p"] {
                ends(0, &s, &format!("project {command}"));
            }
        }
        ends(0, &s, "project pause p");
        let (alter, last) = (
            if follows { COST_FIRST } else { PRICE_FIRST },
            format!("CREATE DATABASE last_{id}"),
        );
        sql(&s.source, &[&row(id), alter, &row(id + 1), &last]).await;
        until_captured(&s.node, &last).await;
        s.source.stop().await.unwrap();
        s.node.kill().unwrap();
        s.node.restart().await.unwrap();
        ends(0, &s, "project resume p");
        if !follows {
            confirm(&s, alter, &[alter]).await;
        }
        until_found(
            &s.destination,
            &s.node,
            &format!("SELECT COUNT(*) = {} FROM d.t", 1001 + id),
        )
        .await;
        assert_rows(&s, 1001 + id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_stream_has_the_logged_values_or_stops_before_the_row() {
    let table = format!("CREATE TABLE d.t {COLUMNS}");
    let bed = Box::pin(KafkaFixture::shared(&[])).await;
    sql(&bed.source, &["CREATE DATABASE d", &table]).await;
    let spec = |name: &str, start_ms: u64| -> ProjectSpec {
        let text = format!(
            "{{name: {name}, source: src, destination: dst, databases: [{{name: d}}], \
             steps: {{schema: true, incremental: true}}, kafka: {{topic: {name}, partitions: 1}}}}"
        );
        let mut spec: ProjectSpec = yaml_serde::from_str(&text).unwrap();
        spec.incremental.get_or_insert_default().start_at = i64::try_from(start_ms).unwrap();
        spec
    };
    let paused = bed.launch(spec("paused", 0)).await;
    bed.following(&paused).await;
    paused.pause(&bed.node).await.unwrap().unwrap();
    // The log dates transactions in seconds.
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let start = now() + 1;
    while now() < start {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    sql(&bed.source, &[&row(1), COST_FIRST]).await;
    paused.resume(&bed.node).await.unwrap().unwrap();
    let (code, message) = paused.wait_failed(&bed.node).await.unwrap();
    assert_eq!(code, "OMS-APPLY-0003", "{message}");
    let sent = committed(&bed.bootstrap(), "paused");
    let prices: Vec<_> = sent
        .values()
        .flatten()
        .filter_map(|m| m["postStruct"]["price"].as_i64())
        .collect();
    assert_eq!(prices, [100]);

    let late = bed.launch(spec("late", start * 1_000)).await;
    let (code, message) = late.wait_failed(&bed.node).await.unwrap();
    assert_eq!(code, "OMS-SCHEMA-0010", "{message}");
    assert_eq!(bed.written("late"), 0);

    // The stream has no full import, and gets one to send the row.
    let resend = ["project", "restart-capture", "late", "--resend", "--yes"];
    bed.node.client(&resend).unwrap();
    bed.following(&late).await;
    sql(&bed.source, &[&row(2)]).await;
    late.wait_caught_up(&bed.node).await.unwrap();
    let sent = committed(&bed.bootstrap(), "late");
    let rows: Vec<(i64, i64)> = sent
        .values()
        .flatten()
        .filter_map(|m| {
            m["postStruct"]["id"]
                .as_i64()
                .zip(m["postStruct"]["price"].as_i64())
        })
        .collect();
    assert_eq!(rows, [(1, 100), (2, 100)]);
}
