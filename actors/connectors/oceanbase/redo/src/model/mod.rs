//! The reader against a model of a tenant, whose history is known.

mod history;
mod log;
mod servers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{ColumnValue, ReaderConfig, RedoError, RedoReader, StreamId};
use history::{Committed, History};
use servers::Servers;

async fn open(servers: &Arc<Servers>, after_scn: u64) -> Result<RedoReader, RedoError> {
    let connector = Arc::new(servers.clone());
    RedoReader::open_with(ReaderConfig::default(), servers.clone(), connector, after_scn).await
}

/// The transactions up to an SCN, which must come in commit order and without gaps.
async fn read(reader: &mut RedoReader, until_scn: u64) -> Result<Vec<Committed>, RedoError> {
    let mut found: Vec<Committed> = Vec::new();
    while let Some(transaction) = reader.next(until_scn).await? {
        assert_eq!(transaction.gaps, []);
        assert!(found.last().is_none_or(|last| last.scn <= transaction.commit_scn));

        let mut committed = Committed {
            scn: transaction.commit_scn,
            id: transaction.id,
            rows: Vec::new(),
        };
        for change in transaction.changes(|_| Some(0))?.unwrap() {
            let [ColumnValue::Bytes(key)] = &change?.row.key[..] else {
                panic!("a key is one string")
            };
            committed
                .rows
                .push(u64::from_be_bytes(*key.first_chunk().unwrap()));
        }
        found.push(committed);
    }

    found.sort();
    Ok(found)
}

#[tokio::test(start_paused = true)]
async fn streams_that_arrive_unevenly_are_merged_in_commit_order() {
    let seeds = std::env::var("MODEL_SEEDS").map_or(150, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let mut random = StdRng::seed_from_u64(seed);
        let history = History::random(&mut random, 400);
        let expected = history.committed.clone();
        let end_scn = history.end_scn;
        let mut from = random.random_range(1..end_scn);
        let servers = Servers::unreliable(history, seed);

        let mut reader = open(&servers, from).await.unwrap();
        while from < end_scn {
            let to = end_scn.min(from + random.random_range(1..60));
            let between = expected
                .iter()
                .filter(|committed| (from + 1..=to).contains(&committed.scn));

            let found = read(&mut reader, to)
                .await
                .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            assert_eq!(
                found,
                between.cloned().collect::<Vec<_>>(),
                "seed {seed}, after {from}"
            );
            assert_eq!(reader.progress(), to);

            from = to;
            if random.random_ratio(1, 3) {
                reader = open(&servers, from).await.unwrap();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_commit_keeps_the_rows_of_its_own_entry() {
    let history = History::moved_in_one_entry();
    let expected = history.committed.clone();
    let end_scn = history.end_scn;
    let mut reader = open(&Servers::reliable(history), 0).await.unwrap();

    assert_eq!(read(&mut reader, end_scn).await.unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_fetched_one_answer_ahead_and_nothing_twice() {
    let history = History::serial(8);
    let expected = history.committed.clone();
    let end_scn = history.end_scn;
    let servers = Servers::with_answers_of(history, 300_000);
    let mut reader = open(&servers, 0).await.unwrap();
    let answers = || {
        let served = servers.served.lock();
        served
            .iter()
            .filter(|(stream, _)| *stream == StreamId(1001))
            .count()
    };

    // Each answer ends with a large entry, so the third commit is in the fourth.
    let mut found = read(&mut reader, expected[2].scn).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(answers(), 5);

    found.extend(read(&mut reader, end_scn).await.unwrap());
    assert_eq!(found, expected);
    let served = servers.served.lock();
    assert_eq!(BTreeSet::from_iter(served.iter()).len(), served.len());
}

#[tokio::test(start_paused = true)]
async fn a_deleted_log_is_never_taken_for_an_idle_one() {
    let history = History::random(&mut StdRng::seed_from_u64(1), 400);
    let end_scn = history.end_scn;
    let servers = Servers::unreliable(history, 1);
    let mut reader = open(&servers, 0).await.unwrap();

    servers.delete_log(StreamId(1001));

    let error = read(&mut reader, end_scn).await.unwrap_err();
    assert!(matches!(error, RedoError::LogGone { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_scn_beyond_the_logs_end_is_never_passed() {
    let history = History::random(&mut StdRng::seed_from_u64(2), 50);
    let beyond = history.end_scn + 1_000;
    let mut reader = open(&Servers::unreliable(history, 2), 0).await.unwrap();

    let error = read(&mut reader, beyond).await.unwrap_err();

    assert!(matches!(error, RedoError::Stalled { .. }), "{error}");
    assert!(reader.progress() < beyond);
}

#[tokio::test]
async fn open_transactions_with_400_mb_of_keys_take_under_200_mib_long() {
    let history = History::wide(40, 50, 50, 4_000);
    let expected = history.committed.clone();
    let end_scn = history.end_scn;
    let mut reader = open(&Servers::reliable(history), 0).await.unwrap();

    assert!(read(&mut reader, end_scn).await.unwrap() == expected);

    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap();
    let peak_kib: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    println!("peak memory: {} MiB", peak_kib >> 10);
    assert!(peak_kib < 200 << 10, "{peak_kib} KiB");
}
