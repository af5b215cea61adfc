//! Replays what OceanBase CE 4.2.1 answered for the workload: three streams, a commit over two, and entries before the start.
//!
//! The answers fit one sequence of requests. If that changes, `tests/servers/ce.rs` records them again.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use oms_redo::{ReaderConfig, RedoError, RedoReader, Replica, StreamId, TabletId, Topology};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use crate::workload::{Tablets, expected, read};

const FRAMES: &[u8] = include_bytes!("../fixtures/ce.frames");
const EARLY_ROWS: i64 = 8;

struct Recording {
    after_scn: u64,
    until_scn: u64,
    tablets: Tablets,
    streams: Vec<StreamId>,
    port: u16,
}

#[async_trait]
impl Topology for Recording {
    async fn streams_at(&self, _: u64) -> Result<Vec<StreamId>, RedoError> {
        Ok(self.streams.clone())
    }

    async fn replicas(&self, _: StreamId) -> Result<Vec<Replica>, RedoError> {
        Ok(vec![Replica {
            host: "127.0.0.1".to_owned(),
            port: self.port,
            ..Replica::default()
        }])
    }
}

impl Recording {
    /// Sends the frames to the first connection, and refuses all others.
    async fn serve(frames: Vec<u8>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (mut requests, mut answers) = listener.accept().await.unwrap().0.into_split();
            drop(listener);
            let mut ignored = tokio::io::sink();
            let _ = tokio::join!(
                answers.write_all(&frames),
                tokio::io::copy(&mut requests, &mut ignored)
            );
        });

        let numbers: Vec<u64> = include_str!("../fixtures/ce.txt")
            .lines()
            .map(|line| line.parse().unwrap())
            .collect();
        Arc::new(Self {
            after_scn: numbers[0],
            until_scn: numbers[1],
            tablets: [numbers[2], numbers[3], numbers[4]].map(TabletId),
            streams: numbers[5..].iter().copied().map(StreamId).collect(),
            port,
        })
    }

    async fn open(self: &Arc<Self>, timeout: Duration) -> Result<RedoReader, RedoError> {
        let config = ReaderConfig {
            timeout,
            ..ReaderConfig::default()
        };
        RedoReader::open(config, self.clone(), self.after_scn).await
    }

    /// Every row and gap, as text.
    async fn read_all(self: &Arc<Self>, timeout: Duration) -> Result<Vec<String>, RedoError> {
        let mut reader = self.open(timeout).await?;
        let mut found = Vec::new();
        while let Some(transaction) = reader.next(self.until_scn).await? {
            found.push(format!("{} {:?}", transaction.commit_scn, transaction.gaps));
            found.extend(transaction.rows().map(|row| format!("{row:?}")));
        }
        Ok(found)
    }
}

#[tokio::test]
async fn the_log_of_ce_names_the_written_keys() {
    let recording = Recording::serve(FRAMES.to_vec()).await;
    let mut reader = recording.open(Duration::from_secs(15)).await.unwrap();

    let changes = read(&mut reader, recording.until_scn, &recording.tablets).await;

    assert_eq!(changes, expected(recording.tablets, EARLY_ROWS));
}

#[tokio::test]
async fn a_damaged_answer_gives_an_error_or_the_same_keys() {
    let whole = Recording::serve(FRAMES.to_vec()).await;
    let expected = whole.read_all(Duration::from_secs(15)).await.unwrap();

    let mut random = StdRng::seed_from_u64(0);
    for _ in 0..100 {
        let mut frames = FRAMES.to_vec();
        let offset = random.random_range(0..frames.len());
        frames[offset] ^= 1 << random.random_range(0..8);
        oms_redo::decode_any(&frames);

        let damaged = Recording::serve(frames).await;
        if let Ok(found) = damaged.read_all(Duration::from_millis(300)).await {
            assert!(found == expected, "offset {offset}");
        }
    }
}

#[test]
fn the_fuzz_target_reaches_the_rows_of_its_seed() {
    assert!(oms_redo::decode_any(FRAMES) > 20);
}
