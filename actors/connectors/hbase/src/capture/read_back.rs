//! Reads the current cells of touched rows and columns, and emits them as change-log records.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use oms_core::{CapturedRecord, Failure, PeerPosition, RecordFlags};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot, watch};

use super::{ended, watch::ReplicationProgress};
use crate::{
    cluster::{Cluster, MultiGetReader, RowSelection},
    family::Family,
    record::{CellVersion, DeleteRange, Record},
};

const HEARTBEAT: Duration = Duration::from_millis(250);
/// Bytes of cells from which a transaction goes on in another record.
const RECORD_BYTES: usize = 1 << 20;

/// A request to the read-back worker.
pub(super) enum ReadBackRequest {
    /// Makes a transaction that replaces these ranges.
    Read {
        family: Arc<Family>,
        touched: RowSelection,
        time_ms: i64,
    },
    /// Tells the number of the last transaction.
    TellRecord(oneshot::Sender<u64>),
}

/// Reads touched cells and emits their records. There is only one worker, because a later read must come later in the
/// log.
pub(super) struct ReadBackWorker {
    pub(super) cluster: Arc<Cluster>,
    pub(super) max_versions: u32,
    /// Behind the last record.
    pub(super) position: PeerPosition,
    pub(super) reached: watch::Receiver<ReplicationProgress>,
    pub(super) records: mpsc::Sender<CapturedRecord>,
}

impl ReadBackWorker {
    pub(super) async fn run(
        mut self,
        mut work: mpsc::Receiver<ReadBackRequest>,
    ) -> Result<Infallible, Failure> {
        loop {
            match tokio::time::timeout(HEARTBEAT, work.recv()).await {
                Ok(Some(ReadBackRequest::Read {
                    family,
                    touched,
                    time_ms,
                })) => self.replace(&family, touched, time_ms).await?,
                // Its connection may be gone.
                Ok(Some(ReadBackRequest::TellRecord(tell))) => {
                    tell.send(self.position.record).unwrap_or_default()
                }
                Ok(None) => return Err(ended(())),
                Err(_) => {
                    let time_ms = self.reached.borrow().time_ms;
                    self.send(RecordFlags::HEARTBEAT, time_ms, Bytes::new()).await?;
                }
            }
        }
    }

    async fn replace(
        &mut self,
        family: &Family,
        mut touched: RowSelection,
        time_ms: i64,
    ) -> Result<(), Failure> {
        let mut flags = RecordFlags::TXN_FIRST;
        loop {
            let (mut record, mut bytes) = (deleting(family, &touched), 0);
            // The delete markers of a family lie among the cells of the empty qualifier, and a get of some columns may pass over
            // them (HBASE-18471). Rows that have such a cell are read again as a whole.
            for qualifiers in touched.0.values_mut().flatten() {
                qualifiers.insert(Bytes::new());
            }
            let mut again = RowSelection::default();
            let mut gets = MultiGetReader::new(self.cluster.clone(), family, self.max_versions, &touched);
            while let Some(cell) = gets.next().await? {
                bytes += cell.size();
                let (key, value) = (cell.key, cell.value);
                if key.qualifier.is_empty() && matches!(touched.0.get(&key.row), Some(Some(_))) {
                    again.add_row(Bytes::copy_from_slice(&key.row));
                }
                record.cells.push(CellVersion {
                    row: key.row,
                    qualifier: key.qualifier,
                    version: key.version,
                    value,
                });
                if bytes >= RECORD_BYTES {
                    self.send(flags, time_ms, record.encode_to_vec().into()).await?;
                    (record, flags, bytes) =
                        (deleting(family, &RowSelection::default()), RecordFlags::NONE, 0);
                }
            }
            if again.0.is_empty() {
                self.position.record += 1;
                return self
                    .send(
                        flags | RecordFlags::TXN_LAST,
                        time_ms,
                        record.encode_to_vec().into(),
                    )
                    .await;
            }
            self.send(flags, time_ms, record.encode_to_vec().into()).await?;
            (touched, flags) = (again, RecordFlags::NONE);
        }
    }

    async fn send(&mut self, flags: RecordFlags, time_ms: i64, payload: Bytes) -> Result<(), Failure> {
        self.position.barrier = self.reached.borrow().barrier;
        let is_border = flags.has(RecordFlags::TXN_LAST) || flags.has(RecordFlags::HEARTBEAT);
        let position = is_border.then(|| self.position.clone().into());
        let record = CapturedRecord {
            flags,
            source_time_us: time_ms.saturating_mul(1_000),
            position,
            payload,
        };
        self.records.send(record).await.map_err(ended)
    }
}

/// A record that deletes what was touched.
fn deleting(family: &Family, touched: &RowSelection) -> Record {
    let mut ranges = Vec::new();
    for (row, qualifiers) in &touched.0 {
        let range = |qualifier| DeleteRange {
            row: row.clone(),
            qualifier,
        };
        match qualifiers {
            Some(qualifiers) => ranges.extend(qualifiers.iter().cloned().map(Some).map(range)),
            None => ranges.push(range(None)),
        }
    }
    Record {
        database: family.name.database.clone(),
        table: family.name.table.clone(),
        ranges,
        cells: Vec::new(),
    }
}
