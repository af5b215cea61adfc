//! A backlog of purchases in the store's tables, as source transactions and as ready statements.

use std::collections::{BTreeMap, BTreeSet};

use oms_testbed::Server;

use super::{DATABASE, bare::ReadyStatements};
use crate::store_load::{self, ARTICLES, BUYERS, DELETE_EVERY, ROWS_PER_PURCHASE};

/// Row changes of a purchase: its rows, and the updates of its buyer and its article.
const CHANGES: u64 = ROWS_PER_PURCHASE + 2;
/// Most purchases that exist before the backlog.
const MOST_EARLIER: u64 = 50_000;
/// Source transactions in one ready transaction, and rows in one ready INSERT.
const BATCH_SIZE: usize = 1_000;

/// One source transaction.
#[derive(Debug)]
struct Purchase {
    id: u64,
    buyer: u64,
    article: u64,
    /// The earlier purchase that it deletes.
    deletes: Option<u64>,
}

impl Purchase {
    fn row(&self) -> String {
        format!("({},{},'{:040x}')", self.id, self.buyer, scrambled(self.id))
    }

    fn lines(&self) -> [String; 3] {
        [2, 1, 0].map(|back| format!("({},{},{},'{back}')", self.id * 3 - back, self.id, self.article))
    }

    fn audit(&self) -> String {
        format!("({},'bought')", self.id)
    }

    fn transaction(&self) -> String {
        let delete = self
            .deletes
            .map(|id| format!("DELETE FROM purchase WHERE id={id};"));
        format!(
            "BEGIN;INSERT INTO purchase VALUES {};INSERT INTO line VALUES {};\
             UPDATE article SET shipped=shipped+3 WHERE id={};UPDATE buyer SET balance=balance-12 WHERE id={};\
             INSERT INTO audit VALUES {};{}COMMIT",
            self.row(),
            self.lines().join(","),
            self.article,
            self.buyer,
            self.audit(),
            delete.unwrap_or_default()
        )
    }
}

/// Numbers that look random and are the same in every run.
fn scrambled(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed ^ (mixed >> 29)).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 16
}

/// The transactions of a backlog.
#[derive(Debug)]
pub(super) struct PurchaseBacklog {
    earlier: u64,
    purchases: Vec<Purchase>,
}

impl PurchaseBacklog {
    /// With about so many row changes.
    pub(super) fn with_changes(changes: u64) -> Self {
        let count = (changes / CHANGES).max(1);
        let earlier = count.min(MOST_EARLIER);
        let mut deleted = BTreeSet::new();
        let purchases = (earlier + 1..=earlier + count).map(|id| {
            let old = 1 + scrambled(id * 3) % id;
            Purchase {
                id,
                buyer: 1 + scrambled(id * 3 + 1) % BUYERS,
                article: 1 + scrambled(id * 3 + 2) % ARTICLES,
                deletes: (id.is_multiple_of(DELETE_EVERY) && deleted.insert(old)).then_some(old),
            }
        });
        Self {
            earlier,
            purchases: purchases.collect(),
        }
    }

    /// Row changes in the log.
    pub(super) fn changes(&self) -> u64 {
        let changes = |purchase: &Purchase| CHANGES + u64::from(purchase.deletes.is_some());
        self.purchases.iter().map(changes).sum()
    }

    /// Creates the tables as they are before the backlog.
    pub(super) async fn prepare(&self, source: &Server) -> anyhow::Result<()> {
        store_load::prepare(source, DATABASE, self.earlier * ROWS_PER_PURCHASE).await
    }

    /// Commits the transactions.
    pub(super) async fn commit(&self, source: &Server) -> anyhow::Result<()> {
        let mut client = source.client().await?;
        client.query_drop(&format!("USE {DATABASE}")).await?;
        for part in self.purchases.chunks(100) {
            let transactions: Vec<String> = part.iter().map(Purchase::transaction).collect();
            client.query_drop(&transactions.join(";")).await?;
        }
        Ok(client.close().await?)
    }

    /// The net changes. One connection writes the lines, and one the other tables.
    pub(super) fn statements(&self, rows_per_update: usize) -> ReadyStatements {
        let session = vec![format!("USE {DATABASE}"), "SET foreign_key_checks=0".to_owned()];
        let (mut lines, mut others) = (session.clone(), session);
        let (mut balances, mut shipped) = (BTreeMap::new(), BTreeMap::new());
        for part in self.purchases.chunks(BATCH_SIZE) {
            lines.push("BEGIN".to_owned());
            others.push("BEGIN".to_owned());
            lines.extend(inserts("line", part.iter().flat_map(Purchase::lines)));
            others.extend(inserts("purchase", part.iter().map(Purchase::row)));
            others.extend(inserts("audit", part.iter().map(Purchase::audit)));
            let buyers = add(&mut balances, part.iter().map(|p| p.buyer), -12);
            let articles = add(&mut shipped, part.iter().map(|p| p.article), 3);
            for (table, column, rows) in [("buyer", "balance", buyers), ("article", "shipped", articles)] {
                others.extend(
                    rows.chunks(rows_per_update)
                        .map(|rows| update(table, column, rows)),
                );
            }
            let deleted: Vec<String> = part.iter().filter_map(|p| Some(p.deletes?.to_string())).collect();
            if !deleted.is_empty() {
                let ids = deleted.join(",");
                lines.push(format!("DELETE FROM line WHERE purchase IN ({ids})"));
                others.push(format!("DELETE FROM purchase WHERE id IN ({ids})"));
            }
            lines.push("COMMIT".to_owned());
            others.push("COMMIT".to_owned());
        }
        [lines, others]
    }
}

fn inserts(table: &str, rows: impl Iterator<Item = String>) -> Vec<String> {
    let rows: Vec<String> = rows.collect();
    let insert = |rows: &[String]| format!("INSERT INTO {table} VALUES {}", rows.join(","));
    rows.chunks(BATCH_SIZE).map(insert).collect()
}

/// Adds an amount for each id, and gives the new totals of these ids in their order.
fn add(totals: &mut BTreeMap<u64, i64>, ids: impl Iterator<Item = u64>, amount: i64) -> Vec<(u64, i64)> {
    let mut changed = BTreeMap::new();
    for id in ids {
        let total = totals.entry(id).or_default();
        *total += amount;
        changed.insert(id, *total);
    }
    changed.into_iter().collect()
}

fn update(table: &str, column: &str, rows: &[(u64, i64)]) -> String {
    // OceanBase keeps a plan for each number of rows, and the same row once more changes nothing.
    let named = || rows.iter().cycle().take(rows.len().next_multiple_of(8));
    let branches: Vec<String> = named()
        .map(|(id, value)| format!("WHEN {id} THEN '{value}'"))
        .collect();
    let ids: Vec<String> = named().map(|(id, _)| id.to_string()).collect();
    format!(
        "UPDATE {table} SET {column}=CASE id {} END WHERE id IN ({})",
        branches.join(" "),
        ids.join(",")
    )
}
