//! The operations after which the destination must keep rows that the selection no longer has.

use anyhow::ensure;
use oms_proto::v1::{DmlSelection, IncrementalOptions, ProjectState, Steps};
use oms_testbed::{ProjectClient, binlog_removals};
use rand::RngExt as _;

use super::{
    ARCHIVE, NAME, RETIRED,
    project::{Deadline, LifeCycleRun},
    session::Session,
    stops::parked_table,
};

impl LifeCycleRun<'_> {
    /// Renames the tables out of the selection, and back once the project has stopped for that.
    pub(super) async fn rename_away(&mut self) -> anyhow::Result<()> {
        self.catch_up().await?;
        let tables = self.source_tables().await?;
        let first = &tables[0].name;
        let (away, back) = match self.route.is_from_postgres() {
            true => (
                format!("ALTER SCHEMA {NAME} RENAME TO {RETIRED}"),
                format!("ALTER SCHEMA {RETIRED} RENAME TO {NAME}"),
            ),
            false => {
                self.at_source(&format!("CREATE DATABASE IF NOT EXISTS {RETIRED}"))
                    .await?;
                (
                    format!("RENAME TABLE {first} TO {RETIRED}.{first}"),
                    format!("RENAME TABLE {RETIRED}.{first} TO {first}"),
                )
            }
        };

        // The oracle does not record these, because they remove no row.
        let mut session = self.source.session().await?;
        self.trace.add(format!("source> {away};"));
        session.execute(&away).await?;
        self.await_stop_with_all_rows().await?;
        self.trace.add(format!("source> {back};"));
        session.execute(&back).await?;

        let named: Vec<String> = tables
            .iter()
            .map(|table| format!("--table {NAME}.{}", table.name))
            .collect();
        self.is_copying = true;
        self.command(&format!("project rebuild life {}", named.join(" ")))
            .await?;
        self.catch_up().await
    }

    async fn await_stop_with_all_rows(&mut self) -> anyhow::Result<()> {
        let deadline = Deadline::new();
        loop {
            let project = self.project().await?;
            self.judge.warrants.check(self.destination, false).await?;
            if project.state() == ProjectState::Failed || parked_table(&project).is_some() {
                return Ok(());
            }
            deadline.retry("a stop at the rename").await?;
        }
    }

    /// Runs a second project that leaves deletes out, while new members take the handles of former ones.
    pub(super) async fn archive_members(&mut self) -> anyhow::Result<()> {
        self.start_node().await?;
        let mut session = self.source.session().await?;
        let table = format!("{ARCHIVE}.members");
        let mut schema = vec![
            format!("CREATE SCHEMA {ARCHIVE}"),
            format!("CREATE TABLE {table} (id INT PRIMARY KEY, handle INT NOT NULL UNIQUE)"),
            format!("INSERT INTO {table} VALUES (1, 1), (2, 2), (3, 3)"),
        ];
        schema.extend(
            self.route
                .is_from_postgres()
                .then(|| format!("ALTER TABLE {table} REPLICA IDENTITY FULL")),
        );
        self.run_all(&mut session, &schema).await?;

        let archive = ProjectClient {
            name: ARCHIVE.to_owned(),
        };
        let mut spec = archive.spec(&[ARCHIVE]);
        spec.steps = Some(Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: false,
        });
        spec.incremental = Some(IncrementalOptions {
            dml: Some(DmlSelection {
                insert: true,
                update: true,
                ..Default::default()
            }),
            ..Default::default()
        });
        self.node.launch(spec).await?;
        self.command(&format!("project watch {ARCHIVE} --until monitoring"))
            .await?;

        let last = self.timing.random_range(4..9);
        for id in 4..=last {
            let handle = self.timing.random_range(1..4);
            let handover = [
                format!("DELETE FROM {table} WHERE handle = {handle}"),
                format!("INSERT INTO {table} VALUES ({id}, {handle})"),
            ];
            self.run_all(&mut session, &handover).await?;
            self.command(&format!("project wait {ARCHIVE} --timeout 2m"))
                .await?;
        }

        let server = self.destination.database()?;
        let removed = Box::pin(binlog_removals(server, ARCHIVE, super::consumer::key)).await?;
        ensure!(removed.is_empty(), "rule 7: no application caused {removed:?}");
        let kept = server
            .client()
            .await?
            .query_strings(&format!("SELECT id FROM {table}"))
            .await?;
        ensure!(
            kept.len() == last,
            "rule 7: the archive has only {kept:?} of {last} rows"
        );

        self.command(&format!("project pause {ARCHIVE}")).await?;
        self.command(&format!("project release {ARCHIVE} --watch")).await
    }

    async fn run_all(&mut self, session: &mut Session, statements: &[String]) -> anyhow::Result<()> {
        for statement in statements {
            self.trace.add(format!("source> {statement};"));
            session.execute(statement).await?;
        }
        Ok(())
    }
}
