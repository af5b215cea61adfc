//! Generates the logs of a tenant, and the transactions that a reader must emit for them.

use std::collections::BTreeMap;

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::log::{self, Log};
use crate::StreamId;
use crate::decode::wire::Encoder;

const USER_TABLET: u64 = 200_001;
const STREAM_TABLE: u64 = 352;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Committed {
    pub(super) scn: u64,
    pub(super) id: u64,
    /// The sequence numbers of its rows.
    pub(super) rows: Vec<u64>,
}

#[derive(Default)]
struct Transaction {
    id: u64,
    rows: Vec<u64>,
    /// The LSNs of its entries in each stream.
    entries: BTreeMap<StreamId, Vec<u64>>,
    /// How often it has moved to each stream with a tablet. Each move skips an entry number.
    moves: BTreeMap<StreamId, usize>,
    prepare_scns: Vec<u64>,
    /// The participants that have logged the outcome.
    finished: usize,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) logs: BTreeMap<StreamId, Log>,
    /// The `NORMAL` streams from each SCN on.
    pub(super) streams: Vec<(u64, Vec<StreamId>)>,
    pub(super) committed: Vec<Committed>,
    /// An SCN that every stream has passed, after all commits.
    pub(super) end_scn: u64,
    /// Streams run ahead of the clock, so they share SCNs and disagree about the present one.
    clock: u64,
    last_number: u64,
}

impl History {
    fn new() -> Self {
        let streams = vec![StreamId::SYSTEM, StreamId(1001), StreamId(1002)];
        Self {
            logs: streams.iter().map(|stream| (*stream, Log::new())).collect(),
            streams: vec![(0, streams)],
            ..Self::default()
        }
    }

    /// Interleaved transactions over several streams, with savepoints, aborts, moves, and new and dropped streams.
    pub(super) fn random(random: &mut StdRng, steps: usize) -> Self {
        let mut history = Self::new();
        let mut open: Vec<Transaction> = Vec::new();

        for _ in 0..steps {
            history.clock += random.random_range(0..2);
            let stream = *history.normal().choose(random).unwrap();
            match random.random_range(0..100) {
                0..2 => history.change_streams(stream, &open),
                2..12 => _ = history.append(stream, 0, &log::keep_alive()),
                12..25 => open.push(history.begin(stream, USER_TABLET)),
                _ if open.is_empty() => {}
                _ => {
                    let mut transaction = open.swap_remove(random.random_range(0..open.len()));
                    if !history.step(&mut transaction, stream, random) {
                        open.push(transaction);
                    }
                }
            }
        }

        // Those that have not begun to commit stay open for ever, as after a kill.
        for mut transaction in open.into_iter().filter(|open| !open.prepare_scns.is_empty()) {
            while !history.commit_step(&mut transaction) {}
        }
        history.end()
    }

    /// Transactions that all write their large keys before the first commits.
    pub(super) fn wide(transactions: usize, entries: usize, rows_per_entry: usize, key_bytes: usize) -> Self {
        let mut history = Self::new();
        let stream = StreamId(1001);
        let mut open: Vec<_> = (0..transactions)
            .map(|_| history.begin(stream, USER_TABLET))
            .collect();

        for _ in 0..entries {
            for transaction in &mut open {
                history.write(transaction, stream, USER_TABLET, rows_per_entry, key_bytes);
            }
        }
        for transaction in &mut open {
            history.commit_step(transaction);
        }
        history.end()
    }

    /// Transactions that commit one after another, each with an entry of 400 kB.
    pub(super) fn serial(transactions: usize) -> Self {
        let mut history = Self::new();
        let stream = StreamId(1001);
        for _ in 0..transactions {
            let mut transaction = history.begin(stream, USER_TABLET);
            history.write(&mut transaction, stream, USER_TABLET, 100, 4_000);
            history.commit_step(&mut transaction);
        }
        history.end()
    }

    fn normal(&self) -> Vec<StreamId> {
        self.streams.last().unwrap().1.clone()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn latest_scn(&self) -> u64 {
        self.logs.values().map(Log::last_scn).max().unwrap()
    }

    /// Returns the entry's LSN and its SCN, which is greater than `after_scn`.
    fn append(&mut self, stream: StreamId, after_scn: u64, payload: &Encoder) -> (u64, u64) {
        let log = self.logs.get_mut(&stream).unwrap();
        let scn = self.clock.max(log.last_scn().max(after_scn) + 1);
        (log.append(scn, payload), scn)
    }

    fn append_record(
        &mut self,
        transaction: &mut Transaction,
        stream: StreamId,
        after_scn: u64,
        record: &Encoder,
    ) -> (u64, u64) {
        let entries = transaction.entries.entry(stream).or_default();
        let number = entries.len() + transaction.moves.get(&stream).unwrap_or(&0);
        let (lsn, scn) = self.append(stream, after_scn, &log::block(transaction.id, number, record));
        entries.push(lsn);
        (lsn, scn)
    }

    fn begin(&mut self, stream: StreamId, tablet: u64) -> Transaction {
        let mut transaction = Transaction {
            id: self.next_number(),
            ..Transaction::default()
        };
        self.write(&mut transaction, stream, tablet, 1, 8);
        transaction
    }

    fn write(
        &mut self,
        transaction: &mut Transaction,
        stream: StreamId,
        tablet: u64,
        rows: usize,
        key_bytes: usize,
    ) {
        let sequences: Vec<_> = (0..rows).map(|_| self.next_number()).collect();
        self.append_record(transaction, stream, 0, &log::redo(tablet, &sequences, key_bytes));
        transaction.rows.extend(sequences);
    }

    /// Returns whether the transaction has ended.
    fn step(&mut self, transaction: &mut Transaction, stream: StreamId, random: &mut StdRng) -> bool {
        let participants: Vec<_> = transaction.entries.keys().copied().collect();
        let choice = random.random_range(0..20);

        if choice == 0 && transaction.finished == 0 {
            for stream in participants {
                self.append_record(transaction, stream, 0, &log::abort());
            }
            return true;
        }
        if choice >= 17 && self.move_to(transaction, stream) {
            return false;
        }
        if choice < 7 || !transaction.prepare_scns.is_empty() {
            return self.commit_step(transaction);
        }

        if choice < 10 {
            let savepoint = *transaction.rows.choose(random).unwrap();
            let record = log::rollback_to(self.next_number(), savepoint);
            for stream in participants {
                self.append_record(transaction, stream, 0, &record);
            }
            transaction.rows.retain(|row| *row <= savepoint);
        } else {
            self.write(transaction, stream, USER_TABLET, random.random_range(1..4), 8);
        }
        false
    }

    /// Moves a tablet that the transaction has written to the stream. Returns false if it cannot in the transaction's state.
    fn move_to(&mut self, transaction: &mut Transaction, stream: StreamId) -> bool {
        let participants: Vec<_> = transaction.entries.keys().copied().collect();

        if transaction.prepare_scns.is_empty() {
            *transaction.moves.entry(stream).or_default() += 1;
            transaction.entries.entry(stream).or_default();
            return true;
        }

        // After its prepares the stream gets only a commit, however far it has been read by then.
        let gets_only_commit = transaction.finished > 0 && !participants.contains(&stream);
        if gets_only_commit {
            let scn = *transaction.prepare_scns.iter().max().unwrap();
            let record = log::moved_commit(scn, &participants);
            self.append(stream, scn, &log::block(transaction.id, 1, &record));
        }
        gets_only_commit
    }

    /// The rows, the commit info and the commit of a transaction that has moved to its stream, all in one entry.
    pub(super) fn moved_in_one_entry() -> Self {
        let mut history = Self::new();
        let stream = StreamId(1001);
        let transaction = Transaction {
            id: 1,
            rows: vec![2],
            ..Transaction::default()
        };

        let records = log::redo(USER_TABLET, &transaction.rows, 8)
            .bytes(&log::commit_info(&[]).0)
            .bytes(&log::moved_commit(5, &[stream]).0);
        history.append(stream, 4, &log::block(transaction.id, 1, &records));
        history.expect(&transaction, 5);
        history.end()
    }

    /// Logs one participant's prepare or commit. Returns whether all have committed.
    fn commit_step(&mut self, transaction: &mut Transaction) -> bool {
        let participants: Vec<_> = transaction.entries.keys().copied().collect();

        if let Some(&stream) = participants.get(transaction.prepare_scns.len()) {
            // A stream that has only received a tablet may lack a commit info.
            if transaction.entries[&stream].is_empty() && transaction.id.is_multiple_of(2) {
                let (_, scn) = self.append_record(transaction, stream, 0, &log::moved_prepare());
                transaction.prepare_scns.push(scn);
                return false;
            }

            let info = log::commit_info(&transaction.entries[&stream]);
            let (info_lsn, _) = self.append_record(transaction, stream, 0, &info);
            if participants.len() == 1 {
                let (_, scn) = self.append_record(transaction, stream, 0, &log::commit(info_lsn));
                self.expect(transaction, scn);
                return true;
            }

            let (_, scn) = self.append_record(transaction, stream, 0, &log::prepare(info_lsn));
            transaction.prepare_scns.push(scn);
            return false;
        }

        let scn = *transaction.prepare_scns.iter().max().unwrap();
        let stream = participants[transaction.finished];
        let record = log::prepared_commit(scn, *transaction.entries[&stream].last().unwrap(), &participants);
        self.append_record(transaction, stream, scn, &record);

        transaction.finished += 1;
        if transaction.finished == 1 {
            self.expect(transaction, scn);
        }
        transaction.finished == participants.len()
    }

    fn expect(&mut self, transaction: &Transaction, scn: u64) {
        self.committed.push(Committed {
            scn,
            id: transaction.id,
            rows: transaction.rows.clone(),
        });
    }

    /// Drops the stream if nothing uses it, and else creates one.
    fn change_streams(&mut self, stream: StreamId, open: &[Transaction]) {
        self.clock = self.latest_scn();
        let mut transaction = self.begin(StreamId::SYSTEM, STREAM_TABLE);
        self.commit_step(&mut transaction);
        let scn = self.latest_scn();
        self.clock = scn + 1;

        let mut normal = self.normal();
        if stream == StreamId::SYSTEM || open.iter().any(|open| open.entries.contains_key(&stream)) {
            let created = StreamId(1000 + self.logs.len() as u64);
            self.logs.insert(created, Log::new());
            normal.push(created);
        } else {
            self.append(stream, 0, &log::offline());
            normal.retain(|other| *other != stream);
        }
        self.streams.push((scn, normal));
    }

    fn end(mut self) -> Self {
        self.end_scn = self.latest_scn();
        for stream in self.normal() {
            self.append(stream, self.end_scn, &log::keep_alive());
        }
        self.committed.sort();
        self
    }
}
