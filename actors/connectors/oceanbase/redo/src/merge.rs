//! Orders the committed parts of all streams by commit SCN, and joins those of one transaction. It does no I/O.
//!
//! A stream's progress promises that no part with a commit SCN up to it is still to come, unless that part was prepared before the
//! reader's start. Such a transaction commits after the start only by a later prepare in another stream, whose commit lists all
//! participants. So the first waiting transaction is next once every stream has passed its SCN and every participant's part has come.

use std::collections::BTreeMap;

use crate::StreamId;
use crate::decode::{Malformed, ensure};

/// The progress of a dropped stream after its last entry.
pub(crate) const ENDED: u64 = u64::MAX;

/// The outcome of a transaction, as one stream has it.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) scn: u64,
    pub(crate) transaction: u64,
    /// Empty for a transaction without a prepare.
    pub(crate) participants: Vec<StreamId>,
}

/// The parts of one transaction.
#[derive(Debug)]
pub(crate) struct Joined<P> {
    pub(crate) parts: Vec<(StreamId, P)>,
    /// The participants whose parts have not come.
    pub(crate) absent: Vec<StreamId>,
}

/// What the reader does next.
#[derive(Debug)]
pub(crate) enum Step<P> {
    Emit {
        scn: u64,
        transaction: u64,
        joined: Joined<P>,
    },
    /// Everything up to the requested SCN has been emitted.
    Done,
    /// Each of these streams must be read on, for it is before `target_scn` or owes a part.
    Read { streams: Vec<StreamId>, target_scn: u64 },
}

#[derive(Debug)]
pub(crate) struct Merge<P> {
    progress: BTreeMap<StreamId, u64>,
    /// By commit SCN and transaction.
    waiting: BTreeMap<(u64, u64), Joined<P>>,
    waiting_parts: usize,
    emitted_scn: u64,
}

impl<P> Merge<P> {
    pub(crate) fn new(after_scn: u64) -> Self {
        Self {
            progress: BTreeMap::new(),
            waiting: BTreeMap::new(),
            waiting_parts: 0,
            emitted_scn: after_scn,
        }
    }

    /// The SCN up to which every transaction has been emitted.
    pub(crate) fn emitted_scn(&self) -> u64 {
        self.emitted_scn
    }

    pub(crate) fn waiting_parts(&self) -> usize {
        self.waiting_parts
    }

    pub(crate) fn knows(&self, stream: StreamId) -> bool {
        self.progress.contains_key(&stream)
    }

    /// Notes a stream's progress. From the first call on, nothing is emitted ahead of that stream.
    pub(crate) fn set_progress(&mut self, stream: StreamId, scn: u64) {
        self.progress.insert(stream, scn);
    }

    pub(crate) fn add(&mut self, stream: StreamId, commit: Commit, part: P) -> Result<(), Malformed> {
        ensure(
            commit.scn > self.emitted_scn,
            "a transaction commits at an SCN that all streams had passed",
        )?;

        let joined = self
            .waiting
            .entry((commit.scn, commit.transaction))
            .or_insert_with(|| Joined {
                parts: Vec::with_capacity(1),
                absent: Vec::new(),
            });
        joined.parts.push((stream, part));
        self.waiting_parts += 1;

        joined.absent.extend(commit.participants);
        joined.absent.sort_unstable();
        joined.absent.dedup();
        joined
            .absent
            .retain(|participant| joined.parts.iter().all(|(stream, _)| stream != participant));
        Ok(())
    }

    pub(crate) fn step(&mut self, until_scn: u64) -> Step<P> {
        let first = self
            .waiting
            .first_entry()
            .filter(|first| first.key().0 <= until_scn);
        let target_scn = first.as_ref().map_or(until_scn, |first| first.key().0);
        let absent = first.as_ref().map_or(&[][..], |first| &first.get().absent);

        let holds_back = |stream: &StreamId, progress: u64| {
            progress.max(self.emitted_scn) < target_scn || (progress != ENDED && absent.contains(stream))
        };
        let streams: Vec<_> = self
            .progress
            .iter()
            .filter(|(stream, progress)| holds_back(stream, **progress))
            .map(|(stream, _)| *stream)
            .collect();
        if !streams.is_empty() {
            return Step::Read { streams, target_scn };
        }

        let Some(first) = first else {
            self.emitted_scn = self.emitted_scn.max(until_scn);
            return Step::Done;
        };
        let ((scn, transaction), joined) = first.remove_entry();
        self.waiting_parts -= joined.parts.len();
        // Another transaction may have the same SCN.
        self.emitted_scn = scn - 1;
        Step::Emit {
            scn,
            transaction,
            joined,
        }
    }
}
