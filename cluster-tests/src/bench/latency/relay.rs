//! The shortest way from a commit at the source to one at the destination.

use std::fs::File;
use std::future::Future;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use anyhow::{Context, bail};
use futures::FutureExt as _;
use oms_core::{LogEvent, Position, RowChange, Source as _, TableMap, TableName, Value};
use oms_mysql::{MysqlSource, binlog::CaptureOptions};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use super::TABLES;
use crate::bench::BenchServer;
use crate::client::Client;
use crate::server::Server;

/// The database that it follows.
pub(super) const DATABASE: &str = "relayed";
/// The log is a ring of this size whose blocks are all there, so that a sync never involves the file system's journal.
const RING: usize = 16 << 20;
/// Transactions that may wait for the destination.
const WAITING: usize = 4_096;

/// What a relay does for each transaction at the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Care {
    /// Nothing but its changes.
    None,
    /// What exactly once asks for, in the cheapest form that is known: it writes a checkpoint to a row that fences, and the server
    /// checks each count.
    Fenced,
}

/// Follows the bench's two tables and does nothing that could be left out: one thread reads, decodes and syncs a log, another sends
/// whatever waits as one transaction in one packet. There is no look for conflicts.
pub(super) struct Relay {
    stop: CancellationToken,
    threads: [JoinHandle<anyhow::Result<()>>; 2],
}

impl Relay {
    /// Relays what is committed from now on.
    pub(super) async fn start(source: &Server, destination: &Server, care: Care) -> anyhow::Result<Self> {
        let options = CaptureOptions {
            server_id: 77,
            ..CaptureOptions::default()
        };
        let source = MysqlSource::new(BenchServer::endpoint(source), options);
        let from = source.current_position().await?;
        let ring = Ring::new()?;
        let stop = CancellationToken::new();
        let (give, take) = mpsc::channel(WAITING);
        let (ready, is_ready) = oneshot::channel();
        let reading = stop
            .clone()
            .run_until_cancelled_owned(read(source, from, ring, give, ready));
        let reading = on_a_thread(reading.map(|ended| ended.unwrap_or(Ok(()))));
        let (host, port) = (destination.host().to_owned(), destination.port());
        let (user, password) = (destination.user().to_owned(), destination.password().to_owned());
        let writing = on_a_thread(async move {
            write(
                Client::connect_to(&host, port, &user, &password).await?,
                care,
                take,
            )
            .await
        });
        let relay = Self {
            stop,
            threads: [reading, writing],
        };
        if is_ready.await.is_err() {
            relay.stop().await?;
            bail!("the relay did not begin");
        }
        Ok(relay)
    }

    /// Ends it, and tells what went wrong meanwhile.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        self.stop.cancel();
        for thread in self.threads {
            thread.await?.context("the relay")?;
        }
        Ok(())
    }
}

/// With a runtime of its own: it neither waits for the load's tasks nor is woken through another thread.
fn on_a_thread(
    work: impl Future<Output = anyhow::Result<()>> + Send + 'static,
) -> JoinHandle<anyhow::Result<()>> {
    tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(work)
    })
}

struct Ring {
    file: File,
    at: usize,
}

impl Ring {
    fn new() -> anyhow::Result<Self> {
        let file = tempfile::tempfile()?;
        let page = [0; 4_096];
        for at in (0..RING).step_by(page.len()) {
            file.write_all_at(&page, at as u64)?;
        }
        file.sync_all()?;
        Ok(Self { file, at: 0 })
    }

    fn keep(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.file.write_all_at(bytes, self.at as u64)?;
        self.at = (self.at + bytes.len()) % RING;
        self.file.sync_data()
    }
}

/// Gives the changes of whole transactions; those that came during one sync share the next.
async fn read(
    source: MysqlSource,
    from: Position,
    mut ring: Ring,
    give: mpsc::Sender<Vec<RowChange>>,
    ready: oneshot::Sender<()>,
) -> anyhow::Result<()> {
    let names = TABLES.map(|table| TableName::new(DATABASE, table));
    let tables = source.load_tables(&names).await?.into_iter().map(Arc::new);
    let mut decoder = source.decoder(Arc::new(TableMap::new(tables.collect())), &from)?;
    let mut capture = source.open_capture(&from).await?;
    // Whoever waited may have given up.
    let _ = ready.send(());
    let (mut bytes, mut events, mut open) = (Vec::new(), Vec::new(), Vec::new());
    loop {
        let mut next = Some(capture.next().await);
        while let Some(record) = next.transpose()? {
            bytes.extend_from_slice(&record.payload);
            decoder.decode(&record, &mut events)?;
            next = capture.next().now_or_never();
        }
        let mut committed = Vec::new();
        for event in events.drain(..) {
            match event {
                LogEvent::Row(change) => open.push(change),
                LogEvent::Commit { .. } => committed.append(&mut open),
                _ => {}
            }
        }
        if committed.is_empty() {
            continue;
        }
        ring.keep(&bytes)?;
        bytes.clear();
        give.send(committed).await?;
    }
}

async fn write(
    mut client: Client,
    care: Care,
    mut take: mpsc::Receiver<Vec<RowChange>>,
) -> anyhow::Result<()> {
    let fence = format!("{DATABASE}.fence");
    client
        .run_all(&[
            &format!("CREATE TABLE IF NOT EXISTS {fence} (lane INT PRIMARY KEY, claim INT, applied BIGINT)"),
            &format!("REPLACE INTO {fence} VALUES (0, 1, 0)"),
        ])
        .await?;
    let mut waiting = Vec::new();
    let mut applied = 0;
    while take.recv_many(&mut waiting, WAITING).await > 0 {
        applied += 1;
        let (accounts, marks, count) = values(waiting.drain(..).flatten())?;
        let update = format!(
            "INSERT INTO {DATABASE}.accounts VALUES {accounts} ON DUPLICATE KEY UPDATE balance=VALUES(balance)"
        );
        let insert = format!("INSERT INTO {DATABASE}.marks VALUES {marks}");
        let expect = |rows| format!("IF ROW_COUNT()<>{rows} THEN SIGNAL SQLSTATE '45000';END IF");
        let sql = match care {
            Care::None => format!("BEGIN;{update};{insert};COMMIT"),
            // A row that was there and is changed counts twice.
            Care::Fenced => format!(
                "BEGIN NOT ATOMIC START TRANSACTION;UPDATE {fence} SET applied={applied} WHERE lane=0 AND claim=1;{};\
                 {update};{};{insert};COMMIT;END",
                expect(1),
                expect(2 * count)
            ),
        };
        client.query_drop(&sql).await?;
    }
    Ok(client.close().await?)
}

/// The rows of each table, and how many those of the accounts are.
fn values(changes: impl Iterator<Item = RowChange>) -> anyhow::Result<(String, String, usize)> {
    let (mut accounts, mut marks) = (Vec::new(), Vec::new());
    for change in changes {
        match change.after.as_ref().map(|row| (row.get(0), row.get(1))) {
            Some((Value::Int(id), Value::Int(balance))) => accounts.push(format!("({id},{balance})")),
            Some((Value::Int(id), Value::Text(pad))) => {
                marks.push(format!("({id},'{}')", str::from_utf8(pad)?))
            }
            _ => bail!("a change that the load does not make"),
        }
    }
    Ok((accounts.join(","), marks.join(","), accounts.len()))
}
