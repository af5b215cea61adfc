//! Tests reading a change log together with its preview.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use oms_apply::testing::MemorySource;
use oms_changelog::{ChangeLog, LogId, LogWriter, MemoryLog, NewRecord, ReadFrom, RecordFlags};
use oms_core::Position;
use oms_types::ProjectId;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::{
    ComponentLog, SystemClock,
    change_log::{
        log_registry::{LogRegistry, OpenLog},
        resuming_reader::ResumingLogReader,
    },
};

const LOG: LogId = LogId([7; 16]);

fn position(n: usize) -> Position {
    let source = MemorySource::new([]);
    (0..n).for_each(|_| source.heartbeat());
    source.end()
}

/// An open log, written as a Store does it.
struct WrittenLog {
    open_log: OpenLog,
    writer: Box<dyn LogWriter>,
}

impl WrittenLog {
    async fn new() -> Self {
        let log = MemoryLog::new(&position(0), 1 << 20).unwrap();
        Self {
            writer: log.writer().await.unwrap(),
            open_log: OpenLog::new(Arc::new(log), LOG),
        }
    }

    async fn show(&mut self, record: NewRecord) {
        let shown = record.as_read(self.writer.next_seq()).unwrap();
        self.writer.append(vec![record]).await.unwrap();
        self.open_log.preview.show(vec![shown]);
    }

    async fn commit(&mut self, records: Vec<NewRecord>) {
        self.writer.append(records).await.unwrap();
        self.writer.commit().await.unwrap();
        self.open_log.preview.clear();
    }
}

fn whole(n: usize) -> NewRecord {
    NewRecord::single(0, position(n), Bytes::from(n.to_string()))
}

#[tokio::test]
async fn each_record_comes_once_from_whichever_has_it() {
    for seed in 0..100 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut log = WrittenLog::new().await;
        let durable = log.open_log.log.open_reader(ReadFrom::Start).await.unwrap();
        let mut reader = log.open_log.preview.ahead_of(durable);
        let (mut written, mut read) = (0, Vec::new());
        for _ in 0..60 {
            match rng.random_range(0..6) {
                0 | 1 => {
                    written += 1;
                    log.show(whole(written)).await;
                }
                2 => {
                    let more = rng.random_range(0..3);
                    log.commit((1..=more).map(|n| whole(written + n)).collect()).await;
                    written += more;
                }
                _ => {
                    let most = rng.random_range(1..600);
                    // The runtime's budget would let a reader wait that has something.
                    let next = tokio::task::unconstrained(reader.next_batch(most)).now_or_never();
                    assert_eq!(next.is_some(), read.len() < written, "seed {seed}");
                    let records = next.map(Result::unwrap).unwrap_or_default();
                    assert!(records.len() == 1 || records.iter().map(LogRecord::size).sum::<usize>() <= most);
                    read.extend(records.into_iter().map(|record| record.payload));
                    let sure = reader.unconfirmed().map_or(read.len() as u64, |seq| seq.0 - 1);
                    assert!(sure <= log.open_log.log.durable_seq().0, "seed {seed}");
                }
            }
        }
        let wanted: Vec<_> = (1..=read.len()).map(|n| Bytes::from(n.to_string())).collect();
        assert_eq!(read, wanted, "seed {seed}");
    }
}

/// The log is opened again under its identity, lacks what was previewed, and captures that with other numbers.
#[tokio::test(start_paused = true)]
async fn a_preview_that_was_lost_is_continued_by_position() {
    let (log_registry, project) = (
        Arc::new(LogRegistry::default()),
        "p_1".parse::<ProjectId>().unwrap(),
    );
    let lines = ComponentLog::new("p_1.incr-sync".parse().unwrap(), Arc::new(SystemClock));
    let mut before = WrittenLog::new().await;
    before.commit(vec![whole(1)]).await;
    let guard = log_registry.put(project.clone(), before.open_log.clone());
    let from = position(0);
    let opened = ResumingLogReader::open(
        log_registry.clone(),
        project.clone(),
        &project,
        &from,
        false,
        Arc::default(),
        Arc::new(lines),
    );
    let mut resuming = opened.await.unwrap();
    assert_eq!(resuming.next_batch(1 << 20).await.unwrap().len(), 1);

    let first = || NewRecord::first(0, Bytes::from("3 begins"));
    before.show(NewRecord::heartbeat(0, position(1))).await;
    before.show(whole(2)).await;
    before.show(first()).await;
    assert_eq!(resuming.next_batch(1 << 20).await.unwrap().len(), 3);
    assert_eq!(
        resuming.lasting(LogSeq(4)),
        Some((LOG, LogSeq(2))),
        "retention hears of no number that may be given again"
    );

    drop(guard);
    before.open_log.log.close().await.unwrap();
    let mut after = WrittenLog::new().await;
    after.commit(vec![whole(1)]).await;
    let _guard = log_registry.put(project.clone(), after.open_log.clone());
    let captured = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let last = NewRecord::last(0, position(3), Bytes::from("3 ends"));
        after.commit(vec![whole(2), first(), last, whole(4)]).await;
    };
    let read = async {
        let void = resuming.next_batch(1 << 20).await.unwrap();
        (void, resuming.next_batch(1 << 20).await.unwrap())
    };
    let ((), read) = tokio::join!(captured, tokio::time::timeout(Duration::from_secs(60), read));
    let (void, rest) = read.unwrap();
    let flags: Vec<_> = void.iter().map(|record| record.flags).collect();
    assert_eq!(flags, [RecordFlags::TXN_ABORT]);
    let payloads: Vec<_> = rest.into_iter().map(|record| record.payload).collect();
    assert_eq!(payloads, ["3 begins", "3 ends", "4"]);
}
