//! Tests recovery from a simulated power cut after every file operation: synced data survives, and any subset of the
//! other sectors.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};

use crate::testing::position;
use crate::{
    ChangeLog, LogConfig, LogId, LogOrigin, LogRecord, LogSeq, NewRecord, RetentionPolicy, SegmentLog,
};

use super::cursor::{ReadLimit, SegmentCursor};
use super::disk::LogDirectory;
use super::header::segment_name;
use super::open::open;

/// A change of the log's directory, or the point at which a commit was acknowledged.
#[derive(Clone, Debug)]
pub(crate) enum FileOperation {
    Create { first: LogSeq, bytes: Vec<u8> },
    Write { first: LogSeq, at: u64, bytes: Vec<u8> },
    Sync { first: LogSeq },
    Truncate { first: LogSeq, len: u64 },
    Remove { first: LogSeq },
    Acknowledged(LogSeq),
}

/// Everything that happened to a directory, in order.
#[derive(Debug, Default)]
pub(crate) struct OperationJournal(Mutex<Vec<FileOperation>>);

impl OperationJournal {
    pub(crate) fn push(&self, op: FileOperation) {
        self.0.lock().push(op);
    }

    fn ops(&self) -> Vec<FileOperation> {
        self.0.lock().clone()
    }
}

const SECTOR_BYTES: usize = 512;

#[derive(Default)]
struct FileImage {
    durable: Vec<u8>,
    pending: Vec<(usize, Vec<u8>)>,
}

impl FileImage {
    fn put(bytes: &mut Vec<u8>, at: usize, piece: &[u8]) {
        bytes.resize(bytes.len().max(at + piece.len()), 0);
        bytes[at..at + piece.len()].copy_from_slice(piece);
    }

    fn sync(&mut self) {
        for (at, piece) in self.pending.drain(..) {
            Self::put(&mut self.durable, at, &piece);
        }
    }

    /// A possible disk content after a power cut, in which `keep` selects the unsynced sectors that survive.
    fn after_power_cut(&self, mut keep: impl FnMut() -> bool) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        for (at, piece) in &self.pending {
            let mut from = 0;
            while from < piece.len() {
                let to = (from + SECTOR_BYTES - (at + from) % SECTOR_BYTES).min(piece.len());
                if keep() {
                    Self::put(&mut bytes, at + from, &piece[from..to]);
                }
                from = to;
            }
        }
        bytes
    }
}

fn config(dir: &Path) -> LogConfig {
    LogConfig {
        segment_bytes: 9_000,
        write_buffer: 1_500,
        read_ahead: 4_000,
        // After some commits only.
        fill_ahead: 32_000,
        reserve_bytes: 0,
        ..LogConfig::new(dir)
    }
}

fn origin() -> LogOrigin {
    LogOrigin {
        log_id: LogId([3; 16]),
        start_position: position(0),
    }
}

/// Appends, commits, gives up and retains; returns what happened, and the acknowledged payload ids by number.
async fn workload(rng: &mut TestRng) -> (Vec<FileOperation>, BTreeMap<LogSeq, u64>) {
    let folder = tempfile::tempdir().unwrap();
    let journal = Arc::new(OperationJournal::default());
    let mut disk = LogDirectory::new(folder.path().to_owned());
    disk.journal = Some(journal.clone());
    let (log, _) = SegmentLog::open_on(config(folder.path()), origin(), disk)
        .await
        .unwrap();
    let mut writer = log.writer().await.unwrap();
    let (mut id, mut acknowledged, mut staged) = (0u64, BTreeMap::new(), Vec::new());
    for _ in 0..90 {
        match rng.random_range(0..12) {
            0..=6 => {
                let mut txn = Vec::new();
                let count = rng.random_range(1..4u64);
                for n in 1..=count {
                    id += 1;
                    let payload = crate::testing::payload(id, rng.random_range(8..1_800));
                    staged.push((LogSeq(writer.next_seq().0 + n - 1), id));
                    txn.push(match (n, n == count) {
                        (1, true) => NewRecord::single(1, position(id), payload),
                        (1, false) => NewRecord::first(1, payload),
                        (_, false) => NewRecord::middle(1, payload),
                        (_, true) => NewRecord::last(1, position(id), payload),
                    });
                }
                writer.append(txn).await.unwrap();
            }
            7..=9 => {
                let last = writer.commit().await.unwrap();
                acknowledged.extend(staged.drain(..));
                journal.push(FileOperation::Acknowledged(last));
            }
            10 => {
                drop(writer);
                staged.clear();
                writer = log.writer().await.unwrap();
            }
            _ => {
                let policy = RetentionPolicy {
                    min_age_us: i64::MAX,
                    max_bytes: 20_000,
                };
                log.retain(0, policy).await.unwrap();
            }
        }
    }
    (journal.ops(), acknowledged)
}

/// The files on disk if the power is cut after the first `count` operations.
fn images(ops: &[FileOperation]) -> (BTreeMap<LogSeq, FileImage>, LogSeq) {
    let (mut files, mut acknowledged) = (BTreeMap::<LogSeq, FileImage>::new(), LogSeq::NONE);
    for op in ops {
        match op {
            FileOperation::Create { first, bytes } => {
                files.insert(
                    *first,
                    FileImage {
                        durable: bytes.clone(),
                        pending: Vec::new(),
                    },
                );
            }
            FileOperation::Write { first, at, bytes } => {
                files
                    .get_mut(first)
                    .unwrap()
                    .pending
                    .push((*at as usize, bytes.clone()));
            }
            FileOperation::Sync { first } => files.get_mut(first).unwrap().sync(),
            FileOperation::Truncate { first, len } => {
                let file = files.get_mut(first).unwrap();
                file.sync();
                file.durable.truncate(*len as usize);
            }
            FileOperation::Remove { first } => {
                files.remove(first);
            }
            FileOperation::Acknowledged(last) => acknowledged = *last,
        }
    }
    (files, acknowledged)
}

fn recover(files: &BTreeMap<LogSeq, FileImage>, mut keep: impl FnMut() -> bool) -> Vec<LogRecord> {
    let folder = tempfile::tempdir().unwrap();
    for (first, image) in files {
        fs::write(
            folder.path().join(segment_name(*first)),
            image.after_power_cut(&mut keep),
        )
        .unwrap();
    }
    let (engine, _) = open(
        config(folder.path()),
        &origin(),
        LogDirectory::new(folder.path().to_owned()),
    )
    .unwrap();
    let first = engine.state().oldest();
    let last = engine.state().chain.last;
    let mut cursor = SegmentCursor::new(first);
    let mut records: Vec<LogRecord> = Vec::new();
    while records.last().map_or(LogSeq(first.0 - 1), |record| record.seq) < last {
        records.extend(cursor.read(&engine, ReadLimit::AtLeastOne).unwrap());
    }
    records
}

fn id_of(record: &LogRecord) -> Option<u64> {
    Some(u64::from_le_bytes(record.payload.get(..8)?.try_into().unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_at_any_moment_loses_nothing_acknowledged() {
    let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[42; 32]);
    let (ops, acknowledged_ids) = workload(&mut rng).await;
    let are_zeros = |op: &&FileOperation| matches!(op, FileOperation::Write { bytes, .. } if bytes.iter().all(|byte| *byte == 0));
    assert!(
        ops.iter().filter(are_zeros).count() >= 3,
        "the workload fills nothing ahead"
    );
    let (mut kept_more, mut cut_torn) = (0, 0);
    for count in 1..=ops.len() {
        let (files, acknowledged) = images(&ops[..count]);
        for variant in 0..3 {
            let records = recover(&files, || match variant {
                0 => false,
                1 => true,
                _ => rng.random_bool(0.5),
            });
            let last = records.last().map_or(LogSeq::NONE, |record| record.seq);
            // Only retention may leave the log without records, and then never past a commit.
            assert!(
                last >= acknowledged || records.is_empty() && acknowledged == LogSeq::NONE,
                "after {count}"
            );
            let mut previous = 0;
            for record in &records {
                let Some(id) = id_of(record) else { continue };
                assert!(
                    id > previous,
                    "record {} is from an abandoned attempt, after {count}",
                    record.seq
                );
                previous = id;
                if record.seq <= acknowledged {
                    assert_eq!(acknowledged_ids.get(&record.seq), Some(&id), "after {count}");
                }
            }
            kept_more += usize::from(last > acknowledged);
            let pending = files.values().any(|file| !file.pending.is_empty());
            cut_torn += usize::from(pending && variant == 2);
        }
    }
    assert!(
        kept_more > 50 && cut_torn > 50,
        "the workload is too tame: {kept_more}, {cut_torn}"
    );
}
