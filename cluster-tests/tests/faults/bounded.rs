//! Tests that a node's metadata stays bounded on disk and in memory under continuous writes.
#![allow(clippy::print_stdout, reason = "tests")]

use std::{fs, path::Path};

use oms_proto::v1::{LabelProjectRequest, StepKind, StepState};
use oms_testbed::{OmsNode, Scenario, ServerKind};

/// Snapshots of the metadata that are due at least while it runs, each with the removal of what lies before it.
const ROUNDS: usize = 9;
/// Caches are full after half of these rounds, on a slow machine too; a leak keeps growing.
const MAX_ROUNDS: usize = 24;
/// More than what rounds differ by, in KiB. A hundred bytes of each command that stay are found.
const SLACK: u64 = 2 << 10;
/// More than what caches take, in KiB.
const CACHE_ALLOWANCE_KIB: u64 = 24 << 10;
/// Commands after which a snapshot is taken.
const SNAPSHOT_INTERVAL: usize = 5_000;
/// Callers at the same time.
const CALLERS: usize = 50;

/// Bytes of all files below a directory.
fn size(folder: &Path) -> u64 {
    let mut bytes = 0;
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        // What is removed meanwhile takes no room.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += match metadata.is_dir() {
            true => size(&entry.path()),
            false => metadata.len(),
        };
    }
    bytes
}

/// Whether the second half of the rounds needed no more than the first one.
fn levels_off(values: &[u64]) -> bool {
    let (first, second) = values.split_at(values.len() / 2);
    second.iter().max() <= first.iter().max().map(|most| most + SLACK).as_ref()
}

/// As many decisions as in weeks, while a project follows its source: neither the directory of the node nor its memory grow with their number.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decisions_without_end_take_bounded_room_long() {
    let scenario = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut source = scenario.source.client().await.unwrap();
    source
        .run_all(&["CREATE DATABASE shop", "CREATE TABLE shop.t (id INT PRIMARY KEY)"])
        .await
        .unwrap();
    scenario.launch(scenario.spec(&["shop"])).await.unwrap();
    scenario
        .project
        .wait_step(&scenario.node, StepKind::FullVerifier, &[StepState::Finished])
        .await
        .unwrap();
    let (mut disk, mut memory) = (Vec::new(), Vec::new());
    loop {
        scenario.node.reset_peak_memory().unwrap();
        let mut callers = tokio::task::JoinSet::new();
        for _ in 0..CALLERS {
            let mut projects = scenario.node.projects().await.unwrap();
            callers.spawn(async move {
                for n in 0..SNAPSHOT_INTERVAL / CALLERS {
                    // One comes and the other goes: the record stays as large as it is.
                    let request = LabelProjectRequest {
                        project: "test".to_owned(),
                        add: vec![format!("of-{}", n % 2)],
                        remove: vec![format!("of-{}", (n + 1) % 2)],
                    };
                    projects.label_project(request).await.unwrap();
                }
            });
        }
        while let Some(done) = callers.join_next().await {
            done.unwrap();
        }
        disk.push(size(scenario.node.data()) >> 10);
        memory.push(scenario.node.peak_memory().unwrap() >> 10);
        for values in [&disk, &memory] {
            assert!(
                values.last() <= values.first().map(|first| first + CACHE_ALLOWANCE_KIB).as_ref(),
                "it takes too much: KiB on disk {disk:?}, of memory {memory:?}"
            );
        }
        if disk.len() >= ROUNDS && levels_off(&disk) && levels_off(&memory) {
            break;
        }
        assert!(
            disk.len() < MAX_ROUNDS,
            "it grows: KiB on disk {disk:?}, of memory {memory:?}"
        );
    }
    println!("KiB on disk {disk:?}; KiB of memory at most {memory:?}");
    // The project has gone on meanwhile.
    source.query_drop("INSERT INTO shop.t VALUES (1)").await.unwrap();
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(scenario.assert_equal("shop", &["t"]).await.unwrap(), 1);
}

/// The allocator reads its settings before anything else, so the daemon begins again with them, as the same process.
#[tokio::test(flavor = "multi_thread")]
async fn memory_of_large_values_is_not_kept_long() {
    let folder = tempfile::tempdir().unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    let pid = node.pid().unwrap();
    let settings = fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
    for setting in [
        "MIMALLOC_ARENA_MAX_OBJECT_SIZE=4M",
        "MIMALLOC_ALLOW_THP=0",
        "MIMALLOC_PURGE_DELAY=10",
        "MIMALLOC_GENERIC_COLLECT=1000",
        "MYSQL_ASYNC_BUFFER_POOL_CAP=16",
        "MYSQL_ASYNC_BUFFER_SIZE_CAP=1048576",
    ] {
        assert!(settings.contains(setting), "{setting}");
    }
}
