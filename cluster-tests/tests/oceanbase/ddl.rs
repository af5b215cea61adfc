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
