//! The comparison for incremental apply: MariaDB's own replication of the same backlog.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::{BenchServer, DatabaseChecksums, ProcessUse, SavedDataDirectory, UsageMeter, Workload};
use oms_testbed::{Role, Server, ServerKind};

/// Threads and mode of parallel replication.
pub(super) type ParallelMode = (u32, &'static str);

/// As a replica is until somebody sets it up.
pub(super) const SERIAL: ParallelMode = (0, "optimistic");

const MODES: [ParallelMode; 5] = [
    (8, "optimistic"),
    (4, "optimistic"),
    (8, "conservative"),
    (4, "conservative"),
    SERIAL,
];
/// How long applying a backlog may take.
const TIMEOUT: Duration = Duration::from_secs(280);
/// How long a mode is tried.
const TRIAL: Duration = Duration::from_secs(12);

/// A replica that applies only when asked to.
#[derive(Debug)]
pub(super) struct Replica {
    /// The replica's resource usage in each turn.
    pub(super) used: Vec<ProcessUse>,
    server: Server,
    workload: Workload,
    end: Option<(String, u64)>,
}

impl Replica {
    pub(super) async fn start(
        workload: Workload,
        rows: u64,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Self> {
        // The replica's relay log stays when it is restarted.
        let options = workload
            .settings(BenchServer::options(Role::Destination, rows))
            .set("relay_log", "relay")
            .set("relay_log_recovery", "0")
            .flag("skip_slave_start");
        let server = BenchServer::start_with(ServerKind::MariaDb, options, progress).await?;
        Ok(Self {
            used: Vec::new(),
            server,
            workload,
            end: None,
        })
    }

    /// Sets it up to replicate from the source's current position.
    pub(super) async fn follow(&mut self, source: &Server) -> anyhow::Result<()> {
        let mut client = self.server.client().await?;
        BenchServer::follow(&mut client, source).await?;
        client.query_drop("START SLAVE").await?;
        Ok(client.close().await?)
    }

    /// Receives everything that the source has, applies nothing of it, and keeps a copy of the data with the relay log.
    pub(super) async fn receive(&mut self) -> anyhow::Result<SavedDataDirectory> {
        let mut client = self.server.client().await?;
        client
            .run_all(&["STOP SLAVE SQL_THREAD", "START SLAVE IO_THREAD"])
            .await?;
        let mut known = None;
        // The source is at rest: what does not grow for a while is all.
        let mut still = 0;
        while still < 20 {
            let status = ReplicaStatus::query(&mut client).await?;
            let now = (
                status.text("Master_Log_File")?,
                status.number("Read_Master_Log_Pos")?,
            );
            still = if known.as_ref() == Some(&now) {
                still + 1
            } else {
                0
            };
            known = Some(now);
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        self.end = known;
        client.query_drop("STOP SLAVE").await?;
        client.close().await?;
        SavedDataDirectory::save(&mut self.server, self.workload).await
    }

    /// Applies what the source has while it still receives.
    pub(super) async fn catch_up(&mut self) -> anyhow::Result<()> {
        let mut client = self.server.client().await?;
        loop {
            let status = ReplicaStatus::query(&mut client).await?;
            let error = status.text("Last_Error")?;
            ensure!(error.is_empty(), "the replica says {error}");
            let read = status.number("Read_Master_Log_Pos")?;
            if status.text("Seconds_Behind_Master")? == "0" && read == status.number("Exec_Master_Log_Pos")? {
                client.query_drop("STOP SLAVE SQL_THREAD").await?;
                return Ok(client.close().await?);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The mode in which the beginning of the backlog is applied fastest.
    pub(super) async fn best_mode(
        &mut self,
        received: &SavedDataDirectory,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<ParallelMode> {
        let mut best = (0.0, MODES[0]);
        for mode in MODES {
            received.restore(&mut self.server).await?;
            let before = self.transactions().await?;
            let taken = self.apply(mode, TRIAL).await?.unwrap_or(TRIAL);
            let rate = (self.transactions().await? - before) / taken.as_secs_f64();
            self.server.kill()?;
            progress(format!(
                "replication with {} threads, {}: {rate:.0} transactions/s",
                mode.0, mode.1
            ));
            if rate > best.0 {
                best = (rate, mode);
            }
        }
        Ok(best.1)
    }

    /// The number of the last transaction that was applied.
    async fn transactions(&self) -> anyhow::Result<f64> {
        let mut client = self.server.client().await?;
        let number = client
            .query_one("SELECT SUBSTRING_INDEX(@@gtid_slave_pos, '-', -1)")
            .await?;
        client.close().await?;
        Ok(number.context("the replica has no position")?.parse()?)
    }

    /// A turn; its seconds.
    pub(super) async fn drain(
        &mut self,
        received: &SavedDataDirectory,
        mode: ParallelMode,
        wanted: &DatabaseChecksums,
    ) -> anyhow::Result<f64> {
        received.restore(&mut self.server).await?;
        let meter = UsageMeter::start(&[("replica", self.server.pid().context("the replica has ended")?)])?;
        let taken = self.apply(mode, TIMEOUT).await?;
        let taken = taken.context("the replica takes too long: ask for fewer rows")?;
        self.used.extend(meter.stop()?);
        wanted.ensure_at(&self.server).await?;
        self.server.kill()?;
        Ok(taken.as_secs_f64())
    }

    /// Applies everything that was received; the time it takes. `None` when it takes longer than `most`.
    async fn apply(
        &mut self,
        (threads, mode): ParallelMode,
        most: Duration,
    ) -> anyhow::Result<Option<Duration>> {
        let (file, position) = self.end.clone().context("nothing was received")?;
        let mut client = self.server.client().await?;
        client
            .run_all(&[
                "STOP SLAVE",
                &format!("SET GLOBAL slave_parallel_threads={threads}"),
                &format!("SET GLOBAL slave_parallel_mode='{mode}'"),
            ])
            .await?;
        let begun = Instant::now();
        client.query_drop("START SLAVE SQL_THREAD").await?;
        let most = most.as_secs_f64().ceil();
        let waited = client
            .query_one(&format!("SELECT MASTER_POS_WAIT('{file}', {position}, {most})"))
            .await?;
        let taken = begun.elapsed();
        let waited = waited.context("the replica was stopped while it applied")?;
        client.query_drop("STOP SLAVE").await?;
        client.close().await?;
        Ok((waited != "-1").then_some(taken))
    }
}

/// `SHOW SLAVE STATUS` by name.
struct ReplicaStatus(Vec<(String, String)>);

impl ReplicaStatus {
    async fn query(client: &mut oms_testbed::Client) -> anyhow::Result<Self> {
        use mysql_async::prelude::Queryable;
        let row: Option<mysql_async::Row> = client.conn().query_first("SHOW SLAVE STATUS").await?;
        let row = row.context("no replica is set up")?;
        let names: Vec<String> = row
            .columns_ref()
            .iter()
            .map(|c| c.name_str().into_owned())
            .collect();
        let values = row.unwrap().into_iter().map(|value| match value {
            mysql_async::Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            _ => String::new(),
        });
        Ok(Self(names.into_iter().zip(values).collect()))
    }

    fn text(&self, name: &str) -> anyhow::Result<String> {
        let found = self.0.iter().find(|(known, _)| known == name);
        Ok(found.with_context(|| format!("no {name}"))?.1.clone())
    }

    fn number(&self, name: &str) -> anyhow::Result<u64> {
        Ok(self.text(name)?.parse()?)
    }
}
