//! Tests DDL replication from PostgreSQL: changed tables are rebuilt, and new ones are added.

use oms_proto::v1::{StepKind, StepState, TableState};

use super::{PostgresFixture, reverse::omsnode};
use crate::wording::WAITS_FOR_COPY;

const TABLES: &str = "
    CREATE TYPE role AS ENUM ('user', 'admin');
    CREATE TABLE member (id int PRIMARY KEY, name varchar(5) NOT NULL, role role);
    CREATE TABLE post (id int PRIMARY KEY, member int REFERENCES member);
    CREATE TABLE obsolete (id int PRIMARY KEY);
    CREATE TABLE event (m int, id int, PRIMARY KEY (m, id)) PARTITION BY LIST (m);
    CREATE TABLE event_1 PARTITION OF event FOR VALUES IN (1);
    CREATE TABLE event_2 PARTITION OF event FOR VALUES IN (2);
    CREATE VIEW staff AS SELECT id FROM member;
    CREATE VIEW retired AS SELECT id FROM member;
    INSERT INTO member VALUES (1, 'a', 'user'), (2, 'b', 'admin');
    INSERT INTO post VALUES (1, 1);
    INSERT INTO event VALUES (1, 1), (2, 2);";

const NAMES: &str = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'shop' AND table_type <> 'VIEW' ORDER BY 1";

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_stops_nothing_smoke() {
    let bed = PostgresFixture::usual(TABLES).await;
    bed.migrate("incremental: {ddl: columns}").await;
    bed.run("ALTER TABLE member ALTER name TYPE varchar(50), ALTER name DROP NOT NULL")
        .await;
    bed.assert_stops("OMS-APPLY-0003", &["member"]).await;
    omsnode(&bed.node, 0, "project set test incremental.ddl=follow");
    bed.resume().await;
    for statements in [
        "INSERT INTO member VALUES (3, NULL, 'user'), (4, 'a longer name', NULL)",
        "CREATE TABLE tag (id int PRIMARY KEY, label varchar(9) UNIQUE); INSERT INTO tag VALUES (1, 'x'), (2, 'y')",
        "ALTER TABLE post RENAME TO article; ALTER TABLE article ADD token uuid DEFAULT gen_random_uuid()",
        "DROP TABLE obsolete",
        "ALTER TABLE event DETACH PARTITION event_1",
        "CREATE TABLE keyless (n int); INSERT INTO keyless VALUES (1)",
    ] {
        bed.run(statements).await;
    }
    // The parked table is not published, because the application could then no longer update it.
    let is_alone =
        |p: &oms_proto::v1::Project| matches!(&*p.table_states, [only] if only.state() == TableState::Parked);
    bed.project
        .wait(&bed.node, "one parked table", is_alone)
        .await
        .unwrap();
    assert!(omsnode(&bed.node, 1, "project wait test").contains("REPLICA IDENTITY FULL"));
    bed.run("UPDATE keyless SET n = 2; ALTER TABLE keyless REPLICA IDENTITY FULL")
        .await;
    bed.project
        .wait(&bed.node, "all tables", |p| p.table_states.is_empty())
        .await
        .unwrap();

    // The old values of the second unique key are not logged.
    for statements in [
        "UPDATE tag SET label = 'z' WHERE id = 1",
        "UPDATE tag SET label = 'x' WHERE id = 2",
        "DELETE FROM tag WHERE id = 1",
        "INSERT INTO tag VALUES (3, 'z')",
        "TRUNCATE keyless; INSERT INTO keyless VALUES (3), (3)",
        "INSERT INTO event_1 VALUES (1, 5); ALTER TABLE tag ADD note text DEFAULT 'n'",
        "ALTER TYPE role RENAME VALUE 'user' TO 'reader'",
        "CREATE OR REPLACE VIEW staff AS SELECT id, name FROM member; DROP VIEW retired",
        "CREATE VIEW posts AS SELECT id FROM article",
    ] {
        bed.run(statements).await;
    }
    bed.caught_up().await;
    for table in [
        "member", "article", "tag", "event", "event_1", "keyless", "staff", "posts",
    ] {
        bed.assert_same("*", table).await;
    }
    let names = bed.at_destination(NAMES).await.concat();
    assert_eq!(names, ["article", "event", "event_1", "keyless", "member", "tag"]);
    let keys = "SELECT table_name, referenced_table_name FROM information_schema.referential_constraints";
    assert_eq!(bed.at_destination(keys).await, [["article", "member"]]);
    let views = "SELECT table_name FROM information_schema.views WHERE table_schema = 'shop' ORDER BY 1";
    assert_eq!(bed.at_destination(views).await.concat(), ["posts", "staff"]);

    // The server does not describe a table again for a new label.
    bed.run("INSERT INTO member VALUES (5, 'e', 'admin')").await;
    bed.run("ALTER TYPE role ADD VALUE 'guest'").await;
    bed.run("INSERT INTO member VALUES (6, 'f', 'guest')").await;
    bed.caught_up().await;
    bed.assert_same("*", "member").await;

    // A longer type needs no copy.
    let copies = || bed.node.log().matches(WAITS_FOR_COPY).count();
    let before = copies();
    bed.run("ALTER TABLE tag ALTER label TYPE varchar(30); INSERT INTO tag VALUES (9, 'more than nine characters')").await;
    bed.caught_up().await;
    bed.assert_same("*", "tag").await;
    assert!(before > 0 && copies() == before);

    // Large objects do not become numbers unasked.
    bed.run("CREATE TABLE file (id int PRIMARY KEY, content oid); INSERT INTO file VALUES (1, lo_from_bytea(0, 'scan'))")
        .await;
    let parked = bed.project.wait(&bed.node, "parking", is_alone);
    let error = parked.await.unwrap().table_states.remove(0).error.unwrap();
    assert_eq!(error.code, "OMS-SRC-0039");
    omsnode(&bed.node, 0, "project pause test");
    omsnode(
        &bed.node,
        0,
        "project set test values.large_objects=public.file.content",
    );
    bed.resume().await;
    // The copy must begin after the change that was captured with a number.
    for id in [7, 8] {
        bed.run(&format!("INSERT INTO member (id) VALUES ({id})")).await;
        let arrived = format!("SELECT id FROM shop.member WHERE id = {id}");
        crate::ddl::table_states::until("the row", async || !bed.at_destination(&arrived).await.is_empty())
            .await;
    }
    omsnode(&bed.node, 0, "project rebuild test --table public.file");
    let has_none = |p: &oms_proto::v1::Project| p.table_states.is_empty();
    bed.project.wait(&bed.node, "all tables", has_none).await.unwrap();
    let contents = "SELECT CAST(content AS CHAR) FROM shop.file";
    assert_eq!(bed.at_destination(contents).await, [["scan"]]);
    omsnode(&bed.node, 0, "project watch test --until verified --timeout 2m");
}

#[tokio::test(flavor = "multi_thread")]
async fn routine_ddl_needs_no_rebuild() {
    let bed = PostgresFixture::usual(
        "CREATE TABLE bill (y int, id int, number int, PRIMARY KEY (y, id), UNIQUE (y, number)) PARTITION BY LIST (y);
         CREATE TABLE bill_1 PARTITION OF bill FOR VALUES IN (1);
         CREATE TABLE pair (a int NOT NULL UNIQUE, b int NOT NULL UNIQUE);
         CREATE TABLE person (id int PRIMARY KEY);
         ALTER TABLE bill REPLICA IDENTITY FULL; ALTER TABLE bill_1 REPLICA IDENTITY FULL; ALTER TABLE pair REPLICA IDENTITY FULL;
         INSERT INTO bill VALUES (1, 1, 1); INSERT INTO pair VALUES (1, 1); INSERT INTO person VALUES (1)",
    )
    .await;
    bed.migrate("incremental: {ddl: columns}").await;
    for statements in [
        "CREATE TABLE bill_2 PARTITION OF bill FOR VALUES IN (2)",
        "INSERT INTO bill VALUES (2, 1, 1), (2, 2, 2); DELETE FROM bill WHERE id = 2",
        "REINDEX INDEX CONCURRENTLY pair_a_key",
        "INSERT INTO pair VALUES (2, 2)",
        "ALTER TABLE person ADD nickname varchar(255) DEFAULT NULL",
        "INSERT INTO person VALUES (2, 'b')",
    ] {
        bed.run(statements).await;
    }
    bed.caught_up().await;
    for table in ["bill", "pair", "person"] {
        bed.assert_same("*", table).await;
    }

    bed.run("CREATE TABLE added (id int PRIMARY KEY, content oid); INSERT INTO added VALUES (1, lo_from_bytea(0, 'copied'))")
        .await;
    crate::selection::objects::add_table(&bed.project, &bed.node, "public", "added").await;
    bed.run("INSERT INTO added VALUES (2, lo_from_bytea(0, 'captured'))")
        .await;
    bed.verify().await;
    bed.assert_same("id", "added").await;
    let contents = "SELECT CAST(content AS CHAR) FROM shop.added ORDER BY id";
    assert_eq!(bed.at_destination(contents).await, [["copied"], ["captured"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn truncate_does_not_empty_a_new_table_of_an_archive() {
    let bed = PostgresFixture::usual("CREATE TABLE first (id int PRIMARY KEY)").await;
    let keys = "steps: {schema: true, full: true, incremental: true}, incremental: {ddl: follow, dml: {insert: true, update: true}}";
    bed.node.launch(super::spec(keys)).await.unwrap();
    omsnode(&bed.node, 0, "project watch test --until monitoring --timeout 2m");
    bed.run("CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1)")
        .await;
    bed.caught_up().await;
    bed.run("TRUNCATE late").await;
    bed.assert_stops("OMS-APPLY-0003", &["late"]).await;
    assert_eq!(bed.at_destination("SELECT id FROM shop.late").await, [["1"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_that_change_during_the_import_are_rebuilt() {
    let bed = PostgresFixture::usual(
        "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); INSERT INTO a SELECT generate_series(1, 300);
         CREATE TYPE e AS ENUM ('x'); CREATE TABLE c (id int PRIMARY KEY, v e); INSERT INTO c SELECT generate_series(1, 300), 'x'",
    )
    .await;
    let keys = "incremental: {ddl: follow}, full: {max_rows_per_second: 10, chunk_rows: 10}";
    bed.node.launch(super::spec(keys)).await.unwrap();
    let importing = bed
        .project
        .wait_step(&bed.node, StepKind::FullTransfer, &[StepState::Running]);
    importing.await.unwrap();
    omsnode(&bed.node, 0, "project pause test");
    bed.run("ALTER TABLE a ADD n int DEFAULT 7; DROP TABLE b; ALTER TYPE e ADD VALUE 'y'")
        .await;
    bed.run("UPDATE c SET v = 'y'").await;
    omsnode(&bed.node, 0, "project tune test --full-rows-per-second 100000");
    omsnode(&bed.node, 0, "project resume test");
    omsnode(&bed.node, 0, "project watch test --until verified --timeout 2m");
    bed.assert_same("*", "a").await;
    bed.assert_same("*", "c").await;
    assert_eq!(bed.at_destination(NAMES).await, [["a"], ["c"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn publishing_new_tables_does_not_deadlock_with_the_upgrade_that_indexes_them() {
    let bed = PostgresFixture::usual("CREATE TABLE t (id int PRIMARY KEY)").await;
    bed.migrate("incremental: {ddl: follow}").await;
    bed.run("BEGIN; CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE b (id int PRIMARY KEY, n int); COMMIT; \
        BEGIN; CREATE INDEX ON b (n); SELECT pg_sleep(4); CREATE INDEX ON a (n); INSERT INTO a VALUES (1, 1); COMMIT").await;
    bed.caught_up().await;
    bed.assert_same("*", "a").await;
}
