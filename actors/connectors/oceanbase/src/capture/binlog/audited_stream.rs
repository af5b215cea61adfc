//! Reads a binlog dump in chunks, and releases each chunk after it was compared with the tenant's DDL history.
//!
//! A chunk's transactions were committed before that comparison, so the history has all DDL that precedes them. If the dump
//! fails, the items before the failure are still audited and released first.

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

/// The least time between two queries of the history, unless a chunk is full.
const MIN_AUDIT_INTERVAL: Duration = Duration::from_millis(200);
const CHUNK_BYTES: usize = 4 << 20;
const CHUNK_ITEMS: usize = 1 << 15;

type AuditedChunk = Result<Vec<DumpItem>, Failure>;

/// A [`DumpStream`] whose records carry the DDL that the service has dropped before them.
pub(super) struct AuditedStream {
    chunks: mpsc::Receiver<AuditedChunk>,
    ready: std::vec::IntoIter<DumpItem>,
    /// Ends with the stream.
    _reader: JoinSet<()>,
}

impl AuditedStream {
    pub(super) fn new(stream: DumpStream, audit: DdlAudit) -> Self {
        let (sender, chunks) = mpsc::channel(1);
        let mut reader = JoinSet::new();
        reader.spawn(async move {
            if let Err(failure) = Box::pin(read(stream, audit, &sender)).await {
                // Nobody may be listening any more.
                let _ = sender.send(Err(failure)).await;
            }
        });
        Self {
            chunks,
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
            self.ready = self.chunks.recv().await.ok_or_else(ended)??.into_iter();
        }
    }
}

async fn read(
    mut stream: DumpStream,
    mut audit: DdlAudit,
    sender: &mpsc::Sender<AuditedChunk>,
) -> Result<(), Failure> {
    let mut due = Instant::now();
    loop {
        let mut chunk = vec![stream.next().await?];
        let filled = fill(&mut stream, &mut chunk, due).await;

        let mut records = Vec::new();
        for item in &mut chunk {
            if let DumpItem::Record(record) = item {
                records.push(record);
            }
        }
        if !records.is_empty() {
            audit.check(&mut records).await?;
            due = Instant::now() + MIN_AUDIT_INTERVAL;
        }

        if sender.send(Ok(chunk)).await.is_err() {
            return Ok(());
        }
        filled?;
    }
}

/// Adds items until the chunk is full, or none is ready and the audit is due.
async fn fill(stream: &mut DumpStream, chunk: &mut Vec<DumpItem>, due: Instant) -> Result<(), Failure> {
    let mut bytes = 0;
    while bytes < CHUNK_BYTES && chunk.len() < CHUNK_ITEMS {
        let Ok(item) = timeout_at(due, stream.next()).await else {
            break;
        };
        let item = item?;
        if let DumpItem::Record(record) = &item {
            bytes += record.payload.len();
        }
        chunk.push(item);
    }
    Ok(())
}
