//! Replays what OceanBase CE answered. The log of 4.2.1 has three streams, a commit over two, and entries before the start. That
//! of 4.4.2 has the row format of 4.5 and later.
//!
//! The answers fit one sequence of requests. If that changes, `tests/servers/ce.rs` records them again.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use oms_redo::{ReaderConfig, RedoError, RedoReader, Replica, StoredType, StreamId, TabletId, Topology};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use crate::logged_versions::{Version, read_versions};
use crate::workload::{Tablets, expected, read};

const FRAMES: &[u8] = include_bytes!("../fixtures/ce.frames");
const NEW_FORMAT_FRAMES: &[u8] = include_bytes!("../fixtures/ce442.frames");
const EARLY_ROWS: i64 = 8;

/// A server that sends recorded frames to the first connection, and refuses all others.
struct Replay {
    streams: Vec<StreamId>,
    port: u16,
}

#[async_trait]
impl Topology for Replay {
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

impl Replay {
    async fn start(frames: Vec<u8>, streams: &[u64]) -> Arc<Self> {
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

        Arc::new(Self {
            streams: streams.iter().copied().map(StreamId).collect(),
            port,
        })
    }
}

/// The workload at 4.2.1.
struct Recording {
    after_scn: u64,
    until_scn: u64,
    tablets: Tablets,
    server: Arc<Replay>,
}

impl Recording {
    async fn serve(frames: Vec<u8>) -> Self {
        let numbers: Vec<u64> = include_str!("../fixtures/ce.txt")
            .lines()
            .map(|line| line.parse().unwrap())
            .collect();
        Self {
            after_scn: numbers[0],
            until_scn: numbers[1],
            tablets: [numbers[2], numbers[3], numbers[4]].map(TabletId),
            server: Replay::start(frames, &numbers[5..]).await,
        }
    }

    async fn open(&self, timeout: Duration) -> Result<RedoReader, RedoError> {
        let config = ReaderConfig {
            timeout,
            ..ReaderConfig::default()
        };
        RedoReader::open(config, self.server.clone(), self.after_scn).await
    }

    /// Every row and gap, as text.
    async fn read_all(&self, timeout: Duration) -> Result<Vec<String>, RedoError> {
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

#[tokio::test]
async fn the_new_row_format_has_the_versions_that_their_writer_selected() {
    let lines: Vec<Version> = include_str!("../fixtures/ce442.txt")
        .lines()
        .map(|line| line.split_terminator('\t').map(str::to_owned).collect())
        .collect();
    let numbers = |line: usize| Vec::<u64>::from_iter(lines[line].iter().map(|field| field.parse().unwrap()));
    let [after_scn, until_scn, tablet] = numbers(0).try_into().unwrap();
    let types = Vec::from_iter(lines[2].iter().map(|number| StoredType {
        number: number.parse().unwrap(),
        scale: 0,
    }));

    let server = Replay::start(NEW_FORMAT_FRAMES.to_vec(), &numbers(1)).await;
    let config = ReaderConfig {
        keeps_images: true,
        ..ReaderConfig::default()
    };
    let mut reader = RedoReader::open(config, server, after_scn).await.unwrap();
    let logged = read_versions(&mut reader, until_scn, TabletId(tablet), &types).await;

    assert_eq!(logged.len(), 9);
    assert_eq!(logged, Vec::from_iter(lines[3..].array_windows::<2>().cloned()));
}

#[test]
fn the_fuzz_target_reaches_the_rows_of_its_seeds() {
    assert!(oms_redo::decode_any(FRAMES) > 20);
    assert!(oms_redo::decode_any(NEW_FORMAT_FRAMES) >= 9);
}
