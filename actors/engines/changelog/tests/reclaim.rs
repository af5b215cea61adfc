//! Tests that only applied records are removed when disk space runs short.

use std::path::Path;

use bytes::Bytes;
use oms_changelog::testing::{foreign_position, position};
use oms_changelog::{ChangeLog, LogConfig, LogId, LogOrigin, LogSeq, NewRecord, ReadFrom, SegmentLog};
use oms_core::Position;

/// A reserve that no disk has.
const UNREACHABLE_RESERVE: u64 = u64::MAX;

async fn open(dir: &Path, segment_bytes: u64, reserve_bytes: u64) -> SegmentLog {
    let config = LogConfig {
        segment_bytes,
        reserve_bytes,
        ..LogConfig::new(dir)
    };
    let origin = LogOrigin {
        log_id: LogId([7; 16]),
        start_position: position(0),
    };
    SegmentLog::open(config, origin).await.unwrap().0
}

/// Writes transactions of a tiny record and one of 100 KiB, so that a segment always overflows inside of one.
async fn write(dir: &Path, segment_bytes: u64, numbers: impl Iterator<Item = u64>) {
    let log = open(dir, segment_bytes, 0).await;
    log.set_low_watermark("a", log.stats().first_seq).await.unwrap();
    let mut writer = log.writer().await.unwrap();
    for n in numbers {
        let last = NewRecord::last(1, position(n), vec![1; 100 << 10].into());
        let first = NewRecord::first(1, Bytes::from_static(b"begin"));
        writer.append(vec![first, last]).await.unwrap();
    }
    writer.commit().await.unwrap();
    log.close().await.unwrap();
}

/// The first record that is left.
async fn reclaim(log: &SegmentLog, name: &str, applied: Position) -> u64 {
    log.reclaim([(name.to_owned(), applied)].into()).await.unwrap();
    log.stats().first_seq.0
}

#[tokio::test]
async fn only_applied_transactions_give_way() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), 256 << 10, 1..=12).await;
    let log = open(dir.path(), 256 << 10, UNREACHABLE_RESERVE).await;
    assert_eq!(reclaim(&log, "another", position(12)).await, 1);
    assert_eq!(reclaim(&log, "a", foreign_position(12)).await, 1);
    let reader = log.open_reader(ReadFrom::Start).await.unwrap();
    assert_eq!(reclaim(&log, "a", position(5)).await, 1);
    drop(reader);
    // Every third transaction ends a segment.
    assert_eq!(reclaim(&log, "a", position(5)).await, 7);
    log.set_low_watermark("a", LogSeq(25)).await.unwrap();
    assert_eq!(reclaim(&log, "a", position(8)).await, 13);
    log.close().await.unwrap();

    let log = open(dir.path(), 256 << 10, UNREACHABLE_RESERVE).await;
    let reader = log.open_reader(ReadFrom::Behind(position(8))).await.unwrap();
    assert_eq!(reader.next_seq(), LogSeq(17));
}

#[tokio::test]
async fn the_last_segment_gives_way_too() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), 128 << 20, 1..=12).await;
    let log = open(dir.path(), 128 << 20, UNREACHABLE_RESERVE).await;
    reclaim(&log, "a", position(12)).await;
    assert_eq!(reclaim(&log, "a", position(12)).await, 25);
    log.close().await.unwrap();

    write(dir.path(), 128 << 20, 13..=13).await;
    let log = open(dir.path(), 128 << 20, 0).await;
    let mut reader = log.open_reader(ReadFrom::Behind(position(12))).await.unwrap();
    assert_eq!(reader.next_batch(1).await.unwrap()[0].seq, LogSeq(25));
}

#[tokio::test]
async fn a_later_reader_does_not_scan_the_segment_again() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), 128 << 20, 1..=12).await;
    let log = open(dir.path(), 128 << 20, 0).await;
    log.open_reader(ReadFrom::Behind(position(6))).await.unwrap();

    // Whoever reads the segment's first records from now on fails.
    let files = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let segment = files.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[10_000] ^= 1;
    std::fs::write(&segment, bytes).unwrap();

    for number in [6, 9, 7] {
        let mut reader = log.open_reader(ReadFrom::Behind(position(number))).await.unwrap();
        assert_eq!(reader.next_batch(1).await.unwrap()[0].seq, LogSeq(2 * number + 1));
    }
    assert!(log.open_reader(ReadFrom::Behind(position(5))).await.is_err());
}
