//! An application that writes the same 200 rows at every site of a group, and the checks of its result by direct reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use oms_proto::v1::RowConflict;
use oms_testbed::{Client, Server, TestbedError};
use tokio::{task::JoinHandle, time::sleep};

use crate::ddl::table_states::until;

/// The rule under which every increment counts.
pub(crate) const COUNTERS: &str = "conflicts: {tables: [{table: shop.stock, counters: [sold]}]}";
/// A spec that names no option.
pub(crate) const DEFAULTS: &str = "";
const ROWS: u64 = 200;
const TABLES: [&str; 6] = ["stock", "audit", "users", "orders", "order_lines", "probes"];

/// A number that no other write has.
fn unique() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1_000);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

pub(crate) async fn execute(server: &Server, statements: &[&str]) {
    server.client().await.unwrap().run_all(statements).await.unwrap();
}

/// The rows of a query, with `,` between values.
pub(crate) async fn rows(server: &Server, query: &str) -> Vec<String> {
    let found = server.client().await.unwrap().query_strings(query).await.unwrap();
    found.iter().map(|row| row.join(",")).collect()
}

/// Creates the database at the first site. The application leaves row 0 of `stock` to the test.
pub(crate) async fn create_shop(server: &Server) {
    let stock: Vec<String> = (0..=ROWS).map(|id| format!("({id})")).collect();
    let fill = format!("INSERT INTO stock (id) VALUES {}", stock.join(","));
    let statements = [
        "CREATE DATABASE shop",
        "USE shop",
        "CREATE TABLE stock (id INT PRIMARY KEY, sold BIGINT NOT NULL DEFAULT 0, flag INT NOT NULL DEFAULT 0, \
         note BIGINT NOT NULL DEFAULT 0, site0 BIGINT, site1 BIGINT, site2 BIGINT)",
        "CREATE TABLE audit (id CHAR(36) PRIMARY KEY, item INT NOT NULL)",
        "CREATE TABLE users (id INT PRIMARY KEY, login INT NOT NULL, UNIQUE KEY (login))",
        "CREATE TABLE orders (id INT PRIMARY KEY, note BIGINT NOT NULL)",
        "CREATE TABLE order_lines (id BIGINT PRIMARY KEY, order_id INT NOT NULL, \
         FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE)",
        "CREATE TABLE probes (id BIGINT PRIMARY KEY)",
        fill.as_str(),
        "INSERT INTO users SELECT id, id FROM stock WHERE id % 2 = 0",
        "INSERT INTO orders SELECT id, 0 FROM stock WHERE id < 20",
        "INSERT INTO order_lines SELECT id, id % 20 FROM stock",
    ];
    execute(server, &statements).await;
    if !server.kind().is_oceanbase() {
        let trigger = "CREATE TRIGGER audited AFTER UPDATE ON stock FOR EACH ROW \
                       IF NEW.sold <> OLD.sold THEN INSERT INTO audit VALUES (UUID(), NEW.id); \
                       INSERT INTO sales VALUES (NEW.id); END IF";
        // Equal rows are appended without pause. Their numbers show a write that was applied twice, or a wrong correction.
        execute(
            server,
            &["USE shop", "CREATE TABLE sales (item INT NOT NULL)", trigger],
        )
        .await;
    }
}

/// Waits until a row that is written now at one site is at the other.
pub(crate) async fn replicates(from: &Server, to: &Server) {
    let id = unique();
    execute(from, &[format!("INSERT INTO shop.probes VALUES ({id})").as_str()]).await;
    let query = format!("SELECT id FROM shop.probes WHERE id = {id}");
    let probe = format!("probe {id} at {}", to.port());
    until(&probe, async || !rows(to, &query).await.is_empty()).await;
}

/// The writes that applications have committed.
#[derive(Default)]
pub(crate) struct CommittedWrites {
    /// By row of `stock`.
    increments: BTreeMap<u64, u64>,
    /// The values that were written to `stock.note`.
    notes: BTreeSet<String>,
    /// The values of it that an application saw and then replaced.
    replaced: BTreeSet<String>,
    /// By site and row of `stock`: the last value of the column that only this site writes.
    own_values: BTreeMap<(usize, u64), u64>,
}

impl CommittedWrites {
    /// Stops a writer and adds its commits.
    pub(crate) async fn stop(&mut self, writer: SiteWriter) {
        writer.is_stopped.store(true, Ordering::Relaxed);
        let other = writer.task.await.unwrap();
        for (id, count) in other.increments {
            *self.increments.entry(id).or_default() += count;
        }
        self.notes.extend(other.notes);
        self.replaced.extend(other.replaced);
        self.own_values.extend(other.own_values);
    }

    /// Every increment has fired the trigger once, and is in its counter if the group's `options` are [`COUNTERS`].
    pub(crate) async fn assert_counted(&self, server: &Server, options: &str) {
        let expected: Vec<String> = self
            .increments
            .iter()
            .map(|(id, count)| format!("{id},{count}"))
            .collect();
        assert!(!expected.is_empty());

        let mut queries = vec![
            "SELECT item, COUNT(*) FROM shop.audit GROUP BY 1 ORDER BY 1",
            "SELECT item, COUNT(*) FROM shop.sales GROUP BY 1 ORDER BY 1",
        ];
        if options == COUNTERS {
            queries.push("SELECT id, sold FROM shop.stock WHERE sold <> 0 ORDER BY 1");
        }
        for query in queries {
            assert_same(&expected, &rows(server, query).await, query);
        }
    }

    /// No write to another column has undone a value that only one site writes.
    pub(crate) async fn assert_nothing_undone(&self, server: &Server) {
        let expected: Vec<String> = self
            .own_values
            .iter()
            .map(|((site, id), value)| format!("{site},{id},{value}"))
            .collect();
        assert!(!expected.is_empty());

        let mut found = Vec::new();
        for site in 0..3 {
            let query = format!("SELECT {site}, id, site{site} FROM shop.stock WHERE site{site} IS NOT NULL");
            found.extend(rows(server, &query).await);
        }
        assert_same(&expected, &found, "undone writes");
    }

    /// Every note is still there, was replaced by an application that saw it, or is in a losing row.
    pub(crate) async fn assert_losses_listed(&self, server: &Server, conflicts: &[RowConflict]) {
        let mut explained = self.replaced.clone();
        explained.extend(rows(server, "SELECT note FROM shop.stock").await);
        let cells = conflicts
            .iter()
            .filter(|c| c.table == "stock")
            .flat_map(|c| &c.lost);
        explained.extend(
            cells
                .filter(|cell| cell.column == "note")
                .map(|cell| cell.value.clone()),
        );
        let unlisted: Vec<&String> = self.notes.difference(&explained).collect();
        assert!(unlisted.is_empty(), "unlisted notes: {unlisted:?}");
    }
}

fn assert_same(expected: &[String], found: &[String], what: &str) {
    let missing: Vec<&String> = expected.iter().filter(|row| !found.contains(row)).collect();
    let extra: Vec<&String> = found.iter().filter(|row| !expected.contains(row)).collect();
    assert!(
        missing.is_empty() && extra.is_empty(),
        "{what}: missing {missing:?}, extra {extra:?}"
    );
}

/// All servers have the rows of the first.
pub(crate) async fn assert_equal(servers: &[&Server]) {
    for table in TABLES {
        let query = format!("SELECT * FROM shop.{table}");
        let expected = rows(servers[0], &query).await;
        for (site, server) in servers.iter().enumerate().skip(1) {
            assert_same(
                &expected,
                &rows(server, &query).await,
                &format!("{table}, site {site}"),
            );
        }
    }
}

/// The application at one site.
pub(crate) struct SiteWriter {
    task: JoinHandle<CommittedWrites>,
    is_stopped: Arc<AtomicBool>,
    transactions: Arc<AtomicU64>,
}

impl SiteWriter {
    /// `site` is the server's place in the group, from 0 to 2.
    pub(crate) async fn start(server: &Server, site: usize) -> Self {
        let mut client = server.client().await.unwrap();
        client.query_drop("USE shop").await.unwrap();
        let (is_stopped, transactions) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let task = tokio::spawn(Box::pin(write(
            client,
            site,
            is_stopped.clone(),
            transactions.clone(),
        )));
        Self {
            task,
            is_stopped,
            transactions,
        }
    }
}

/// Waits until each writer has run this many more transactions.
pub(crate) async fn advance(writers: &[&SiteWriter], more: u64) {
    let count = |writer: &SiteWriter| writer.transactions.load(Ordering::Relaxed);
    let goals: Vec<u64> = writers.iter().map(|writer| count(writer) + more).collect();
    for (writer, goal) in writers.iter().zip(goals) {
        until("writers advance", async || {
            count(writer) >= goal || writer.task.is_finished()
        })
        .await;
    }
}

async fn write(
    mut client: Client,
    site: usize,
    is_stopped: Arc<AtomicBool>,
    transactions: Arc<AtomicU64>,
) -> CommittedWrites {
    let (mut history, mut state) = (CommittedWrites::default(), unique());
    while !is_stopped.load(Ordering::Relaxed) {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        if let Err(error) = Box::pin(transact(&mut client, site, state >> 24, &mut history)).await {
            // A duplicate, a lock or a missing parent.
            assert!(
                matches!(error.server_code(), Some(1062 | 1205 | 1213 | 1452)),
                "{error}"
            );
            client.query_drop("ROLLBACK").await.unwrap();
        }
        transactions.fetch_add(1, Ordering::Relaxed);
        sleep(Duration::from_millis(20)).await;
    }
    history
}

async fn transact(
    client: &mut Client,
    site: usize,
    random: u64,
    history: &mut CommittedWrites,
) -> Result<(), TestbedError> {
    let (id, login, order) = (1 + random % ROWS, (random >> 10) % ROWS, random % 20);
    let tag = unique();
    let statement = match (random >> 20) % 19 {
        0..=3 => {
            client
                .query_drop(&format!("UPDATE stock SET sold = sold + 1 WHERE id = {id}"))
                .await?;
            *history.increments.entry(id).or_default() += 1;
            return Ok(());
        }
        4..=6 => {
            client.query_drop("BEGIN").await?;
            let seen = client
                .query_one(&format!("SELECT note FROM stock WHERE id = {id} FOR UPDATE"))
                .await?;
            client
                .query_drop(&format!("UPDATE stock SET note = {tag} WHERE id = {id}"))
                .await?;
            client.query_drop("COMMIT").await?;
            history.notes.insert(tag.to_string());
            history.replaced.extend(seen);
            return Ok(());
        }
        7 => format!("UPDATE stock SET flag = 1 - flag WHERE id = {id}"),
        8 => {
            client
                .query_drop(&format!("UPDATE stock SET flag = 1 WHERE id = {id}"))
                .await?;
            format!("UPDATE stock SET flag = 0 WHERE id = {id}")
        }
        9 => format!("INSERT INTO users VALUES ({id}, {login})"),
        10 => format!("UPDATE users SET login = {login} WHERE id = {id}"),
        11 => format!("DELETE FROM users WHERE id = {id}"),
        12 => format!("INSERT INTO orders VALUES ({order}, {tag})"),
        13 => format!("DELETE FROM orders WHERE id = {order}"),
        14..=16 => {
            client
                .query_drop(&format!("UPDATE stock SET site{site} = {tag} WHERE id = {id}"))
                .await?;
            history.own_values.insert((site, id), tag);
            return Ok(());
        }
        _ => format!("INSERT INTO order_lines VALUES ({tag}, {order})"),
    };
    client.query_drop(&statement).await
}
