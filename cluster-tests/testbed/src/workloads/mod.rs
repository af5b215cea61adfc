//! Ordinary workloads of applications, for MariaDB and MySQL 8.
//!
//! A script fills its tables from `numbers`, in proportion to `@rows`. After [`TRANSACTION_MARK`] it has the body of one transaction.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::{Client, Server};

const TRANSACTION_MARK: &str = "-- Transaction i:\n";

/// A schema and the transactions that an application runs on it.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// Also the name of its database.
    pub name: &'static str,
    script: &'static str,
}

macro_rules! workloads {
    ($($name:literal),*) => {
        &[$(Workload { name: $name, script: include_str!(concat!($name, ".sql")) }),*]
    };
}

impl Workload {
    /// All workloads.
    pub const ALL: &[Self] = workloads![
        "documents",
        "forms",
        "links",
        "nightly",
        "purge",
        "sessions",
        "shop",
        "tenants",
        "wholesale"
    ];

    /// The names of its tables.
    pub fn tables(&self) -> Vec<&'static str> {
        let definitions = self
            .script
            .lines()
            .filter_map(|line| line.strip_prefix("CREATE TABLE "));
        definitions
            .filter_map(|definition| definition.split(' ').next())
            .collect()
    }

    /// Creates its database. A typical table gets `rows` rows, a multiple of 100 from 2,000 to 50,000.
    pub async fn create(&self, server: &Server, rows: u64) -> anyhow::Result<WorkloadWriter> {
        let (schema, transaction) = self
            .script
            .split_once(TRANSACTION_MARK)
            .context("no transaction")?;
        let name = self.name;
        let numbers = Vec::from_iter((1..=rows * 2).map(|n| format!("({n})"))).join(",");

        let mut statements = vec![
            format!("CREATE DATABASE `{name}` CHARACTER SET utf8mb4"),
            format!("USE `{name}`"),
            format!("SET @rows = {rows}"),
            "CREATE TABLE numbers (n INT PRIMARY KEY)".to_owned(),
            format!("INSERT INTO numbers VALUES {numbers}"),
        ];
        statements.extend(schema.split_terminator(";\n").map(str::to_owned));
        statements.push("DROP TABLE numbers".to_owned());
        statements.push(format!(
            "CREATE PROCEDURE transactions(i INT, until_i INT) WHILE i < until_i DO \
             SET i = i + 1; START TRANSACTION; BEGIN {transaction} END; COMMIT; END WHILE"
        ));

        let mut client = server.client().await?;
        client.run_all(&statements).await?;
        Ok(WorkloadWriter {
            client,
            transactions: 0,
            changes: 0,
        })
    }
}

/// Commits a workload's transactions on one connection.
#[derive(Debug)]
pub struct WorkloadWriter {
    client: Client,
    transactions: u64,
    changes: u64,
}

impl WorkloadWriter {
    /// Commits until it has made at least so many row changes in all, and returns that total. Cascades do not count.
    pub async fn write_until(&mut self, changes: u64) -> anyhow::Result<u64> {
        while self.changes < changes {
            let estimate = (changes - self.changes) * self.transactions / self.changes.max(1);
            // The first transactions may not be typical.
            let last = self.transactions + estimate.min(self.transactions).max(1);

            let before = self.handler_calls().await?;
            self.commit_through(last).await?;
            self.changes += self.handler_calls().await? - before;
        }
        Ok(self.changes)
    }

    /// The mean of what [`Self::write_until`] has committed.
    pub fn changes_per_transaction(&self) -> f64 {
        self.changes as f64 / self.transactions.max(1) as f64
    }

    /// Commits for at least this long, and returns the transactions a second. It needs no counters, which OceanBase lacks.
    pub async fn measure_rate(mut self, time: Duration) -> anyhow::Result<f64> {
        // The first call compiles the procedure.
        self.commit_through(self.transactions + 1).await?;

        let first = self.transactions;
        let began = Instant::now();
        while began.elapsed() < time {
            let done = self.transactions - first;
            self.commit_through(self.transactions + (done / 4).max(1)).await?;
        }
        Ok((self.transactions - first) as f64 / began.elapsed().as_secs_f64())
    }

    async fn commit_through(&mut self, last: u64) -> anyhow::Result<()> {
        let call = format!("CALL transactions({}, {last})", self.transactions);
        self.client.query_drop(&call).await?;
        self.transactions = last;
        Ok(())
    }

    async fn handler_calls(&mut self) -> anyhow::Result<u64> {
        let query = "SHOW SESSION STATUS WHERE Variable_name IN ('Handler_write', 'Handler_update', 'Handler_delete')";
        let mut calls = 0;
        for row in self.client.query_strings(query).await? {
            calls += row.last().context("no value")?.parse::<u64>()?;
        }
        Ok(calls)
    }
}
