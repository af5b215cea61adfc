//! A replication group of MariaDB and OceanBase.

use super::bed::{MARIADB, OCEANBASE, SuiteBed, assert_equal};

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
        "name: shop\nsites: [{MARIADB}, {OCEANBASE}]\ndatabases: [{}]\nddl_site: {MARIADB}\nconflicts: {{granularity: column}}\n",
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
