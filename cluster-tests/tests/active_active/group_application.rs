//! What an ordinary application does to a replication group: migrations, foreign keys, and writes to different columns.

use std::sync::{Arc, Mutex};

use oms_proto::v1::{ComponentState, ConflictCause, ListComponentsRequest};
use oms_testbed::{FaultProxy, Server, ServerKind, StatementFault, WireProtocol};

use super::{
    group_bed::{GroupBed, printed},
    group_workload::{execute, rows},
};
use crate::ddl::table_states::until;

const SCHEMA: [&str; 25] = [
    "CREATE DATABASE shop",
    "USE shop",
    "CREATE TABLE picture (id INT PRIMARY KEY, name INT UNIQUE)",
    "CREATE TABLE customer (id INT PRIMARY KEY, picture INT, password VARCHAR(9), login INT, low INT, high INT, \
     CHECK (low <= high), FOREIGN KEY (picture) REFERENCES picture (id))",
    "CREATE TABLE invoice (id INT PRIMARY KEY, customer INT NOT NULL, FOREIGN KEY (customer) REFERENCES customer (id))",
    "CREATE TABLE address (id INT PRIMARY KEY, main BOOL NOT NULL, one INT AS (IF(main, 1, NULL)) STORED, UNIQUE (one))",
    "CREATE TABLE orders (id INT PRIMARY KEY)",
    "CREATE TABLE visits (page INT)",
    "INSERT INTO picture VALUES (1, 1)",
    "INSERT INTO customer VALUES (1, 1, 'old', 0, 0, 9), (2, NULL, 'old', 0, 0, 9)",
    "INSERT INTO invoice VALUES (1, 1), (2, 1)",
    "INSERT INTO address (id, main) VALUES (1, 0), (2, 0)",
    "CREATE TABLE category (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE)",
    "CREATE TABLE product (id INT PRIMARY KEY, category INT, FOREIGN KEY (category) REFERENCES category (id) ON DELETE CASCADE)",
    "CREATE TABLE sale (id INT PRIMARY KEY, product INT, FOREIGN KEY (product) REFERENCES product (id) ON DELETE CASCADE)",
    "CREATE TABLE banner (id INT PRIMARY KEY, product INT, FOREIGN KEY (product) REFERENCES product (id) ON DELETE SET NULL)",
    "CREATE TABLE label (product INT, name VARCHAR(9), FOREIGN KEY (product) REFERENCES product (id) ON DELETE CASCADE)",
    "CREATE TABLE refund (id INT PRIMARY KEY, sale INT, FOREIGN KEY (sale) REFERENCES sale (id))",
    "CREATE TABLE article (id INT PRIMARY KEY, name VARCHAR(9), stock INT, price INT NOT NULL DEFAULT 1, version INT, \
     changed_at TIMESTAMP(6) NULL ON UPDATE CURRENT_TIMESTAMP(6))",
    "INSERT INTO category VALUES (1, 'all')",
    "INSERT INTO product VALUES (1, 1), (2, 1)",
    "INSERT INTO sale VALUES (1, 1), (2, 2), (3, 2)",
    "INSERT INTO banner VALUES (1, 2)",
    "INSERT INTO label VALUES (2, 'red')",
    "INSERT INTO article (id) VALUES (1)",
];

/// East has priority.
const BY_COLUMN: &str = "conflicts: {winner: priority, unreported_columns: [version]}";

async fn write(server: &Server, statements: &[&str]) {
    execute(server, &[&["USE shop"], statements].concat()).await;
}

/// Each site writes before it hears of the other.
async fn cross(bed: &GroupBed, at_east: &[&str], at_west: &[&str]) {
    bed.shop.run("group pause shop");
    let mut components = bed.node.components().await.unwrap();
    until("paused", async || {
        let listed = components.list_components(ListComponentsRequest::default()).await;
        let all = listed.unwrap().into_inner().components;
        let mut links = all.iter().filter(|component| component.kind == "incr-sync");
        links.all(|link| link.state() == ComponentState::Stopped)
    })
    .await;

    write(&bed.servers[0], at_east).await;
    write(&bed.servers[1], at_west).await;
    bed.shop.run("group resume shop");
    bed.shop.wait();
}

async fn assert_rows(bed: &GroupBed, query: &str, expected: &[&str]) {
    for server in &bed.servers {
        assert_eq!(rows(server, query).await, expected, "{query}");
    }
}

async fn await_alert(bed: &GroupBed, event: &str) {
    until(event, async || bed.shop.run("alert list").contains(event)).await;
}

async fn columns_merge_unless_they_are_tied(bed: &GroupBed) {
    let at_east = [
        "UPDATE customer SET password = 'new', low = 5 WHERE id = 2",
        "UPDATE address SET main = 1 WHERE id = 1",
    ];
    let at_west = [
        "UPDATE customer SET login = 1, high = 3 WHERE id = 2",
        "UPDATE address SET main = 1 WHERE id = 2",
    ];
    cross(bed, &at_east, &at_west).await;

    let customer = "SELECT password, login, low, high FROM shop.customer WHERE id = 2";
    assert_rows(bed, customer, &["new,1,5,9"]).await;
    assert_rows(
        bed,
        "SELECT id, main FROM shop.address ORDER BY 1",
        &["1,1", "2,0"],
    )
    .await;
    await_alert(bed, "oms_writes_discarded").await;

    let mut conflicts = bed.shop.conflicts();
    conflicts.retain(|conflict| conflict.table == "customer");
    assert_eq!(conflicts.len(), 1, "{conflicts:?}");
    let restore = format!("group conflicts shop --restore {}", conflicts[0].id);
    bed.shop.run(&restore);
    bed.shop.wait();
    assert_rows(bed, customer, &["new,1,0,3"]).await;

    write(&bed.servers[1], &["DELETE FROM customer WHERE id = 2"]).await;
    let refused = printed(&bed.shop.attempt(&restore));
    assert!(
        refused.contains(oms_types::codes::apply::NOT_RESTORABLE.as_str()),
        "{refused}"
    );
}

async fn constraints_cost_no_older_row(bed: &GroupBed) {
    let at_east = [
        "INSERT INTO picture VALUES (2, 2)",
        "INSERT INTO customer (id) VALUES (3)",
        "INSERT INTO customer (id, picture) VALUES (4, 1)",
    ];
    let at_west = [
        "INSERT INTO picture VALUES (3, 2)",
        "UPDATE customer SET picture = 3",
        "DELETE FROM picture WHERE id = 1",
    ];
    cross(bed, &at_east, &at_west).await;

    assert_rows(bed, "SELECT id FROM shop.picture ORDER BY 1", &["1", "2"]).await;
    assert_rows(bed, "SELECT id FROM shop.customer ORDER BY 1", &["1", "3", "4"]).await;
    assert_rows(bed, "SELECT COUNT(*) FROM shop.invoice", &["2"]).await;
    await_alert(bed, "oms_orphans_kept").await;

    let conflicts = bed.shop.conflicts();
    for (cause, table) in [
        (ConflictCause::Referenced, "picture"),
        (ConflictCause::KeptOrphan, "customer"),
    ] {
        let found = conflicts.iter().find(|conflict| conflict.cause() == cause);
        assert_eq!(
            found.map(|found| (found.table.as_str(), found.key[0].value.as_str())),
            Some((table, "1"))
        );
    }

    let unknown = printed(&bed.shop.attempt("group conflicts shop --reassign shop.invoice"));
    assert!(
        unknown.contains(oms_types::codes::api::NOT_FOUND.as_str()),
        "{unknown}"
    );
    bed.shop.run("group conflicts shop --reassign shop.customer");
    bed.shop.wait();
    assert_rows(bed, "SELECT picture FROM shop.customer WHERE id = 1", &["2"]).await;
}

/// Both sites create a category, and move an old product into it.
async fn the_losers_children_stay_until_they_are_reassigned(bed: &GroupBed) {
    let at_east = [
        "INSERT INTO category VALUES (3, 'summer')",
        "UPDATE product SET category = 3 WHERE id = 1",
    ];
    let at_west = [
        "INSERT INTO category VALUES (4, 'Summer')",
        "UPDATE product SET category = 4 WHERE id = 2",
    ];
    cross(bed, &at_east, &at_west).await;

    let products = "SELECT category FROM shop.product ORDER BY id";
    assert_rows(bed, products, &["3", "4"]).await;
    assert_rows(bed, "SELECT COUNT(*) FROM shop.sale", &["3"]).await;
    await_alert(bed, "rows of shop.product refer").await;

    bed.shop.run("group conflicts shop --reassign shop.product");
    bed.shop.wait();
    assert_rows(bed, products, &["3", "3"]).await;
    until("the alert has ended", async || {
        !bed.shop.run("alert list").contains("oms_orphans_kept")
    })
    .await;
}

/// A refund refuses the delete of a cascade's root, and an update beats an ORM's delete.
async fn deletes_that_lose_are_undone_whole(bed: &GroupBed) {
    let at_east = [
        "INSERT INTO refund VALUES (1, 1)",
        "UPDATE customer SET login = 5 WHERE id = 1",
    ];
    let at_west = [
        "DELETE FROM category WHERE id = 3",
        "UPDATE customer SET password = 'locked' WHERE id = 1",
        "BEGIN",
        "DELETE FROM invoice",
        "DELETE FROM customer WHERE id = 1",
        "COMMIT",
    ];
    cross(bed, &at_east, &at_west).await;

    assert_rows(bed, "SELECT * FROM shop.sale ORDER BY 1", &["1,1", "2,2", "3,2"]).await;
    assert_rows(bed, "SELECT product FROM shop.banner", &["2"]).await;
    assert_rows(
        bed,
        "SELECT password, login FROM shop.customer WHERE id = 1",
        &["locked,5"],
    )
    .await;
    assert_rows(bed, "SELECT COUNT(*) FROM shop.invoice", &["2"]).await;

    // A row without a key cannot return by itself.
    let mut conflicts = bed.shop.conflicts();
    conflicts.retain(|conflict| conflict.table == "label");
    assert_eq!(conflicts.len(), 1, "{conflicts:?}");
    bed.shop
        .run(&format!("group conflicts shop --restore {}", conflicts[0].id));
    bed.shop.wait();
    assert_rows(bed, "SELECT * FROM shop.label", &["2,red"]).await;
}

/// Both sites touch `changed_at`, and east drops a column that west still writes.
async fn only_lost_values_are_recorded(bed: &GroupBed) {
    let at_east = [
        "UPDATE article SET name = 'new', version = 1",
        "ALTER TABLE article DROP price",
    ];
    let at_west = [
        "UPDATE article SET stock = 9, version = 2",
        "UPDATE article SET price = 57",
        "INSERT INTO article (id) VALUES (2)",
    ];
    cross(bed, &at_east, &at_west).await;

    let mut conflicts = bed.shop.conflicts();
    conflicts.retain(|conflict| conflict.table == "article");
    let recorded = conflicts
        .iter()
        .map(|conflict| (conflict.cause(), &*conflict.lost[0].value));
    assert!(
        recorded.eq([(ConflictCause::DroppedColumn, "57")]),
        "{conflicts:?}"
    );
}

async fn rows_in_transit_get_the_first_defaults(bed: &GroupBed) {
    let migration = [
        "ALTER TABLE orders ADD COLUMN state VARCHAR(9) NOT NULL DEFAULT 'it''s new'",
        "ALTER TABLE orders ALTER COLUMN state DROP DEFAULT",
        "ALTER TABLE orders ADD COLUMN size INT, ADD COLUMN made DATETIME(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)",
        "ALTER TABLE orders ALTER COLUMN size SET DEFAULT 7",
        "ALTER TABLE orders RENAME COLUMN state TO status",
        "ALTER TABLE visits ADD COLUMN seconds INT NOT NULL DEFAULT 3",
        "ALTER TABLE visits ALTER COLUMN seconds DROP DEFAULT",
    ];
    let at_west = [
        "INSERT INTO orders VALUES (1)",
        "INSERT INTO visits VALUES (1), (1), (2), (3)",
        "UPDATE visits SET page = 4 WHERE page = 2",
        "DELETE FROM visits WHERE page = 3",
    ];
    cross(bed, &migration, &at_west).await;

    assert_rows(
        bed,
        "SELECT * FROM shop.visits ORDER BY 1",
        &["1,3", "1,3", "4,3"],
    )
    .await;
    assert_rows(
        bed,
        "SELECT status, size IS NULL FROM shop.orders",
        &["it's new,1"],
    )
    .await;
    let made = rows(&bed.servers[0], "SELECT made FROM shop.orders").await;
    assert_rows(bed, "SELECT made FROM shop.orders", &[&made[0]]).await;
}

async fn crossings_are_settled(kind: ServerKind) {
    let bed = Box::pin(GroupBed::start(kind, 2)).await;
    execute(&bed.servers[0], &SCHEMA).await;
    bed.shop.apply("east, west", BY_COLUMN);

    Box::pin(columns_merge_unless_they_are_tied(&bed)).await;
    Box::pin(constraints_cost_no_older_row(&bed)).await;
    Box::pin(the_losers_children_stay_until_they_are_reassigned(&bed)).await;
    Box::pin(deletes_that_lose_are_undone_whole(&bed)).await;
    Box::pin(only_lost_values_are_recorded(&bed)).await;
    Box::pin(rows_in_transit_get_the_first_defaults(&bed)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crossings_are_settled_at_mariadb() {
    Box::pin(crossings_are_settled(ServerKind::MariaDb)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crossings_are_settled_at_mysql_long() {
    Box::pin(crossings_are_settled(ServerKind::Mysql84)).await;
}

/// The requests that reach west. The first that contains `refuse-me` gets a passing error.
async fn watch_west(bed: &GroupBed) -> (FaultProxy, Arc<Mutex<Vec<String>>>) {
    let requests = Arc::new(Mutex::new(Vec::<String>::new()));
    let seen = requests.clone();
    let choose = move |request: &str| {
        let is_marked = |request: &str| request.contains("refuse-me");
        let mut seen = seen.lock().unwrap();
        let is_first = is_marked(request) && !seen.iter().any(|earlier| is_marked(earlier));
        seen.push(request.to_owned());
        is_first.then_some(StatementFault::PassingError)
    };

    let proxy = FaultProxy::to(bed.servers[1].port(), WireProtocol::Mysql, choose)
        .await
        .unwrap();
    bed.shop.run(&format!(
        "datasource update west --port {} --tls disable",
        proxy.port
    ));
    (proxy, requests)
}

async fn replicate(bed: &GroupBed, password: &str) {
    write(
        &bed.servers[0],
        &[&format!(
            "UPDATE customer SET password = '{password}' WHERE id = 1"
        )],
    )
    .await;
    let query = "SELECT password FROM shop.customer WHERE id = 1";
    until(password, async || {
        rows(&bed.servers[1], query).await == [password]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_transaction_takes_four_round_trips_and_an_error_rereads_no_log() {
    let bed = Box::pin(GroupBed::start(ServerKind::MariaDb, 2)).await;
    execute(&bed.servers[0], &SCHEMA).await;
    let (_proxy, requests) = watch_west(&bed).await;
    bed.shop.apply("east, west", "");
    bed.shop.wait();

    for number in 0..10 {
        replicate(&bed, &number.to_string()).await;
    }
    let seen = requests.lock().unwrap().clone();
    let begins = |request: &String| request.starts_with("BEGIN") && request.contains("`customer`");
    let starts = (0..seen.len()).filter(|at| begins(&seen[*at]));
    let lengths = starts.filter_map(|at| seen[at..].iter().position(|request| request.ends_with("COMMIT")));
    // Other components' requests may come in between.
    assert_eq!(
        lengths.map(|last| last + 1).min(),
        Some(4),
        "{:#?}",
        &seen[seen.len() - 20..]
    );

    let dumps =
        "SELECT id FROM information_schema.processlist WHERE command = 'Binlog Dump' ORDER BY 1 DESC LIMIT 1";
    let latest_dump = rows(&bed.servers[1], dumps).await;
    replicate(&bed, "refuse-me").await;
    assert_eq!(rows(&bed.servers[1], dumps).await, latest_dump);
}
