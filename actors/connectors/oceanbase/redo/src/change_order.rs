//! Sorts the places of a transaction's changes in bounded memory: an external merge sort, whose runs are spools.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, BufRead, BufReader};
use std::sync::Arc;

use crate::row_store::read_array;
use crate::spool::{SpillFile, Spool, SpoolReader};

/// The places that are sorted in memory, at 24 bytes each.
pub(crate) const RUN_PLACES: usize = 1 << 20;
/// The places that are appended to a spool at once.
const WRITTEN_PLACES: usize = 16 << 10;

/// Where a change is stored. On CE, the delete and the insert of a changed key share a sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChangePlace {
    pub(crate) rank: u8,
    pub(crate) number: u64,
    pub(crate) writes: bool,
    pub(crate) part: u32,
    pub(crate) offset: u64,
}

impl ChangePlace {
    fn write(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(&[self.rank, u8::from(self.writes)]);
        output.extend_from_slice(&self.number.to_be_bytes());
        output.extend_from_slice(&self.part.to_be_bytes());
        output.extend_from_slice(&self.offset.to_be_bytes());
    }

    fn read(input: &mut impl BufRead) -> io::Result<Option<Self>> {
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }

        let [rank, writes] = read_array(input)?;
        Ok(Some(Self {
            rank,
            writes: writes != 0,
            number: u64::from_be_bytes(read_array(input)?),
            part: u32::from_be_bytes(read_array(input)?),
            offset: u64::from_be_bytes(read_array(input)?),
        }))
    }
}

/// Collects places in any order.
#[derive(Debug)]
pub(crate) struct PlaceSorter {
    spill: Arc<SpillFile>,
    run_places: usize,
    unsorted: Vec<ChangePlace>,
    runs: Vec<Spool>,
}

impl PlaceSorter {
    /// At most `run_places` stay in memory.
    pub(crate) fn new(spill: Arc<SpillFile>, run_places: usize) -> Self {
        Self {
            spill,
            run_places,
            unsorted: Vec::new(),
            runs: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, place: ChangePlace) -> io::Result<()> {
        if self.unsorted.len() == self.run_places {
            self.write_run()?;
        }
        self.unsorted.push(place);
        Ok(())
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.unsorted.sort_unstable();

        let mut run = Spool::new(self.spill.clone());
        let mut bytes = Vec::new();
        for places in self.unsorted.chunks(WRITTEN_PLACES) {
            bytes.clear();
            for place in places {
                place.write(&mut bytes);
            }
            run.append(&bytes)?;
        }

        self.runs.push(run);
        self.unsorted.clear();
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<SortedPlaces> {
        self.unsorted.sort_unstable();
        let mut sorted = SortedPlaces {
            remaining: self.runs.len() * self.run_places + self.unsorted.len(),
            in_memory: self.unsorted.into_iter(),
            runs: Vec::new(),
            heads: BinaryHeap::new(),
        };

        for (index, run) in self.runs.into_iter().enumerate() {
            sorted.runs.push(BufReader::new(SpoolReader::new(run)));
            sorted.read_head(index)?;
        }
        Ok(sorted)
    }
}

/// Merges the runs.
#[derive(Debug)]
pub(crate) struct SortedPlaces {
    remaining: usize,
    /// The last run, which is the only one of most transactions.
    in_memory: std::vec::IntoIter<ChangePlace>,
    runs: Vec<BufReader<SpoolReader>>,
    /// The next place of each of `runs`, with the run's index.
    heads: BinaryHeap<Reverse<(ChangePlace, usize)>>,
}

impl SortedPlaces {
    pub(crate) fn remaining(&self) -> usize {
        self.remaining
    }

    /// The least place.
    pub(crate) fn peek(&self) -> Option<&ChangePlace> {
        let head = self.heads.peek().map(|Reverse((place, _))| place);
        head.into_iter().chain(self.in_memory.as_slice().first()).min()
    }

    /// Takes the least place.
    pub(crate) fn pop(&mut self) -> io::Result<Option<ChangePlace>> {
        let Some(least) = self.peek().copied() else {
            return Ok(None);
        };
        self.remaining -= 1;

        if self.in_memory.as_slice().first() == Some(&least) {
            self.in_memory.next();
        } else if let Some(Reverse((_, index))) = self.heads.pop() {
            self.read_head(index)?;
        }
        Ok(Some(least))
    }

    fn read_head(&mut self, index: usize) -> io::Result<()> {
        let run = self.runs.get_mut(index).ok_or(io::ErrorKind::InvalidData)?;
        let head = ChangePlace::read(run)?;
        self.heads.extend(head.map(|place| Reverse((place, index))));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_places_is_sorted_with_one_run_in_memory() {
        let spill = SpillFile::create(&std::env::temp_dir(), 0).unwrap();
        let place = |offset: u64| ChangePlace {
            rank: (offset % 3) as u8,
            number: offset * 7919 % 101,
            writes: offset % 7 < 3,
            part: (offset % 5) as u32,
            offset,
        };

        for (count, written_runs) in [(0, 0), (1, 0), (64, 0), (65, 1), (128, 1), (1000, 15)] {
            let mut expected: Vec<ChangePlace> = (0..count).map(place).collect();
            let mut sorter = PlaceSorter::new(spill.clone(), 64);
            for place in &expected {
                sorter.push(*place).unwrap();
                assert!(sorter.unsorted.len() <= 64);
            }

            let mut sorted = sorter.finish().unwrap();
            assert_eq!(sorted.heads.len(), written_runs);

            expected.sort_unstable();
            for (taken, place) in expected.iter().enumerate() {
                assert_eq!(sorted.remaining(), expected.len() - taken);
                assert_eq!(sorted.peek(), Some(place));
                assert_eq!(sorted.pop().unwrap(), Some(*place));
            }
            assert_eq!((sorted.pop().unwrap(), sorted.remaining()), (None, 0));
        }
    }
}
