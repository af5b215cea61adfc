//! Generates the statement history of one seed and runs it on the source.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    catalog::{self, Table},
    ddl, dml,
};
use oms_testbed::{Client, Result, Server};

/// A database of the source and the session that changes it.
pub(super) struct StatementHistory {
    pub(super) database: String,
    /// Every statement but the DDL that the source refused: a change that fails may leave rows in a table without transactions.
    pub(super) statements: Vec<String>,
    random: StdRng,
    session: Client,
    /// For the catalogue, which the session's settings would show otherwise.
    plain: Client,
    tables: Vec<Table>,
    names: u32,
}

impl StatementHistory {
    /// Creates the database with some tables and rows.
    pub(super) async fn begin(source: &Server, seed: u64) -> Result<Self> {
        let mut history = Self {
            database: format!("h{seed}"),
            statements: Vec::new(),
            random: StdRng::seed_from_u64(seed),
            session: source.client().await?,
            plain: source.client().await?,
            tables: Vec::new(),
            names: 0,
        };
        let database = history.database.clone();
        history.attempt(format!("CREATE DATABASE {database}")).await?;
        history.attempt(format!("USE {database}")).await?;
        let wanted = history.random.random_range(2..5);
        while history.tables.len() < wanted {
            history.maybe_setting().await?;
            history.names += 2;
            let create = ddl::create(&mut history.random, &history.tables, history.names);
            history.define(create).await?;
        }
        for table in history.tables.clone() {
            for _ in 0..6 {
                let insert = dml::insert(&mut history.random, &table);
                history.attempt(insert).await?;
            }
        }
        Ok(history)
    }

    /// Runs `steps` row changes and transactions.
    pub(super) async fn change_rows(&mut self, steps: u32) -> Result<()> {
        for _ in 0..steps {
            self.maybe_setting().await?;
            let statements = match self.random.random_bool(0.3) {
                true => dml::transaction(&mut self.random, &self.tables, &self.database),
                false => vec![dml::change(&mut self.random, &self.tables)],
            };
            for statement in statements {
                self.attempt(statement).await?;
            }
        }
        Ok(())
    }

    /// One DDL statement that the source takes.
    pub(super) async fn change_schema(&mut self) -> Result<()> {
        loop {
            self.maybe_setting().await?;
            self.names += 2;
            let statement = ddl::statement(&mut self.random, &self.tables, self.names);
            if self.define(statement).await? {
                return Ok(());
            }
        }
    }

    /// The names of its tables now.
    pub(super) fn tables(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().map(|table| table.name.as_str())
    }

    async fn maybe_setting(&mut self) -> Result<()> {
        if self.random.random_bool(0.25) {
            let setting = dml::setting(&mut self.random);
            self.attempt(setting).await?;
        }
        Ok(())
    }

    async fn define(&mut self, statement: String) -> Result<bool> {
        let taken = self.attempt(statement).await?;
        if taken {
            self.tables = catalog::tables(&mut self.plain, &self.database).await?;
        } else {
            self.statements.pop();
        }
        Ok(taken)
    }

    /// Whether the source took the statement.
    async fn attempt(&mut self, statement: String) -> Result<bool> {
        let refusal = match self.session.query_drop(&statement).await {
            Ok(()) => None,
            Err(error) => Some(error.server_code().ok_or(error)?),
        };
        self.statements.push(match refusal {
            None => format!("{statement};"),
            Some(code) => format!("{statement}; -- error {code}"),
        });
        Ok(refusal.is_none())
    }
}
