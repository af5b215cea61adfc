//! Reduces a batch of WAL edits to the rows and columns that they touch.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use oms_core::{Failure, codes};
use parking_lot::Mutex;
use prost::Message as _;
use ring::digest::{SHA256, digest};
use tokio::{
    io::AsyncRead,
    sync::{Semaphore, mpsc, oneshot},
};

use super::{parts, read_back::ReadBackRequest, task_ended};
use crate::{
    connection::{
        cluster::{Cluster, RowSelection},
        wire::{
            Cell, FrameReader, malformed,
            messages::{ReplicateRequest, WalEntry},
        },
    },
    family::Family,
};

/// Put, and the deletes of a version and of a column.
const OF_COLUMN: [u8; 3] = [4, 8, 12];
/// The deletes of a family's cells at a timestamp, and up to one.
const OF_ROW: [u8; 2] = [10, 14];
/// Most cells and bytes of edits that are merged, so that a place is read back once for all of them.
const GROUP_LIMITS: (usize, usize) = (16_000, 16 << 20);
/// Batches that are read at a time.
const MAX_CONCURRENT_BATCHES: usize = 4;
/// Batches that are known when they come again.
const MAX_REMEMBERED_BATCHES: usize = 4_096;

pub(super) enum BatchError {
    /// The caller's connection is of no more use.
    Connection(Failure),
    /// The capture cannot continue.
    Capture(Failure),
}

impl From<Failure> for BatchError {
    fn from(failure: Failure) -> Self {
        Self::Connection(failure)
    }
}

/// Handles the edit batches of all connections.
pub(super) struct BatchHandler {
    cluster: Arc<Cluster>,
    /// By table.
    families: HashMap<String, Vec<Arc<Family>>>,
    drops_tags: bool,
    work: mpsc::Sender<ReadBackRequest>,
    reading: Semaphore,
    /// Digests of batches with their last records. A region server that waits for an answer sends its batch again, and a large
    /// one would never be answered in time if it were read back each time.
    known: Mutex<VecDeque<(Vec<u8>, u64)>>,
}

/// The rows and columns that the edits since the last group touch.
#[derive(Default)]
struct EditGroup {
    touched: BTreeMap<(String, Bytes), (Arc<Family>, RowSelection)>,
    cells: usize,
    bytes: usize,
    time_ms: u64,
}

impl BatchHandler {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        all: Vec<Family>,
        drops_tags: bool,
        work: mpsc::Sender<ReadBackRequest>,
    ) -> Self {
        let mut families: HashMap<String, Vec<Arc<Family>>> = HashMap::new();
        for family in all {
            families
                .entry(family.table.clone())
                .or_default()
                .push(Arc::new(family));
        }
        Self {
            cluster,
            families,
            drops_tags,
            work,
            reading: Semaphore::new(MAX_CONCURRENT_BATCHES),
            known: Mutex::default(),
        }
    }

    /// Reads the rest of a call, and gives the last record that stands for it; 0 if none does.
    pub(super) async fn take(
        &self,
        reader: &mut FrameReader<impl AsyncRead + Unpin>,
    ) -> Result<u64, BatchError> {
        let _permit = self.reading.acquire().await.map_err(task_ended)?;
        let request: ReplicateRequest = reader.message().await?;
        tracing::debug!(
            edits = request.entries.len(),
            cell_bytes = reader.remaining(),
            "a batch has come"
        );
        let identity = digest(&SHA256, &request.encode_to_vec()).as_ref().to_vec();
        let known = self
            .known
            .lock()
            .iter()
            .find(|(other, _)| *other == identity)
            .map(|known| known.1);
        let is_foreign = !request
            .entries
            .iter()
            .any(|entry| self.families.contains_key(&entry.key.table));
        if let Some(record) = known.or(is_foreign.then_some(0)) {
            reader.skip().await?;
            return Ok(record);
        }
        self.wait_until_visible(&request.entries)
            .await
            .map_err(BatchError::Capture)?;
        let mut group = EditGroup::default();
        for entry in &request.entries {
            for _ in 0..entry.cells {
                let cell = reader
                    .cell()
                    .await?
                    .ok_or_else(|| malformed("a batch lacks cells"))?;
                self.add_to_group(&mut group, entry, cell)
                    .map_err(BatchError::Capture)?;
                if group.cells >= GROUP_LIMITS.0 || group.bytes >= GROUP_LIMITS.1 {
                    self.send(std::mem::take(&mut group)).await?;
                }
            }
        }
        if !reader.is_at_end() || request.entries.iter().any(|entry| !entry.inline_cells.is_empty()) {
            return Err(BatchError::Capture(malformed(
                "a batch has cells that no entry counts",
            )));
        }
        self.send(group).await?;
        let (tell, told) = oneshot::channel();
        self.work
            .send(ReadBackRequest::TellRecord(tell))
            .await
            .map_err(task_ended)?;
        let record = told.await.map_err(task_ended)?;
        let mut known = self.known.lock();
        known.push_front((identity, record));
        known.truncate(MAX_REMEMBERED_BATCHES);
        Ok(record)
    }

    async fn wait_until_visible(&self, entries: &[WalEntry]) -> Result<(), Failure> {
        let mut last: HashMap<(&str, &[u8]), u64> = HashMap::new();
        for key in entries.iter().map(|entry| &entry.key) {
            let sequence = last.entry((&key.table, &key.encoded_region)).or_default();
            *sequence = key.sequence.max(*sequence);
        }
        for ((table, region), sequence) in last {
            if let Some(family) = self.families.get(table).and_then(|families| families.first()) {
                self.cluster.wait_until_visible(family, region, sequence).await?;
            }
        }
        Ok(())
    }

    fn add_to_group(&self, group: &mut EditGroup, entry: &WalEntry, cell: Cell) -> Result<(), Failure> {
        let table = &entry.key.table;
        let Some(families) = self.families.get(table) else {
            return Ok(());
        };
        if cell.family == "METAFAMILY" && cell.key.qualifier == "HBASE::BULK_LOAD" {
            return Err(Failure::new(codes::hbase::BULK_LOAD, format!("table {table}")));
        }
        let Some(family) = families.iter().find(|family| family.family == cell.family) else {
            return Ok(());
        };
        if cell.tagged && !self.drops_tags {
            return Err(Failure::new(
                codes::hbase::CELL_TAGS,
                format!("in {}", family.name),
            ));
        }
        group.cells += 1;
        group.bytes += cell.size();
        group.time_ms = entry.key.write_time_ms;
        let place = group.touched.entry((table.clone(), family.family.clone()));
        let (_, touched) = place.or_insert_with(|| (family.clone(), RowSelection::default()));
        // A slice would keep the cell's value in memory.
        let row = Bytes::copy_from_slice(&cell.key.row);
        match cell.kind {
            kind if OF_COLUMN.contains(&kind) => {
                touched.add_column(row, Bytes::copy_from_slice(&cell.key.qualifier))
            }
            kind if OF_ROW.contains(&kind) => touched.add_row(row),
            kind => {
                return Err(Failure::new(
                    codes::src::UNKNOWN_EVENT,
                    format!("a cell of type {kind} in {}", family.name),
                ));
            }
        }
        Ok(())
    }

    async fn send(&self, group: EditGroup) -> Result<(), Failure> {
        let time_ms = i64::try_from(group.time_ms).unwrap_or_default();
        for (family, touched) in group.touched.into_values() {
            for touched in parts::split(touched, group.cells, group.bytes) {
                let request = ReadBackRequest::Read {
                    family: family.clone(),
                    touched,
                    time_ms,
                };
                self.work.send(request).await.map_err(task_ended)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::connection::{
        cluster::Endpoint,
        wire::{
            CellKey,
            messages::{FamilySchema, TableName, TableSchema, WalKey},
        },
    };

    /// Adds one cell to a group, for a project that replicates the family `a` of the table `t`.
    fn count_touched(
        table: &str,
        family: &'static str,
        qualifier: &'static str,
        kind: u8,
    ) -> Result<usize, &'static str> {
        let schema = TableSchema {
            name: TableName {
                namespace: "default".into(),
                qualifier: "t".into(),
            },
            families: vec![FamilySchema {
                name: "a".into(),
                attributes: Vec::new(),
            }],
            attributes: Vec::new(),
        };
        let endpoint = Endpoint {
            quorum: Vec::new(),
            parent: String::new(),
            user: String::new(),
        };
        let batches = BatchHandler::new(
            Cluster::new(&endpoint),
            Family::all_of(&schema),
            false,
            mpsc::channel(1).0,
        );
        let entry = WalEntry {
            key: WalKey {
                table: table.into(),
                ..WalKey::default()
            },
            ..WalEntry::default()
        };
        let key = CellKey {
            row: "r".into(),
            qualifier: qualifier.into(),
            version: 0,
        };
        let cell = Cell {
            key,
            family: family.into(),
            kind,
            value: Bytes::new(),
            tagged: false,
        };
        let mut group = EditGroup::default();
        batches
            .add_to_group(&mut group, &entry, cell)
            .map_err(|failure| failure.code().as_str())?;
        Ok(group.cells)
    }

    #[test]
    fn what_cannot_be_followed_stops_only_for_the_projects_tables() {
        assert_eq!(count_touched("t", "a", "q", 4), Ok(1));
        assert_eq!(count_touched("t", "b", "q", 4), Ok(0));
        assert_eq!(count_touched("t", "a", "q", 6), Err("OMS-SRC-0009"));
        assert_eq!(
            count_touched("t", "METAFAMILY", "HBASE::BULK_LOAD", 4),
            Err("OMS-HBASE-0007")
        );
        assert_eq!(count_touched("u", "METAFAMILY", "HBASE::BULK_LOAD", 4), Ok(0));
    }
}
