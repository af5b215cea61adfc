//! The destination gets the source's values where its character sets, collations, functions or date format differ.

use oms_proto::v1::{PrecheckStatus, StepKind, StepState};
use oms_testbed::{Scenario, ServerKind};

use crate::ddl::sessions::{assert_arrives, at_destination, follow, monitoring, run, skip};

async fn clause_order(scenario: &mut Scenario) {
    let tables = [
        "CREATE TABLE t (code INT PRIMARY KEY, a INT, n INT, b INT, fax INT, KEY by_fax (fax), KEY ka (a), KEY kb (b), KEY kn (n))",
        "INSERT INTO t VALUES (1, 2, 3, 4, 5)",
    ];
    follow(scenario, "clauses", &tables).await;
    let changes = [
        "ALTER TABLE t DROP COLUMN fax, DROP INDEX by_fax",
        "ALTER TABLE t CHANGE a b INT, DROP b",
        "ALTER TABLE t RENAME INDEX ka TO kn, RENAME INDEX kn TO ka",
        "ALTER TABLE t DROP n, ADD n INT DEFAULT 9",
        "ALTER TABLE t MODIFY code INT, DROP PRIMARY KEY",
        "INSERT INTO t VALUES (NULL, 6, 7)",
    ];
    run(scenario, "clauses", &changes).await;
    assert_arrives(scenario, &["t"]).await;
    let keys = "SELECT index_name, column_name FROM information_schema.statistics WHERE table_schema = 'clauses' ORDER BY 1";
    assert_eq!(at_destination(scenario, keys).await, ["ka", "n", "kn", "b"]);
}

async fn text_and_bytes(scenario: &mut Scenario) {
    let every_byte: Vec<String> = (0..=255).map(|byte| format!("{byte:02X}")).collect();
    let insert = format!(
        "INSERT INTO t (id, body, name, raw) VALUES (1, _latin1 x'636166C3A9', 'é%E9€', x'{}'), (2, 'plain', '', NULL)",
        every_byte.concat()
    );
    let tables = [
        "CREATE TABLE t (id INT PRIMARY KEY, body TEXT, name VARCHAR(5) NOT NULL UNIQUE, raw BLOB, \
         touched DATETIME DEFAULT '2001-01-01' ON UPDATE CURRENT_TIMESTAMP) CHARSET latin1",
        &insert,
        "CREATE TABLE g (id INT PRIMARY KEY, plain VARCHAR(9), chinese VARCHAR(9)) CHARSET gbk",
        "INSERT INTO g VALUES (1, 'abc', '中')",
    ];
    follow(scenario, "recoded", &tables).await;
    let changes = [
        "ALTER TABLE t MODIFY body BLOB, CHANGE name bytes VARBINARY(5) NOT NULL",
        "ALTER TABLE t MODIFY body TEXT CHARSET utf8mb4, MODIFY raw TEXT",
        "ALTER TABLE g MODIFY plain VARBINARY(9)",
        "ALTER TABLE g MODIFY plain VARCHAR(9)",
    ];
    run(scenario, "recoded", &changes).await;
    assert_arrives(scenario, &["t", "g"]).await;
    let values = "SELECT body, HEX(bytes) FROM recoded.t WHERE id = 1";
    assert_eq!(at_destination(scenario, values).await, ["café", "E925453980"]);

    run(
        scenario,
        "recoded",
        &["ALTER TABLE g MODIFY chinese VARBINARY(9)"],
    )
    .await;
    scenario.project.wait_failed(&scenario.node).await.unwrap();
    at_destination(scenario, "ALTER TABLE recoded.g MODIFY chinese VARBINARY(9)").await;
    skip(scenario, "\"chinese\"").await;
    project(scenario, &["recopy", "recoded", "--table", "recoded.g"]);
    let copied = async {
        while at_destination(scenario, "SELECT HEX(chinese) FROM recoded.g").await != ["D6D0"] {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(120), copied)
        .await
        .unwrap();
}

/// Under `collation`, `ß` equals `ss` and emoji differ.
async fn cascades(scenario: &mut Scenario, collation: &str) {
    let tables = [
        &format!("ALTER DATABASE spelled COLLATE {collation}"),
        "CREATE TABLE town (name VARCHAR(20) PRIMARY KEY)",
        "CREATE TABLE street (n INT, town VARCHAR(20), PRIMARY KEY (town, n), \
         FOREIGN KEY (town) REFERENCES town (name) ON DELETE CASCADE ON UPDATE CASCADE)",
        "CREATE TABLE house (id INT PRIMARY KEY, n INT, town VARCHAR(20), \
         FOREIGN KEY (town, n) REFERENCES street (town, n) ON DELETE SET NULL ON UPDATE CASCADE)",
        "INSERT INTO town VALUES ('Gießen'), ('Bonn'), ('Neuss'), ('Köln'), ('Meißen'), ('Essen'), ('Kassel'), ('Ulm')",
        "INSERT INTO street VALUES (1, 'Giessen'), (2, 'BONN'), (3, 'Gießen'), (4, 'Neuß'), (5, 'KOLN'), (6, 'Ulm')",
        "INSERT INTO house VALUES (1, 1, 'Gießen'), (2, 3, 'GIESSEN'), (3, 4, 'Neuss'), (4, 5, 'Köln'), (5, 6, 'Ülm')",
        "CREATE TABLE tag (id INT PRIMARY KEY, sign VARCHAR(4), KEY (sign))",
        "CREATE TABLE post (id INT PRIMARY KEY, sign VARCHAR(4), FOREIGN KEY (sign) REFERENCES tag (sign) ON DELETE CASCADE)",
        "INSERT INTO tag VALUES (1, '🍣'), (2, '🍺'), (3, 'ß'), (4, 'ss'), (5, 's')",
        "INSERT INTO post SELECT * FROM tag",
    ];
    follow(scenario, "spelled", &tables).await;
    let changes = [
        "DELETE FROM town WHERE name IN ('Bonn', 'Neuss')",
        "INSERT INTO street VALUES (7, 'Eßen'), (8, 'Kaßel')",
        "DELETE FROM town WHERE name = 'Essen'",
        "UPDATE town SET name = 'Koln' WHERE name = 'Köln'",
        "UPDATE town SET name = 'Lahn' WHERE name = 'Gießen'",
        "INSERT INTO street VALUES (9, 'Meissen')",
        "DELETE FROM town WHERE name = 'Meißen'",
        "DELETE FROM tag WHERE id IN (1, 3)",
    ];
    run(scenario, "spelled", &changes).await;
    assert_arrives(scenario, &["town", "street", "house", "post"]).await;
    assert_eq!(
        at_destination(scenario, "SELECT id FROM spelled.post ORDER BY 1").await,
        ["2", "5"]
    );
}

async fn generated_columns(scenario: &mut Scenario) {
    let tables = [
        "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(20) CHARSET latin1, j JSON, town VARCHAR(20) COLLATE utf8mb4_unicode_520_ci, \
         h CHAR(32) AS (MD5(name)) STORED, size INT AS (LENGTH(name)) VIRTUAL, here INT AS (town = 'Giessen') VIRTUAL, \
         price DECIMAL(8,2) AS (JSON_EXTRACT(j, '$.price')) STORED, twice INT AS (id * 2) STORED)",
        "INSERT INTO t (id, name, j, town) VALUES (1, 'Zoë', '{\"price\": 1.005}', 'Gießen'), (2, 'a', '{}', 'b')",
        "CREATE TABLE keyless (n INT, name VARCHAR(9), size INT AS (LENGTH(name)) VIRTUAL) CHARSET gbk",
        "INSERT INTO keyless (n, name) VALUES (1, '中'), (2, '中文')",
    ];
    follow(scenario, "computed", &tables).await;
    let changes = [
        "UPDATE t SET name = 'Öl', j = '{\"price\": 2.675}' WHERE id = 2",
        "UPDATE t SET id = 3 WHERE id = 1",
        "ALTER TABLE t ADD crc BIGINT AS (CRC32(name)) STORED, ADD small VARCHAR(20) AS (LOWER(town)) STORED, \
         ADD again DECIMAL(8,2) AS (JSON_EXTRACT(j, '$.price')) STORED",
        "UPDATE keyless SET n = 3 WHERE n = 1",
        "DELETE FROM keyless WHERE n = 2",
    ];
    run(scenario, "computed", &changes).await;
    assert_arrives(scenario, &["t", "keyless"]).await;
    let values = "SELECT size, here, price, again FROM computed.t WHERE id = 3";
    assert_eq!(at_destination(scenario, values).await, ["3", "1", "1.01", "1.01"]);

    run(
        scenario,
        "computed",
        &[
            "DROP TABLE keyless",
            "GRANT INSERT, UPDATE, DELETE, CREATE ON *.* TO 'oms'@'%'",
        ],
    )
    .await;
    assert_arrives(scenario, &["t"]).await;
    project(
        scenario,
        &["switchover", "start", "computed", "--watch", "--timeout", "4m"],
    );
    project(scenario, &["switchover", "confirm", "computed", "writes-stopped"]);
    project(
        scenario,
        &["watch", "computed", "--until", "finished", "--timeout", "4m"],
    );
    at_destination(
        scenario,
        "INSERT INTO computed.t (id, name, j, town) VALUES (4, 'ab', '{\"price\": 1.005}', 'X')",
    )
    .await;
    let values = "SELECT size, price, small, twice FROM computed.t WHERE id = 4";
    assert_eq!(at_destination(scenario, values).await, ["2", "1.01", "x", "8"]);
}

fn project(scenario: &Scenario, words: &[&str]) {
    scenario
        .node
        .client(&[&["--yes", "project"], words].concat())
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql80_to_oceanbase_long() {
    let mut scenario = Scenario::start(ServerKind::Mysql80, ServerKind::SeekDb)
        .await
        .unwrap();
    cascades(&mut scenario, "utf8mb4_0900_ai_ci").await;
    clause_order(&mut scenario).await;
    text_and_bytes(&mut scenario).await;
    generated_columns(&mut scenario).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql80_to_mariadb_long() {
    let mut scenario = Scenario::start(ServerKind::Mysql80, ServerKind::MariaDb)
        .await
        .unwrap();
    cascades(&mut scenario, "utf8mb4_0900_ai_ci").await;
    clause_order(&mut scenario).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_oceanbase_long() {
    let mut scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb)
        .await
        .unwrap();
    cascades(&mut scenario, "utf8mb4_unicode_520_ci").await;
    generated_columns(&mut scenario).await;
}

/// Chooses the format of the date columns that are created from now on.
async fn keep_invalid_dates(scenario: &Scenario, keeps: bool) {
    at_destination(
        scenario,
        &format!("ALTER SYSTEM SET _enable_mysql_compatible_dates = {keeps}"),
    )
    .await;
    let mut client = scenario.destination.client().await.unwrap();
    client
        .query_drop("SET sql_mode = 'ALLOW_INVALID_DATES', ob_enable_plan_cache = 0")
        .await
        .unwrap();
    let day = "SELECT CAST(CAST('2021-02-30' AS DATE) AS CHAR)";
    while (client.query_strings(day).await.unwrap() == [["2021-02-30"]]) != keeps {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_dates_stop_at_columns_of_the_older_format_long() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::SeekDb12)
        .await
        .unwrap();
    let (project, node) = (&scenario.project, &scenario.node);
    let stops_at = async |column: &str| {
        let (code, message) = project.wait_failed(node).await.unwrap();
        assert!(
            code == "OMS-DST-0008" && message.contains(column),
            "{code} {message}"
        );
    };
    keep_invalid_dates(&scenario, false).await;
    let mut source = scenario.source.client().await.unwrap();
    let first = [
        "SET sql_mode = 'ALLOW_INVALID_DATES'",
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, born DATE, seen DATETIME)",
        "INSERT INTO d.t VALUES (1, '2021-02-30', '0000-00-00'), (2, '1990-00-00', '2020-02-29')",
    ];
    source.run_all(&first).await.unwrap();
    scenario.launch(scenario.spec(&["d"])).await.unwrap();
    stops_at("born").await;
    let items = project.precheck_items(node).await.unwrap();
    assert!(
        items
            .iter()
            .any(|i| i.key == "DB_DATA_TYPE" && i.status() == PrecheckStatus::Warning)
    );

    keep_invalid_dates(&scenario, true).await;
    at_destination(&scenario, "ALTER TABLE d.t MODIFY born DATE").await;
    project.resume(node).await.unwrap().unwrap();
    project
        .wait_step(node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    // The setting has not changed the other column.
    source
        .query_drop("UPDATE d.t SET seen = '2021-04-31 10:00:00' WHERE id = 2")
        .await
        .unwrap();
    stops_at("seen").await;
    at_destination(&scenario, "ALTER TABLE d.t MODIFY seen DATETIME").await;
    project.resume(node).await.unwrap().unwrap();
    monitoring(&scenario).await;
    project.wait_caught_up(node).await.unwrap();
    let rows = at_destination(&scenario, "SELECT CONCAT(born, ' ', seen) FROM d.t ORDER BY id").await;
    assert_eq!(
        rows,
        ["2021-02-30 0000-00-00 00:00:00", "1990-00-00 2021-04-31 10:00:00"]
    );
}
