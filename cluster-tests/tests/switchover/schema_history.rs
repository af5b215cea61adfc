//! Tests that DDL which was skipped, lost or replicated back leaves both databases with the same behaviour.

use oms_testbed::{Scenario, ServerKind};

use crate::{
    ddl::table_states::value,
    usage::{
        stop_advice::{ends, launch, sql},
        stops::scenario,
    },
};

const FOLLOW: &str = "databases: [d]\nincremental: {ddl: follow}";
const GRANT: &str = "GRANT ALL PRIVILEGES ON *.* TO 'oms'@'%'";

#[tokio::test(flavor = "multi_thread")]
async fn a_recopy_brings_the_ddl_of_a_lost_log() {
    let s = scenario().await;
    sql(&s.source, &["USE d", "CREATE TABLE c (id INT PRIMARY KEY, CONSTRAINT f FOREIGN KEY (id) REFERENCES orders (id) ON DELETE CASCADE) SELECT id FROM orders"]).await;
    launch(&s, FOLLOW);
    sql(&s.destination, &["CREATE INDEX by_hand ON d.orders (state)"]).await;
    sql(
        &s.source,
        &[
            "SET sql_log_bin = 0",
            "ALTER TABLE d.c DROP FOREIGN KEY f",
            "ALTER TABLE d.orders ADD n INT DEFAULT 3",
        ],
    )
    .await;
    ends(
        0,
        &s,
        "project recopy p --all --yes --until verified --timeout 2m",
    );
    s.assert_equal("d", &["orders", "c"]).await.unwrap();
    assert_eq!(
        value(
            &s.destination,
            "SELECT SUM(n) FROM d.orders FORCE INDEX (by_hand)"
        )
        .await,
        "9"
    );
    sql(&s.destination, &["DELETE FROM d.orders"]).await;
    assert_eq!(value(&s.destination, "SELECT COUNT(*) FROM d.c").await, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emergency_creates_no_trigger_that_was_dropped() {
    let mut s = scenario().await;
    sql(
        &s.source,
        &[
            GRANT,
            "USE d",
            "CREATE TRIGGER gone BEFORE INSERT ON orders FOR EACH ROW DO 1",
            "CREATE TRIGGER kept BEFORE UPDATE ON orders FOR EACH ROW DO 1",
        ],
    )
    .await;
    sql(&s.destination, &[GRANT]).await;
    launch(&s, FOLLOW);
    sql(&s.source, &["DROP TRIGGER d.gone"]).await;
    ends(0, &s, "project wait p --timeout 2m");
    s.source.kill().unwrap();
    ends(0, &s, "project switchover emergency p --yes --timeout 2m");
    assert_eq!(
        value(
            &s.destination,
            "SELECT GROUP_CONCAT(trigger_name) FROM information_schema.triggers WHERE trigger_schema = 'd'"
        )
        .await,
        "kept"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fallback_changes_only_what_a_statement_has_changed_long() {
    let s = Scenario::start(ServerKind::Mysql80, ServerKind::SeekDb)
        .await
        .unwrap();
    sql(
        &s.source,
        &[
            GRANT,
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE users (id INT PRIMARY KEY, mail VARCHAR(50))",
            "CREATE TABLE post (id INT PRIMARY KEY, b TEXT, FULLTEXT (b))",
            "INSERT INTO post VALUES (1, 'apple tree'), (2, 'stone wall')",
            "CREATE VIEW v AS SELECT id FROM post WHERE MATCH (b) AGAINST ('apple')",
        ],
    )
    .await;
    sql(&s.destination, &[GRANT]).await;
    launch(&s, FOLLOW);
    assert_eq!(value(&s.destination, "SELECT id FROM d.v").await, "1");
    for command in [
        "start p --yes --watch --timeout 3m",
        "confirm p writes-stopped --yes",
        "show p --until done --timeout 3m",
    ] {
        ends(0, &s, &format!("project switchover {command}"));
    }
    sql(
        &s.destination,
        &[
            "ALTER TABLE d.users MODIFY mail VARCHAR(200)",
            "ALTER TABLE d.users ADD name VARCHAR(9)",
            "CREATE TABLE d.invites (id INT PRIMARY KEY, mail VARCHAR(50))",
        ],
    )
    .await;
    s.node
        .client(&["project", "wait", "p (reverse)", "--timeout=2m"])
        .unwrap();
    let columns = "SELECT CONCAT(SUM(character_maximum_length), ' ', GROUP_CONCAT(DISTINCT collation_name)) FROM information_schema.columns WHERE table_schema = 'd' AND data_type = 'varchar'";
    assert_eq!(value(&s.source, columns).await, "259 utf8mb4_0900_ai_ci");
    let refusal = s
        .node
        .client(&["project", "rebuild", "p (reverse)", "--table=d.users", "--yes"])
        .unwrap_err();
    assert!(refusal.to_string().contains("recopy"), "{refusal}");
}
