//! A sorted set that keeps on disk what does not fit into memory.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufReader, BufWriter, Read as _, Seek as _, Write as _},
    path::PathBuf,
};

/// Files at which the smaller half of them is merged into one.
const MAX_RUNS: usize = 32;
/// The memory that an item takes besides its bytes.
const ITEM_OVERHEAD_BYTES: usize = 64;

/// A commit time and an entry.
pub(super) type SpoolItem = (u64, Vec<u8>);

/// Yields items in order, without duplicates. Its files are unnamed, so a crash leaves none behind. Calls block. It
/// must not be used after an error.
#[derive(Debug)]
pub(super) struct SortedSpool {
    memory: BTreeSet<SpoolItem>,
    bytes: usize,
    budget: usize,
    folder: PathBuf,
    runs: Vec<SortedRun>,
}

impl SortedSpool {
    /// Creates a spool that keeps `budget` bytes in memory, and one item of each file.
    pub(super) fn new(budget: usize, folder: PathBuf) -> Self {
        Self {
            memory: BTreeSet::new(),
            bytes: 0,
            budget,
            folder,
            runs: Vec::new(),
        }
    }

    /// Whether more than half of its memory is used, or a file.
    pub(super) fn is_filling(&self) -> bool {
        self.bytes > self.budget / 2 || !self.runs.is_empty()
    }

    pub(super) fn insert(&mut self, mut item: SpoolItem) -> io::Result<()> {
        item.1.shrink_to_fit();
        let size = item.1.len() + ITEM_OVERHEAD_BYTES;
        if self.memory.insert(item) {
            self.bytes += size;
        }
        if self.bytes <= self.budget {
            return Ok(());
        }
        let memory = std::mem::take(&mut self.memory);
        self.bytes = 0;
        self.write_run(memory.into_iter().map(Ok))?;
        if self.runs.len() >= MAX_RUNS {
            self.runs.sort_by_key(|run| std::cmp::Reverse(run.left));
            let mut smaller = Self::new(0, PathBuf::new());
            smaller.runs = self.runs.split_off(MAX_RUNS / 2);
            self.write_run(std::iter::from_fn(|| smaller.pop().transpose()))?;
        }
        Ok(())
    }

    /// The least item.
    pub(super) fn peek(&self) -> Option<&SpoolItem> {
        let heads = self.runs.iter().filter_map(|run| run.head.as_ref());
        heads.chain(self.memory.first()).min()
    }

    /// Takes the least item, with all its copies.
    pub(super) fn pop(&mut self) -> io::Result<Option<SpoolItem>> {
        let on_disk = self.runs.iter().filter_map(|run| run.head.as_ref()).min();
        let least = match (self.memory.first(), on_disk) {
            (Some(first), _) if on_disk.is_none_or(|head| first <= head) => {
                self.bytes -= first.1.len() + ITEM_OVERHEAD_BYTES;
                self.memory.pop_first()
            }
            (_, head) => head.cloned(),
        };
        for run in self.runs.iter_mut().filter(|run| run.head == least) {
            run.advance()?;
        }
        self.runs.retain(|run| run.head.is_some());
        Ok(least)
    }

    fn write_run(&mut self, items: impl Iterator<Item = io::Result<SpoolItem>>) -> io::Result<()> {
        std::fs::create_dir_all(&self.folder)?;
        let mut file = BufWriter::new(tempfile::tempfile_in(&self.folder)?);
        for item in items {
            let (tso, entry) = item?;
            file.write_all(&tso.to_le_bytes())?;
            file.write_all(&(entry.len() as u64).to_le_bytes())?;
            file.write_all(&entry)?;
        }
        let mut file = file.into_inner()?;
        let left = file.stream_position()?;
        file.rewind()?;
        let mut run = SortedRun {
            file: BufReader::new(file),
            head: None,
            left,
        };
        run.advance()?;
        self.runs.push(run);
        Ok(())
    }
}

/// A file of sorted items.
#[derive(Debug)]
struct SortedRun {
    file: BufReader<File>,
    /// The first that was not taken.
    head: Option<SpoolItem>,
    /// The unread bytes of the file.
    left: u64,
}

impl SortedRun {
    fn advance(&mut self) -> io::Result<()> {
        if self.left == 0 {
            self.head = None;
            return Ok(());
        }
        let mut number = || {
            let mut bytes = [0; 8];
            self.file
                .read_exact(&mut bytes)
                .map(|()| u64::from_le_bytes(bytes))
        };
        let (tso, length) = (number()?, number()?);
        self.left = (self.left.checked_sub(length.saturating_add(16))).ok_or(io::ErrorKind::InvalidData)?;
        let mut entry = vec![0; length as usize];
        self.file.read_exact(&mut entry)?;
        self.head = Some((tso, entry));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        #[test]
        fn it_is_a_sorted_set_within_its_bounds(
            steps in prop::collection::vec(prop::option::weighted(0.9, (0u64..40, 0u8..8)), 0..600),
            budget in 0usize..400,
        ) {
            let folder = tempfile::tempdir().unwrap();
            let (mut spool, mut model) = (SortedSpool::new(budget, folder.path().into()), BTreeSet::new());
            for step in steps {
                match step {
                    Some((tso, n)) => {
                        model.insert((tso, vec![n; n.into()]));
                        spool.insert((tso, vec![n; n.into()])).unwrap();
                    }
                    None => prop_assert_eq!(spool.pop().unwrap(), model.pop_first()),
                }
                prop_assert_eq!(spool.peek(), model.first());
                prop_assert!(spool.bytes <= budget && spool.runs.len() < MAX_RUNS);
            }
            let rest: Vec<SpoolItem> = std::iter::from_fn(|| spool.pop().unwrap()).collect();
            prop_assert_eq!(rest, Vec::from_iter(model));
            prop_assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        }
    }
}
