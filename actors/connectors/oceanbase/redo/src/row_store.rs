//! The keys and rollbacks of one transaction in one stream, kept in a spool.
//!
//! A rollback names a range of sequence numbers, and the server never uses a number again. So rows and rollbacks may be stored in any
//! order, and the rollbacks are applied when the rows are read.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;

use crate::decode::Dialect;
use crate::decode::key::read_key;
use crate::decode::row::{Change, Sequence};
use crate::decode::wire::Cursor;
use crate::spool::{SpillFile, Spool, SpoolReader};
use crate::{RedoError, RowKey, RowOperation, TabletId};

/// Reading a store holds its rollbacks in memory, 24 bytes each.
const MAX_ROLLBACKS: u32 = 500_000;
const READ_BUFFER_BYTES: usize = 64 << 10;

/// An item's tag is an index into this list, or [`ROLLBACK_TAG`].
const OPERATIONS: [RowOperation; 3] = [RowOperation::Insert, RowOperation::Update, RowOperation::Delete];
const ROLLBACK_TAG: u8 = 3;

/// Items of a tag, two numbers, and bytes after their length.
#[derive(Debug)]
pub(crate) struct RowStore {
    spool: Spool,
    dialect: Dialect,
    rollbacks: u32,
}

enum Item {
    Row {
        operation: RowOperation,
        tablet: TabletId,
        sequence: Sequence,
        key: Vec<u8>,
    },
    Rollback {
        from: Sequence,
        to: Sequence,
    },
}

impl RowStore {
    pub(crate) fn new(spill: Arc<SpillFile>, dialect: Dialect) -> Self {
        Self {
            spool: Spool::new(spill),
            dialect,
            rollbacks: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.spool.len() == 0
    }

    pub(crate) fn add_rows(&mut self, rows: &[(TabletId, Change<'_>)]) -> io::Result<()> {
        let mut items = Vec::new();
        for (tablet, change) in rows {
            write_item(
                &mut items,
                change.operation as u8,
                [tablet.0, change.sequence.0],
                change.key,
            );
        }
        self.spool.append(&items)
    }

    /// Returns false if the store has too many rollbacks to take this one.
    pub(crate) fn add_rollback(&mut self, from: Sequence, to: Sequence) -> io::Result<bool> {
        if self.rollbacks == MAX_ROLLBACKS {
            return Ok(false);
        }
        self.rollbacks += 1;

        let mut item = Vec::new();
        write_item(&mut item, ROLLBACK_TAG, [from.0, to.0], &[]);
        self.spool.append(&item)?;
        Ok(true)
    }

    /// The rows that were not rolled back. It ends after an error.
    pub(crate) fn into_rows(self) -> impl Iterator<Item = Result<RowKey, RedoError>> + Send {
        let capacity = self.spool.len().min(READ_BUFFER_BYTES);
        let mut rows = Some(Rows {
            input: BufReader::with_capacity(capacity, SpoolReader::new(self.spool)),
            dialect: self.dialect,
            undone: (self.rollbacks == 0).then(Undone::default),
        });

        std::iter::from_fn(move || {
            let row = rows.as_mut()?.read().transpose()?;
            if row.is_err() {
                rows = None;
            }
            Some(row.map_err(RedoError::Spill))
        })
    }
}

fn write_item(output: &mut Vec<u8>, tag: u8, numbers: [u64; 2], bytes: &[u8]) {
    output.push(tag);
    for number in numbers {
        output.extend_from_slice(&number.to_be_bytes());
    }
    output.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    output.extend_from_slice(bytes);
}

fn read_item(input: &mut impl BufRead) -> io::Result<Option<Item>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }

    let [tag] = read_array(input)?;
    let first = u64::from_be_bytes(read_array(input)?);
    let second = u64::from_be_bytes(read_array(input)?);
    let mut key = vec![0; u32::from_be_bytes(read_array(input)?) as usize];
    input.read_exact(&mut key)?;

    if tag == ROLLBACK_TAG {
        return Ok(Some(Item::Rollback {
            from: Sequence(first),
            to: Sequence(second),
        }));
    }
    let operation = *OPERATIONS
        .get(usize::from(tag))
        .ok_or(io::ErrorKind::InvalidData)?;
    Ok(Some(Item::Row {
        operation,
        tablet: TabletId(first),
        sequence: Sequence(second),
        key,
    }))
}

fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

struct Rows {
    input: BufReader<SpoolReader>,
    dialect: Dialect,
    /// `None` until a first pass has collected the rollbacks.
    undone: Option<Undone>,
}

impl Rows {
    fn read(&mut self) -> io::Result<Option<RowKey>> {
        let undone = match &mut self.undone {
            Some(undone) => undone,
            unknown => {
                let undone = Undone::collect(&mut self.input)?;
                self.input.get_mut().rewind();
                unknown.insert(undone)
            }
        };

        while let Some(item) = read_item(&mut self.input)? {
            if let Item::Row {
                operation,
                tablet,
                sequence,
                key,
            } = item
                && !undone.contains(sequence)
            {
                let key =
                    read_key(&mut Cursor::new(&key), self.dialect).map_err(|_| io::ErrorKind::InvalidData)?;
                return Ok(Some(RowKey {
                    tablet,
                    operation,
                    key,
                }));
            }
        }
        Ok(None)
    }
}

/// The sequence numbers above `after`, up to `last`. Branch 0 stands for all branches.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UndoneRange {
    branch: u16,
    after: u64,
    last: u64,
}

/// Sorted ranges, of which those of one branch do not overlap.
#[derive(Debug, Default)]
struct Undone(Vec<UndoneRange>);

impl Undone {
    fn collect(input: &mut impl BufRead) -> io::Result<Self> {
        let mut ranges = Vec::new();
        while let Some(item) = read_item(input)? {
            if let Item::Rollback { from, to } = item {
                ranges.push(UndoneRange {
                    branch: to.branch(),
                    after: to.number(),
                    last: from.number(),
                });
            }
        }

        ranges.sort_unstable();
        ranges.dedup_by(|later, earlier| {
            let overlaps = later.branch == earlier.branch && later.after <= earlier.last;
            if overlaps {
                earlier.last = earlier.last.max(later.last);
            }
            overlaps
        });
        Ok(Self(ranges))
    }

    fn contains(&self, sequence: Sequence) -> bool {
        let number = sequence.number();
        [0, sequence.branch()].into_iter().any(|branch| {
            let end = self
                .0
                .partition_point(|range| (range.branch, range.after) < (branch, number));
            let candidate = end.checked_sub(1).and_then(|index| self.0.get(index));
            candidate.is_some_and(|range| range.branch == branch && number <= range.last)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(number: u64, branch: u64) -> Sequence {
        Sequence(1 << 62 | number << 15 | branch)
    }

    #[test]
    fn a_rollback_undoes_its_range_in_its_branch_or_in_all() {
        let spill = SpillFile::create(&std::env::temp_dir(), 0).unwrap();
        let mut store = RowStore::new(spill, Dialect::SeekDb14);

        for (from, to, branch) in [(4, 3, 0), (5, 2, 0), (8, 6, 1)] {
            assert!(
                store
                    .add_rollback(sequence(from, branch), sequence(to, branch))
                    .unwrap()
            );
        }
        for number in 1..=9 {
            for branch in [1, 2] {
                let change = Change {
                    operation: RowOperation::Delete,
                    sequence: sequence(number, branch),
                    key: &[0],
                };
                store
                    .add_rows(&[(TabletId(number * 10 + branch), change)])
                    .unwrap();
            }
        }

        let kept: Vec<_> = store.into_rows().map(|row| row.unwrap().tablet.0).collect();
        assert_eq!(kept, [11, 12, 21, 22, 61, 62, 72, 82, 91, 92]);
    }
}
