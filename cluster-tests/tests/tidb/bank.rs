//! A workload for the TiDB tests: transfers between accounts, each recorded in a ledger.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use oms_testbed::Client;
use tokio::task::JoinHandle;

use super::cluster::Cluster;

pub(super) const TABLES: [&str; 2] = ["accounts", "ledger"];
const OPTIONS: &str = "ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin";

/// The text that TiDB prints for a table with these lines and further options.
pub(super) fn table(name: &str, lines: &[&str], options: &str) -> String {
    format!(
        "CREATE TABLE `{name}` (\n  {}\n) {OPTIONS}{options}",
        lines.join(",\n  ")
    )
}

pub(super) async fn create(cluster: &Cluster) {
    let accounts = [
        "`id` int(11) NOT NULL",
        "`balance` int(11) NOT NULL",
        "PRIMARY KEY (`id`)",
    ];
    cluster.create(&table("accounts", &accounts, "")).await;
    cluster
        .create(&table(
            "ledger",
            &["`n` int(11) NOT NULL", "PRIMARY KEY (`n`)"],
            "",
        ))
        .await;
    cluster
        .commit(&["INSERT INTO accounts SELECT seq, 100 FROM seq_0_to_19"])
        .await;
}

pub(super) struct Bank {
    stops: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Bank {
    pub(super) fn start(cluster: &Arc<Cluster>) -> Self {
        let (cluster, stops) = (cluster.clone(), Arc::new(AtomicBool::new(false)));
        let stopped = stops.clone();
        let task = tokio::spawn(async move {
            for n in (1u32..).take_while(|_| !stopped.load(Ordering::Relaxed)) {
                let statements = [
                    format!(
                        "UPDATE accounts SET balance = balance - {n} WHERE id = {}",
                        n % 20
                    ),
                    format!(
                        "UPDATE accounts SET balance = balance + {n} WHERE id = {}",
                        (n * 7 + 3) % 20
                    ),
                    format!("INSERT INTO ledger VALUES ({n})"),
                ];
                cluster.commit(&statements).await;
                tokio::time::sleep(Duration::from_millis(40)).await;
            }
        });
        Self { stops, task }
    }

    pub(super) async fn stop(self) {
        self.stops.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
    }
}

/// From now on the destination notes every write of a line of the ledger. Changes are upserts, so only this shows one that is
/// applied twice.
pub(super) async fn count_writes(destination: &mut Client) {
    let statements = [
        "CREATE DATABASE audit",
        "CREATE TABLE audit.writes (n INT)",
        "CREATE TRIGGER shop.counted AFTER INSERT ON shop.ledger FOR EACH ROW INSERT INTO audit.writes VALUES (NEW.n)",
    ];
    destination.run_all(&statements).await.unwrap();
}

/// Checks that no transfer is seen in part and none was written twice, and gives how many were written.
pub(super) async fn audit(destination: &mut Client) -> u64 {
    let total = destination
        .query_count("SELECT SUM(balance) FROM shop.accounts")
        .await;
    assert_eq!(total.unwrap(), 2_000);
    let twice = "SELECT COUNT(*) - COUNT(DISTINCT n) FROM audit.writes";
    assert_eq!(destination.query_count(twice).await.unwrap(), 0);
    destination
        .query_count("SELECT COUNT(*) FROM audit.writes")
        .await
        .unwrap()
}
