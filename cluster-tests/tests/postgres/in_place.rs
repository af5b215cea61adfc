//! Tests the schema changes of PostgreSQL that cost no copy, and those that have a table compared.

use oms_testbed::{Postgres, ServerKind};

use super::{PostgresFixture, reverse::omsnode};
use crate::wording::{WAITS_FOR_COMPARISON, WAITS_FOR_COPY};

const TABLES: &str = "
    CREATE TYPE state AS ENUM ('open');
    CREATE TABLE customer (id int PRIMARY KEY, name varchar(5) NOT NULL UNIQUE, state state, bio text);
    CREATE TABLE note (id int PRIMARY KEY, customer int REFERENCES customer ON DELETE CASCADE, n int CHECK (n > 0));
    CREATE TABLE event (m int PRIMARY KEY) PARTITION BY LIST (m);
    CREATE TABLE rest PARTITION OF event DEFAULT;
    INSERT INTO customer VALUES (1, 'a', 'open');
    INSERT INTO note VALUES (1, 1, 5);
    INSERT INTO event VALUES (1), (2);";

async fn definition(bed: &PostgresFixture, table: &str) -> String {
    bed.at_destination(&format!("SHOW CREATE TABLE shop.{table}"))
        .await
        .concat()
        .concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_in_the_backlog_copies_nothing_and_keeps_the_users_index() {
    let bed = PostgresFixture::usual(TABLES).await;
    bed.migrate("incremental: {ddl: follow}").await;
    bed.at_destination("CREATE FULLTEXT INDEX by_hand ON shop.customer (bio)")
        .await;
    omsnode(&bed.node, 0, "project pause test");
    for statements in [
        "INSERT INTO customer VALUES (2, 'b'); ALTER TYPE state ADD VALUE 'held'",
        "ALTER TABLE customer DROP CONSTRAINT customer_name_key, ALTER name TYPE varchar(30), ALTER name DROP NOT NULL",
        "INSERT INTO customer VALUES (3, 'a', 'held'), (4, NULL, NULL); ALTER TABLE customer RENAME name TO title",
        "ALTER TABLE note ADD slug varchar(9), DROP CONSTRAINT note_n_check; INSERT INTO note VALUES (2, 2, -1); UPDATE note SET slug = 'same'",
        "UPDATE note SET slug = id; ALTER TABLE note ALTER slug SET NOT NULL, ALTER slug SET DEFAULT 'x', ADD UNIQUE (slug)",
        "ALTER TABLE note DROP CONSTRAINT note_customer_fkey, ADD FOREIGN KEY (customer) REFERENCES customer ON DELETE SET NULL; CREATE INDEX by_n ON note (n)",
    ] {
        bed.run(statements).await;
    }
    bed.resume().await;
    bed.caught_up().await;
    let note = definition(&bed, "note").await;
    for part in ["NOT NULL DEFAULT 'x'", "UNIQUE KEY", "ON DELETE SET NULL", "by_n"] {
        assert!(note.contains(part) && !note.contains("CASCADE"), "{part}: {note}");
    }
    let log = bed.node.log();
    assert!(
        !log.contains(WAITS_FOR_COPY) && !log.contains(WAITS_FOR_COMPARISON),
        "{log}"
    );
    assert!(omsnode(&bed.node, 0, "project ddl list test").contains("by_n"));
    for statement in [
        "SELECT 1",
        "ALTER TABLE customer ALTER id TYPE bigint",
        "ALTER TABLE customer ADD token uuid DEFAULT gen_random_uuid()",
    ] {
        bed.run(statement).await;
        bed.caught_up().await;
        bed.assert_same("*", "customer").await;
        bed.assert_same("*", "note").await;
        assert!(
            definition(&bed, "customer").await.contains("by_hand")
                && definition(&bed, "note").await.contains("ON DELETE SET NULL"),
            "{statement}"
        );
    }
    omsnode(&bed.node, 0, "project verify test");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unexplained_change_is_compared_without_ddl_replication() {
    let bed = PostgresFixture::usual(TABLES).await;
    bed.migrate("").await;
    bed.run("VACUUM FULL note").await;
    bed.caught_up().await;
    assert!(!bed.node.log().contains(WAITS_FOR_COMPARISON));
    for (table, statements) in [
        ("note", "ALTER TABLE note ALTER n TYPE int USING n * 100"),
        ("event", "CREATE TABLE third PARTITION OF event FOR VALUES IN (3)"),
        ("event", "INSERT INTO event VALUES (3)"),
        (
            "event",
            "ALTER TABLE event DETACH PARTITION third; DELETE FROM third; ALTER TABLE event ATTACH PARTITION third FOR VALUES IN (3)",
        ),
    ] {
        bed.run(statements).await;
        bed.caught_up().await;
        bed.assert_same("*", table).await;
    }
    bed.run("ALTER TYPE state RENAME VALUE 'open' TO 'new'").await;
    bed.assert_stops("OMS-APPLY-0003", &["customer"]).await;
    let listed = omsnode(&bed.node, 0, "project ddl list test");
    assert!(
        listed.contains("rewritten") && listed.contains("enum"),
        "{listed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_definitions_in_between_do_not_stop_the_project() {
    let bed = PostgresFixture::usual(TABLES).await;
    bed.migrate("incremental: {ddl: follow}").await;
    for statements in [
        [
            "ALTER TYPE state ADD VALUE 'held'",
            "INSERT INTO customer VALUES (2, 'b', 'held')",
            "UPDATE customer SET bio = name",
            "ALTER TABLE customer DROP bio",
        ],
        [
            "ALTER TABLE customer ALTER name DROP NOT NULL",
            "INSERT INTO customer VALUES (3)",
            "UPDATE customer SET name = id",
            "ALTER TABLE customer ALTER name SET NOT NULL, ALTER name SET DEFAULT 'x'",
        ],
    ] {
        omsnode(&bed.node, 0, "project pause test");
        for statement in statements {
            bed.run(statement).await;
        }
        bed.resume().await;
        bed.caught_up().await;
        bed.assert_same("*", "customer").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_type_counts_wherever_it_is_used() {
    let bed = PostgresFixture::usual(
        "CREATE TYPE permit AS ENUM ('read', 'admin'); CREATE DOMAIN permits AS permit[];
        CREATE TYPE permit_range AS RANGE (subtype = permit); CREATE TYPE pair AS (n int, permit permit);
        CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
        CREATE TABLE listed (id int PRIMARY KEY, v permit[]); INSERT INTO listed VALUES (1, '{admin}');
        CREATE TABLE named (id int PRIMARY KEY, v permits); INSERT INTO named VALUES (1, '{admin}');
        CREATE TABLE ranged (id int PRIMARY KEY, v permit_range); INSERT INTO ranged VALUES (1, '[read,admin]');
        CREATE TABLE paired (id int PRIMARY KEY, v pair); INSERT INTO paired VALUES (1, (1, 'admin'));
        CREATE TABLE counted (id int PRIMARY KEY, v positive)",
    )
    .await;
    bed.migrate("incremental: {ddl: follow}").await;
    let value = async |table: &str| {
        bed.at_destination(&format!("SELECT v FROM shop.{table}"))
            .await
            .concat()
            .concat()
    };

    for harmless in [
        "ALTER TYPE permit ADD VALUE 'write' BEFORE 'admin'",
        "ALTER TYPE pair RENAME ATTRIBUTE n TO m",
        "ALTER DOMAIN positive DROP NOT NULL; ALTER DOMAIN positive DROP CONSTRAINT positive_check",
        "INSERT INTO counted VALUES (1, NULL), (2, -1)",
    ] {
        bed.run(harmless).await;
        bed.caught_up().await;
    }
    bed.assert_same("*", "counted").await;
    assert!(!bed.node.log().contains(WAITS_FOR_COPY));

    bed.run("ALTER TYPE permit RENAME VALUE 'admin' TO 'owner'").await;
    bed.caught_up().await;
    for table in ["listed", "named", "ranged", "paired"] {
        assert!(value(table).await.contains("owner"), "{table}");
    }

    bed.run("ALTER TYPE pair ADD ATTRIBUTE more int").await;
    bed.caught_up().await;
    assert_eq!(value("paired").await, "(1,owner,)");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_oceanbase_keeps_for_a_foreign_key_costs_no_copy_long() {
    let tables = "CREATE TABLE shelf (id int PRIMARY KEY); INSERT INTO shelf VALUES (1);
        CREATE TABLE book (id int PRIMARY KEY, shelf int NOT NULL REFERENCES shelf, place int);
        CREATE INDEX book_shelf ON book (shelf); CREATE INDEX book_shelf_place ON book (shelf, place)";
    let bed = PostgresFixture::start(Postgres::USUAL, ServerKind::SeekDb, tables).await;
    bed.migrate("incremental: {ddl: follow}").await;

    bed.run("DROP INDEX book_shelf; INSERT INTO book VALUES (1, 1, 1)")
        .await;
    bed.caught_up().await;
    bed.assert_same("*", "book").await;
    assert!(!bed.node.log().contains(WAITS_FOR_COPY));
}
