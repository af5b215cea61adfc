//! Tests copying tables again and repairing them while the source is written and the node is killed.

use std::time::Duration;

use oms_testbed::{LOAD_TABLES, Load, LoadOptions, Scenario, ServerKind};

use crate::{
    ddl::table_states::{shown, until, value},
    usage::{
        stop_advice::{ends, sql, stop},
        stops::{create, scenario},
    },
    wording::{DESTINATION_ONLY, WILL_BE_COMPARED, WILL_BE_EMPTIED},
};

async fn under_load(source: ServerKind, destination: ServerKind, commands: &[&str]) {
    let mut scenario = Scenario::start(source, destination).await.unwrap();
    let options = LoadOptions {
        rate: 30,
        ..LoadOptions::default()
    };
    Load::prepare(&scenario.source, &options, 2_000).await.unwrap();
    let (code, said) = create(&scenario, "databases: [load]", " --start --until verified");
    assert_eq!(code, 0, "{said}");
    for (turn, command) in (0..).zip(commands) {
        let load = Load::start(&scenario.source, &options).await.unwrap();
        let damage = [
            format!(
                "INSERT INTO `load`.load_single (id, n) VALUES ({}, 1)",
                900_000 + turn
            ),
            "UPDATE `load`.load_single SET v = 'wrong' WHERE id % 7 = 0".to_owned(),
            "INSERT INTO `load`.load_nokey (id, n) VALUES (900000, 1)".to_owned(),
        ];
        sql(&scenario.destination, &damage.each_ref().map(String::as_str)).await;
        ends(0, &scenario, &format!("project {command} --yes"));
        // Wherever these fall, the result must be the same.
        for pause in [150 + 200 * turn, 600] {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            scenario.node.kill().unwrap();
            scenario.node.restart().await.unwrap();
        }
        ends(0, &scenario, "project watch p --until monitoring --timeout 2m");
        load.stop().await.unwrap();
        ends(0, &scenario, "project watch p --until verified --timeout 2m");
        ends(0, &scenario, "project wait p");
        scenario.assert_equal("load", &LOAD_TABLES).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_is_lost_or_doubled_long() {
    let tables = "--table load.load_single --table load.load_nokey";
    let commands = [
        &*format!("recopy p {tables}"),
        &format!("repair p {tables} --table load.load_unique"),
        "recopy p --all",
    ];
    under_load(ServerKind::MariaDb, ServerKind::SeekDb, &commands).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_polled_source_is_copied_as_a_whole() {
    under_load(ServerKind::SeekDb, ServerKind::MariaDb, &["recopy p --all"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_is_copied_without_its_parent_and_others_stay() {
    let scenario = scenario().await;
    let tables = [
        "CREATE TABLE d.items (id INT PRIMARY KEY, o INT, FOREIGN KEY (o) REFERENCES d.orders (id) ON DELETE CASCADE)",
        "CREATE TABLE d.other (id INT PRIMARY KEY)",
        "INSERT INTO d.items VALUES (1, 1), (2, 1), (3, 2)",
    ];
    sql(&scenario.source, &tables).await;
    assert_eq!(
        create(&scenario, "databases: [d]", " --start --until verified").0,
        0
    );
    ends(0, &scenario, "project pause p");
    sql(
        &scenario.source,
        &[
            "DELETE FROM d.orders WHERE id = 1",
            "INSERT INTO d.other VALUES (1)",
        ],
    )
    .await;
    sql(
        &scenario.destination,
        &["INSERT INTO d.other VALUES (77)", "DELETE FROM d.items"],
    )
    .await;
    assert!(ends(1, &scenario, "project recopy p --table d.item --yes").contains("OMS-API-0002"));
    let asked = ends(2, &scenario, "project recopy p --table d.items");
    assert!(
        asked.contains(&format!("1 table (d.items) {WILL_BE_EMPTIED}")),
        "{asked}"
    );
    ends(
        3,
        &scenario,
        "project recopy p --table d.items --yes --until verified",
    );
    let differences = ends(0, &scenario, "project diff p");
    assert_eq!(differences.lines().count(), 1, "{differences}");
    assert!(differences.starts_with(&format!("d.other  id = 77  {DESTINATION_ONLY}")));
    sql(&scenario.source, &["DELETE FROM d.orders WHERE id = 2"]).await;
    ends(0, &scenario, "project wait p");
    assert_eq!(scenario.assert_equal("d", &["orders", "items"]).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_with_cascading_keys_are_repaired_while_others_flow() {
    let mut s = scenario().await;
    let tables = [
        "CREATE TABLE d.items (id INT PRIMARY KEY, o INT, v INT, FOREIGN KEY (o) REFERENCES d.orders (id) ON DELETE CASCADE ON UPDATE CASCADE)",
        "CREATE TABLE d.tags (item INT, FOREIGN KEY (item) REFERENCES d.items (id) ON DELETE CASCADE)",
        "CREATE TABLE d.other (id INT PRIMARY KEY)",
        "INSERT INTO d.items SELECT seq, LEAST(seq, 3), 1 FROM d.seq_1_to_1000",
        "INSERT INTO d.tags VALUES (1), (2), (2), (3), (3)",
    ];
    sql(&s.source, &tables).await;
    let spec = "databases: [d]\nsteps: {verification: false}";
    let (code, said) = create(&s, spec, " --start --until monitoring");
    assert_eq!(code, 0, "{said}");
    let said = ends(4, &s, "project watch p --until verified --timeout 5s");
    assert!(said.contains("--until monitoring"), "{said}");

    let damage = [
        "INSERT INTO d.orders VALUES (77, 'own')",
        "INSERT INTO d.items VALUES (7777, 3, 1)",
        "DELETE FROM d.items WHERE id = 4",
        "UPDATE d.items SET v = 0 WHERE id = 500",
    ];
    sql(&s.destination, &damage).await;
    let backlog = [
        "UPDATE d.items SET v = 2 WHERE id = 4",
        "DELETE FROM d.orders WHERE id = 1",
        "INSERT INTO d.tags VALUES (5)",
    ];
    sql(&s.source, &backlog).await;
    stop(&s, "OMS-APPLY-0001");
    let asked = ends(2, &s, "project repair p");
    assert!(
        asked.contains(&format!("1 table (d.items) {WILL_BE_COMPARED}")),
        "{asked}"
    );

    // The repair cannot end while a row that it must write is locked.
    let mut holder = s.destination.client().await.unwrap();
    let lock = ["BEGIN", "UPDATE d.items SET v = -1 WHERE id = 500"];
    holder.run_all(&lock).await.unwrap();
    ends(0, &s, "project repair p --yes");
    shown(&s, "Copying", "d.items").await;
    // Replayed over rows that have them already, these updates would move children to the wrong parent.
    let changes = [
        "UPDATE d.orders SET id = 4 WHERE id = 2",
        "UPDATE d.orders SET id = 2 WHERE id = 3",
        "INSERT INTO d.tags VALUES (6)",
        "INSERT INTO d.other VALUES (1)",
    ];
    sql(&s.source, &changes).await;
    until("another table flows", async || {
        value(&s.destination, "SELECT COUNT(*) FROM d.other").await == "1"
    })
    .await;
    shown(&s, "Copying", "d.items").await;
    assert_eq!(
        value(&s.destination, "SELECT v FROM d.items WHERE id = 500").await,
        "0"
    );
    s.node.kill().unwrap();
    holder.query_drop("ROLLBACK").await.unwrap();
    sql(&s.source, &["DELETE FROM d.orders WHERE id = 4"]).await;
    s.node.restart().await.unwrap();
    ends(0, &s, "project wait p --timeout 2m");
    assert_eq!(s.assert_equal("d", &["items", "tags"]).await.unwrap(), 1002);
    let orders = "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.orders";
    assert_eq!(value(&s.destination, orders).await, "2,77");

    // A parent, and a child without a key. The project gets its verification by this.
    sql(&s.destination, &["DELETE FROM d.tags WHERE item = 3"]).await;
    ends(
        0,
        &s,
        "project repair p --table d.orders --table d.tags --yes --until verified --timeout 2m",
    );
    assert_eq!(
        s.assert_equal("d", &["orders", "items", "tags"]).await.unwrap(),
        1003
    );
    ends(0, &s, "project watch p --until verified --timeout 2m");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_keeps_the_rows_that_the_destination_may_have() {
    let scenario = scenario().await;
    let spec = "databases: [d]\nfull: {on_existing_rows: ignore}";
    assert_eq!(create(&scenario, spec, " --start --until verified").0, 0);
    // The comparison deletes nothing, so a delete in the backlog must be applied.
    ends(0, &scenario, "project pause p");
    sql(&scenario.source, &["DELETE FROM d.orders WHERE id = 2"]).await;
    sql(
        &scenario.destination,
        &[
            "INSERT INTO d.orders VALUES (77, 'own')",
            "UPDATE d.orders SET state = 'x' WHERE id = 1",
        ],
    )
    .await;
    ends(
        0,
        &scenario,
        "project repair p --table d.orders --yes --until verified",
    );
    let mut destination = scenario.destination.client().await.unwrap();
    let states = destination
        .query_one("SELECT GROUP_CONCAT(state ORDER BY id) FROM d.orders")
        .await;
    assert_eq!(states.unwrap().as_deref(), Some("open,closed,own"));
}
