//! Tests DDL replication from PostgreSQL with one schema for each tenant, merged into one table.

use oms_proto::v1::{Project, TableState};

use super::{PostgresFixture, reverse::omsnode};
use crate::{ddl::table_states::until, wording::WAITS_FOR_COPY};

/// The schema of a tenant with one row, and these further columns.
fn tenant(number: u32, columns: &str) -> String {
    format!(
        "CREATE SCHEMA t{number}; CREATE TYPE t{number}.state AS ENUM ('new'); \
         CREATE TABLE t{number}.orders (id int PRIMARY KEY, v varchar(5), state t{number}.state{columns}); \
         INSERT INTO t{number}.orders (id, v) VALUES ({number}, 'first');"
    )
}

/// The destination has exactly the rows of these tenants.
async fn assert_merged(bed: &PostgresFixture, columns: &str, tenants: &[u32]) {
    bed.caught_up().await;
    let select = |number: &u32| format!("SELECT {columns} FROM t{number}.orders");
    let union = tenants.iter().map(select).collect::<Vec<_>>().join(" UNION ALL ");
    let wanted = bed
        .sql
        .query_strings(&format!("{union} ORDER BY id"))
        .await
        .unwrap();
    let query = format!("SELECT {columns} FROM shop.orders ORDER BY id");
    assert_eq!(bed.at_destination(&query).await, wanted);
}

/// Runs a statement, which has `$` for the schema, for one tenant and then, once the shards are parked, for the others.
async fn deploy_with_rebuild(bed: &PostgresFixture, statement: &str, first: u32, others: &[u32]) {
    let run = async |number: u32| bed.run(&statement.replace('$', &format!("t{number}"))).await;
    let is_parked = |p: &Project| p.table_states.iter().any(|t| t.state() == TableState::Parked);
    run(first).await;
    bed.project.wait(&bed.node, statement, is_parked).await.unwrap();
    for number in others {
        run(*number).await;
    }
    let streams = |p: &Project| p.table_states.is_empty();
    bed.project.wait(&bed.node, statement, streams).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_are_altered_one_after_another_and_come_and_go_long() {
    let bed = PostgresFixture::usual(&(tenant(1, "") + &tenant(2, ""))).await;
    let spec = "{name: test, source: src, destination: dst, merge_tables: true, \
                rules: {include: ['t?.orders=shop.orders']}, incremental: {ddl: follow}}";
    bed.node
        .launch(yaml_serde::from_str(spec).unwrap())
        .await
        .unwrap();
    bed.verified().await;

    // An added column arrives at once, without a copy.
    let add = |schema: &str| {
        format!(
            "ALTER TABLE {schema}.orders ADD n int NOT NULL DEFAULT 7; ALTER TABLE {schema}.orders ALTER n DROP DEFAULT"
        )
    };
    bed.run(&add("t2")).await;
    bed.run("INSERT INTO t2.orders (id, n) VALUES (12, 8); INSERT INTO t1.orders (id) VALUES (11)")
        .await;
    bed.verify().await;
    let added = "SELECT GROUP_CONCAT(n ORDER BY id) FROM shop.orders";
    assert_eq!(bed.at_destination(added).await, [["7,7,7,8"]]);
    bed.at_destination("UPDATE shop.orders SET n = 0 WHERE id = 11")
        .await;
    let result = bed.project.verify(&bed.node).await.unwrap();
    assert_eq!((result.consistent, result.mismatched), (false, 1), "{result:?}");
    bed.at_destination("UPDATE shop.orders SET n = 7 WHERE id = 11")
        .await;
    bed.run(&add("t1")).await;
    bed.run("UPDATE t1.orders SET n = 9 WHERE id = 1").await;
    assert_merged(&bed, "id, v, n", &[1, 2]).await;
    assert!(!bed.node.log().contains(WAITS_FOR_COPY), "{}", bed.node.log());

    // A new tenant joins, and the destination's table stays.
    bed.at_destination("CREATE INDEX own ON shop.orders (v)").await;
    bed.run(&tenant(0, ", n int NOT NULL DEFAULT 5")).await;
    assert_merged(&bed, "id, v, n", &[0, 1, 2]).await;
    let index = "SELECT COUNT(*) FROM information_schema.statistics WHERE index_name = 'own'";
    assert_eq!(bed.at_destination(index).await, [["1"]]);
    bed.run("INSERT INTO t0.orders (id) VALUES (10)").await;
    assert_merged(&bed, "id, v, n", &[0, 1, 2]).await;
    bed.run("TRUNCATE t0.orders").await;
    assert_merged(&bed, "id, v, n", &[0, 1, 2]).await;

    // Other changes wait for all.
    deploy_with_rebuild(&bed, "ALTER TABLE $.orders DROP n", 1, &[0, 2]).await;

    // An appended label arrives with the first tenant that has it.
    for number in [2, 0, 1] {
        bed.run(&format!("ALTER TYPE t{number}.state ADD VALUE 'paid'"))
            .await;
        bed.run(&format!("UPDATE t{number}.orders SET state = 'paid'"))
            .await;
        assert_merged(&bed, "id, CONCAT_WS('', state)", &[0, 1, 2]).await;
    }

    // The last one gives its rows another value than they have got at the destination.
    bed.run("ALTER TABLE t0.orders ADD m int DEFAULT 1; ALTER TABLE t1.orders ADD m int DEFAULT 1")
        .await;
    let column =
        "SELECT COUNT(*) FROM information_schema.columns WHERE table_name = 'orders' AND column_name = 'm'";
    until("the column", async || bed.at_destination(column).await == [["1"]]).await;
    bed.run("ALTER TABLE t2.orders ADD m int DEFAULT 2; ALTER TABLE t2.orders ALTER m SET DEFAULT 1")
        .await;
    until("the rebuild", async || {
        bed.at_destination("SELECT m FROM shop.orders WHERE id = 2").await == [["2"]]
    })
    .await;

    bed.run("DROP SCHEMA t1 CASCADE; INSERT INTO t0.orders (id) VALUES (20)")
        .await;

    // The rows of a dropped schema go only on request.
    bed.project.wait_failed(&bed.node).await.unwrap();
    let of_tenant = bed
        .at_destination("SELECT id FROM shop.orders WHERE id = 1")
        .await;
    assert_eq!(of_tenant, [["1"]]);
    omsnode(&bed.node, 0, "project rebuild test --table t1.orders");
    assert_merged(&bed, "id, v, m", &[0, 2]).await;
    omsnode(&bed.node, 0, "project watch test --until verified --timeout 2m");
}
