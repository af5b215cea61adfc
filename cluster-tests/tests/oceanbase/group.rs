//! A replication group of MariaDB and OceanBase.

use super::bed::{MARIADB, OCEANBASE, SuiteBed, assert_equal};
use crate::ddl::table_states::until;

const WAIT: &str = "group wait shop --timeout 5m";

#[tokio::test(flavor = "multi_thread")]
async fn both_sites_write_and_end_equal() {
    let bed = Box::pin(SuiteBed::start("site", &["shop"])).await;
    let mut east = bed.create_shop(MARIADB).await;
    let fill = [
        "CREATE TABLE stock (id INT PRIMARY KEY, price INT NOT NULL, note VARCHAR(20))",
        "INSERT INTO stock VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c'), (4, 4, 'd')",
    ];
    east.run_all(&fill).await.unwrap();
    let spec = format!(
        "name: shop\nsites: [{MARIADB}, {OCEANBASE}]\ndatabases: [{}]\nddl_site: {MARIADB}\n",
        bed.shop()
    );
    bed.shell.write("shop.yaml", &spec);
    bed.shell.ok("group apply -f shop.yaml --timeout 5m");
    let mut west = bed.in_shop(OCEANBASE).await;

    // Row 1 is merged by column, and MariaDB's priority decides row 2.
    bed.shell.ok("group pause shop");
    let at_east = [
        "UPDATE stock SET price = 10 WHERE id IN (1, 2)",
        "INSERT INTO stock VALUES (5, 5, 'east')",
        "DELETE FROM stock WHERE id = 3",
    ];
    east.run_all(&at_east).await.unwrap();
    let at_west = [
        "UPDATE stock SET note = 'west' WHERE id = 1",
        "UPDATE stock SET price = 20 WHERE id = 2",
        "INSERT INTO stock VALUES (6, 6, 'west')",
        "DELETE FROM stock WHERE id = 4",
    ];
    west.run_all(&at_west).await.unwrap();
    bed.shell.ok("group resume shop");
    bed.shell.ok(WAIT);

    east.query_drop("ALTER TABLE stock ADD COLUMN sold INT NOT NULL DEFAULT 0")
        .await
        .unwrap();
    bed.shell.ok(WAIT);
    west.query_drop("UPDATE stock SET sold = 7 WHERE id = 5")
        .await
        .unwrap();
    bed.shell.ok(WAIT);

    let rows = east
        .query_strings("SELECT CONCAT_WS(' ', id, price, note, sold) FROM stock ORDER BY id")
        .await;
    assert_eq!(
        rows.unwrap().concat(),
        ["1 10 west 0", "2 10 b 0", "5 5 east 7", "6 6 west 0"]
    );
    assert_equal(&mut east, &mut west, &bed.shop(), "the writes").await;
    assert_eq!(
        bed.shell.ok("group conflicts shop --output json").lines().count(),
        1
    );

    bed.shell.ok("group delete shop");
    bed.tenant.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_redo_log_counters_add_up_the_last_writer_wins_and_a_rebuild_loses_nothing() {
    let mut bed = Box::pin(SuiteBed::start("site", &["shop"])).await;
    if !bed.capture_transactions().await {
        return bed.tenant.finish();
    }
    let mut west = bed.create_shop(OCEANBASE).await;
    let fill = [
        "CREATE TABLE stock (id INT PRIMARY KEY, price INT NOT NULL, note VARCHAR(20), sold INT NOT NULL)",
        "INSERT INTO stock VALUES (1, 1, 'a', 0), (2, 2, 'b', 0), (3, 3, 'c', 0), (4, 4, 'd', 0)",
        "CREATE TABLE pages (id INT PRIMARY KEY, body TEXT)",
    ];
    west.run_all(&fill).await.unwrap();
    let shop = bed.shop();
    let spec = format!(
        "name: shop\nsites: [{OCEANBASE}, {MARIADB}]\ndatabases: [{shop}]\n\
         conflicts: {{tables: [{{table: {shop}.stock, counters: [sold]}}]}}\n"
    );
    bed.shell.write("shop.yaml", &spec);
    bed.shell.ok("group apply -f shop.yaml --timeout 5m");
    let mut east = bed.in_shop(MARIADB).await;

    // Links write these rows between the applications' increments. OceanBase logs this statement as a delete and an insert.
    let sell = "INSERT INTO stock VALUES (4, 4, 'd', 1) ON DUPLICATE KEY UPDATE sold = sold + 1";
    for _ in 0..20 {
        west.run_all(&[sell, "DO SLEEP(0.05)"]).await.unwrap();
        east.query_drop(sell).await.unwrap();
    }
    // The link's note of this row is too large for the journal's row.
    let digests: Vec<String> = (0..200).map(|number| format!("SHA2('{number}', 256)")).collect();
    let page = format!("INSERT INTO pages VALUES (1, CONCAT({}))", digests.join(", "));
    east.query_drop(&page).await.unwrap();
    bed.shell.ok(WAIT);

    // MariaDB logs whole seconds. The note of row 3 is written, although it ends as it was.
    bed.node.kill().unwrap();
    let pause = "DO SLEEP(1.1)";
    west.query_drop("UPDATE stock SET price = 10 WHERE id = 1")
        .await
        .unwrap();
    let at_east = [
        pause,
        "UPDATE stock SET price = 20 WHERE id IN (1, 2)",
        "UPDATE stock SET note = 'east' WHERE id IN (2, 3)",
        sell,
    ];
    east.run_all(&at_east).await.unwrap();
    let at_west = [
        "UPDATE stock SET price = 30 WHERE id = 2",
        "UPDATE stock SET note = 'west' WHERE id = 3",
        "UPDATE stock SET note = 'c' WHERE id = 3",
        sell,
        "ALTER TABLE stock MODIFY note TEXT",
        sell,
    ];
    west.run_all(&at_west).await.unwrap();
    bed.node.restart().await.unwrap();
    bed.shell.ok(WAIT);

    let rows = east
        .query_strings("SELECT CONCAT_WS(' ', id, price, note, sold) FROM stock ORDER BY id")
        .await;
    assert_eq!(
        rows.unwrap().concat(),
        ["1 20 a 0", "2 30 east 0", "3 3 c 0", "4 4 d 43"]
    );
    assert_equal(&mut east, &mut west, &shop, "the writes").await;
    bed.shell.refused(
        &format!("datasource update {OCEANBASE} --capture polling"),
        "OMS-API-0007",
    );

    bed.shell.ok("group delete shop");
    bed.tenant.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restricted_delete_is_undone_and_orphans_are_reassigned() {
    let bed = Box::pin(SuiteBed::start("site", &["shop"])).await;
    if !bed.capture_transactions().await {
        return bed.tenant.finish();
    }
    let mut east = bed.create_shop(MARIADB).await;
    let fill = [
        "CREATE TABLE category (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE)",
        "CREATE TABLE product (id INT PRIMARY KEY, category INT, FOREIGN KEY (category) REFERENCES category (id) ON DELETE CASCADE)",
        "CREATE TABLE refund (id INT PRIMARY KEY, product INT, FOREIGN KEY (product) REFERENCES product (id))",
        "INSERT INTO category VALUES (1, 'all'), (2, 'old')",
        "INSERT INTO product VALUES (1, 1), (2, 1), (3, 2), (4, 2)",
    ];
    east.run_all(&fill).await.unwrap();
    let shop = bed.shop();
    let spec = format!(
        "name: shop\nsites: [{MARIADB}, {OCEANBASE}]\ndatabases: [{shop}]\nconflicts: {{winner: priority}}\n"
    );
    bed.shell.write("shop.yaml", &spec);
    bed.shell.ok("group apply -f shop.yaml --timeout 5m");
    let mut west = bed.in_shop(OCEANBASE).await;

    // Both sites create one category, and a refund crosses the delete that cascades to its product.
    bed.shell.ok("group pause shop");
    let at_east = [
        "INSERT INTO category VALUES (3, 'summer')",
        "UPDATE product SET category = 3 WHERE id = 1",
        "INSERT INTO refund VALUES (1, 3)",
    ];
    east.run_all(&at_east).await.unwrap();
    let at_west = [
        "INSERT INTO category VALUES (4, 'summer')",
        "UPDATE product SET category = 4 WHERE id = 2",
        "DELETE FROM category WHERE id = 2",
    ];
    west.run_all(&at_west).await.unwrap();
    bed.shell.ok("group resume shop");
    bed.shell.ok(WAIT);

    let products = "SELECT category FROM product ORDER BY id";
    let categories = west.query_strings("SELECT id FROM category ORDER BY id").await;
    assert_eq!(categories.unwrap().concat(), ["1", "2", "3"]);
    let references = west.query_strings(products).await;
    assert_eq!(references.unwrap().concat(), ["3", "4", "2", "2"]);
    assert_equal(&mut east, &mut west, &shop, "the crossing").await;
    let has_alert = || bed.shell.ok("alert list").contains("oms_orphans_kept");
    until("the orphan has its alert", async || has_alert()).await;

    bed.shell
        .ok(&format!("group conflicts shop --reassign {shop}.product"));
    bed.shell.ok(WAIT);

    let references = west.query_strings(products).await;
    assert_eq!(references.unwrap().concat(), ["3", "3", "2", "2"]);
    assert_equal(&mut east, &mut west, &shop, "the reassignment").await;
    until("the alert has ended", async || !has_alert()).await;

    bed.shell.ok("group delete shop");
    bed.tenant.finish();
}
