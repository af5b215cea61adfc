//! Tests an emergency switchover after PostgreSQL has died.

use oms_proto::v1::ProjectState;

use super::{
    PostgresFixture,
    reverse::{component, omsnode},
};

const SCHEMA: &str = "
    CREATE TABLE parent (id serial PRIMARY KEY, n int);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
    CREATE SEQUENCE numbers;
    INSERT INTO parent (n) VALUES (0);
    INSERT INTO child VALUES (1, 1);";

#[tokio::test(flavor = "multi_thread")]
async fn captured_changes_and_constraints_arrive_without_postgres() {
    let mut bed = Box::pin(PostgresFixture::usual(SCHEMA)).await;
    let grant = format!(
        "GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'",
        bed.destination.oms_user()
    );
    bed.at_destination(&grant).await;
    bed.migrate("").await;
    omsnode(&bed.node, 0, "project pause test");
    bed.run("INSERT INTO parent (n) SELECT 2 FROM generate_series(1, 100); DELETE FROM parent WHERE id = 1")
        .await;
    let end = bed.sql.query_one("SELECT pg_current_wal_lsn()").await.unwrap();
    crate::ddl::table_states::until("the capture", async || {
        let store = component(&bed.node, "store");
        let position = store["progress"]["position"].as_str().unwrap_or_default();
        let lsn = position.split(' ').nth(1).unwrap_or("0/0");
        let query = format!("SELECT '{lsn}'::pg_lsn >= '{end}'");
        bed.sql.query_one(&query).await.unwrap() == "t"
    })
    .await;
    bed.source.crash().await.unwrap();

    let said = omsnode(&bed.node, 0, "project switchover emergency test --timeout 2m");
    assert!(
        said.contains("LSN ") && said.contains("sequence/public.numbers"),
        "{said}"
    );
    let project = bed.project.get(&bed.node).await.unwrap();
    assert_eq!(project.state(), ProjectState::Finished, "{project:#?}");

    let mut there = bed.destination.client().await.unwrap();
    there
        .query_drop("INSERT INTO shop.parent (n) VALUES (4)")
        .await
        .unwrap();
    let rows = "SELECT COUNT(*), MAX(id), SUM(n), (SELECT COUNT(*) FROM shop.child) FROM shop.parent";
    assert_eq!(bed.at_destination(rows).await, [["101", "102", "204", "0"]]);
    assert!(
        there
            .query_drop("INSERT INTO shop.child VALUES (2, 999)")
            .await
            .is_err()
    );

    // The slot outlasts the cut-over, until the release can reach it.
    bed.source.restart().await.unwrap();
    bed.sql = bed.source.client().await.unwrap();
    omsnode(&bed.node, 0, "project release test --watch");
    assert_eq!(bed.kept().await, "0 0");
}
