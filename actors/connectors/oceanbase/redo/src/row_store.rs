//! The rows and rollbacks of one transaction in one stream, kept in a spool.
//!
//! A rollback names a range of sequence numbers, and the server never uses a number again. So rows and rollbacks may be stored in any
//! order, and the rollbacks are applied when the rows are read.

use std::io::{self, BufRead, BufReader, Read, Seek};
use std::sync::Arc;

use crate::decode::Dialect;
use crate::decode::key::read_key;
use crate::decode::locator::may_be_piece;
use crate::decode::row::{Change, Sequence};
use crate::decode::wire::Cursor;
use crate::spool::{SpillFile, Spool, SpoolReader};
use crate::{RedoError, RowChange, RowKey, RowOperation, TabletId};

/// Reading a store holds its rollbacks in memory, 24 bytes each.
const MAX_ROLLBACKS: u32 = 500_000;
const READ_BUFFER_BYTES: usize = 64 << 10;

/// An item's tag is an index into this list, or [`ROLLBACK_TAG`].
const OPERATIONS: [RowOperation; 3] = [RowOperation::Insert, RowOperation::Update, RowOperation::Delete];
const ROLLBACK_TAG: u8 = 3;
const ITEM_HEADER_BYTES: usize = 1 + 2 * 8 + 3 * 4;

/// Items of a tag, two numbers, and three byte strings after their lengths: the key, the new image and the old one.
#[derive(Debug)]
pub(crate) struct RowStore {
    spool: Spool,
    dialect: Dialect,
    keeps_images: bool,
    rollbacks: u32,
    /// Whether a key has the form of those of large values' pieces.
    may_have_pieces: bool,
}

/// The start of an item.
#[derive(Debug, Clone, Copy)]
struct ItemHeader {
    tag: u8,
    numbers: [u64; 2],
    lengths: [u32; 3],
}

impl ItemHeader {
    fn read(input: &mut impl BufRead) -> io::Result<Option<Self>> {
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }

        let [tag] = read_array(input)?;
        let numbers = [read_array(input)?, read_array(input)?].map(u64::from_be_bytes);
        let lengths = [read_array(input)?, read_array(input)?, read_array(input)?].map(u32::from_be_bytes);
        Ok(Some(Self {
            tag,
            numbers,
            lengths,
        }))
    }

    fn skip_bytes(self, input: &mut BufReader<SpoolReader>) -> io::Result<()> {
        input.seek_relative(self.lengths.into_iter().map(i64::from).sum())
    }
}

impl RowStore {
    pub(crate) fn new(spill: Arc<SpillFile>, dialect: Dialect, keeps_images: bool) -> Self {
        Self {
            spool: Spool::new(spill),
            dialect,
            keeps_images,
            rollbacks: 0,
            may_have_pieces: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.spool.len() == 0
    }

    pub(crate) fn add_rows(&mut self, rows: &[(TabletId, Change<'_>)]) -> io::Result<()> {
        let row_bytes = rows
            .iter()
            .flat_map(|(tablet, change)| self.strings(*tablet, change));
        let mut items =
            Vec::with_capacity(rows.len() * ITEM_HEADER_BYTES + row_bytes.map(<[u8]>::len).sum::<usize>());

        for (tablet, change) in rows {
            self.may_have_pieces |= tablet.is_users() && may_be_piece(change.key);
            let strings = self.strings(*tablet, change);
            write_item(
                &mut items,
                change.operation as u8,
                [tablet.0, change.sequence.0],
                strings,
            );
        }
        self.spool.append(&items)
    }

    /// The key, and the images that are kept.
    fn strings<'a>(&self, tablet: TabletId, change: &Change<'a>) -> [&'a [u8]; 3] {
        match self.keeps_images && tablet.is_users() {
            true => [change.key, change.new_image, change.old_image],
            false => [change.key, &[], &[]],
        }
    }

    /// Returns false if the store has too many rollbacks to take this one.
    pub(crate) fn add_rollback(&mut self, from: Sequence, to: Sequence) -> io::Result<bool> {
        if self.rollbacks == MAX_ROLLBACKS {
            return Ok(false);
        }
        self.rollbacks += 1;

        let mut item = Vec::new();
        write_item(&mut item, ROLLBACK_TAG, [from.0, to.0], [&[]; 3]);
        self.spool.append(&item)?;
        Ok(true)
    }

    pub(crate) fn into_reader(self) -> RowReader {
        let capacity = self.spool.len().min(READ_BUFFER_BYTES);
        RowReader {
            input: BufReader::with_capacity(capacity, SpoolReader::new(self.spool)),
            dialect: self.dialect,
            undone: (self.rollbacks == 0).then(Undone::default),
            may_have_pieces: self.may_have_pieces,
            key_buffer: Vec::new(),
        }
    }

    /// The rows that were not rolled back. It ends after an error.
    pub(crate) fn into_rows(self) -> impl Iterator<Item = Result<RowKey, RedoError>> + Send {
        let mut reader = Some(self.into_reader());

        std::iter::from_fn(move || {
            let row = reader.as_mut()?.next_row().transpose()?;
            if row.is_err() {
                reader = None;
            }
            Some(row.map_err(RedoError::Spill))
        })
    }
}

fn write_item(output: &mut Vec<u8>, tag: u8, numbers: [u64; 2], strings: [&[u8]; 3]) {
    output.push(tag);
    for number in numbers {
        output.extend_from_slice(&number.to_be_bytes());
    }
    for string in strings {
        output.extend_from_slice(&(string.len() as u32).to_be_bytes());
    }
    for string in strings {
        output.extend_from_slice(string);
    }
}

pub(crate) fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// A row of a store, before it is read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RowPlace {
    pub(crate) tablet: TabletId,
    pub(crate) sequence: Sequence,
    pub(crate) is_delete: bool,
    pub(crate) offset: u64,
}

/// Reads the rows of a store, in turn or by their offsets.
#[derive(Debug)]
pub(crate) struct RowReader {
    input: BufReader<SpoolReader>,
    dialect: Dialect,
    /// `None` until a first pass has collected the rollbacks.
    undone: Option<Undone>,
    may_have_pieces: bool,
    key_buffer: Vec<u8>,
}

impl RowReader {
    /// False if no row is a piece of a large value.
    pub(crate) fn may_have_pieces(&self) -> bool {
        self.may_have_pieces
    }

    /// Makes [`Self::next_place`] begin again.
    pub(crate) fn rewind(&mut self) -> io::Result<()> {
        self.input.rewind()
    }

    /// Passes over the next row that was not rolled back.
    pub(crate) fn next_place(&mut self) -> io::Result<Option<RowPlace>> {
        let undone = match &mut self.undone {
            Some(undone) => undone,
            unknown => {
                let undone = Undone::collect(&mut self.input)?;
                self.input.rewind()?;
                unknown.insert(undone)
            }
        };

        loop {
            let offset = self.input.stream_position()?;
            let Some(header) = ItemHeader::read(&mut self.input)? else {
                return Ok(None);
            };
            header.skip_bytes(&mut self.input)?;

            let [tablet, sequence] = header.numbers;
            if header.tag != ROLLBACK_TAG && !undone.contains(Sequence(sequence)) {
                return Ok(Some(RowPlace {
                    tablet: TabletId(tablet),
                    sequence: Sequence(sequence),
                    is_delete: header.tag == RowOperation::Delete as u8,
                    offset,
                }));
            }
        }
    }

    fn next_row(&mut self) -> io::Result<Option<RowKey>> {
        let place = self.next_place()?;
        place.map(|place| self.key_at(place.offset)).transpose()
    }

    /// Reads the key of the row at an offset, and ends after the row.
    pub(crate) fn key_at(&mut self, offset: u64) -> io::Result<RowKey> {
        let (row, image_lengths) = self.read_up_to_images(offset)?;
        self.input
            .seek_relative(image_lengths.into_iter().map(i64::from).sum())?;
        Ok(row)
    }

    /// Reads the row at an offset, and ends after it.
    pub(crate) fn read_at(&mut self, offset: u64) -> io::Result<RowChange> {
        let (row, image_lengths) = self.read_up_to_images(offset)?;

        let mut images = image_lengths.map(|length| vec![0; length as usize]);
        for image in &mut images {
            self.input.read_exact(image)?;
        }
        let [new_image, old_image] = images;

        Ok(RowChange {
            row,
            old_image,
            new_image,
            large_values: Vec::new(),
            dialect: self.dialect,
        })
    }

    /// Returns the row's key, and the lengths of its new and its old image.
    fn read_up_to_images(&mut self, offset: u64) -> io::Result<(RowKey, [u32; 2])> {
        // A relative seek keeps the buffer.
        let distance = offset.cast_signed() - self.input.stream_position()?.cast_signed();
        self.input.seek_relative(distance)?;
        let header = ItemHeader::read(&mut self.input)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let [key_length, image_lengths @ ..] = header.lengths;
        let [tablet, _sequence] = header.numbers;

        self.key_buffer.resize(key_length as usize, 0);
        self.input.read_exact(&mut self.key_buffer)?;
        let key = read_key(&mut Cursor::new(&self.key_buffer), self.dialect);

        let row = RowKey {
            tablet: TabletId(tablet),
            operation: *OPERATIONS
                .get(usize::from(header.tag))
                .ok_or(io::ErrorKind::InvalidData)?,
            key: key.map_err(|_| io::ErrorKind::InvalidData)?,
        };
        Ok((row, image_lengths))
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
    fn collect(input: &mut BufReader<SpoolReader>) -> io::Result<Self> {
        let mut ranges = Vec::new();
        while let Some(header) = ItemHeader::read(input)? {
            header.skip_bytes(input)?;
            if header.tag == ROLLBACK_TAG {
                let [from, to] = header.numbers.map(Sequence);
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
        let mut store = RowStore::new(spill, Dialect::SeekDb14, false);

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
                    new_image: &[],
                    old_image: &[],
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
