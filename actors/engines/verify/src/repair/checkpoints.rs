//! The checkpoints of a repair: its finished tables, and a [journal](TableJournal) of each table's corrected chunks.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use oms_core::{Failure, Record, RecordReader, RecordWriter, TableName};
use ring::digest::{SHA256, digest};

use crate::{
    VerifyError,
    compare::TableRule,
    results::{DoneChunk, JournalState, TableJournal},
    scan::ChunkScanMethod,
};

/// The group of all lists of repairs.
const GROUP: &str = "repair";
/// Digits of the hash in a list's name, which may have 64 bytes.
const HASH_DIGITS: usize = 40;

/// The checkpoints of one repair, in a component's records at the destination. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RepairCheckpoints {
    reader: Arc<dyn RecordReader>,
    repair_id: String,
    written: Arc<AtomicU64>,
}

impl RepairCheckpoints {
    /// `repair_id` must differ from that of every other repair of the component. Checkpoints under another one are never read.
    pub fn new(reader: Arc<dyn RecordReader>, repair_id: String) -> Self {
        Self {
            reader,
            repair_id,
            written: Arc::default(),
        }
    }

    /// Removes the checkpoints of all repairs of the component, also of abandoned ones.
    pub async fn remove_all(writer: &dyn RecordWriter) -> Result<(), Failure> {
        writer.remove_lists(GROUP).await
    }

    /// The number of checkpoints that this value and its clones have written.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Whether this repair has [finished](Self::finish) the table.
    pub async fn is_finished(&self, table: &TableName) -> Result<bool, Failure> {
        Ok(!self
            .reader
            .read(&self.list(table, "finished"), 0, 1)
            .await?
            .is_empty())
    }

    /// Records that all corrections of the table are committed.
    pub async fn finish(&self, table: &TableName, writer: &dyn RecordWriter) -> Result<(), Failure> {
        let record = Record {
            list: self.list(table, "finished"),
            number: 0,
            content: table.to_string().into(),
        };
        writer.put(&[record]).await?;
        self.written.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// The table's journal. `writer` must be of the claim under which the corrections are written.
    pub fn journal(&self, table: &TableName, writer: Arc<dyn RecordWriter>) -> RepairJournal {
        RepairJournal {
            checkpoints: self.clone(),
            table: table.clone(),
            writer,
        }
    }

    fn list(&self, table: &TableName, kind: &str) -> String {
        let identity = format!("{}\0{}\0{}", self.repair_id, table.database, table.table);
        let mut hash = hex::encode(digest(&SHA256, identity.as_bytes()));
        hash.truncate(HASH_DIGITS);
        format!("{GROUP}/{hash}/{kind}")
    }
}

/// The stored chunks of one table in a repair. They count only under the same definitions and scan method.
#[derive(Debug)]
pub struct RepairJournal {
    checkpoints: RepairCheckpoints,
    table: TableName,
    writer: Arc<dyn RecordWriter>,
}

impl RepairJournal {
    pub(super) async fn has_chunks(
        &self,
        rule: &TableRule,
        method: ChunkScanMethod,
    ) -> Result<bool, VerifyError> {
        let [entries, _] = self.lists();
        TableJournal::exists(&*self.checkpoints.reader, &entries, &fingerprint(rule, method)).await
    }

    pub(super) async fn open(
        &self,
        rule: &TableRule,
        method: ChunkScanMethod,
    ) -> Result<(TableJournal, JournalState), VerifyError> {
        let reader = &*self.checkpoints.reader;
        TableJournal::open(
            reader,
            self.writer.clone(),
            self.lists(),
            &fingerprint(rule, method),
        )
        .await
    }

    /// Commits the checkpoint of a chunk whose corrections are committed.
    pub(super) async fn record(
        &self,
        opened: &mut TableJournal,
        chunk: &DoneChunk,
    ) -> Result<(), VerifyError> {
        opened.chunk(chunk, &[]).await?;
        opened.write().await?;
        self.checkpoints.written.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn lists(&self) -> [String; 2] {
        ["journal", "candidates"].map(|kind| self.checkpoints.list(&self.table, kind))
    }
}

fn fingerprint(rule: &TableRule, method: ChunkScanMethod) -> String {
    format!("{} {method:?}", rule.fingerprint())
}
