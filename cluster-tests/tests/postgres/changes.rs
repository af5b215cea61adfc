//! Tests replication from PostgreSQL of TOAST values, TRUNCATE, large transactions and altered tables.

use oms_proto::v1::{ObjectName, RemoveObjectsRequest, StepKind, StepState};
use oms_testbed::{Postgres, ServerKind};

use super::{PostgresFixture, failed_validation, reverse::omsnode, spec};
use crate::wording::{
    KEY_CHANGED, PARTITION_ATTACHED, PARTITION_DROPPED, PARTITION_TRUNCATED, RENAMED_TO, TABLE_DROPPED,
    TABLE_REWRITTEN, TYPE_CHANGED, VALUES_NOT_LOGGED,
};

/// Text that does not compress, so it is stored out of line.
const LONG: &str = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 2000) n)";

#[tokio::test(flavor = "multi_thread")]
async fn toast_truncate_and_partitions_are_applied() {
    let bed = PostgresFixture::usual(&format!("
    CREATE TABLE docs (id int PRIMARY KEY, n int, body text); INSERT INTO docs VALUES (1, 0, {LONG}), (2, 0, {LONG});
    CREATE TABLE whole (n int, body text); ALTER TABLE whole REPLICA IDENTITY FULL; INSERT INTO whole VALUES (0, {LONG});
    CREATE TABLE users (id int PRIMARY KEY, email varchar(9) UNIQUE, body text); INSERT INTO users VALUES (1, 'a', {LONG}), (2, 'b', {LONG} || '2');
    CREATE TABLE stage (id int PRIMARY KEY); INSERT INTO stage SELECT generate_series(1, 100);
    CREATE TABLE child (extra int, PRIMARY KEY (id)) INHERITS (stage); INSERT INTO child VALUES (1, 1);
    CREATE TABLE sales (day int, id int, PRIMARY KEY (day, id)) PARTITION BY RANGE (day);
    CREATE TABLE sales_0 PARTITION OF sales FOR VALUES FROM (0) TO (10);
    CREATE TABLE sales_1 (id int NOT NULL, day int NOT NULL); ALTER TABLE sales ATTACH PARTITION sales_1 FOR VALUES FROM (10) TO (20);
    INSERT INTO sales VALUES (1, 100), (11, 101)")).await;

    // Partitions move with their table, and inheriting tables do not.
    let parents = "databases: [{name: public, rename_to: shop, tables: [{name: stage}, {name: sales}]}]";
    let refused = failed_validation(&bed, parents).await;
    let item = refused.iter().find(|item| item.key == "DB_TABLE_TYPE").unwrap();
    assert!(item.skippable && item.message.contains("`child`"), "{item:?}");
    assert!(!item.message.contains("sales"), "{item:?}");

    bed.migrate("").await;
    bed.run("UPDATE docs SET n = 1; UPDATE docs SET id = 3 WHERE id = 2; UPDATE whole SET n = 1")
        .await;
    for (id, email) in [(1, 'c'), (2, 'a'), (1, 'b')] {
        bed.run(&format!("UPDATE users SET email = '{email}' WHERE id = {id}"))
            .await;
    }
    bed.run("INSERT INTO stage VALUES (101); TRUNCATE ONLY stage; INSERT INTO stage VALUES (1), (101); UPDATE docs SET n = 2; \
 TRUNCATE ONLY stage, sales; INSERT INTO stage VALUES (1), (7); INSERT INTO sales VALUES (2, 102), (12, 103)").await;
    bed.run("CREATE TABLE sales_2 PARTITION OF sales FOR VALUES FROM (20) TO (30)")
        .await;
    bed.run("INSERT INTO sales VALUES (21, 104); UPDATE sales SET day = 22 WHERE id = 103; UPDATE child SET extra = 2").await;
    bed.verify().await;
    for (columns, table) in [
        ("id, n, md5(body)", "docs"),
        ("n, md5(body)", "whole"),
        ("id, email, md5(body)", "users"),
        ("*", "ONLY stage"),
        ("*", "child"),
        ("*", "sales"),
    ] {
        bed.assert_same(columns, table).await;
    }

    // In safe mode a row may be missing, and the log has no unchanged TOAST values to create it with.
    let mut destination = bed.destination.client().await.unwrap();
    destination
        .query_drop("DELETE FROM shop.users WHERE id = 1")
        .await
        .unwrap();
    bed.run("UPDATE users SET email = 'd' WHERE id = 1; UPDATE users SET email = 'b' WHERE id = 2; UPDATE users SET id = 3 WHERE id = 2").await;
    bed.assert_stops("OMS-APPLY-0001", &[]).await;
    let soon = "parameter set alerts.high.failed_seconds=1 alerts.medium.failed_seconds=1 alerts.low.failed_seconds=1";
    omsnode(&bed.node, 0, soon);
    crate::ddl::table_states::until("the alert on the retained WAL", async || {
        omsnode(&bed.node, 0, "alert list").contains("oms_source_log_retained")
    })
    .await;
    bed.node
        .client(&["project", "resume", "test", "--safe-mode"])
        .unwrap();
    bed.verify().await;
    bed.assert_same("id, email, md5(body)", "users").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn selection_filters_and_renames_apply() {
    let bed = PostgresFixture::usual("
    CREATE TABLE a (id int PRIMARY KEY, n int, flag boolean, secret numeric); ALTER TABLE a REPLICA IDENTITY FULL;
    INSERT INTO a SELECT n, n, n % 2 = 0, 'NaN' FROM generate_series(1, 10) n;
    CREATE TABLE unselected (n int); INSERT INTO unselected VALUES (1)").await;
    bed.migrate("databases: [{name: public, rename_to: shop, tables: [{name: a, rename_to: b, filter: 'n > 5 AND flag', omit_columns: [secret]}]}]").await;
    bed.run("UPDATE a SET n = 0 WHERE id = 6; UPDATE a SET n = 9 WHERE id = 2; UPDATE unselected SET n = 2")
        .await;
    bed.verify().await;
    assert_eq!(
        bed.at_destination("SELECT * FROM shop.b ORDER BY id").await,
        [["2", "9", "1"], ["8", "8", "1"], ["10", "10", "1"]]
    );
}

/// 400 MiB in one transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_takes_bounded_memory_long() {
    let bed = PostgresFixture::usual("CREATE TABLE t (id int PRIMARY KEY, body text)").await;
    bed.migrate("").await;
    bed.node.reset_peak_memory().unwrap();
    bed.run("INSERT INTO t SELECT n, repeat(md5(n::text), 2048) FROM generate_series(1, 6400) n")
        .await;
    bed.project
        .wait_caught_up_within(&bed.node, std::time::Duration::from_secs(900))
        .await
        .unwrap();
    let peak = bed.node.peak_memory().unwrap() >> 20;
    assert!(peak < 300, "{peak} MiB");
    bed.assert_same("id, md5(body)", "t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_column_stops_the_project_until_the_destination_has_it() {
    let bed = PostgresFixture::usual(
        "CREATE TABLE t (id int PRIMARY KEY, old text); INSERT INTO t VALUES (1, 'a')",
    )
    .await;
    bed.migrate("").await;
    bed.at_destination("ALTER TABLE shop.t ADD first int").await;
    bed.run("INSERT INTO t VALUES (2, 'b'); ALTER TABLE t ADD first int; INSERT INTO t VALUES (3, 'c', 3)")
        .await;
    bed.caught_up().await;
    bed.assert_same("*", "t").await;

    bed.run("INSERT INTO t VALUES (4, 'd', 4); ALTER TABLE t ADD second int NOT NULL DEFAULT 7; INSERT INTO t VALUES (5, 'e', 5, 5)").await;
    bed.assert_stops("OMS-DST-0010", &["`t`", "second"]).await;
    bed.at_destination("ALTER TABLE shop.t ADD second int NOT NULL DEFAULT 7")
        .await;
    bed.resume().await;
    bed.run("UPDATE t SET old = 'z'; ALTER TABLE t DROP old; INSERT INTO t VALUES (6, 6, 6); UPDATE t SET first = 0 WHERE id = 1").await;
    bed.caught_up().await;
    bed.assert_same("id, first, second", "t").await;

    bed.run("ALTER TABLE t ADD third int DEFAULT 3").await;
    bed.assert_stops("OMS-DST-0010", &["third"]).await;
    bed.node
        .client(&["project", "set", "test", "incremental.ddl=columns"])
        .unwrap();
    bed.resume().await;
    bed.verify().await;
    bed.assert_same("*", "t").await;
}

/// Waits until a table of the destination has these columns.
async fn until_columns(bed: &PostgresFixture, table: &str, wanted: &str) {
    let query = format!(
        "SELECT column_name FROM information_schema.columns WHERE table_schema = 'shop' AND table_name = '{table}' ORDER BY ordinal_position"
    );
    for _ in 0..600 {
        if bed.at_destination(&query).await.concat().join(" ") == wanted {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    panic!(
        "{:?}\n{:?}",
        bed.at_destination(&query).await,
        bed.project.get(&bed.node).await
    );
}

async fn columns_are_followed(destination: ServerKind) {
    let mut bed = PostgresFixture::start(Postgres::USUAL, destination, "
    CREATE TABLE t (id int PRIMARY KEY, kind int, old int, UNIQUE (kind, old), CHECK (old > kind)); ALTER TABLE t REPLICA IDENTITY FULL;
    INSERT INTO t VALUES (1, 0, 1), (2, 0, 2);
    CREATE TABLE keyless (n int, old text); ALTER TABLE keyless REPLICA IDENTITY FULL; INSERT INTO keyless VALUES (1, 'a'), (1, 'b');
    CREATE TABLE sales (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE sales_0 PARTITION OF sales FOR VALUES FROM (0) TO (10);
    INSERT INTO sales VALUES (1)").await;
    bed.migrate("incremental: {ddl: columns}").await;

    // No row changes, so only the catalogue shows it.
    bed.run("ALTER TABLE sales ADD price numeric(6,2) NOT NULL DEFAULT 1.5")
        .await;
    until_columns(&bed, "sales", "id price").await;

    // A backlog with rows of three definitions.
    bed.node.kill().unwrap();
    bed.run("INSERT INTO t VALUES (3, 0, 3); DELETE FROM keyless WHERE old = 'a'")
        .await;
    bed.run("ALTER TABLE t ADD n int NOT NULL DEFAULT 7, ADD note text NOT NULL DEFAULT 'it''s \\ é', ADD at timestamptz DEFAULT now(), ADD plain bool; \
             ALTER TABLE t ALTER n SET DEFAULT 8; INSERT INTO t (id, kind, old) VALUES (4, 0, 4)").await;
    bed.run(
        "ALTER TABLE t DROP old; INSERT INTO t (id, kind, plain) VALUES (5, 0, true); \
             ALTER TABLE keyless DROP old, ADD m int DEFAULT 2; UPDATE keyless SET n = 3",
    )
    .await;
    // As an interrupted run leaves it.
    bed.at_destination("ALTER TABLE shop.t ADD n int NOT NULL DEFAULT 7 COMMENT 'omsnode: being added'")
        .await;
    bed.node.restart().await.unwrap();
    bed.verify().await;
    until_columns(&bed, "t", "id kind n note at plain").await;
    for (columns, table) in [("id, kind, n, note", "t"), ("*", "keyless"), ("*", "sales")] {
        bed.assert_same(columns, table).await;
    }

    bed.at_destination("ALTER TABLE shop.t ADD old int").await;
    bed.run("ALTER TABLE t ADD last int").await;
    until_columns(&bed, "t", "id kind n note at plain old last").await;

    bed.run("ALTER TABLE t RENAME last TO renamed").await;
    bed.assert_stops("OMS-APPLY-0003", &[RENAMED_TO]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn columns_are_followed_at_mariadb_long() {
    Box::pin(columns_are_followed(ServerKind::MariaDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn columns_are_followed_at_mysql_long() {
    Box::pin(columns_are_followed(ServerKind::Mysql84)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn columns_are_followed_at_oceanbase_long() {
    Box::pin(columns_are_followed(ServerKind::SeekDb)).await;
}

/// Each change stops the project with its table, and the others continue when that is taken out.
async fn stops_at(release: u32, changes: &[(&str, &str)]) {
    let bed = PostgresFixture::start(
        release,
        ServerKind::MariaDb,
        "CREATE TABLE stays (id int PRIMARY KEY)",
    )
    .await;
    for (at, (change, _)) in changes.iter().enumerate() {
        bed.run(&match change.contains("_part") {
true => format!("CREATE TABLE t{at} (id int PRIMARY KEY, n int) PARTITION BY LIST (id); CREATE TABLE t{at}_part PARTITION OF t{at} FOR VALUES IN (1); \
 CREATE TABLE t{at}_rest PARTITION OF t{at} FOR VALUES IN (2)"),
false => format!("CREATE TABLE t{at} (id int PRIMARY KEY, n int)"),
}).await;
        bed.run(&format!("INSERT INTO t{at} VALUES (1, 1)")).await;
    }
    bed.migrate("").await;
    for (at, (change, words)) in changes.iter().enumerate() {
        let table = format!("t{at}");
        bed.run(&change.replace('@', &table)).await;
        bed.assert_stops("OMS-APPLY-0003", &[&format!("`{table}`"), words])
            .await;
        if change.contains("pkey") {
            bed.run(&format!("UPDATE {table} SET n = 2")).await;
        }
        let request = RemoveObjectsRequest {
            project: "test".to_owned(),
            objects: vec![ObjectName {
                database: "public".to_owned(),
                table,
            }],
        };
        bed.node
            .projects()
            .await
            .unwrap()
            .remove_objects(request)
            .await
            .unwrap();
        bed.resume().await;
        bed.run(&format!("INSERT INTO stays VALUES ({at})")).await;
        bed.caught_up().await;
    }
    bed.assert_same("*", "stays").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_changes_stop_their_table() {
    stops_at(Postgres::USUAL, &[
("ALTER TABLE @ RENAME n TO m; UPDATE @ SET m = 2", format!("`n` {RENAMED_TO} `m`").as_str()),
("ALTER TABLE @ ALTER n TYPE bigint USING n * 2", format!("{TYPE_CHANGED} bigint").as_str()),
("ALTER TABLE @ ADD r float8 DEFAULT random()", VALUES_NOT_LOGGED),
("ALTER TABLE @ DROP CONSTRAINT @_pkey", KEY_CHANGED),
("DROP TABLE @", TABLE_DROPPED),
("DROP TABLE @_part", PARTITION_DROPPED),
("TRUNCATE @_part", PARTITION_TRUNCATED),
("CREATE TABLE @_part3 (LIKE @); INSERT INTO @_part3 VALUES (3, 3); ALTER TABLE @ ATTACH PARTITION @_part3 FOR VALUES IN (3)", PARTITION_ATTACHED),
]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_begins_after_a_renaming_names_it() {
    for options in ["", "incremental: {ddl: columns}"] {
        let table = "CREATE TABLE t (id int PRIMARY KEY, n int)";
        let mut bed = PostgresFixture::start(Postgres::USUAL, ServerKind::MariaDb, table).await;
        bed.migrate(options).await;
        bed.node.kill().unwrap();
        bed.run("ALTER TABLE t RENAME n TO m").await;
        bed.node.restart().await.unwrap();
        bed.assert_stops("OMS-APPLY-0003", &[format!("`n` {RENAMED_TO} `m`").as_str()])
            .await;
        // A rebuild is a way out, and the same kind of change stops the project again.
        super::reverse::omsnode(&bed.node, 0, "project rebuild test --table public.t");
        bed.run("INSERT INTO t VALUES (1, 2)").await;
        bed.caught_up().await;
        bed.assert_same("id, m", "t").await;
        bed.run("ALTER TABLE t RENAME m TO n").await;
        bed.assert_stops("OMS-APPLY-0003", &[RENAMED_TO]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn release_10_stops_at_truncate_long() {
    stops_at(10, &[("TRUNCATE @", TABLE_REWRITTEN)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_definitions_serve_a_dropped_column_and_a_dead_source() {
    use crate::ddl::schema_history::{until_captured, until_found};
    let mut bed = PostgresFixture::usual("CREATE TABLE t (id int PRIMARY KEY, old text, v text)").await;
    bed.migrate("").await;
    bed.project.pause(&bed.node).await.unwrap().unwrap();
    bed.run("INSERT INTO t VALUES (1, 'written before', 'a')").await;
    until_captured(&bed.node, "written before").await;
    bed.run("ALTER TABLE t DROP old; INSERT INTO t VALUES (2, 'b')")
        .await;
    bed.resume().await;
    bed.caught_up().await;
    assert_eq!(
        bed.at_destination("SELECT CONCAT_WS(' ', old, v) FROM shop.t ORDER BY id")
            .await,
        [["written before a"], ["b"]]
    );

    bed.project.pause(&bed.node).await.unwrap().unwrap();
    bed.run("INSERT INTO t VALUES (3, 'the last row')").await;
    until_captured(&bed.node, "the last row").await;
    bed.source.stop().await.unwrap();
    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    bed.resume().await;
    until_found(
        &bed.destination,
        &bed.node,
        "SELECT COUNT(*) FROM shop.t WHERE v = 'the last row'",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_large_values_that_are_deleted_during_the_import_are_replayed() {
    let bed = PostgresFixture::usual(&format!("CREATE TABLE page (id int PRIMARY KEY, slug int UNIQUE, body text); INSERT INTO page SELECT i, i, {LONG} FROM generate_series(1, 60) i")).await;
    bed.node
        .launch(spec("full: {max_rows_per_second: 10, chunk_rows: 5, workers: 1}"))
        .await
        .unwrap();
    bed.project
        .wait_step(&bed.node, StepKind::FullTransfer, &[StepState::Running])
        .await
        .unwrap();
    crate::ddl::table_states::until("the first rows", async || {
        !bed.at_destination("SELECT 1 FROM shop.page").await.is_empty()
    })
    .await;
    for change in [
        "UPDATE page SET slug = 0 WHERE id = 1",
        "DELETE FROM page WHERE id = 1",
        "INSERT INTO page VALUES (61, 0, '')",
    ] {
        bed.run(change).await;
    }
    bed.verified().await;
    bed.assert_same("id, slug, md5(body)", "page").await;
}
