//! Byte sequences that move to disk when they are long, or when there are too many of them.
//!
//! All spools of a reader share one unnamed file, which is divided into pages, and one budget of memory. A spool holds its first
//! bytes in pages and the rest in memory. Dropping it frees both.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

const PAGE_BYTES: usize = 256 << 10;

/// The file and the memory that spools share.
#[derive(Debug)]
pub(crate) struct SpillFile {
    file: File,
    pages: Mutex<Pages>,
    memory_budget: usize,
    memory_used: AtomicUsize,
}

#[derive(Debug, Default)]
struct Pages {
    count: u64,
    free: Vec<u64>,
}

impl SpillFile {
    pub(crate) fn create(directory: &Path, memory_budget: usize) -> io::Result<Arc<Self>> {
        let file = std::fs::create_dir_all(directory)
            .and_then(|()| tempfile::tempfile_in(directory))
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", directory.display())))?;
        Ok(Arc::new(Self {
            file,
            pages: Mutex::default(),
            memory_budget,
            memory_used: AtomicUsize::new(0),
        }))
    }

    /// Returns the offset of an unused page.
    fn allocate(&self) -> u64 {
        let mut pages = self.pages.lock();
        pages.free.pop().unwrap_or_else(|| {
            pages.count += 1;
            (pages.count - 1) * PAGE_BYTES as u64
        })
    }

    fn release(&self, offsets: &[u64]) {
        let mut pages = self.pages.lock();
        pages.free.extend_from_slice(offsets);

        // If the file cannot be cut, its pages are used again.
        if pages.free.len() as u64 == pages.count && self.file.set_len(0).is_ok() {
            *pages = Pages::default();
        }
    }
}

/// A sequence of bytes that is appended to, and then read.
#[derive(Debug)]
pub(crate) struct Spool {
    shared: Arc<SpillFile>,
    /// File offsets. All pages but the last are full.
    pages: Vec<u64>,
    bytes_on_disk: usize,
    tail: Vec<u8>,
}

impl Spool {
    pub(crate) fn new(shared: Arc<SpillFile>) -> Self {
        Self {
            shared,
            pages: Vec::new(),
            bytes_on_disk: 0,
            tail: Vec::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes_on_disk + self.tail.len()
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let capacity = self.tail.capacity();
        self.tail.extend_from_slice(bytes);
        let growth = self.tail.capacity() - capacity;
        let used = self.shared.memory_used.fetch_add(growth, Ordering::Relaxed) + growth;

        // Half of the budget is left to short spools. One that has moved to disk follows page by page.
        let may_be_long = self.pages.is_empty() && used <= self.shared.memory_budget / 2;
        if used > self.shared.memory_budget || self.tail.len() >= PAGE_BYTES && !may_be_long {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        let tail = self.take_tail();
        let mut rest = tail.as_slice();

        while !rest.is_empty() {
            let filled = self.bytes_on_disk % PAGE_BYTES;
            if filled == 0 {
                self.pages.push(self.shared.allocate());
            }
            let (piece, after) = rest.split_at(rest.len().min(PAGE_BYTES - filled));
            self.shared
                .file
                .write_all_at(piece, self.file_offset(self.bytes_on_disk)?)?;
            self.bytes_on_disk += piece.len();
            rest = after;
        }
        Ok(())
    }

    fn take_tail(&mut self) -> Vec<u8> {
        self.shared
            .memory_used
            .fetch_sub(self.tail.capacity(), Ordering::Relaxed);
        std::mem::take(&mut self.tail)
    }

    fn file_offset(&self, position: usize) -> io::Result<u64> {
        let page = self
            .pages
            .get(position / PAGE_BYTES)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(page + (position % PAGE_BYTES) as u64)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.take_tail();
        if !self.pages.is_empty() {
            self.shared.release(&self.pages);
        }
    }
}

/// Reads a spool from its start.
#[derive(Debug)]
pub(crate) struct SpoolReader {
    spool: Spool,
    position: usize,
}

impl SpoolReader {
    pub(crate) fn new(spool: Spool) -> Self {
        Self { spool, position: 0 }
    }
}

impl Seek for SpoolReader {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => (self.position as u64).checked_add_signed(distance),
            SeekFrom::End(distance) => (self.spool.len() as u64).checked_add_signed(distance),
        };
        let position = position.ok_or(io::ErrorKind::InvalidInput)?;
        self.position = position as usize;
        Ok(position)
    }
}

impl Read for SpoolReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let spool = &self.spool;
        let count = match self.position.checked_sub(spool.bytes_on_disk) {
            Some(offset) => spool.tail.get(offset..).unwrap_or_default().read(buffer)?,
            None => {
                let in_page = PAGE_BYTES - self.position % PAGE_BYTES;
                let count = buffer.len().min(in_page).min(spool.bytes_on_disk - self.position);
                spool
                    .shared
                    .file
                    .read_exact_at(buffer.split_at_mut(count).0, spool.file_offset(self.position)?)?;
                count
            }
        };
        self.position += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_spool_stays_in_memory_up_to_half_of_the_budget() {
        let shared = SpillFile::create(&std::env::temp_dir(), 8 * PAGE_BYTES).unwrap();
        let mut spool = Spool::new(shared);
        let page = vec![0; PAGE_BYTES];

        let pages_on_disk: [usize; 6] = std::array::from_fn(|_| {
            spool.append(&page).unwrap();
            spool.pages.len()
        });
        assert_eq!(pages_on_disk, [0, 0, 0, 0, 5, 6]);
    }

    #[test]
    fn interleaved_spools_keep_their_bytes_within_the_budget() {
        let shared = SpillFile::create(&std::env::temp_dir(), 100_000).unwrap();
        let mut spools: Vec<_> = (0..5).map(|_| (Spool::new(shared.clone()), Vec::new())).collect();

        for step in 0..1000_usize {
            let (spool, expected) = &mut spools[step * step % 5];
            let piece = vec![step as u8; step * 7 % 9000];
            spool.append(&piece).unwrap();
            expected.extend(piece);
            assert!(shared.memory_used.load(Ordering::Relaxed) <= 100_000);
        }
        assert!(shared.file.metadata().unwrap().len() > 3_000_000);

        for (spool, expected) in spools {
            let mut found = Vec::new();
            SpoolReader::new(spool).read_to_end(&mut found).unwrap();
            assert!(found == expected);
        }
        assert_eq!(shared.memory_used.load(Ordering::Relaxed), 0);
        assert_eq!(shared.file.metadata().unwrap().len(), 0);
    }
}
