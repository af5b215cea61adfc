//! The baseline for publishing: decodes a finished log and produces its messages, with no other work.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, ensure};
use bytes::Bytes;
use oms_codec::{DbType, Format, MessageSettings, PartitionRule};
use oms_core::{
    ApplyMode, BinlogPosition, ClaimToken, ContinuityProof, Epoch, GtidState, LaneId, LaneState, LogEvent,
    Message, MessageSink as _, Position, RowOp, Sink as _, SinkOptions, Source as _, TableMap, TableName,
    TablePair, TableSchema, TransactionOrigin, Watermark,
};
use oms_kafka::{BareSink, KafkaSettings};
use oms_mysql_family::{
    MysqlSource,
    capture::{CaptureOptions, decode_bytes},
};
use oms_plan::{OversizePolicy, Publication, PublishedTable};
use oms_publish::TopicSink;
use tokio::{sync::mpsc, task::JoinHandle};

use super::bed::DATABASE;
use crate::{BenchServer, decode::read};
use oms_testbed::Server;

/// Changes that are handed on together, and such portions that wait.
const BATCH_CHANGES: usize = 1_000;
const QUEUED_BATCHES: usize = 8;

/// Brings the changes of a finished log to topics and does nothing that could be left out: its rows are decoded, each change becomes
/// its message, and librdkafka sends it. The log is in memory when it begins; there is no copy of it on disk, no look for conflicts, no
/// transaction and no position. The three have a thread each.
pub(super) struct DirectPublisher {
    tables: Vec<Arc<TableSchema>>,
    log: Vec<Bytes>,
    bootstrap: String,
}

impl DirectPublisher {
    pub(super) async fn new(
        server: &Server,
        tables: &[String],
        files: &[PathBuf],
        bootstrap: String,
    ) -> anyhow::Result<Self> {
        let source = MysqlSource::new(BenchServer::endpoint(server), CaptureOptions::default());
        let names: Vec<_> = tables
            .iter()
            .map(|table| TableName::new(DATABASE, table))
            .collect();
        let tables = source
            .load_tables(&names)
            .await?
            .into_iter()
            .map(Arc::new)
            .collect();
        Ok(Self {
            tables,
            log: files
                .iter()
                .map(|f| Ok(std::fs::read(f)?.into()))
                .collect::<anyhow::Result<_>>()?,
            bootstrap,
        })
    }

    pub(super) fn topic(table: &str) -> String {
        format!("straight.{table}")
    }

    /// Sends the changes, and gives their number when all have arrived.
    pub(super) async fn run(&self) -> anyhow::Result<u64> {
        let published = |table: &Arc<TableSchema>| PublishedTable {
            source: table.name.clone(),
            published: table.name.clone(),
            topic: Self::topic(&table.name.table),
            key_columns: Vec::new(),
        };
        let publication = Publication {
            settings: MessageSettings::new(Format::Debezium, DbType::Mysql),
            rule: PartitionRule::Hash,
            split_key_change: false,
            tables: self.tables.iter().map(published).collect(),
            oversized: OversizePolicy::Whole,
            replaces_invalid_values: false,
            follows: None,
            heartbeat: None,
            registry: None,
            import_lanes: 1,
        };
        let queue = Arc::new(self.queue());
        let sink = TopicSink::new(queue, publication, Arc::new(|| 0));
        let pairs = self
            .tables
            .iter()
            .map(|t| TablePair::by_name(t.clone(), t.clone()));
        let options = SinkOptions {
            tables: Arc::new(pairs.collect::<Result<_, _>>()?),
            lanes: 1,
        };
        let mut applier = sink.claim(token()?, options).await?.applier(LaneId(0)).await?;
        let (decoding, mut take) = self.decode();
        applier.begin().await?;
        while let Some(portion) = take.recv().await {
            applier.write(&portion).await?;
        }
        applier.commit(&nowhere()).await?;
        decoding.await?
    }

    /// Sends one of these prepared messages for each decoded change, which leaves out the cost of encoding.
    pub(super) async fn run_with(&self, ready: &[Message]) -> anyhow::Result<u64> {
        let claim = self.queue().claim(token()?, 1).await?;
        let mut producer = claim.producer(LaneId(0))?;
        let (decoding, mut take) = self.decode();
        let mut rest = ready;
        while let Some(portion) = take.recv().await {
            let (now, later) = rest.split_at_checked(portion.len()).context("too few messages")?;
            producer.write(now.to_vec()).await?;
            rest = later;
        }
        producer.commit(&nowhere()).await?;
        decoding.await?
    }

    /// Sends the prepared messages while the log is only read: events, checksums and transaction boundaries, but no rows.
    pub(super) async fn run_beside_reading(&self, ready: &[Message]) -> anyhow::Result<u64> {
        let log = self.log.clone();
        let reading =
            tokio::task::spawn_blocking(move || log.iter().try_for_each(|file| read(file).map(drop)));
        let claim = self.queue().claim(token()?, 1).await?;
        let mut producer = claim.producer(LaneId(0))?;
        for portion in ready.chunks(BATCH_CHANGES) {
            producer.write(portion.to_vec()).await?;
        }
        producer.commit(&nowhere()).await?;
        reading.await??;
        Ok(ready.len() as u64)
    }

    fn queue(&self) -> BareSink {
        BareSink::new(KafkaSettings::new(&self.bootstrap))
    }

    /// Decodes the log on a thread of its own: the changes, and in the end their number.
    fn decode(&self) -> (JoinHandle<anyhow::Result<u64>>, mpsc::Receiver<Vec<RowOp>>) {
        let (give, take) = mpsc::channel(QUEUED_BATCHES);
        let tables = Arc::new(TableMap::new(self.tables.clone()));
        let log = self.log.clone();
        let decoding = tokio::task::spawn_blocking(move || {
            let mut changes = ChangeBatcher::new(give);
            for file in log {
                decode_bytes(&tables, file, |event| changes.take(event))?;
            }
            changes.hand_on();
            ensure!(changes.count > 0, "the log holds no change");
            Ok(changes.count)
        });
        (decoding, take)
    }
}

fn token() -> anyhow::Result<ClaimToken> {
    Ok(ClaimToken {
        component: "p_0190a5f0c0de7000800000000000beef.incr-sync".parse()?,
        epoch: Epoch(1),
    })
}

fn start() -> Position {
    Position::from(BinlogPosition {
        server: String::new(),
        file: "binlog.000001".to_owned(),
        offset: 4,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    })
}

fn nowhere() -> LaneState {
    LaneState {
        watermark: Watermark {
            applied: 0,
            position: start(),
        },
        above: Default::default(),
        newest: ContinuityProof::default(),
    }
}

/// Gathers changes into portions.
struct ChangeBatcher {
    give: mpsc::Sender<Vec<RowOp>>,
    portion: Vec<RowOp>,
    origin: Option<Arc<TransactionOrigin>>,
    behind: Position,
    count: u64,
}

impl ChangeBatcher {
    fn new(give: mpsc::Sender<Vec<RowOp>>) -> Self {
        Self {
            give,
            portion: Vec::new(),
            origin: None,
            behind: start(),
            count: 0,
        }
    }

    fn take(&mut self, event: LogEvent) {
        match event {
            LogEvent::Begin { id } => {
                self.origin = Some(Arc::new(TransactionOrigin {
                    number: self.count,
                    id,
                    source_time_us: Some(0),
                    behind: self.behind.clone(),
                    event: None,
                    end: None,
                }));
            }
            LogEvent::Row(change) => {
                self.count += 1;
                self.portion.push(RowOp {
                    table: change.table,
                    mode: ApplyMode::Strict,
                    before: change.before,
                    after: change.after,
                    origin: self.origin.clone(),
                    cascades: false,
                });
                if self.portion.len() >= BATCH_CHANGES {
                    self.hand_on();
                }
            }
            LogEvent::Commit { position, .. } => self.behind = position,
            _ => {}
        }
    }

    /// Ignores a closed channel: the receiver has failed and reports that itself.
    fn hand_on(&mut self) {
        let _ = self.give.blocking_send(std::mem::take(&mut self.portion));
    }
}
