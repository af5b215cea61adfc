//! A multiset of row checksums in a temporary file, so that memory does not grow with the table.

use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io,
    os::unix::fs::FileExt as _,
    path::Path,
};

const PAGE_BYTES: usize = 4096;
/// A checksum, and its count plus one. A page's free slots are zero and come last.
const SLOT_BYTES: usize = 24;
const CHECKSUM_BYTES: usize = 16;
/// The mean number of used slots, of 170, at which hardly any page is full.
const PLANNED_SLOTS: u64 = 100;

type Page = [u8; PAGE_BYTES];

/// A hash table of pages, which doubles when one is full. Its calls block.
pub(super) struct ChecksumCounts {
    /// The file has no name, so it ends with the process.
    file: File,
    /// A power of two.
    pages: u64,
    /// Keyed, so that no choice of rows can fill one page.
    hasher: RandomState,
    total: u64,
}

/// Creates a file without a name.
fn temporary_file(directory: &Path) -> io::Result<File> {
    std::fs::create_dir_all(directory)?;
    tempfile::tempfile_in(directory)
}

/// The checksum and count of a slot, unless it is free.
fn decode(slot: &[u8]) -> Option<(u128, u64)> {
    let (checksum, count) = slot.split_first_chunk::<CHECKSUM_BYTES>()?;
    let count = u64::from_le_bytes(*count.first_chunk()?).checked_sub(1)?;
    Some((u128::from_le_bytes(*checksum), count))
}

impl ChecksumCounts {
    /// An empty one with room for about so many different checksums.
    pub(crate) fn new(directory: &Path, expected: u64) -> io::Result<Self> {
        let (file, pages) = (
            temporary_file(directory)?,
            (expected / PLANNED_SLOTS).next_power_of_two(),
        );
        file.set_len(pages.saturating_mul(PAGE_BYTES as u64))?;
        Ok(Self {
            file,
            pages,
            hasher: RandomState::new(),
            total: 0,
        })
    }

    /// The sum of all counts.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn add(&mut self, checksum: u128, count: u64) -> io::Result<()> {
        loop {
            if let Some((offset, before)) = self.find(checksum)? {
                self.total += count;
                return self.store(offset, checksum, before + count);
            }
            self.grow()?;
        }
    }

    /// Removes at most so many, and returns how many there were.
    pub(crate) fn take(&mut self, checksum: u128, most: u64) -> io::Result<u64> {
        if self.total == 0 {
            return Ok(0);
        }
        let Some((offset, count)) = self.find(checksum)?.filter(|(_, count)| *count > 0) else {
            return Ok(0);
        };
        let taken = count.min(most);
        self.total -= taken;
        self.store(offset, checksum, count - taken).map(|()| taken)
    }

    fn read_page(&self, number: u64) -> io::Result<Page> {
        let mut page = [0; PAGE_BYTES];
        self.file.read_exact_at(&mut page, number * PAGE_BYTES as u64)?;
        Ok(page)
    }

    /// The offset and count of the checksum's slot, or else of a free one. `None` if its page is full.
    fn find(&self, checksum: u128) -> io::Result<Option<(u64, u64)>> {
        let number = self.hasher.hash_one(checksum) % self.pages;
        let mut offset = number * PAGE_BYTES as u64;
        for slot in self.read_page(number)?.as_chunks::<SLOT_BYTES>().0 {
            match decode(slot) {
                None => return Ok(Some((offset, 0))),
                Some((stored, count)) if stored == checksum => return Ok(Some((offset, count))),
                Some(_) => offset += SLOT_BYTES as u64,
            }
        }
        Ok(None)
    }

    fn store(&self, offset: u64, checksum: u128, count: u64) -> io::Result<()> {
        let slot = [&checksum.to_le_bytes()[..], &(count + 1).to_le_bytes()].concat();
        self.file.write_all_at(&slot, offset)
    }

    /// Splits each page by one more bit of the hash.
    fn grow(&mut self) -> io::Result<()> {
        for number in 0..self.pages {
            let (mut kept, mut moved) = (Vec::new(), Vec::new());
            for slot in self.read_page(number)?.as_chunks::<SLOT_BYTES>().0 {
                match decode(slot).map(|(checksum, _)| self.hasher.hash_one(checksum) & self.pages) {
                    None => break,
                    Some(0) => kept.extend_from_slice(slot),
                    Some(_) => moved.extend_from_slice(slot),
                }
            }
            for (number, mut page) in [(number, kept), (number + self.pages, moved)] {
                page.resize(PAGE_BYTES, 0);
                self.file.write_all_at(&page, number * PAGE_BYTES as u64)?;
            }
        }
        self.pages *= 2;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_exact_while_the_file_grows() {
        let mut counts = ChecksumCounts::new(&std::env::temp_dir(), 0).unwrap();
        for checksum in (0..5_000).chain(0..100) {
            counts.add(checksum, 2).unwrap();
        }
        assert!(counts.pages >= 32);
        assert_eq!(counts.total(), 10_200);
        assert_eq!(counts.take(5_000, 1).unwrap(), 0);
        for checksum in 0..5_000 {
            assert_eq!(counts.take(checksum, 1).unwrap(), 1);
            assert_eq!(
                counts.take(checksum, 9).unwrap(),
                if checksum < 100 { 3 } else { 1 }
            );
            assert_eq!(counts.take(checksum, 1).unwrap(), 0);
        }
        assert_eq!(counts.total(), 0);
    }
}
