//! Tests that the sorter releases transactions in commit order, also after a restart.

use std::collections::BTreeSet;

use oms_core::Position;
use proptest::prelude::*;

use super::*;
use crate::capture::entry::FieldReader;

#[derive(Clone, Debug)]
enum Message {
    Entry(u64, Vec<u8>),
    Mark(u64),
}

/// A transaction or a group of statements: its position and its entries.
type ReleasedTransaction = (TsoPosition, Vec<Vec<u8>>);

const START: u64 = 10;
const END: u64 = 60;

fn sorter(from: &TsoPosition, budget: usize) -> EventSorter {
    let spool = SortedSpool::new(budget, std::env::temp_dir());
    EventSorter::new(from.clone(), "t", &from.offsets, spool)
}

fn at(tso: u64, offsets: &[i64]) -> TsoPosition {
    TsoPosition {
        tso,
        offsets: offsets.to_vec(),
        ..TsoPosition::default()
    }
}

fn take(sorter: &mut EventSorter, partition: usize, offset: i64, message: &Message) {
    sorter.read(partition, offset).unwrap();
    match message {
        Message::Mark(tso) => sorter.resolve(partition, *tso),
        Message::Entry(tso, entry) => {
            if sorter.is_after_position(*tso, EntryKind::from_entry(entry) == Some(EntryKind::Ddl)) {
                sorter.hold(partition, *tso, entry.clone()).unwrap();
            }
        }
    }
}

fn release(sorter: &mut EventSorter) -> Result<Vec<CapturedRecord>, Failure> {
    let mut records = Vec::new();
    sorter.release(&mut |record| {
        records.push(record);
        Ok(())
    })?;
    Ok(records)
}

/// Reads the topic after a position, taking turns between partitions as `turns` says. Heartbeats have no entries.
fn capture(
    topic: &[Vec<Message>],
    from: &TsoPosition,
    turns: &[usize],
    budget: usize,
) -> Vec<ReleasedTransaction> {
    let (mut sorter, mut next) = (sorter(from, budget), from.offsets.clone());
    let (mut released, mut entries) = (Vec::new(), Vec::new());
    let rest = (0..topic.len()).flat_map(|partition| vec![partition; topic[partition].len()]);
    for partition in turns.iter().map(|turn| turn % topic.len()).chain(rest) {
        // TiCDC never stops sending marks.
        let message = topic[partition]
            .get(next[partition] as usize)
            .unwrap_or(&Message::Mark(END + 1));
        take(&mut sorter, partition, next[partition], message);
        next[partition] += 1;
        for record in release(&mut sorter).unwrap() {
            let mut fields = FieldReader(&record.payload);
            while !fields.is_empty() {
                entries.push(fields.bytes().unwrap().to_vec());
            }
            if let Some(Position::Tso(position)) = record.position {
                released.push((*position, std::mem::take(&mut entries)));
            }
        }
    }
    released
}

fn changes(released: &[ReleasedTransaction]) -> Vec<ReleasedTransaction> {
    released
        .iter()
        .filter(|(_, entries)| !entries.is_empty())
        .cloned()
        .collect()
}

/// Events as (time, kind, partition, how early it is sent, how often it is replayed later).
fn topic(events: &[(u64, u8, usize, u64, u64)], partitions: usize, skipped_marks: u64) -> Vec<Vec<Message>> {
    let mut topic = vec![vec![Message::Mark(1)]; partitions];
    for now in 0..=END {
        for (number, (tso, kind, partition, early, again)) in events.iter().enumerate() {
            let entry = Message::Entry(*tso, vec![*kind, number as u8]);
            // At the latest right after the mark of its own time.
            if now == tso.saturating_sub(*early) {
                topic[partition % partitions].push(entry.clone());
            }
            if *again > 0 && now == tso.saturating_sub(*early) + again {
                topic[(partition + 1) % partitions].extend([entry, Message::Mark(now / 2)]);
            }
        }
        for (partition, messages) in topic.iter_mut().enumerate() {
            if now == END || skipped_marks >> ((now + 17 * partition as u64) % 64) & 1 == 0 {
                messages.push(Message::Mark(now + 1));
            }
        }
    }
    topic
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn every_change_comes_once_in_commit_order_from_every_position(
        events in prop::collection::vec((2..END, 0u8..7, 0usize..4, 0u64..20, 0u64..30), 0..50),
        partitions in 1usize..4,
        skipped_marks: u64,
        turns in prop::collection::vec(0usize..12, 0..300),
        budget in prop::sample::select(vec![200, 1 << 20]),
    ) {
        let topic = topic(&events, partitions, skipped_marks);
        let released = capture(&topic, &at(START, &vec![0; partitions]), &turns, budget);
        let sorted: BTreeSet<_> = events.iter().zip(0u8..).map(|(e, n)| (e.0, vec![e.1, n])).collect();
        let wanted: Vec<_> = sorted.into_iter().filter(|(tso, _)| *tso > START).collect();
        let flat = released.iter().flat_map(|(at, entries)| entries.iter().map(|e| (at.tso, e.clone())));
        prop_assert_eq!(flat.collect::<Vec<_>>(), wanted);
        let whole = changes(&released);
        prop_assert!(whole.is_sorted_by(|a, b| a.0 < b.0));
        prop_assert_eq!(released.last().unwrap().0.tso, END);
        // A restart gives the same transactions, whatever it reads first.
        for (number, (position, _)) in released.iter().enumerate() {
            let again = capture(&topic, position, &[], 1 << 20);
            prop_assert_eq!(changes(&again), changes(&released[number + 1..]));
        }
    }
}

#[test]
fn nothing_is_released_before_every_partition_has_passed_it() {
    let mut sorter = sorter(&at(START, &[5, 7]), 1 << 20);
    take(&mut sorter, 0, 5, &Message::Entry(20, vec![5]));
    take(&mut sorter, 0, 6, &Message::Mark(u64::MAX));
    assert!(!sorter.can_release() && sorter.is_lowest(1) && !sorter.is_lowest(0));
    take(&mut sorter, 1, 7, &Message::Mark(20));
    let [heartbeat] = &release(&mut sorter).unwrap()[..] else {
        panic!()
    };
    assert_eq!(heartbeat.flags, RecordFlags::HEARTBEAT);
    assert_eq!(
        (sorter.position().tso, &sorter.position().offsets[..]),
        (19, &[5, 8][..])
    );
    take(&mut sorter, 1, 8, &Message::Mark(21));
    assert_eq!(release(&mut sorter).unwrap().len(), 2);
    assert_eq!(sorter.position().offsets, [7, 9]);
}

#[test]
fn a_large_transaction_comes_in_records_of_bounded_size() {
    let mut sorter = sorter(&at(START, &[1, 1]), 64 << 10);
    take(&mut sorter, 1, 1, &Message::Mark(20_000 << 18));
    assert!(!sorter.is_far_ahead(1));
    for number in 0..2_000u32 {
        let entry = [&[5][..], &number.to_be_bytes(), &[0; 995]].concat();
        take(&mut sorter, 0, i64::from(number) + 1, &Message::Entry(20, entry));
    }
    assert!(sorter.is_far_ahead(1) && !sorter.is_far_ahead(0));
    take(&mut sorter, 0, 2_001, &Message::Mark(21));
    let records = release(&mut sorter).unwrap();
    let flags: Vec<u8> = records.iter().map(|record| record.flags.0).collect();
    assert_eq!(flags, [1, 0, 0, 0, 0, 0, 0, 2, 8]);
    assert_eq!(
        records.iter().map(|r| r.payload.len()).sum::<usize>(),
        2_000 * 1_004
    );
}

#[test]
fn a_late_changefeed_and_a_gap_in_the_offsets_stop() {
    let mut late = sorter(&at(START, &[0]), 0);
    take(&mut late, 0, 0, &Message::Mark(START + 5));
    assert_eq!(
        release(&mut late).unwrap_err().code(),
        codes::tidb::CHANGEFEED_LATE
    );
    assert_eq!(late.read(0, 2).unwrap_err().code(), codes::src::LOG_PURGED);
}
