//! Changes into OceanBase: a backlog, a long lock wait, a killed node, a repair and an invalid date.

use oms_proto::v1::{DdlSynchronization, Project};
use oms_testbed::Client;

use super::bed::{MARIADB, OCEANBASE, SuiteBed};
use crate::faults::waits::names_session;

const SHOP: [&str; 9] = [
    "CREATE TABLE customers (id INT PRIMARY KEY, name VARCHAR(20), balance DECIMAL(9,2), UNIQUE KEY (name))",
    "CREATE TABLE orders (id INT PRIMARY KEY, customer INT, FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE)",
    "CREATE TABLE items (id INT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES orders (id) ON DELETE CASCADE)",
    "CREATE TABLE visits (page INT, agent VARCHAR(20))",
    "CREATE TABLE holidays (id INT PRIMARY KEY, day DATE)",
    "INSERT INTO customers SELECT seq, CONCAT('c', seq), seq FROM seq_1_to_600",
    "INSERT INTO orders SELECT seq, seq FROM seq_1_to_600",
    "INSERT INTO items SELECT seq, seq FROM seq_1_to_600",
    "INSERT INTO visits SELECT seq DIV 2, 'a' FROM seq_1_to_600",
];
const BACKLOG: [&str; 7] = [
    "UPDATE customers SET balance = balance + 1 WHERE id % 2 = 0",
    "UPDATE customers SET name = CONCAT('d', id) WHERE id % 3 = 0",
    "DELETE FROM customers WHERE id % 5 = 0",
    "UPDATE visits SET agent = NULL WHERE page % 2 = 0",
    "DELETE FROM visits WHERE page % 3 = 0",
    "DELETE FROM visits WHERE page = 1 LIMIT 1",
    "INSERT INTO customers SELECT seq, CONCAT('c', seq), seq FROM seq_601_to_700",
];

#[tokio::test(flavor = "multi_thread")]
async fn changes_arrive_once_through_waits_and_a_kill() {
    let mut bed = Box::pin(SuiteBed::start("destination", &["shop"])).await;
    let mut source = bed.create_shop(MARIADB).await;
    source.run_all(&SHOP).await.unwrap();
    bed.migrate(MARIADB, OCEANBASE, DdlSynchronization::Stop).await;

    bed.shell.ok("project pause test");
    source.run_all(&BACKLOG).await.unwrap();
    bed.shell.ok("project resume test");
    bed.assert_caught_up("the backlog").await;

    // The node dies in a transaction that has written to the keyless table, and waits for a row.
    let mut holder = bed.in_shop(OCEANBASE).await;
    let lock = ["BEGIN", "SELECT id FROM customers WHERE id = 1 FOR UPDATE"];
    holder.run_all(&lock).await.unwrap();
    let blocked = [
        "BEGIN",
        "INSERT INTO visits VALUES (1000, 'once')",
        "UPDATE customers SET balance = 0 WHERE id = 1",
        "COMMIT",
    ];
    source.run_all(&blocked).await.unwrap();
    assert_holder_is_named(&bed).await;
    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    holder.query_drop("ROLLBACK").await.unwrap();
    bed.assert_caught_up("the kill").await;

    let damage = [
        "UPDATE customers SET balance = -1 WHERE id = 2",
        "DELETE FROM items WHERE id = 3",
        "INSERT INTO items VALUES (1000, 1)",
    ];
    holder.run_all(&damage).await.unwrap();
    assert!(!bed.project().verify(&bed.node).await.unwrap().consistent);
    bed.shell.ok("project repair test --until verified");
    bed.assert_caught_up("the repair").await;

    assert_invalid_date_is_kept_or_stops(&bed, &mut source, &mut holder).await;
    send_rare_statements(&bed).await;
    bed.finish();
}

/// This takes longer than a statement may be silent before omsnode looks for its session.
async fn assert_holder_is_named(bed: &SuiteBed) {
    // ODP's CONNECTION_ID() is not the server's.
    let holders = "SELECT id FROM oceanbase.{}$OB_PROCESSLIST WHERE trans_id > 0 AND user = SUBSTRING_INDEX(CURRENT_USER(), '@', 1) \
        AND command = 'Sleep'";
    let mut client = bed.tenant.client().await;
    let sessions = match client.query_strings(&holders.replace("{}", "GV")).await {
        Err(_) => client.query_strings(&holders.replace("{}", "V")).await,
        found => found,
    };
    let sessions = sessions.unwrap().concat();

    let is_named = |project: &Project| sessions.iter().any(|session| names_session(project, session));
    bed.project()
        .wait(&bed.node, "the holder's name", is_named)
        .await
        .unwrap();
}

/// OceanBase's older format of dates would store February 30 as March 2.
async fn assert_invalid_date_is_kept_or_stops(bed: &SuiteBed, source: &mut Client, destination: &mut Client) {
    let invalid = [
        "SET sql_mode = 'ALLOW_INVALID_DATES'",
        "INSERT INTO holidays VALUES (1, '2021-02-30')",
    ];
    source.run_all(&invalid).await.unwrap();

    let is_applied = bed.project().wait_caught_up(&bed.node).await.is_ok();
    let stored = destination
        .query_strings("SELECT day FROM holidays")
        .await
        .unwrap()
        .concat();
    if is_applied {
        assert_eq!(stored, ["2021-02-30"]);
    } else {
        let (code, message) = bed.project().wait_failed(&bed.node).await.unwrap();
        assert!(
            code == "OMS-DST-0008" && stored.is_empty(),
            "{code} {message} {stored:?}"
        );
    }
}

/// Sends what omsnode sends only after a race, a warning or a slow statement, so that every run has these shapes.
async fn send_rare_statements(bed: &SuiteBed) {
    let mut client = bed.tenant.recorded_client().await;
    let rare = [
        "BEGIN",
        "SAVEPOINT omsnode_packet",
        "ROLLBACK TO SAVEPOINT omsnode_packet",
        "ROLLBACK",
        "SHOW WARNINGS",
        "SHOW FULL PROCESSLIST",
    ];
    client.run_all(&rare).await.unwrap();

    // seekdb has only the views of one server, and ODP may know the session by another id.
    let mut other = bed.tenant.client().await;
    let session = other.query_count("SELECT CONNECTION_ID()").await.unwrap();
    let locks = "SELECT trans_id, FLOOR(MAX(ctime) / 1000000) FROM oceanbase.GV$OB_LOCKS WHERE type = 'TM' AND lmode <> 'RS' GROUP BY trans_id";
    for may_fail in [locks, &format!("KILL {session}")] {
        client.query_drop(may_fail).await.ok();
    }
    client.close().await.unwrap();
}
