//! DDL in replication groups with OceanBase sites.

use oms_testbed::{Server, ServerKind};

use super::{
    group_bed::GroupBed,
    group_workload::{
        CommittedWrites, SiteWriter, advance, assert_equal, create_shop, execute, replicates, rows,
    },
};

/// Runs statements at the DDL site, and waits until the links in both directions have passed them.
async fn define(east: &Server, west: &Server, statements: &[&str]) {
    execute(east, statements).await;
    replicates(east, west).await;
    replicates(west, east).await;
}

async fn assert_rows(bed: &GroupBed, query: &str, expected: &[&str]) {
    bed.shop.wait();
    for (site, server) in bed.servers.iter().enumerate() {
        assert_eq!(rows(server, query).await, expected, "site {site}: {query}");
    }
}

/// Creates, rebuilds, renames, truncates and drops a table that both sites write.
async fn follow_a_table(bed: &GroupBed) {
    let (east, west) = (&bed.servers[0], &bed.servers[1]);
    let create = [
        "CREATE TABLE shop.reviews (id INT PRIMARY KEY, stars INT NOT NULL)",
        "INSERT INTO shop.reviews VALUES (1, 1), (2, 1)",
    ];
    define(east, west, &create).await;

    // The rebuilt table has the older rows, and must not replace the newer ones.
    bed.shop.run("project pause shop:east:west");
    let rebuild = [
        "ALTER TABLE shop.reviews MODIFY stars VARCHAR(20) NOT NULL",
        "UPDATE shop.reviews SET stars = 'none' WHERE id = 2",
    ];
    execute(east, &rebuild).await;
    let newer = [
        "INSERT INTO shop.reviews VALUES (3, 3)",
        "UPDATE shop.reviews SET stars = 5 WHERE id = 1",
    ];
    execute(west, &newer).await;
    replicates(west, east).await;
    bed.shop.run("project resume shop:east:west");
    replicates(east, west).await;
    let expected = ["1,5", "2,none", "3,3"];
    assert_rows(bed, "SELECT * FROM shop.reviews ORDER BY 1", &expected).await;

    define(east, west, &["RENAME TABLE shop.reviews TO shop.ratings"]).await;
    execute(west, &["DELETE FROM shop.ratings WHERE id = 2"]).await;
    let ratings = "SELECT id FROM shop.ratings ORDER BY 1";
    assert_rows(bed, ratings, &["1", "3"]).await;

    let truncate = [
        "TRUNCATE TABLE shop.ratings",
        "INSERT INTO shop.ratings VALUES (4, 'a')",
    ];
    define(east, west, &truncate).await;
    execute(west, &["INSERT INTO shop.ratings VALUES (5, 'b')"]).await;
    assert_rows(bed, ratings, &["4", "5"]).await;

    define(east, west, &["DROP TABLE shop.ratings"]).await;
    assert_rows(bed, "SHOW TABLES FROM shop LIKE 'r%'", &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ddl_from_mariadb_reaches_a_polled_site_long() {
    let bed = Box::pin(GroupBed::of_kinds(&[ServerKind::MariaDb, ServerKind::SeekDb])).await;
    bed.node.use_polling("west").await.unwrap();
    let shop = [
        "CREATE DATABASE shop CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci",
        "CREATE TABLE shop.probes (id BIGINT PRIMARY KEY)",
    ];
    execute(&bed.servers[0], &shop).await;
    bed.shop.apply("east, west", "ddl_site: east");
    Box::pin(follow_a_table(&bed)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_oceanbase_sites_follow_ddl_under_writes_long() {
    let bed = Box::pin(GroupBed::start(ServerKind::SeekDb, 2)).await;
    Box::pin(follow_ddl_under_writes(&bed)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_polled_sites_follow_ddl_under_writes_long() {
    let bed = Box::pin(GroupBed::start(ServerKind::SeekDb, 2)).await;
    for site in ["east", "west"] {
        bed.node.use_polling(site).await.unwrap();
    }
    Box::pin(follow_ddl_under_writes(&bed)).await;
}

async fn follow_ddl_under_writes(bed: &GroupBed) {
    let (east, west) = (&bed.servers[0], &bed.servers[1]);
    create_shop(east).await;
    bed.shop.apply("east, west", "");
    let (a, b) = (SiteWriter::start(east, 0).await, SiteWriter::start(west, 1).await);
    for statement in [
        "ALTER TABLE shop.stock ADD COLUMN colour VARCHAR(10) NOT NULL DEFAULT 'red', ADD COLUMN spare INT",
        "CREATE INDEX by_colour ON shop.stock (colour)",
        "DROP INDEX by_colour ON shop.stock",
        "ALTER TABLE shop.stock RENAME COLUMN colour TO shade",
        "ALTER TABLE shop.stock MODIFY flag BIGINT NOT NULL DEFAULT 0",
        "ALTER TABLE shop.stock DROP COLUMN spare",
    ] {
        advance(&[&a, &b], 20).await;
        define(east, west, &[statement]).await;
    }
    execute(west, &["UPDATE shop.stock SET shade = 'blue' WHERE id = 0"]).await;
    let mut history = CommittedWrites::default();
    history.stop(a).await;
    history.stop(b).await;
    assert_rows(bed, "SELECT shade FROM shop.stock WHERE id = 0", &["blue"]).await;
    assert_equal(&[east, west]).await;
    history.assert_losses_listed(east, &bed.shop.conflicts()).await;
    Box::pin(follow_a_table(bed)).await;
}
