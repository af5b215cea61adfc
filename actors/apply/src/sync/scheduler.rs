//! Which transaction goes to which lane, and when. Pure.

use std::collections::VecDeque;

use super::{CommitOrder, lane::Transaction, pace::BatchSize};
use crate::{ApplyError, ConflictGraph, Placement, TransactionKeys};

/// Takes transactions in log order and gives them to lanes, a batch to each.
///
/// Of two that conflict the later one is given out behind the earlier one on its lane, or when that is committed. One that has to
/// wait is overtaken by those that do not conflict with it, except in strict order. While any waits, some lane has work.
#[derive(Debug)]
pub(super) struct Scheduler {
    order: CommitOrder,
    lanes: Vec<Load>,
    /// The locks of what is on lanes.
    held: ConflictGraph,
    /// Those that were found to have to wait. All are earlier than those in `unseen`.
    deferred: Vec<Waiting>,
    /// The locks of `deferred`, as if on one lane.
    reserved: ConflictGraph,
    unseen: VecDeque<Waiting>,
    /// The lane that was given the last transaction, and that transaction.
    latest: (u32, u64),
    /// Of all that are not committed.
    rows: usize,
}

#[derive(Debug)]
struct Waiting {
    transaction: Transaction,
    keys: TransactionKeys,
}

/// What a lane was given and has not committed.
#[derive(Debug, Default)]
struct Load {
    /// It commits in this order.
    given: VecDeque<Given>,
    rows: usize,
    bytes: usize,
    /// It has had a whole batch, and gets nothing until all is committed.
    closed: bool,
    /// A commit of it may free one that is deferred.
    awaited: bool,
}

#[derive(Debug, Default)]
struct Given {
    number: u64,
    keys: TransactionKeys,
    rows: usize,
    bytes: usize,
}

impl Scheduler {
    pub(super) fn new(order: CommitOrder) -> Self {
        Self {
            order,
            lanes: Vec::new(),
            held: ConflictGraph::new(),
            deferred: Vec::new(),
            reserved: ConflictGraph::new(),
            unseen: VecDeque::new(),
            latest: (0, 0),
            rows: 0,
        }
    }

    pub(super) fn add_lane(&mut self) {
        self.lanes.push(Load::default());
    }

    /// Takes the next transaction of the log.
    pub(super) fn push(&mut self, transaction: Transaction, keys: TransactionKeys) {
        self.rows += transaction.ops.len();
        self.unseen.push_back(Waiting { transaction, keys });
    }

    /// The earliest transaction that can go to one of the first `active` lanes, and that lane, which must be given it.
    pub(super) fn next(&mut self, active: usize, size: BatchSize) -> Option<(u32, Transaction)> {
        let free = self.free_lane(active, size)?;
        loop {
            let waiting = self.unseen.pop_front()?;
            if let Some(lane) = self.lane_for(&waiting.keys, free, active) {
                return Some((lane, self.give(lane, waiting, size)));
            }
            if self.order == CommitOrder::Strict {
                self.unseen.push_front(waiting);
                return None;
            }
            self.reserved.enter(&waiting.keys, 0);
            self.deferred.push(waiting);
        }
    }

    /// `None`: it has to wait; for which lanes is noted.
    fn lane_for(&mut self, keys: &TransactionKeys, free: u32, active: usize) -> Option<u32> {
        if self.reserved.place(keys) != Placement::Anywhere {
            return None;
        }
        match self.held.place(keys) {
            Placement::Anywhere => return Some(free),
            Placement::Behind(lane) => {
                let load = self.lanes.get_mut(lane as usize)?;
                // A lane that is given up must come to its end.
                if !load.closed && (lane as usize) < active {
                    return Some(lane);
                }
                load.awaited = true;
            }
            Placement::Wait => {
                for load in &mut self.lanes {
                    load.awaited |= !load.given.is_empty();
                }
            }
        }
        None
    }

    /// The lane for a transaction that conflicts with none; `None` when all have their batch.
    ///
    /// An idle one; or the last one for a while, because neighbours on one lane share statements, and their numbers are
    /// one range of the checkpoint; or the one with the least work.
    fn free_lane(&self, active: usize, size: BatchSize) -> Option<u32> {
        let open = || (0u32..).zip(&self.lanes).take(active).filter(|(_, l)| !l.closed);
        let (number, least) = open().min_by_key(|(_, load)| load.rows)?;
        let near = open().find(|(lane, load)| {
            *lane == self.latest.0 && !least.given.is_empty() && load.rows < least.rows + size.rows / 4
        });
        Some(near.map_or(number, |(latest, _)| latest))
    }

    fn give(&mut self, lane: u32, waiting: Waiting, size: BatchSize) -> Transaction {
        let Waiting {
            mut transaction,
            keys,
        } = waiting;
        let (number, rows, bytes) = (transaction.number, transaction.ops.len(), transaction.bytes);
        transaction.previous = std::mem::replace(&mut self.latest, (lane, number)).1;
        self.held.enter(&keys, lane);
        if let Some(load) = self.lanes.get_mut(lane as usize) {
            load.given.push_back(Given {
                number,
                keys,
                rows,
                bytes,
            });
            load.rows += rows;
            load.bytes += bytes;
            load.closed = load.rows >= size.rows || load.bytes >= size.bytes;
            transaction.closes = load.closed;
        }
        transaction
    }

    /// Notes a transaction that lane 0 has been streamed, while nothing else is in flight.
    pub(super) fn streamed(&mut self, number: u64) {
        if let Some(load) = self.lanes.first_mut() {
            load.given.push_back(Given {
                number,
                ..Given::default()
            });
        }
    }

    /// Releases the locks of a transaction that a lane has committed.
    pub(super) fn committed(&mut self, lane: u32, number: u64) -> Result<(), ApplyError> {
        let unknown =
            || ApplyError::Protocol(format!("lane {lane} committed transaction {number} out of turn"));
        let load = self.lanes.get_mut(lane as usize).ok_or_else(unknown)?;
        let done = load.given.pop_front().filter(|done| done.number == number);
        let done = done.ok_or_else(unknown)?;
        load.rows -= done.rows;
        load.bytes -= done.bytes;
        load.closed &= !load.given.is_empty();
        self.rows -= done.rows;
        self.held.leave(&done.keys, lane);
        if load.awaited {
            self.reconsider();
        }
        Ok(())
    }

    fn reconsider(&mut self) {
        while let Some(waiting) = self.deferred.pop() {
            self.unseen.push_front(waiting);
        }
        self.reserved = ConflictGraph::new();
        for load in &mut self.lanes {
            load.awaited = false;
        }
    }

    /// Transactions that are not committed, on lanes or waiting.
    pub(super) fn in_flight(&self) -> usize {
        let given: usize = self.lanes.iter().map(|load| load.given.len()).sum();
        given + self.deferred.len() + self.unseen.len()
    }

    /// Their rows.
    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    /// The lanes that have work, ascending.
    pub(super) fn busy(&self) -> impl Iterator<Item = u32> {
        (0u32..)
            .zip(&self.lanes)
            .filter_map(|(lane, load)| (!load.given.is_empty()).then_some(lane))
    }
}
