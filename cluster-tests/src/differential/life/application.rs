//! The simulated application of the life-cycle test: writes rows, changes the schema, and records its commits for the
//! oracle.

use super::{
    DdlMode,
    postgres_ddl::adds_label,
    project::LifeCycleRun,
    session::{NOT_STRICT, Session},
    stops::StopCause,
    workload::DdlKind,
};
use crate::differential::catalog::Table;

impl LifeCycleRun<'_> {
    pub(super) async fn source_tables(&self) -> anyhow::Result<Vec<Table>> {
        self.source.session().await?.tables().await
    }

    pub(super) async fn at_source(&mut self, statement: &str) -> anyhow::Result<()> {
        let mut session = self.source.session().await?;
        self.in_session(&mut session, statement).await
    }

    /// Runs a statement at the source that is not rolled back.
    async fn in_session(&mut self, session: &mut Session, statement: &str) -> anyhow::Result<()> {
        self.trace.add(format!("source> {statement};"));
        session.execute(statement).await?;
        self.judge.record(session).await
    }

    /// From OceanBase, gives the tables their first rows.
    async fn fill_empty_tables(&mut self) -> anyhow::Result<()> {
        if !self.route.is_from_oceanbase() {
            return Ok(());
        }

        let mut session = self.source.session().await?;
        session.execute(NOT_STRICT).await?;
        let content = session.content().await?;
        for table in session.tables().await? {
            if content.get(&table.name).is_some_and(Vec::is_empty) {
                let insert = self.workload.first_rows(&table);
                self.in_session(&mut session, &insert).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn create_table(&mut self) -> anyhow::Result<()> {
        let create = self.workload.create_table();
        self.at_source(&create).await?;
        self.fill_empty_tables().await
    }

    /// Runs some transactions on the database that the application uses.
    pub(super) async fn write(&mut self) -> anyhow::Result<()> {
        let (side, mut session) = match self.is_switched_over {
            true => ("destination", Session::mysql(self.destination.database()?).await?),
            false => ("source", self.source.session().await?),
        };
        if self.route.is_from_oceanbase() {
            session.execute(NOT_STRICT).await?;
        }
        // Polling never sees the rows inside a transaction.
        let is_polled = self.route.is_from_oceanbase() && !self.is_switched_over && !self.has_transactions;

        let tables = session.tables().await?;
        for (statements, commits) in self.workload.transactions(&tables, session.dialect()) {
            let end = if commits { "COMMIT" } else { "ROLLBACK" };
            self.trace
                .add(format!("{side}> BEGIN; {}; {end};", statements.join("; ")));
            session.execute("BEGIN").await?;
            for statement in statements {
                session.execute(&statement).await?;
                if commits && !is_polled {
                    self.judge.record(&mut session).await?;
                }
            }
            if commits && is_polled {
                self.judge.record(&mut session).await?;
            }
            session.execute(end).await?;
        }
        Ok(())
    }

    pub(super) async fn change_schema(&mut self, kind: DdlKind) -> anyhow::Result<()> {
        if self.is_copying && (self.no_restores || self.route.is_to_kafka()) {
            // The copy may continue with the columns that it began with.
            self.judge.allow_other_columns();
        } else if self.is_copying {
            self.catch_up().await?;
        }
        if self.ddl == DdlMode::Stop {
            self.causes.insert(StopCause::ManualDdl);
            self.end_reconciling().await?;
        }
        let tables = self.source_tables().await?;
        let statement = self.workload.ddl(kind, &tables);
        if self.workload.mixes_ddl_with_dml() {
            Box::pin(self.among_dml(&statement)).await?;
        } else {
            self.at_source(&statement).await?;
        }
        if self.route.is_from_oceanbase() {
            self.judge.apply_to_earlier_rows(&statement);
        }
        self.judge.warrants.note_ddl(&statement);
        self.source_ddl.push(statement);
        self.fill_empty_tables().await
    }

    /// Runs DDL in one transaction with changes of rows before and after it.
    async fn among_dml(&mut self, ddl: &str) -> anyhow::Result<()> {
        let mut session = self.source.session().await?;
        self.trace.add("source> BEGIN;");
        session.execute("BEGIN").await?;
        self.change_every_table(&mut session).await?;
        self.in_session(&mut session, ddl).await?;
        if !adds_label(ddl) {
            self.change_every_table(&mut session).await?;
        }
        self.trace.add("source> COMMIT;");
        session.execute("COMMIT").await
    }

    async fn change_every_table(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let tables = session.tables().await?;
        for table in &tables {
            let statement = self.workload.change(table, session.dialect());
            self.in_session(session, &statement).await?;
        }
        Ok(())
    }
}
