//! Tests that the first import, a start from a backup and later copies follow the same rules.

use std::time::Duration;

use oms_testbed::{Scenario, ServerKind};

use crate::{
    ddl::table_states::{shown, until, value},
    usage::{
        stop_advice::{ends, launch, sql},
        stops::{create, scenario},
    },
};

const FOLLOW: &str = "databases: [d]\nincremental: {ddl: follow}\n";
const FAMILY: [&str; 7] = [
    "USE d",
    "CREATE TABLE teams (id INT PRIMARY KEY)",
    "CREATE TABLE users (id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES teams (id) ON DELETE CASCADE)",
    "CREATE TABLE notes (id INT PRIMARY KEY, u INT, FOREIGN KEY (u) REFERENCES users (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "INSERT INTO teams SELECT seq FROM seq_0_to_9",
    "INSERT INTO users SELECT seq, seq % 10 FROM seq_1_to_1000",
    "INSERT INTO notes SELECT id, id FROM users",
];

async fn ends_equal(s: &Scenario, tables: &[&str]) {
    ends(0, s, "project set p full.max_rows_per_second=0");
    ends(0, s, "project wait p --timeout 2m");
    s.assert_equal("d", tables).await.unwrap();
}

fn was_copied_again(s: &Scenario, table: &str) -> bool {
    ends(0, s, "project logs p").contains(&format!("`d`.`{table}` {}", crate::wording::WAITS_FOR_COPY))
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_during_the_import_copies_only_the_tables_that_it_has_affected_smoke() {
    let s = scenario().await;
    sql(&s.source, &FAMILY).await;
    sql(&s.source, &["USE d",
"CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (5000)) SELECT id FROM users",
"CREATE TABLE strict (id INT PRIMARY KEY, v INT NOT NULL) SELECT id, id v FROM users",
"CREATE TABLE wide (id INT PRIMARY KEY) SELECT id FROM users",
"CREATE TABLE visits (u INT, FOREIGN KEY (u) REFERENCES users (id) ON DELETE CASCADE) SELECT id u FROM users"]).await;
    assert_eq!(
        create(
            &s,
            &format!("{FOLLOW}full: {{chunk_rows: 20, max_rows_per_second: 50}}"),
            ""
        )
        .0,
        0
    );
    sql(
        &s.source,
        &["CREATE TABLE d.early (id INT PRIMARY KEY) SELECT 1 id"],
    )
    .await;
    ends(0, &s, "project start p");
    crate::ddl::schema_history::until_found(
        &s.destination,
        &s.node,
        "SELECT COUNT(*) FROM omsnode_meta.receipt_v1",
    )
    .await;
    sql(
        &s.source,
        &[
            "USE d",
            "CREATE INDEX by_state ON orders (state)",
            "CREATE INDEX by_both ON notes (u, id)",
            "ALTER TABLE wide ADD c INT DEFAULT 4",
            "UPDATE wide SET c = id WHERE id % 3 = 0",
            "ALTER TABLE parts ADD PARTITION (PARTITION b VALUES LESS THAN (9000))",
            "INSERT INTO parts VALUES (6000)",
            "ALTER TABLE strict MODIFY v INT NULL",
            "UPDATE strict SET v = NULL WHERE id > 990",
            "DROP TABLE visits",
            "DELETE FROM teams WHERE id = 3",
        ],
    )
    .await;
    ends_equal(
        &s,
        &[
            "orders", "early", "teams", "users", "notes", "parts", "strict", "wide",
        ],
    )
    .await;
    assert_eq!(
        ["orders", "users", "strict"].map(|table| was_copied_again(&s, table)),
        [false, false, true]
    );
    let indexes = "SELECT GROUP_CONCAT(DISTINCT index_name ORDER BY index_name) FROM information_schema.statistics WHERE table_name = 'notes'";
    assert_eq!(value(&s.destination, indexes).await, "by_both,PRIMARY");
    assert_eq!(
        value(
            &s.destination,
            "SELECT COUNT(*) FROM d.orders FORCE INDEX (by_state)"
        )
        .await,
        "3"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_since_a_backup_is_replayed() {
    let s = scenario().await;
    let backup = [
        "DROP DATABASE IF EXISTS d",
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE t (id INT PRIMARY KEY, gone INT, e ENUM('a', 'b'), v VARCHAR(3), KEY k (gone))",
        "INSERT INTO t VALUES (1, 1, 'a', 'one'), (2, 2, 'b', 'two')",
        "CREATE TABLE old (id INT PRIMARY KEY)",
    ];
    sql(&s.source, &backup).await;
    sql(&s.destination, &backup).await;
    let position = value(&s.source, "SELECT @@gtid_binlog_pos").await;
    sql(
        &s.source,
        &[
            "USE d",
            "INSERT INTO t VALUES (3, 3, 'a', 'x')",
            "ALTER TABLE t DROP gone, MODIFY e ENUM('b', 'a'), CHANGE v w VARCHAR(300)",
            "INSERT INTO t VALUES (4, 'a', 'longer')",
            "ALTER TABLE t ADD c INT, COMMENT 'later'",
            "UPDATE t SET c = 1 WHERE id = 2",
            "DROP TABLE old",
            "CREATE TABLE new (id INT PRIMARY KEY)",
            "INSERT INTO new VALUES (1)",
        ],
    )
    .await;
    launch(
        &s,
        &format!("{FOLLOW}steps: {{incremental: true, verification: true}}\nstart_position: {position:?}"),
    );
    assert_eq!(s.assert_equal("d", &["t", "new"]).await.unwrap(), 5);
    assert!(!was_copied_again(&s, "t"));
    assert_eq!(
        value(
            &s.destination,
            "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'd'"
        )
        .await,
        "2"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn parents_stream_while_their_child_is_rebuilt_smoke() {
    let mut s = scenario().await;
    sql(&s.source, &FAMILY).await;
    launch(&s, &format!("{FOLLOW}full: {{chunk_rows: 20}}"));
    ends(0, &s, "project set p full.max_rows_per_second=20");
    sql(
        &s.source,
        &["ALTER TABLE d.notes ADD token CHAR(36) DEFAULT (UUID())"],
    )
    .await;
    shown(&s, "Copying", "d.notes").await;
    let has_chunks = r"SELECT COUNT(*) FROM information_schema.tables WHERE table_name LIKE '\_omsnode\_new%' AND table_rows > 10";
    until("the first rows", async || {
        value(&s.destination, has_chunks).await == "1"
    })
    .await;
    sql(
        &s.source,
        &[
            "USE d",
            "DELETE FROM teams WHERE id = 3",
            "INSERT INTO users VALUES (3, 4)",
            "UPDATE users SET id = -id WHERE id = 2",
            "CREATE TABLE _notes_ghc (id INT PRIMARY KEY)",
            "CREATE TABLE _notes_gho LIKE notes",
        ],
    )
    .await;
    until("the parents' changes", async || {
        value(&s.destination, "SELECT CONCAT(COUNT(*), MIN(id)) FROM d.users").await == "901-2"
    })
    .await;
    shown(&s, "Copying", "d.notes").await;
    s.node.kill().unwrap();
    s.node.restart().await.unwrap();
    ends_equal(&s, &["teams", "users", "notes"]).await;
    assert_eq!(
        value(
            &s.destination,
            "SELECT COUNT(*) FROM information_schema.tables WHERE table_name LIKE '%notes_gh_'"
        )
        .await,
        "0"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_keeps_to_the_rate_limit_and_deletes_converted_keys() {
    let s = scenario().await;
    sql(
        &s.source,
        &["CREATE TABLE d.t (k VARCHAR(9) PRIMARY KEY) CHARSET latin1"],
    )
    .await;
    sql(
        &s.destination,
        &[
            "CREATE DATABASE d",
            "CREATE TABLE d.t (k VARCHAR(9) PRIMARY KEY) CHARSET utf8mb4",
        ],
    )
    .await;
    launch(
        &s,
        "databases: [{name: d, tables: [t]}]\nsteps: {full: true, incremental: true, verification: true}\nfull: {max_rows_per_second: 64}",
    );
    sql(
        &s.source,
        &[
            "SET sql_log_bin = 0",
            "INSERT INTO d.t SELECT seq FROM d.seq_1_to_5000",
        ],
    )
    .await;
    sql(&s.destination, &["INSERT INTO d.t VALUES ('é'), ('ü')"]).await;
    ends(0, &s, "project repair p --table d.t --yes");
    let rows = async || {
        value(&s.destination, "SELECT COUNT(*) FROM d.t")
            .await
            .parse::<u32>()
            .unwrap()
    };
    until("the first rows", async || rows().await > 2).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(rows().await < 2_000);
    ends(0, &s, "project set p full.max_rows_per_second=0");
    ends(0, &s, "project watch p --until verified --timeout 2m");
    assert_eq!(rows().await, 5_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_retries_is_not_healthy() {
    let s = scenario().await;
    launch(&s, FOLLOW);
    let busy = "CREATE TRIGGER d.busy BEFORE DELETE ON d.orders FOR EACH ROW SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205";
    sql(&s.destination, &[busy]).await;
    ends(0, &s, "project recopy p --table d.orders --yes");
    until("the health", async || {
        ends(0, &s, "project list").to_lowercase().contains("retrying")
    })
    .await;
    sql(&s.destination, &["DROP TRIGGER d.busy"]).await;
    ends_equal(&s, &["orders"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_is_skipped_while_its_table_catches_up() {
    let s = scenario().await;
    sql(
        &s.source,
        &["INSERT INTO d.orders SELECT seq, '' FROM d.seq_4_to_1000"],
    )
    .await;
    launch(
        &s,
        "databases: [d]\nincremental: {on_bad_value: skip}\nfull: {chunk_rows: 20, workers: 1}",
    );
    sql(&s.destination, &["ALTER TABLE d.orders MODIFY state VARCHAR(6)"]).await;
    ends(0, &s, "project set p full.max_rows_per_second=20");
    ends(0, &s, "project recopy p --table d.orders --yes");
    until("the first rows", async || {
        value(
            &s.destination,
            "SELECT COUNT(*) BETWEEN 1 AND 999 AND MIN(id) = 1 FROM d.orders",
        )
        .await
            == "1"
    })
    .await;
    sql(
        &s.source,
        &["UPDATE d.orders SET state = 'cancelled' WHERE id = 1"],
    )
    .await;
    ends(0, &s, "project set p full.max_rows_per_second=0");
    shown(&s, "Incomplete", "d.orders").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_table_follows_the_rules_of_its_project() {
    let table = [
        "CREATE DATABASE e",
        "CREATE TABLE e.t (id INT PRIMARY KEY, v CHAR(3))",
    ];
    for (rules, own, rows) in [
        (
            "full: {on_existing_rows: ignore}",
            "INSERT INTO e.t VALUES (1, 'own')",
            "1own,2src,3new",
        ),
        ("conflicts: {winner: last_writer}", "DO 0", "1src,2src,3new"),
        ("steps: {schema: true, incremental: true}", "DO 0", "3new"),
    ] {
        let s = scenario().await;
        sql(
            &s.source,
            &[
                table[0],
                table[1],
                "INSERT INTO e.t VALUES (1, 'src'), (2, 'src')",
            ],
        )
        .await;
        sql(&s.destination, &[table[0], table[1], own]).await;
        let (code, said) = create(
            &s,
            &format!("databases: [d]\n{rules}"),
            " --start --until monitoring",
        );
        assert_eq!(code, 0, "{said}");
        ends(0, &s, "project objects add p --table e.t --watch --timeout 1m");
        sql(&s.source, &["INSERT INTO e.t VALUES (3, 'new')"]).await;
        ends(0, &s, "project wait p --timeout 1m");
        assert_eq!(
            value(&s.destination, "SELECT GROUP_CONCAT(id, v ORDER BY id) FROM e.t").await,
            rows,
            "{rules}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_under_a_view_with_an_enum_is_rebuilt_at_oceanbase() {
    let s = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    sql(
        &s.source,
        &[
            "CREATE DATABASE d",
            "CREATE TABLE d.t (id INT PRIMARY KEY, e ENUM('a', 'b')) SELECT 1 id, 'b' e",
            "CREATE VIEW d.v AS SELECT id, e FROM d.t",
        ],
    )
    .await;
    launch(&s, FOLLOW);
    ends(0, &s, "project rebuild p --table d.t --yes --until verified");
    assert_eq!(value(&s.destination, "SELECT e FROM d.v").await, "b");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_names_the_parked_parent_of_parked_children() {
    let s = scenario().await;
    sql(&s.source, &FAMILY).await;
    launch(&s, "databases: [d]\nincremental: {on_table_error: park}");
    sql(&s.destination, &["INSERT INTO d.users VALUES (0, 1)"]).await;
    sql(&s.source, &["INSERT INTO d.users VALUES (0, 2)"]).await;
    shown(&s, "Parked", "d.notes").await;
    let said = ends(1, &s, "project wait p --timeout 1m");
    assert!(said.contains("`d`.`users` is parked: OMS-APPLY-0002"), "{said}");
}
