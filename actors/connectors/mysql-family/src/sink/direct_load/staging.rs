//! Streams a table's rows into its staging table with one LOAD DATA statement, checks the result, and swaps the tables.
//!
//! The load commits by itself, but only into the staging table; nothing but the final RENAME changes the user's table. A load
//! counts only if the server took the direct path and stored as many rows as were sent, without a warning. Before the
//! RENAME, a fenced transaction stores the checkpoints as pending. So a former owner either fails there, or leaves checkpoints
//! by which the next claim finds its staging table and drops it, or completes the swap ([`super::recovery`]).

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{ChunkReceipt, Failure, Row, StagingTable, TableName, TablePair};
use tokio::{sync::mpsc, task::JoinSet};

use super::{MysqlDirectLoader, eligibility, names::LoadName, unavailable};
use crate::sink::{
    encoding::{invalid_dates, load},
    meta::receipt,
    session::{Session, StatementOutcome, impossible},
};

/// A week for the one statement, in microseconds.
const TIMEOUTS: &[u8] = b"SET SESSION ob_query_timeout = 604800000000, ob_trx_timeout = 604800000000";
/// Length of a packet of rows.
const PACKET_BYTES: usize = 128 << 10;
/// Packets that wait for the connection.
const MAX_QUEUED_PACKETS: usize = 16;
/// How long the server may take no rows. It queues a load while others use its threads.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// A staging table whose load runs.
pub(super) struct MysqlStagingTable {
    /// The running LOAD DATA. Dropped before `pieces`, whose end would complete the load.
    statement: JoinSet<Result<StatementOutcome, Failure>>,
    pieces: Option<mpsc::Sender<Bytes>>,
    /// Checks values with the server while the other connection loads.
    session: Session,
    loader: MysqlDirectLoader,
    name: LoadName,
    source: TableName,
    /// The destination table's definition at the beginning.
    definition: Vec<String>,
    /// The staging table's object ID before the load.
    table_id: u64,
    rows: u64,
}

impl MysqlStagingTable {
    pub(super) async fn create(
        loader: MysqlDirectLoader,
        mut session: Session,
        name: LoadName,
        pair: &TablePair,
        threads: usize,
    ) -> Result<Self, Failure> {
        let target = &pair.destination.name;
        let staging = TableName::new(session.meta().database(), name.staging());
        let definition = eligibility::replaceable(&mut session, target).await?;
        let create = format!("CREATE TABLE {staging} LIKE {target}");
        session.run(create.as_bytes()).await?;
        if eligibility::definition(&mut session, &staging).await? != definition {
            return Err(unavailable(
                "CREATE TABLE LIKE does not reproduce the destination table's definition",
            ));
        }
        let table_id = eligibility::table_id(&mut session, &staging).await?;

        let columns = &loader.plans.get(name.table)?.columns;
        let plain = load::statement(pair, staging.to_string().as_bytes(), columns).unwrap_or_default();
        let rest = plain.strip_prefix(b"LOAD DATA ");
        let rest = rest.ok_or_else(|| impossible("a direct load without a statement"))?;
        // The rows are not sorted, and no error is tolerated.
        let mut sql = format!("LOAD DATA /*+ direct(true,0) parallel({}) */ ", threads.max(1)).into_bytes();
        sql.extend_from_slice(rest);

        let mut loading = loader.session().await?;
        loading.run(TIMEOUTS).await?;
        let (pieces, file) = mpsc::channel(MAX_QUEUED_PACKETS);
        loading.stream_file(file).await?;
        let mut statement = JoinSet::new();
        statement.spawn(async move { loading.run(&sql).await.map_err(Failure::from) });

        Ok(Self {
            statement,
            pieces: Some(pieces),
            session,
            loader,
            name,
            source: pair.source.name.clone(),
            definition,
            table_id,
            rows: 0,
        })
    }

    /// Ends the rows and waits for the server's answer.
    async fn outcome(&mut self) -> Result<StatementOutcome, Failure> {
        self.pieces = None;
        match self.statement.join_next().await {
            Some(Ok(outcome)) => outcome,
            _ => Err(impossible("a direct load broke off")),
        }
    }

    /// Ends the load, and checks that the direct path stored every row. It skips a duplicate of the primary key without a warning.
    async fn finish(&mut self, staging: &TableName) -> Result<(), Failure> {
        let outcome = self.outcome().await?;
        self.session = self.loader.session().await?;
        self.session.run(TIMEOUTS).await?;
        if eligibility::table_id(&mut self.session, staging).await? == self.table_id {
            return Err(unavailable("the server did not take the direct path"));
        }

        let count = format!("SELECT COUNT(*) FROM {staging}");
        let stored: Vec<(u64,)> = self.session.rows(count).await?;
        let stored = stored.first().map_or(0, |row| row.0);
        // Not `load::clean`: OceanBase puts a space before its summary, which the driver takes for a length of 32.
        if stored != self.rows || outcome.affected != self.rows || outcome.warnings != 0 {
            return Err(unavailable(format!(
                "the server stored {stored} of {} rows, with {} warnings",
                self.rows, outcome.warnings
            )));
        }
        Ok(())
    }
}

#[async_trait]
impl StagingTable for MysqlStagingTable {
    async fn write(&mut self, rows: &[Row]) -> Result<(), Failure> {
        let plans = self.loader.plans.clone();
        let plan = plans.get(self.name.table)?;
        for row in rows {
            invalid_dates::check(&mut self.session, plan, None, Some(row)).await?;
        }
        let Some(mut payload) = load::text(plan, rows)? else {
            return Err(unavailable(
                "a row is larger than 1 MiB, or one of its values has no exact form in LOAD DATA",
            ));
        };

        while !payload.is_empty() {
            let piece = payload.split_to(PACKET_BYTES.min(payload.len()));
            let Some(pieces) = &self.pieces else {
                return Err(impossible("a direct load was used after an error"));
            };
            let sent = tokio::time::timeout(STALL_TIMEOUT, pieces.send(piece)).await;
            let sent = sent.map_err(|_| unavailable("the server took no rows for five minutes"))?;
            if sent.is_err() {
                self.outcome().await?;
                return Err(unavailable("the server ended the load early"));
            }
        }
        self.rows += rows.len() as u64;
        Ok(())
    }

    async fn swap(mut self: Box<Self>, receipts: &[ChunkReceipt]) -> Result<(), Failure> {
        let loader = self.loader.clone();
        let target = &loader.plans.get(self.name.table)?.name;
        let hidden = loader.shared.meta.database();
        let staging = TableName::new(hidden, self.name.staging());
        let replaced = TableName::new(hidden, self.name.replaced());

        Box::pin(self.finish(&staging)).await?;
        let mut session = loader.session().await?;
        if Box::pin(eligibility::replaceable(&mut session, target)).await? != self.definition {
            return Err(unavailable("the destination table was altered during the load"));
        }

        // The checkpoints stay pending, under the staging table's name, until the swap is known to have happened.
        let mut statements: Vec<Vec<u8>> = receipts
            .iter()
            .map(|chunk| receipt::write(&session, &loader.holder, chunk))
            .collect();
        let mut pending = format!(
            "UPDATE {} SET component='{}' WHERE ",
            loader.shared.meta.receipt(),
            self.name.staging()
        )
        .into_bytes();
        pending.extend_from_slice(&receipt::of_table(&loader.holder, &self.source));
        statements.push(pending);
        loader.fenced(&mut session, &statements).await?;

        // A later claim finds these checkpoints and drops the staging table, and then this statement fails as a whole.
        let swap = format!("RENAME TABLE {target} TO {replaced}, {staging} TO {target}");
        session.run(swap.as_bytes()).await?;
        Ok(())
    }
}
