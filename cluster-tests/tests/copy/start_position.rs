//! Catching up from the position of a backup that was loaded by other means.

use oms_testbed::{Scenario, ServerKind};

use crate::{
    ddl::table_states::{until, value},
    usage::{
        stop_advice::{ends, launch, sql},
        stops::create,
    },
};

const TABLES: [&str; 3] = [
    "DROP DATABASE IF EXISTS d",
    "CREATE DATABASE d",
    // Without a key, a change that is applied twice shows.
    "CREATE TABLE d.t (n INT)",
];

fn spec(position: &str) -> String {
    format!("databases: [d]\nsteps: {{incremental: true, verification: true}}\nstart_position: {position:?}")
}

pub(crate) fn remove(s: &Scenario) {
    drop(s.node.client(&["project", "pause", "p"]));
    ends(0, s, "project release p --yes --watch");
    ends(0, s, "project delete p --yes");
}

/// The backup has rows 1 and 2.
async fn catches_up(s: &Scenario, position: &str) {
    sql(&s.destination, &TABLES).await;
    sql(&s.destination, &["INSERT INTO d.t VALUES (1), (2)"]).await;
    let (code, said) = create(s, &spec(position), " --start --until verified");
    assert_eq!(code, 0, "{position}: {said}");
    let rows = value(&s.destination, "SELECT GROUP_CONCAT(n ORDER BY n) FROM d.t").await;
    assert_eq!(rows, "2,3,4", "{position}");
    remove(s);
}

fn is_refused(s: &Scenario, position: &str, code: &str) {
    let (exit, said) = create(s, &spec(position), " --start --until verified");
    assert!(
        exit != 0 && said.contains("DB_INCR_START") && said.contains(code),
        "{position}: {said}"
    );
    remove(s);
}

async fn before_backup(s: &Scenario) {
    sql(&s.source, &TABLES).await;
    sql(
        &s.source,
        &["INSERT INTO d.t VALUES (1)", "INSERT INTO d.t VALUES (2)"],
    )
    .await;
}

const AFTER_BACKUP: [&str; 3] = [
    "INSERT INTO d.t VALUES (3)",
    "DELETE FROM d.t WHERE n = 1",
    "INSERT INTO d.t VALUES (4)",
];

async fn from_a_binary_log(source: ServerKind, gtids: &str) -> Scenario {
    let s = Scenario::start(source, ServerKind::MariaDb).await.unwrap();
    sql(&s.source, &["FLUSH BINARY LOGS"]).await;
    before_backup(&s).await;
    let status = s
        .source
        .client()
        .await
        .unwrap()
        .query_strings("SHOW MASTER STATUS")
        .await
        .unwrap();
    let (file, offset) = (&status[0][0], status[0][1].parse::<u64>().unwrap());
    let set = value(&s.source, gtids).await;
    sql(
        &s.source,
        &[
            AFTER_BACKUP[0],
            "FLUSH BINARY LOGS",
            AFTER_BACKUP[1],
            AFTER_BACKUP[2],
        ],
    )
    .await;

    catches_up(&s, &format!("{file}:{offset}")).await;
    catches_up(&s, &set).await;
    // Another reader's offset inside a transaction, and one of a server that has failed over.
    catches_up(&s, &format!("resume={file}:{} gtids={set}", offset + 60)).await;
    catches_up(&s, &format!("resume=other.000007:4 gtids={set}")).await;
    is_refused(&s, &format!("{file}:{}", offset + 60), "OMS-API-0001");
    is_refused(&s, &format!("{set}000"), "OMS-API-0001");
    is_refused(&s, "gone.000001:4", "OMS-SRC-0008");
    s
}

#[tokio::test(flavor = "multi_thread")]
async fn from_mariadb() {
    let s = from_a_binary_log(ServerKind::MariaDb, "SELECT @@gtid_binlog_pos").await;
    from_a_time_before_the_backup(&s).await;
}

/// Changes that the backup holds come again. A table without a key and tables that cascade are copied instead.
async fn from_a_time_before_the_backup(s: &Scenario) {
    let tables = [
        "USE d",
        "CREATE TABLE keyed (id INT PRIMARY KEY, u INT UNIQUE)",
        "CREATE TABLE parent (id INT PRIMARY KEY)",
        "CREATE TABLE child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "INSERT INTO keyed VALUES (1, 1), (2, 2)",
        "INSERT INTO parent VALUES (1)",
        "INSERT INTO child VALUES (1, 1)",
    ];
    let in_backup = [
        "USE d",
        "INSERT INTO t VALUES (5)",
        "DELETE FROM keyed WHERE id = 1",
        "INSERT INTO keyed VALUES (3, 1)",
        "UPDATE keyed SET u = 7 WHERE id = 2",
        "DELETE FROM parent",
        "INSERT INTO parent VALUES (1)",
        "INSERT INTO child VALUES (2, 1)",
    ];
    for server in [&s.source, &s.destination] {
        sql(server, &[&TABLES[..], &tables].concat()).await;
    }
    let clock = async || value(&s.source, "SELECT UNIX_TIMESTAMP()").await;
    let created = clock().await;
    until("the next second", async || clock().await != created).await;
    let time = clock().await;
    sql(&s.source, &in_backup).await;
    sql(&s.destination, &in_backup).await;
    sql(
        &s.source,
        &["INSERT INTO d.keyed VALUES (4, 2)", "INSERT INTO d.t VALUES (6)"],
    )
    .await;

    launch(
        s,
        &format!(
            "databases: [d]\nsteps: {{incremental: true, verification: true}}\nincremental: {{start_at: {time}}}"
        ),
    );
    ends(0, s, "project wait p --timeout 2m");
    assert_eq!(
        s.assert_equal("d", &["t", "keyed", "parent", "child"])
            .await
            .unwrap(),
        7
    );

    // Later changes are applied strictly again.
    for server in [&s.destination, &s.source] {
        sql(server, &["INSERT INTO d.keyed VALUES (9, 9)"]).await;
    }
    ends(1, s, "project wait p --timeout 2m");
}

#[tokio::test(flavor = "multi_thread")]
async fn from_mysql() {
    from_a_binary_log(ServerKind::Mysql57, "SELECT @@global.gtid_executed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_oceanbase() {
    let s = Scenario::start(ServerKind::SeekDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let before_the_table = value(&s.source, "SELECT current_scn()").await;
    before_backup(&s).await;
    let scn = value(&s.source, "SELECT current_scn()").await;
    sql(&s.source, &AFTER_BACKUP).await;
    catches_up(&s, &scn).await;
    is_refused(&s, &before_the_table, "OMS-SRC-0019");
    // The same servers will do.
    crate::selection::database_patterns::new_databases_join(&s).await;
}
