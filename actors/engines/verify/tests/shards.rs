//! Tests that a sharded verification finds the same differences as a local one, also when shards fail.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use oms_core::{
    ErrorCode, Failure, ShardAccess, ShardEvent, ShardSession, Shards, TableName, TableNameMapping,
    TablePair, codes, testing::MemoryRecords,
};
use oms_verify::{
    PairLoader, ReadFingerprint, Verifier, VerifyOutcome, VerifyShard, VerifyShards, testing::MemoryDatabases,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    engine::{assert_found, world_of},
    planted::{KINDS, Latin1, PlantedTable, RunSetup, TableKind, outcome, plant, rng, verification},
};

const SERVERS: &str = "servers";

struct ListedPairs(Vec<TablePair>);

#[async_trait]
impl PairLoader for ListedPairs {
    async fn load(&self, table: &TableNameMapping) -> Result<TablePair, Failure> {
        let found = self.0.iter().find(|pair| pair.source.name == table.source);
        Ok(found.unwrap().clone())
    }
}

fn fingerprint(text: &'static str) -> ReadFingerprint {
    Arc::new(move |_: &TableName| text.to_owned())
}

fn shard_on(world: &MemoryDatabases, pairs: Vec<TablePair>, servers: &'static str) -> VerifyShard {
    let (sides, loader) = (Arc::new(world.clone()), Arc::new(ListedPairs(pairs)));
    VerifyShard::new(sides, loader, Arc::new(Latin1), fingerprint(servers))
}

/// The nodes 2 and 3, which run the same shard in this process.
struct LocalShards {
    shard: Arc<VerifyShard>,
    is_cluster: bool,
    /// When the nodes join.
    joined_at: Instant,
    /// A session breaks in place of the shard's message with this number.
    breaks_at: usize,
    is_requested: AtomicBool,
    sessions: AtomicUsize,
}

impl LocalShards {
    fn new(shard: VerifyShard) -> Self {
        Self {
            shard: Arc::new(shard),
            is_cluster: true,
            joined_at: Instant::now(),
            breaks_at: usize::MAX,
            is_requested: AtomicBool::new(false),
            sessions: AtomicUsize::new(0),
        }
    }
}

impl std::fmt::Debug for LocalShards {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LocalShards")
    }
}

#[async_trait]
impl Shards for LocalShards {
    async fn request(&self) {
        self.is_requested.store(true, Ordering::Relaxed);
    }

    fn are_possible(&self) -> bool {
        self.is_cluster
    }

    fn nodes(&self) -> Vec<u64> {
        match Instant::now() >= self.joined_at {
            true => vec![2, 3],
            false => Vec::new(),
        }
    }

    async fn open(&self, _: u64) -> Result<ShardSession, Failure> {
        self.sessions.fetch_add(1, Ordering::Relaxed);
        let ((worker, near), (far, served)) = (ShardSession::pair(), ShardSession::pair());
        let (shard, mut left) = (self.shard.clone(), self.breaks_at);
        tokio::spawn(async move { shard.serve(served).await });
        let (to_worker, mut from_worker) = near.into_channels();
        let (to_shard, mut from_shard) = far.into_channels();
        tokio::spawn(async move {
            loop {
                let sent = tokio::select! {
                    message = from_worker.recv() => match message {
                        Some(message) => to_shard.send(message).await,
                        None => break,
                    },
                    message = from_shard.recv() => match message {
                        Some(message) if left > 0 => {
                            left -= 1;
                            to_worker.send(message).await
                        }
                        _ => break,
                    },
                };
                if sent.is_err() {
                    break;
                }
            }
        });
        Ok(worker)
    }
}

/// A run's observed use of its shards.
#[derive(Default)]
struct ShardUse {
    working: BTreeSet<u64>,
    failures: Vec<ErrorCode>,
    /// Rows that the coordinator's throttle has counted.
    read: u64,
}

/// Tables with differences, which are large by their estimates.
fn large(kinds: &[TableKind], seed: u64) -> Vec<PlantedTable> {
    let planted = kinds.iter().enumerate().map(|(number, kind)| {
        let mut planted = plant(*kind, number, &mut rng(seed), 200, 0.2);
        Arc::make_mut(&mut planted.pair.source).estimated_bytes = 1 << 30;
        planted
    });
    planted.collect()
}

/// Runs to the end, and asserts that exactly the planted differences and all rows were seen.
async fn verify_with(planted: &[PlantedTable], shards: Arc<LocalShards>, setup: &RunSetup) -> ShardUse {
    let (world, pairs) = world_of(planted);
    world.set_digests(false);
    let (records, seen) = (
        MemoryRecords::default(),
        Arc::new(Mutex::new(ShardUse::default())),
    );
    let mut plan = verification(&records, &world, pairs, setup);
    let observed = seen.clone();
    plan.shards = Some(VerifyShards {
        fingerprint: fingerprint(SERVERS),
        access: ShardAccess {
            shards,
            listener: Arc::new(move |event: ShardEvent<'_>| match event {
                ShardEvent::Working(node) => {
                    observed.lock().unwrap().working.insert(node);
                }
                ShardEvent::Failed(_, failure) => observed.lock().unwrap().failures.push(failure.code()),
            }),
        },
    });
    let (verifier, cancel) = (Verifier::new(plan), CancellationToken::new());
    let ended = Box::pin(verifier.run(&cancel)).await.unwrap();
    assert!(matches!(ended, VerifyOutcome::Completed(_)));
    let results = outcome(&records, setup.run).await;
    for (planted, result) in planted.iter().zip(&results) {
        assert_found(planted, result);
    }
    let mut used = std::mem::take(&mut *seen.lock().unwrap());
    used.read = verifier.progress().counters.read().rows;
    used
}

/// Every read waits, so that all workers get chunks.
fn throttled() -> RunSetup {
    let mut setup = RunSetup::new();
    setup.options.pacing.rows_per_second = Some(100);
    setup
}

fn faithful(planted: &[PlantedTable]) -> LocalShards {
    let (world, pairs) = world_of(planted);
    world.set_digests(false);
    LocalShards::new(shard_on(&world, pairs, SERVERS))
}

#[tokio::test(start_paused = true)]
async fn shards_find_the_planted_differences_under_one_throttle() {
    for seed in 0..4 {
        let planted = large(&KINDS, seed);
        let (world, pairs) = world_of(&planted);
        world.set_digests(seed < 2);
        let shards = Arc::new(LocalShards::new(shard_on(&world, pairs, SERVERS)));
        let begun = Instant::now();
        let used = verify_with(&planted, shards.clone(), &throttled()).await;
        assert!(shards.is_requested.load(Ordering::Relaxed));
        assert_eq!(used.working, BTreeSet::from([2, 3]));
        assert!(used.failures.is_empty());
        assert!(world.accesses() > 0);
        assert!(begun.elapsed() >= Duration::from_millis(used.read * 9));
    }
}

#[tokio::test(start_paused = true)]
async fn the_coordinator_counts_the_reads_of_shards() {
    // Without checksums, the number of reads does not depend on where chunks end.
    let planted = large(&[TableKind::Integer], 1);
    let alone = LocalShards {
        is_cluster: false,
        ..faithful(&planted)
    };
    let (alone, shared) = (Arc::new(alone), Arc::new(faithful(&planted)));
    let by_one = verify_with(&planted, alone.clone(), &throttled()).await;
    assert_eq!(alone.sessions.load(Ordering::Relaxed), 0);
    let by_three = verify_with(&planted, shared, &throttled()).await;
    assert!(!by_three.working.is_empty());
    assert_eq!(by_three.read, by_one.read);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_join_a_run_take_chunks() {
    let planted = large(&KINDS, 2);
    let shards = LocalShards {
        joined_at: Instant::now() + Duration::from_secs(2),
        ..faithful(&planted)
    };
    let used = verify_with(&planted, Arc::new(shards), &throttled()).await;
    assert_eq!(used.working, BTreeSet::from([2, 3]));
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_a_shard_does_not_finish_is_compared_again() {
    let planted = large(&[TableKind::Integer, TableKind::FoldedText], 3);
    for at in 0..8 {
        let broken = LocalShards {
            breaks_at: at,
            ..faithful(&planted)
        };
        let (world, pairs) = world_of(&planted);
        world.fail_after(Some(at as u64));
        let failing = LocalShards::new(shard_on(&world, pairs, SERVERS));
        for shards in [broken, failing] {
            let used = verify_with(&planted, Arc::new(shards), &throttled()).await;
            assert!(used.failures.contains(&codes::cluster::SHARD_UNAVAILABLE), "{at}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_with_other_servers_or_definitions_compares_nothing() {
    let planted = large(&[TableKind::Integer], 4);
    let (world, pairs) = world_of(&planted);
    let mut altered = pairs.clone();
    let source = Arc::make_mut(&mut altered[0].source);
    source.columns.last_mut().unwrap().name.push('2');
    for shard in [
        shard_on(&world, pairs, "a former primary"),
        shard_on(&world, altered, SERVERS),
    ] {
        let used = verify_with(&planted, Arc::new(LocalShards::new(shard)), &throttled()).await;
        assert!(used.working.is_empty());
        assert_eq!(
            used.failures,
            [codes::verify::SHARD_DIFFERS; 2],
            "once for each node"
        );
    }
    assert_eq!(world.accesses(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_small_run_asks_for_no_shards() {
    let planted = [plant(TableKind::Integer, 0, &mut rng(5), 200, 0.2)];
    let shards = Arc::new(faithful(&planted));
    verify_with(&planted, shards.clone(), &throttled()).await;
    assert!(!shards.is_requested.load(Ordering::Relaxed));
    assert_eq!(shards.sessions.load(Ordering::Relaxed), 0);
}
