//! DDL replication into OceanBase and out of it.

use oms_proto::v1::DdlSynchronization;

use super::bed::{MARIADB, OCEANBASE, SuiteBed};

const SHOP: [&str; 8] = [
    "CREATE TABLE customers (id INT PRIMARY KEY AUTO_INCREMENT, name VARCHAR(20) NOT NULL, score INT, UNIQUE KEY by_name (name))",
    "CREATE TABLE orders (id INT PRIMARY KEY, customer INT, total DECIMAL(8,2), \
     CONSTRAINT placed_by FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE)",
    "CREATE TABLE visits (day INT NOT NULL, page INT NOT NULL, PRIMARY KEY (day, page)) \
     PARTITION BY RANGE (day) (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN (20))",
    "CREATE TABLE notes (line VARCHAR(20))",
    "INSERT INTO customers VALUES (1, 'ann', NULL), (2, 'bob', 5), (3, 'cy', 7)",
    "INSERT INTO orders VALUES (1, 1, 1.5), (2, 2, 2.5), (3, 3, 3.5)",
    "INSERT INTO visits VALUES (1, 1), (2, 2), (11, 1), (12, 2)",
    "INSERT INTO notes VALUES ('a'), ('a'), ('b')",
];

/// Statements that both products accept. The ends are compared after each group.
const CHANGES: [&[&str]; 6] = [
    &[
        "ALTER TABLE orders ADD COLUMN state VARCHAR(10) NOT NULL DEFAULT 'open'",
        "INSERT INTO orders VALUES (4, 1, 4.5, 'paid')",
        "CREATE INDEX by_state ON orders (state)",
        "ALTER TABLE orders ALTER COLUMN state SET DEFAULT 'new'",
        "DELETE FROM customers WHERE id = 3",
    ],
    &[
        "CREATE TABLE items (id BIGINT PRIMARY KEY, kind ENUM('z', 'a') NOT NULL, body TEXT, price INT)",
        "INSERT INTO items VALUES (1, 'a', 'x', 1), (2, 'z', NULL, 2)",
        "ALTER TABLE items ADD CONSTRAINT priced CHECK (price > 0)",
        "CREATE UNIQUE INDEX by_price ON items (price)",
        "CREATE TABLE spare LIKE items",
        "CREATE VIEW names AS SELECT name FROM customers",
    ],
    &[
        "ALTER TABLE visits ADD PARTITION (PARTITION p2 VALUES LESS THAN (30))",
        "INSERT INTO visits VALUES (21, 1)",
        "ALTER TABLE visits DROP PARTITION p0",
        "ALTER TABLE visits TRUNCATE PARTITION p1",
        "INSERT INTO visits VALUES (13, 3)",
    ],
    &[
        "DROP INDEX by_state ON orders",
        "ALTER TABLE orders MODIFY state VARCHAR(30) NOT NULL DEFAULT 'new'",
        "ALTER TABLE items CHANGE body details TEXT",
        "UPDATE items SET details = 'y' WHERE id = 2",
        "TRUNCATE TABLE notes",
        "INSERT INTO notes VALUES ('c'), ('c')",
    ],
    &[
        "ALTER TABLE items DROP COLUMN details",
        "INSERT INTO items VALUES (3, 'a', 3)",
        "ALTER TABLE notes ADD COLUMN n INT",
        "UPDATE notes SET n = 1 LIMIT 1",
    ],
    &[
        "RENAME TABLE notes TO remarks",
        "INSERT INTO remarks VALUES ('d', 2)",
        "DROP VIEW names",
        "DROP TABLE spare",
    ],
];

async fn follow(role: &str, source: &str, destination: &str) -> SuiteBed {
    let bed = Box::pin(SuiteBed::start(role, &["shop"])).await;
    let mut client = bed.create_shop(source).await;
    client.run_all(&SHOP).await.unwrap();
    bed.migrate(source, destination, DdlSynchronization::Follow).await;

    for statements in CHANGES {
        client.run_all(statements).await.unwrap();
        bed.assert_caught_up(statements[0]).await;
    }
    bed
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_arrives_from_mariadb() {
    let bed = Box::pin(follow(
        "destination --steps schema,full,incremental,verification,ddl",
        MARIADB,
        OCEANBASE,
    ))
    .await;
    bed.verify_and_finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_is_polled_from_oceanbase_unless_it_has_failed() {
    let bed = Box::pin(follow(
        "source --steps schema,full,incremental,verification,ddl",
        OCEANBASE,
        MARIADB,
    ))
    .await;

    // A new copy of the table would remove this mark.
    let mut destination = bed.in_shop(MARIADB).await;
    destination
        .query_drop("UPDATE customers SET score = 99 WHERE id = 2")
        .await
        .unwrap();
    let mut source = bed.in_shop(OCEANBASE).await;
    let violated = "ALTER TABLE customers MODIFY score INT NOT NULL";
    source.query_drop(violated).await.unwrap_err();
    source
        .query_drop("INSERT INTO customers VALUES (9, 'di', NULL)")
        .await
        .unwrap();
    bed.project().wait_caught_up(&bed.node).await.unwrap();

    destination
        .query_drop("UPDATE customers SET score = 5 WHERE score = 99")
        .await
        .unwrap();
    assert_eq!(destination.affected_rows(), 1);
    bed.assert_caught_up("refused DDL").await;
    bed.verify_and_finish().await;
}

/// A table with every type, whose columns a late capture can find only in the dictionary.
const KINDS: [&str; 2] = [
    "CREATE TABLE kinds (a TINYINT, b SMALLINT UNSIGNED NOT NULL, c MEDIUMINT, d INT UNSIGNED, id BIGINT, e DECIMAL(20,4), \
     f DECIMAL(5,0) UNSIGNED, g FLOAT, h DOUBLE, i BIT(9), j YEAR, k DATE, l TIME(3), m DATETIME, n TIMESTAMP(6) NULL, o CHAR(3), \
     p VARCHAR(9) COLLATE utf8mb4_bin, q BINARY(2), r VARBINARY(4), s TINYTEXT, t TEXT COLLATE utf8mb4_bin, u MEDIUMBLOB, v LONGTEXT, \
     w ENUM('é', 'b'), x SET('x', 'y'), y JSON, z POINT, twice INT AS (2 * a) STORED, spare INT, PRIMARY KEY (id, b))",
    "ALTER TABLE kinds ADD earlier INT AFTER a",
];

const KINDS_CHANGES: [&str; 7] = [
    "INSERT INTO kinds VALUES (-1, 5, 2, -3, 4, 1, 1.5, 6, 0.5, 0.25, 257, 2020, '2020-01-02', '-01:02:03.5', '2020-01-02 03:04:05', \
     '2020-01-02 03:04:05.678', 'o', 'é', 'q', 'r', 's', 't', 'u', 'v', 'é', 'x,y', '{\"a\": 1}', POINT(1, 2), DEFAULT, 7)",
    "ALTER TABLE kinds DROP COLUMN spare",
    "UPDATE kinds SET c = 8",
    "ALTER TABLE kinds MODIFY p TEXT",
    "UPDATE kinds SET p = 'text'",
    "RENAME TABLE kinds TO types",
    "UPDATE types SET d = 9",
];

#[tokio::test(flavor = "multi_thread")]
async fn ddl_of_a_backlog_comes_between_the_transactions_of_the_redo_log() {
    let mut bed = Box::pin(SuiteBed::start(
        "source --steps schema,full,incremental,verification,ddl",
        &["shop"],
    ))
    .await;
    if !bed.capture_transactions().await {
        return bed.tenant.finish();
    }
    let mut source = bed.create_shop(OCEANBASE).await;
    source.run_all(&SHOP).await.unwrap();
    source.run_all(&KINDS).await.unwrap();
    bed.migrate(OCEANBASE, MARIADB, DdlSynchronization::Follow).await;

    bed.node.kill().unwrap();
    source.run_all(&CHANGES.concat()).await.unwrap();
    source.run_all(&KINDS_CHANGES).await.unwrap();
    bed.node.restart().await.unwrap();
    bed.assert_caught_up("a backlog with DDL").await;

    let health = bed.project().get(&bed.node).await.unwrap().health.unwrap();
    assert_eq!(health.change_detection.unwrap_or_default().net_changes, None);
    bed.verify_and_finish().await;
}
