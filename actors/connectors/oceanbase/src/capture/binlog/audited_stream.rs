//! Reads a binlog dump in batches, and releases each batch after it was compared with the tenant's DDL history.

use std::time::Duration;

use oms_core::{Failure, codes};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, timeout_at},
};

use super::{
    dropped_ddl::DdlAudit,
    stream::{DumpItem, DumpStream},
};

/// The least time between two queries of the history, unless a batch is full.
const MIN_AUDIT_INTERVAL: Duration = Duration::from_millis(200);
const BATCH_BYTES: usize = 4 << 20;
const BATCH_ITEMS: usize = 1 << 15;

type AuditedBatch = Result<Vec<DumpItem>, Failure>;

/// A [`DumpStream`] whose records carry the DDL that the service has dropped before them.
pub(super) struct AuditedStream {
    batches: mpsc::Receiver<AuditedBatch>,
    ready: std::vec::IntoIter<DumpItem>,
    /// Ends with the stream.
    _reader: JoinSet<()>,
}

impl AuditedStream {
    pub(super) fn new(stream: DumpStream, audit: DdlAudit) -> Self {
        let (sender, batches) = mpsc::channel(1);
        let mut reader = JoinSet::new();
        reader.spawn(async move {
            if let Err(failure) = Box::pin(read(stream, audit, &sender)).await {
                // Nobody may be listening any more.
                let _ = sender.send(Err(failure)).await;
            }
        });
        Self {
            batches,
            ready: Vec::new().into_iter(),
            _reader: reader,
        }
    }

    /// Waits for what comes next. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<DumpItem, Failure> {
        loop {
            if let Some(item) = self.ready.next() {
                return Ok(item);
            }
            let ended = || Failure::new(codes::src::TRANSIENT, "the capture has ended");
            self.ready = self.batches.recv().await.ok_or_else(ended)??.into_iter();
        }
    }
}

async fn read(
    mut stream: DumpStream,
    mut audit: DdlAudit,
    sender: &mpsc::Sender<AuditedBatch>,
) -> Result<(), Failure> {
    let mut due = Instant::now();
    loop {
        let mut batch = vec![stream.next().await?];
        let ended = fill(&mut stream, &mut batch, due).await;
        let mut records = Vec::new();
        for item in &mut batch {
            if let DumpItem::Record(record) = item {
                records.push(record);
            }
        }
        if !records.is_empty() {
            audit.check(&mut records).await?;
            due = Instant::now() + MIN_AUDIT_INTERVAL;
        }
        if sender.send(Ok(batch)).await.is_err() {
            return Ok(());
        }
        ended?;
    }
}

/// Adds items until the batch is full, or none is ready and it is due.
async fn fill(stream: &mut DumpStream, batch: &mut Vec<DumpItem>, due: Instant) -> Result<(), Failure> {
    let mut bytes = 0;
    while bytes < BATCH_BYTES && batch.len() < BATCH_ITEMS {
        let Ok(item) = timeout_at(due, stream.next()).await else {
            break;
        };
        let item = item?;
        if let DumpItem::Record(record) = &item {
            bytes += record.payload.len();
        }
        batch.push(item);
    }
    Ok(())
}
