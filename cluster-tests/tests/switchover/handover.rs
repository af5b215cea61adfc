//! What `migrate` does for applications that move without a switchover.

use oms_testbed::ServerKind;

use super::migration::Servers;
use crate::operations::sql;

#[tokio::test(flavor = "multi_thread")]
async fn counters_are_raised_and_definers_kept_or_named() {
    let setup = [
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY)",
        "CREATE SEQUENCE s NOCACHE",
        "CREATE USER owner",
        "GRANT SELECT ON shop.* TO owner",
        "CREATE DEFINER = app VIEW kept AS SELECT id FROM t",
        "CREATE DEFINER = owner VIEW ownerless AS SELECT id FROM t",
    ];
    let servers = Servers::start(ServerKind::MariaDb, &setup).await;
    let migration = servers.migration();

    let said = migration.migrate(&[], 0).await;
    assert!(
        said.contains("view/shop.ownerless") && !said.contains("view/shop.kept"),
        "{said}"
    );
    let definer =
        "SELECT definer FROM information_schema.views WHERE table_schema = 'shop' AND table_name = 'kept'";
    assert_eq!(servers.values(definer).await, ["app@%", "app@%"]);

    // These numbers never reach the destination in a row.
    let unseen = [
        "BEGIN",
        "INSERT INTO shop.t VALUES (100)",
        "ROLLBACK",
        "DO SETVAL(shop.s, 50)",
    ];
    sql(&servers.source, &unseen).await;
    migration.migrate(&[], 0).await;
    assert_eq!(servers.values("SELECT NEXTVAL(shop.s)").await, ["51", "51"]);
    let counter = "SELECT auto_increment FROM information_schema.tables WHERE table_schema = 'shop' AND table_name = 't'";
    assert_eq!(servers.values(counter).await, ["101", "101"]);

    sql(
        &servers.source,
        &["BEGIN", "INSERT INTO shop.t VALUES (200)", "ROLLBACK"],
    )
    .await;
    migration.migrate(&["--release", "--yes"], 0).await;
    assert_eq!(servers.values(counter).await, ["201", "201"]);
}
