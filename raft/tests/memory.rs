//! Tests that Raft's memory usage stays bounded, however many commands are committed.
#![allow(clippy::print_stdout)]

use crate::testbed;

use std::alloc::System;
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use cap::Cap;
use oms_kv::{FileSync, SledEngine, SledOptions};
use oms_raft::{NodeInfo, RaftConfig, RaftHandle, TcpConnect};
use testbed::Slots;

/// Counts the bytes in use. Resident memory also holds freed blocks, which vary by more than the growth that is tested.
#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

/// Reports files as synced without syncing them. Nothing here is about what survives, and each real sync takes a
/// millisecond.
struct NoopFileSync;

impl FileSync for NoopFileSync {
    fn sync_file(&self, _: &File, _: &Path) -> std::io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> std::io::Result<()> {
        Ok(())
    }
}

/// `VmRSS` or `VmHWM` of this process, in KiB.
fn held(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with(field)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Six snapshots, each with the purge of 5,000 entries that belongs to it, as in days of a cluster with a few projects.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs only as the child process of the test below"]
async fn measured_process() {
    const SNAPSHOTS: usize = 6;
    const WRITERS: usize = 250;
    let folder = tempfile::tempdir().unwrap();
    let options = SledOptions {
        sync: Arc::new(NoopFileSync),
        ..SledOptions::default()
    };
    let engine = Arc::new(SledEngine::open_with(folder.path(), &options).unwrap());
    let config = RaftConfig::new("memory", 1, NodeInfo::default());
    let every = config.snapshot_every as usize;
    let kept = config.keep_in_log;
    let raft = RaftHandle::open(config, engine, Slots::default(), Arc::new(TcpConnect))
        .await
        .unwrap();
    raft.initialize_single().await.unwrap();
    let begun = held("VmRSS");
    let mut after = Vec::new();
    for round in 0..SNAPSHOTS {
        let mut writers = tokio::task::JoinSet::new();
        for writer in 0..WRITERS {
            let raft = raft.clone();
            writers.spawn(async move {
                for n in 0..every / WRITERS {
                    let mut command = vec![(writer % 64) as u8];
                    command.resize(1 + 200 + (n * 37 + round) % 600, round as u8);
                    raft.propose(command).await.unwrap();
                }
            });
        }
        while let Some(written) = writers.join_next().await {
            written.unwrap();
        }
        // A purge frees 3 MiB, so every sample is taken after one.
        let limit = raft.metrics().last_log + 2 * every as u64;
        loop {
            let metrics = raft.metrics();
            if metrics.last_log <= metrics.purged + 2 * kept {
                break;
            }
            assert!(metrics.last_log < limit, "the log is not purged: {metrics:?}");
            raft.propose(vec![0, 0]).await.unwrap();
        }
        after.push(ALLOCATOR.allocated() >> 10);
    }
    let metrics = raft.metrics();
    assert!(
        metrics.purged as usize > (SNAPSHOTS - 2) * every - 1_000,
        "{metrics:?}"
    );
    println!(
        "KiB in use after each purge {after:?}; resident at first {begun}, at most {}",
        held("VmHWM")
    );
    let early = *after[..SNAPSHOTS / 2].iter().max().unwrap();
    let mut late = after[SNAPSHOTS / 2..].to_vec();
    late.sort_unstable();
    // The median, because what others do on the machine moves single values; what is kept raises all of them.
    let late = late[late.len() / 2];
    assert!(late <= early + (2 << 10), "it still grows: {after:?}");
    let most = held("VmHWM") - begun;
    assert!(most <= 24 << 10, "{most} KiB more than at first: {after:?}");
}

/// In a process of its own, because other tests' memory would count.
#[test]
fn memory_levels_off_long() {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "memory::measured_process", "--ignored"])
        // glibc keeps freed memory in up to eight arenas for each core. The node has another allocator.
        .env("MALLOC_ARENA_MAX", "1")
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && report.contains(" 1 passed"),
        "{report}"
    );
}
