//! Backlogs that have the same rows at every source, and give one message for each change.

use futures::future::try_join_all;
use oms_testbed::Server;

use super::bed::{CHANGES, TABLES, tables};

/// The connections that write small transactions at once.
const WRITERS: usize = 4;
const ROWS_PER_INSERT: usize = 1_000;
const ROWS_PER_UPDATE: u64 = 10_000;

/// The kinds of transactions in a backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workload {
    /// Those of sysbench's `oltp_write_only`, but the insert has a new key. OceanBase would else give it and the delete as one update.
    SmallTransactions,
    /// Updates of 10,000 rows each, which hold a JSON document.
    BulkUpdates,
}

/// The tables of a workload, and its transactions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    pub(super) workload: Workload,
    /// The rows that each table has before the backlog.
    table_rows: u64,
    transactions: u64,
}

impl Backlog {
    /// A backlog of about so many changes. That of bulk updates is twice as long, because it drains faster.
    pub(super) fn new(workload: Workload, changes: u64) -> Self {
        let tables = u64::from(TABLES);
        let (table_rows, transactions) = match workload {
            Workload::SmallTransactions => {
                let transactions = (changes / CHANGES).max(1);
                (3 * transactions.div_ceil(tables), transactions)
            }
            Workload::BulkUpdates => {
                let table_rows = (changes / tables).clamp(1, ROWS_PER_UPDATE);
                (table_rows, (2 * changes / table_rows).max(1))
            }
        };
        Self {
            workload,
            table_rows,
            transactions,
        }
    }

    pub(super) fn database(&self) -> &'static str {
        match self.workload {
            Workload::SmallTransactions => "small_transactions",
            Workload::BulkUpdates => "bulk_updates",
        }
    }

    pub(super) fn changes(&self) -> u64 {
        match self.workload {
            Workload::SmallTransactions => self.transactions * CHANGES,
            Workload::BulkUpdates => self.transactions * self.table_rows,
        }
    }

    /// Creates the tables with their first rows.
    pub(super) async fn prepare(&self, server: &Server) -> anyhow::Result<()> {
        let database = self.database();
        let last_part = match self.workload {
            Workload::SmallTransactions => "pad CHAR(60) NOT NULL, KEY (k)",
            Workload::BulkUpdates => "doc JSON NOT NULL",
        };
        let ids: Vec<u64> = (1..=self.table_rows).collect();

        let mut client = server.client().await?;
        client.query_drop(&format!("CREATE DATABASE {database}")).await?;
        for table in tables(&format!("{database}.")) {
            let create = format!(
                "CREATE TABLE {table} (id INT PRIMARY KEY, k INT NOT NULL, c CHAR(120) NOT NULL, {last_part})"
            );
            client.query_drop(&create).await?;

            for chunk in ids.chunks(ROWS_PER_INSERT) {
                let rows: Vec<String> = chunk.iter().map(|id| self.row(*id)).collect();
                let insert = format!("INSERT INTO {table} VALUES {}", rows.join(","));
                client.query_drop(&insert).await?;
            }
        }
        Ok(client.close().await?)
    }

    /// Runs the transactions.
    pub(super) async fn write(&self, server: &Server) -> anyhow::Result<()> {
        let writers = match self.workload {
            Workload::SmallTransactions => WRITERS,
            Workload::BulkUpdates => 1,
        };
        let shares = (0..writers).map(|writer| self.write_share(server, writer, writers));
        try_join_all(shares).await.map(drop)
    }

    async fn write_share(&self, server: &Server, writer: usize, writers: usize) -> anyhow::Result<()> {
        let mut client = server.client().await?;
        for number in (0..self.transactions).skip(writer).step_by(writers) {
            client.run_all(&self.statements(number)).await?;
        }
        Ok(client.close().await?)
    }

    /// The statements of one transaction. No two small ones share a row, so their order does not matter.
    fn statements(&self, number: u64) -> Vec<String> {
        let tables = u64::from(TABLES);
        let table = |step: u64| format!("{}.sbtest{}", self.database(), (number + step) % tables + 1);
        if self.workload == Workload::BulkUpdates {
            return vec![format!("UPDATE {} SET k = k + 1", table(0))];
        }

        let id = number / tables * 3 + 1;
        vec![
            "BEGIN".to_owned(),
            format!("UPDATE {} SET k = k + 1 WHERE id = {id}", table(0)),
            format!(
                "UPDATE {} SET c = '{}' WHERE id = {}",
                table(1),
                digits(!number, 120),
                id + 1
            ),
            format!("DELETE FROM {} WHERE id = {}", table(2), id + 2),
            format!(
                "INSERT INTO {} VALUES {}",
                table(2),
                self.row(self.table_rows + id)
            ),
            "COMMIT".to_owned(),
        ]
    }

    fn row(&self, id: u64) -> String {
        let last_value = match self.workload {
            Workload::SmallTransactions => digits(id, 60),
            Workload::BulkUpdates => format!(r#"{{"id": {id}, "tags": ["new", "{}"]}}"#, digits(id, 20)),
        };
        format!("({id},{id},'{}','{last_value}')", digits(id, 120))
    }
}

/// Digits that depend on the seed. `length` is a multiple of 20.
fn digits(seed: u64, length: usize) -> String {
    format!("{:020}", seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)).repeat(length / 20)
}
