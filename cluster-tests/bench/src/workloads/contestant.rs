//! A destination with the tool that writes to it: omsnode, or the server's own replication.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use oms_proto::v1::{ProjectSpec, Steps};
use oms_testbed::{OmsNode, ProjectClient, Server, ServerKind, Workload, compare_tables};

use crate::{BenchServer, DatabaseChecksums, ProcessUse, UsageMeter, incr_sync::pause};

/// The name of the node among the processes.
pub(super) const NODE: &str = "omsnode";
const TIMEOUT: Duration = Duration::from_secs(600);

/// Applies a source's changes only when asked to.
pub(super) struct Contestant<'c> {
    pub(super) name: &'static str,
    pub(super) source: &'c Server,
    pub(super) destination: Server,
    /// `None`: the destination is a replica.
    pub(super) node: Option<&'c OmsNode>,
    /// Names the node's data source and project.
    pub(super) id: String,
}

impl Contestant<'_> {
    fn project(&self) -> ProjectClient {
        ProjectClient {
            name: self.id.clone(),
        }
    }

    fn is_mariadb(&self) -> bool {
        self.source.kind() == ServerKind::MariaDb
    }

    async fn execute(&self, statement: &str) -> anyhow::Result<()> {
        Ok(self.destination.client().await?.query_drop(statement).await?)
    }

    /// The end of the source's log.
    async fn log_end(&self) -> anyhow::Result<(String, String)> {
        let query = if self.is_mariadb() {
            "SHOW MASTER STATUS"
        } else {
            "SHOW BINARY LOG STATUS"
        };
        let mut status = self
            .source
            .client()
            .await?
            .query_strings(query)
            .await?
            .concat()
            .into_iter();
        status
            .next()
            .zip(status.next())
            .context("the source shows no log")
    }

    /// Makes a replica receive the log from here on. It gets the workload's first rows that way, too.
    pub(super) async fn follow(&self) -> anyhow::Result<()> {
        if self.node.is_some() {
            return Ok(());
        }

        let (file, offset) = self.log_end().await?;
        BenchServer::follow_from(
            &mut self.destination.client().await?,
            self.source,
            &file,
            offset.parse()?,
        )
        .await?;
        self.execute("START REPLICA IO_THREAD").await
    }

    /// Brings the destination to the workload's first state.
    pub(super) async fn load(&self, workload: &Workload) -> anyhow::Result<()> {
        let Some(node) = self.node else {
            return self.replicate().await.map(drop);
        };

        let project = self.project();
        let steps = Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: false,
        };
        node.launch(ProjectSpec {
            destination: self.id.clone(),
            steps: Some(steps),
            ..project.spec(&[workload.name])
        })
        .await?;
        project.wait_caught_up(node).await?;
        pause(&project, node).await
    }

    /// Applies the backlog. Returns the seconds, and for omsnode what node and destination have used.
    pub(super) async fn drain(&self) -> anyhow::Result<(f64, Vec<ProcessUse>)> {
        let Some(node) = self.node else {
            return Ok((self.replicate().await?, Vec::new()));
        };

        let project = self.project();
        let meter = UsageMeter::start(&[
            (NODE, node.pid().context("the node has ended")?),
            (
                "destination",
                self.destination.pid().context("the destination has ended")?,
            ),
        ])?;
        let begun = Instant::now();
        project.resume(node).await?.context("resuming")?;
        project.wait_caught_up_within(node, TIMEOUT).await?;
        let measured = (begun.elapsed().as_secs_f64(), meter.stop()?);

        pause(&project, node).await?;
        Ok(measured)
    }

    async fn replicate(&self) -> anyhow::Result<f64> {
        let (file, offset) = self.log_end().await?;
        let function = if self.is_mariadb() {
            "MASTER_POS_WAIT"
        } else {
            "SOURCE_POS_WAIT"
        };
        let mut client = self.destination.client().await?;

        let begun = Instant::now();
        client.query_drop("START REPLICA SQL_THREAD").await?;
        let events = client
            .query_one(&format!(
                "SELECT {function}('{file}', {offset}, {})",
                TIMEOUT.as_secs()
            ))
            .await?;
        let seconds = begun.elapsed().as_secs_f64();

        ensure!(
            events.is_some_and(|events| events != "-1"),
            "{} has stopped or takes too long",
            self.name
        );
        client.query_drop("STOP REPLICA SQL_THREAD").await?;
        Ok(seconds)
    }

    /// Checks what omsnode has written, and removes the workload from the destination.
    pub(super) async fn finish(&self, workload: &Workload) -> anyhow::Result<()> {
        if let Some(node) = self.node {
            self.ensure_equal(workload).await?;
            let project = self.project();
            project.release(node).await?.context("releasing")?;
            project.wait_released(node).await?;
            project.delete(node).await?.context("deleting")?;
        } else {
            self.execute("STOP REPLICA").await?;
            self.execute("RESET REPLICA ALL").await?;
        }
        self.execute(&format!("DROP DATABASE `{}`", workload.name)).await
    }

    /// The transactions a second at which the destination runs the workload's own SQL, on one connection. Call it after
    /// [`Self::finish`].
    pub(super) async fn run_own_sql(
        &self,
        workload: &Workload,
        rows: u64,
        time: Duration,
    ) -> anyhow::Result<f64> {
        let rate = async {
            workload
                .create(&self.destination, rows)
                .await?
                .measure_rate(time)
                .await
        };
        let rate = rate.await;

        self.execute(&format!("DROP DATABASE IF EXISTS `{}`", workload.name))
            .await?;
        rate
    }

    async fn ensure_equal(&self, workload: &Workload) -> anyhow::Result<()> {
        let database = workload.name;
        let tables = workload.tables();
        let by_checksums = async {
            DatabaseChecksums::compute(self.source, database, &tables)
                .await?
                .ensure_at(&self.destination)
                .await
        };
        if by_checksums.await.is_ok() {
            return Ok(());
        }

        // Checksums refuse JSON and DOUBLE, and name no rows.
        let mut source = self.source.client().await?;
        let mut destination = self.destination.client().await?;
        for table in tables {
            let comparison = compare_tables(
                (&mut source, database, table),
                (&mut destination, database, table),
            )
            .await?;
            ensure!(
                comparison.is_equal(),
                "{database}.{table} differs: {:?}",
                comparison.differences
            );
        }
        Ok(())
    }
}
