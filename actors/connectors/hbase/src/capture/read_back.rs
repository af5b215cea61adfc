//! Runs several read-backs at once, and emits their transactions as change-log records in the order of the requests.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use oms_core::{CapturedRecord, Failure, PeerPosition, RecordFlags};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::task::AbortOnDropHandle;

use super::{replacement::EncodedRecord, task_ended, watch::ReplicationProgress};
use crate::{connection::cluster::RowSelection, family::Family};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// Most read-backs in flight. Each takes a handler of a region server.
const IN_FLIGHT: usize = 4;
/// Records of a read-back that may wait for its turn.
const READ_AHEAD: usize = 2;

/// A request to the read-back worker.
pub(super) enum ReadBackRequest {
    /// Makes a transaction that replaces these ranges.
    Read {
        family: Arc<Family>,
        touched: RowSelection,
        time_ms: i64,
    },
    /// Asks for the number of the transaction of the last `Read` before it.
    TellRecord(oneshot::Sender<u64>),
}

/// A read-back whose transaction is not emitted yet.
struct RunningRead {
    family: Arc<Family>,
    rows: Vec<Bytes>,
    time_ms: i64,
    records: mpsc::Receiver<EncodedRecord>,
    task: AbortOnDropHandle<Result<(), Failure>>,
}

impl RunningRead {
    fn overlaps(&self, family: &Family, touched: &RowSelection) -> bool {
        self.family.name == family.name && self.rows.iter().any(|row| touched.0.contains_key(row))
    }
}

/// Orders the read-backs. A later read of a row must come later in the log, so no row is in two of them at once.
pub(super) struct ReadBackWorker {
    /// The position after the last record.
    pub(super) position: PeerPosition,
    pub(super) reached: watch::Receiver<ReplicationProgress>,
    pub(super) records: mpsc::Sender<CapturedRecord>,
}

impl ReadBackWorker {
    /// `read` must send the records of exactly one transaction, or fail.
    pub(super) async fn run<R>(
        mut self,
        mut work: mpsc::Receiver<ReadBackRequest>,
        read: impl Fn(Arc<Family>, RowSelection, mpsc::Sender<EncodedRecord>) -> R,
    ) -> Result<!, Failure>
    where
        R: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let mut running: VecDeque<RunningRead> = VecDeque::new();
        let mut next: Option<ReadBackRequest> = None;
        loop {
            while let Some(request) = next.take().or_else(|| work.try_recv().ok()) {
                if let ReadBackRequest::Read { family, touched, .. } = &request
                    && (running.len() >= IN_FLIGHT
                        || running.iter().any(|other| other.overlaps(family, touched)))
                {
                    next = Some(request);
                    break;
                }
                match request {
                    ReadBackRequest::Read {
                        family,
                        touched,
                        time_ms,
                    } => {
                        let (sender, records) = mpsc::channel(READ_AHEAD);
                        let rows = touched.0.keys().cloned().collect();
                        let task = tokio::spawn(read(family.clone(), touched, sender));
                        running.push_back(RunningRead {
                            family,
                            rows,
                            time_ms,
                            records,
                            task: AbortOnDropHandle::new(task),
                        });
                    }
                    ReadBackRequest::TellRecord(tell) => {
                        // The requester's connection may be gone.
                        let _ = tell.send(self.position.record + running.len() as u64);
                    }
                }
            }
            if let Some(first) = running.pop_front() {
                self.emit(first).await?;
                continue;
            }
            match tokio::time::timeout(HEARTBEAT_INTERVAL, work.recv()).await {
                Ok(Some(request)) => next = Some(request),
                Ok(None) => return Err(task_ended(())),
                Err(_) => {
                    let time_ms = self.reached.borrow().time_ms;
                    self.send(RecordFlags::HEARTBEAT, time_ms, Bytes::new()).await?;
                }
            }
        }
    }

    /// Returns when the read-back has ended and its transaction is emitted.
    async fn emit(&mut self, mut read: RunningRead) -> Result<(), Failure> {
        while let Some((flags, payload)) = read.records.recv().await {
            if flags.has(RecordFlags::TXN_LAST) {
                self.position.record += 1;
            }
            self.send(flags, read.time_ms, payload).await?;
        }
        read.task.await.map_err(task_ended)?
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
        self.records.send(record).await.map_err(task_ended)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use oms_core::{Position, TableName, codes};

    use super::*;

    /// Ends a read-back, which fails if this is dropped.
    type ReadCompletion = oneshot::Sender<()>;

    /// A worker whose read-backs end when the test says so.
    struct WorkerFixture {
        _work: mpsc::Sender<ReadBackRequest>,
        started: mpsc::Receiver<ReadCompletion>,
        records: mpsc::Receiver<CapturedRecord>,
        worker: AbortOnDropHandle<Result<!, Failure>>,
    }

    impl WorkerFixture {
        fn new(requests: Vec<ReadBackRequest>) -> Self {
            let (work, queue) = mpsc::channel(16);
            for request in requests {
                assert!(work.try_send(request).is_ok());
            }
            let (emitted, records) = mpsc::channel(16);
            let (starts, started) = mpsc::channel::<ReadCompletion>(16);
            let progress = ReplicationProgress {
                barrier: 0,
                time_ms: 0,
            };
            let worker = ReadBackWorker {
                position: PeerPosition {
                    cluster: String::new(),
                    barrier: 0,
                    generation: 1,
                    record: 0,
                },
                reached: watch::channel(progress).1,
                records: emitted,
            };
            let read = move |_: Arc<Family>, _: RowSelection, records: mpsc::Sender<EncodedRecord>| {
                let (completion, completed) = oneshot::channel();
                assert!(starts.try_send(completion).is_ok());
                async move {
                    records
                        .send((RecordFlags::TXN_FIRST, Bytes::new()))
                        .await
                        .map_err(task_ended)?;
                    completed.await.map_err(task_ended)?;
                    records
                        .send((RecordFlags::TXN_LAST, Bytes::new()))
                        .await
                        .map_err(task_ended)
                }
            };
            Self {
                _work: work,
                started,
                records,
                worker: AbortOnDropHandle::new(tokio::spawn(worker.run(queue, read))),
            }
        }

        /// The read-backs that have started since the last call; waits for the first.
        async fn take_started(&mut self) -> Vec<ReadCompletion> {
            let mut all = Vec::new();
            self.started.recv_many(&mut all, 16).await;
            all
        }

        /// The time in milliseconds and the number of the next transaction.
        async fn transaction(&mut self) -> (i64, u64) {
            let first = self.records.recv().await.unwrap();
            let last = self.records.recv().await.unwrap();
            assert!(first.flags.has(RecordFlags::TXN_FIRST) && first.position.is_none());
            assert_eq!(first.source_time_us, last.source_time_us);
            let Some(Position::Peer(at)) = last.position else {
                panic!("a transaction ends without a position");
            };
            (last.source_time_us / 1_000, at.record)
        }
    }

    fn request(table: &str, row: &str, time_ms: i64) -> ReadBackRequest {
        let family = Family {
            name: TableName::new("default", format!("{table}$a")),
            table: table.to_owned(),
            family: Bytes::from_static(b"a"),
            versions: 1,
            min_versions: 0,
            ttl_seconds: None,
            is_replicated: true,
            skips_log: false,
        };
        let mut touched = RowSelection::default();
        touched.add_column(Bytes::from(row.to_owned()), Bytes::from(time_ms.to_string()));
        ReadBackRequest::Read {
            family: Arc::new(family),
            touched,
            time_ms,
        }
    }

    #[tokio::test]
    async fn a_row_is_read_again_only_after_its_earlier_read_is_emitted() {
        let (tell, told) = oneshot::channel();
        let mut fixture = WorkerFixture::new(vec![
            request("t", "r", 10),
            request("t", "s", 20),
            request("u", "r", 30),
            ReadBackRequest::TellRecord(tell),
            request("t", "r", 40),
        ]);
        let started = fixture.take_started().await;
        assert_eq!((started.len(), told.await.unwrap()), (3, 3));
        for completion in started.into_iter().rev() {
            completion.send(()).unwrap();
        }
        for expected in [(10, 1), (20, 2), (30, 3)] {
            assert_eq!(fixture.transaction().await, expected);
        }
        fixture.take_started().await.remove(0).send(()).unwrap();
        assert_eq!(fixture.transaction().await, (40, 4));
    }

    #[tokio::test]
    async fn reads_are_bounded_and_nothing_is_emitted_behind_a_failed_one() {
        let mut fixture = WorkerFixture::new((0..6).map(|n| request("t", &format!("r{n}"), n)).collect());
        let mut started = fixture.take_started().await;
        assert_eq!(started.len(), IN_FLIGHT);
        let failing = started.remove(0);
        for completion in started {
            completion.send(()).unwrap();
        }
        drop(failing);
        let Err(failure) = fixture.worker.await.unwrap();
        assert_eq!(failure.code(), codes::src::TRANSIENT);
        while let Some(record) = fixture.records.recv().await {
            assert!(record.position.is_none());
        }
    }
}
