//! Tests a migration from PostgreSQL under transfers between accounts, each recorded in a journal table without a key.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use std::time::Duration;

use oms_testbed::{Client, Postgres, PostgresClient, ServerKind};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tokio::task::JoinSet;

use super::{PostgresFixture, assert_same};

pub(crate) const TABLES: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, balance numeric(12, 2) NOT NULL);
    INSERT INTO accounts SELECT n, 100 FROM generate_series(1, 5000) n;
    CREATE TABLE journal (account int, amount int);
    ALTER TABLE journal REPLICA IDENTITY FULL;
    CREATE TABLE cards (number text PRIMARY KEY, account int UNIQUE);
    ALTER TABLE cards REPLICA IDENTITY FULL;
    INSERT INTO cards SELECT md5(n::text), n FROM generate_series(1, 5000) n";

/// Two writers.
pub(crate) struct Bank {
    stop: Arc<AtomicBool>,
    writers: JoinSet<u64>,
}

impl Bank {
    pub(crate) async fn start(server: &Postgres) -> Self {
        let (stop, mut writers) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
        for writer in 0..2 {
            let (client, stop, mut random) = (
                server.client().await.unwrap(),
                stop.clone(),
                StdRng::seed_from_u64(writer),
            );
            writers.spawn(async move {
                let mut transfers = 0;
                // One of them commits without waiting for the WAL to be flushed.
                client
                    .execute(["SET synchronous_commit = on", "SET synchronous_commit = off"][writer as usize])
                    .await
                    .unwrap();
                while !stop.load(Ordering::Relaxed) {
                    // Each has accounts of its own, so they never deadlock.
                    let [from, to] = [(); 2].map(|()| random.random_range(1..=2500) + 2500 * writer);
                    let (amount, end) = (
                        random.random_range(1..9),
                        if transfers % 11 == 5 { "ROLLBACK" } else { "COMMIT" },
                    );
                    let transfer = format!(
                        "BEGIN; UPDATE accounts SET balance = balance - {amount} WHERE id = {from}; \
 UPDATE accounts SET balance = balance + {amount} WHERE id = {to}; \
 INSERT INTO journal VALUES ({from}, -{amount}), ({to}, {amount}); \
 UPDATE cards SET number = md5(number) WHERE account = {from}; {end}"
                    );
                    client.execute(&transfer).await.unwrap();
                    transfers += 1;
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                transfers
            });
        }
        Self { stop, writers }
    }

    pub(crate) async fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        assert!(
            self.writers
                .join_all()
                .await
                .iter()
                .all(|transfers| *transfers > 0)
        );
    }
}

/// No transfer is at the destination by half, or twice. Gives the entries of the journal.
pub(crate) async fn audit(destination: &mut Client) -> u64 {
    let query = "SELECT (SELECT SUM(balance) FROM shop.accounts), (SELECT COUNT(*) FROM shop.journal), \
 (SELECT COUNT(*) FROM shop.accounts a LEFT JOIN (SELECT account, SUM(amount) AS s FROM shop.journal GROUP BY account) j \
 ON j.account = a.id WHERE a.balance <> 100 + COALESCE(j.s, 0))";
    let row = destination.query_strings(query).await.unwrap().remove(0);
    assert_eq!((row[0].as_str(), row[2].as_str()), ("500000.00", "0"));
    row[1].parse().unwrap()
}

pub(crate) async fn assert_equal(source: &PostgresClient, destination: &mut Client) {
    audit(destination).await;
    for table in ["accounts", "journal", "cards"] {
        assert_same(source, destination, "*", table).await;
    }
}

async fn moves(release: u32, destination: ServerKind) {
    let mut bed = PostgresFixture::start(release, destination, TABLES).await;
    let bank = Bank::start(&bed.source).await;
    bed.migrate("").await;
    bed.caught_up().await;
    audit(&mut bed.destination.client().await.unwrap()).await;
    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    bed.caught_up().await;
    bank.stop().await;
    bed.verify().await;
    assert_equal(&bed.sql, &mut bed.destination.client().await.unwrap()).await;

    assert_eq!(bed.kept().await, "1 1");
    bed.project.pause(&bed.node).await.unwrap().unwrap();
    bed.project.release(&bed.node).await.unwrap().unwrap();
    bed.project.wait_released(&bed.node).await.unwrap();
    assert_eq!(bed.kept().await, "0 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_to_oceanbase_smoke() {
    moves(Postgres::USUAL, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_10_moves_long() {
    moves(10, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_12_moves_long() {
    moves(12, ServerKind::Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_18_moves_long() {
    moves(18, ServerKind::MariaDb).await;
}
