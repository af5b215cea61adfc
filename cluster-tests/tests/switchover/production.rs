//! Tests that no other project empties or overwrites tables that were switched over.

use std::fs;

use oms_testbed::ServerKind;

use super::migration::Servers;
use crate::{ddl::table_states::value, operations::sql};

const SHOP: [&str; 4] = [
    "CREATE TABLE account (id INT PRIMARY KEY, n INT)",
    "INSERT INTO account VALUES (1, 0), (2, 0)",
    "CREATE TABLE audit (n INT)",
    "INSERT INTO audit VALUES (1)",
];
const PRODUCTION_WRITES: [&str; 3] = [
    "UPDATE shop.account SET n = 9 WHERE id = 1",
    "DELETE FROM shop.account WHERE id = 2",
    "INSERT INTO shop.audit VALUES (2)",
];
const UNDO_PRODUCTION_WRITES: [&str; 2] = [
    "REPLACE INTO shop.account VALUES (1, 0), (2, 0)",
    "DELETE FROM shop.audit WHERE n = 2",
];
const ROWS: &str = "SELECT CONCAT((SELECT GROUP_CONCAT(id, ':', n ORDER BY id) FROM shop.account), ' ', \
    (SELECT GROUP_CONCAT(n ORDER BY n) FROM shop.audit))";
const CODE: &str = "OMS-APPLY-0021";

#[tokio::test(flavor = "multi_thread")]
async fn another_directory_overwrites_production_only_by_its_option() {
    let servers = Servers::start(ServerKind::MariaDb, &SHOP).await;
    let owner = servers.migration();
    let early = servers.migration();
    let late = servers.migration();

    // This one passes its precheck before the switchover, and stops at the owner's rows.
    owner.migrate(&[], 0).await;
    early.migrate(&[], 1).await;
    owner.migrate(&["--switch-over", "--yes"], 0).await;
    sql(&servers.destination, &PRODUCTION_WRITES).await;

    let state = fs::canonicalize(owner.path("omsnode-migrate")).unwrap();
    for (other, options) in [
        (&late, &["--switch-over", "--yes"][..]),
        (&late, &["--yes"]),
        (&early, &["--yes"]),
    ] {
        let said = other.migrate(options, 1).await;
        assert!(
            said.contains(CODE) && said.contains(state.to_str().unwrap()),
            "{said}"
        );
    }
    early.run("migrate --detach", 0).await;
    assert!(
        early
            .run("project recopy migration --all --yes", 1)
            .await
            .contains(CODE)
    );
    early.migrate(&["--release", "--yes"], 0).await;
    assert_eq!(value(&servers.destination, ROWS).await, "1:9 1,2");

    // The release removes the marks. It starts the owner's node, whose reverse project may first apply production's writes.
    owner.migrate(&["--release", "--yes"], 0).await;
    sql(&servers.source, &UNDO_PRODUCTION_WRITES).await;

    // The `--yes` of a switchover still does not give rows up.
    late.migrate(&["--switch-over", "--yes"], 1).await;
    late.migrate(&["--switch-over", "--yes"], 2).await;
    assert_eq!(value(&servers.destination, ROWS).await, "1:9 1,2");

    late.migrate(&["--switch-over", "--yes", "--overwrite-production"], 0)
        .await;
    assert_eq!(servers.values(ROWS).await, ["1:0,2:0 1", "1:0,2:0 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_merge_goes_on_and_a_dropped_rehearsal_binds_nobody_long() {
    let servers = Servers::start(ServerKind::SeekDb, &SHOP).await;
    let rehearsal = servers.migration();
    rehearsal
        .migrate(&["--switch-over", "--yes", "--no-reverse", "a rehearsal"], 0)
        .await;
    sql(&servers.destination, &["DROP DATABASE shop"]).await;

    let owner = servers.migration();
    owner
        .migrate(
            &["--switch-over", "--yes", "--no-reverse", "merged", "--detach"],
            0,
        )
        .await;
    sql(&servers.destination, &PRODUCTION_WRITES).await;
    let shard = [
        "CREATE DATABASE shard",
        "CREATE TABLE shard.account LIKE shop.account",
        "INSERT INTO shard.account VALUES (3, 3)",
    ];
    sql(&servers.source, &shard).await;

    let create = async |name: &str, database: &str, code: i32| {
        let spec = format!(
            "name: {name}\nsource: source\ndestination: destination\nfull: {{on_existing_rows: ignore}}\n\
             databases: [{{name: {database}, rename_to: shop, tables: [{{name: account}}]}}]"
        );
        fs::write(owner.path("spec.yaml"), spec).unwrap();
        owner
            .run("project create -f spec.yaml --start --until verified", code)
            .await
    };
    // The same source again would bring the deleted row back.
    assert!(create("again", "shop", 1).await.contains(CODE));
    owner.run("project release again --watch --yes", 0).await;

    create("merge", "shard", 0).await;
    assert!(
        owner
            .run("project recopy merge --table shard.account --yes", 1)
            .await
            .contains(CODE)
    );
    assert_eq!(value(&servers.destination, ROWS).await, "1:9,3:3 1,2");
}
