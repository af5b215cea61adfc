//! Barriers: positions in all sites' logs, numbered from 1 in the order in which they were read.

use std::collections::VecDeque;

use oms_core::Failure;

use crate::Sites;

/// The length of each queue. In a full queue a barrier replaces the last one, which only delays progress.
const QUEUE_LENGTH: usize = 32;

#[derive(Debug)]
struct Barrier {
    number: u64,
    positions: Vec<u8>,
}

/// The progress of reading, of the links, and of the restart position.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    read: u64,
    applied: u64,
    unapplied: VecDeque<Barrier>,
    unsettled: VecDeque<Barrier>,
    restart: Option<Barrier>,
}

impl Barriers {
    /// Resumes after barrier `read`, with logs that are read again from `positions`. Writes that are read again get new numbers.
    pub(crate) fn resume(read: u64, positions: Option<Vec<u8>>) -> Self {
        Self {
            read,
            restart: positions.map(|positions| Barrier {
                number: read,
                positions,
            }),
            ..Self::default()
        }
    }

    pub(crate) fn read(&self) -> u64 {
        self.read
    }

    /// The barrier that follows the writes being read.
    pub(crate) fn next(&self) -> u64 {
        self.read + 1
    }

    /// The first barrier that follows everything committed until now. The ends of the next one may have been taken already.
    pub(crate) fn after_now(&self) -> u64 {
        self.read + 2
    }

    /// The last barrier that all links are known to have applied.
    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    /// The number and the positions of the last settled barrier that is kept.
    pub(crate) fn restart(&self) -> Option<(u64, &[u8])> {
        self.restart
            .as_ref()
            .map(|barrier| (barrier.number, barrier.positions.as_slice()))
    }

    pub(crate) fn push(&mut self, positions: Vec<u8>) {
        self.read += 1;
        let number = self.read;
        enqueue(&mut self.unapplied, Barrier { number, positions });
    }

    /// Asks how far the links are.
    pub(crate) async fn poll_links(&mut self, sites: &mut dyn Sites) -> Result<(), Failure> {
        while let Some(barrier) = self.unapplied.front() {
            if !sites.is_applied(&barrier.positions).await? {
                break;
            }
            self.applied = barrier.number;
            if let Some(barrier) = self.unapplied.pop_front() {
                enqueue(&mut self.unsettled, barrier);
            }
        }
        Ok(())
    }

    /// Moves the restart position up to barrier `settled`.
    pub(crate) fn settle(&mut self, settled: u64) {
        while self
            .unsettled
            .front()
            .is_some_and(|barrier| barrier.number <= settled)
        {
            self.restart = self.unsettled.pop_front();
        }
    }
}

fn enqueue(queue: &mut VecDeque<Barrier>, barrier: Barrier) {
    queue.truncate(QUEUE_LENGTH - 1);
    queue.push_back(barrier);
}
