//! An ordered map of records about writes, which moves to disk when it outgrows memory.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use oms_core::{Failure, codes};
use oms_kv::TemporaryMap;
use prost::Message;
use tempfile::TempDir;

use crate::{damaged, table::RowId, vector::VersionVector};

const MEMORY_BYTES: usize = 16 << 20;
/// A record's size without its content.
const RECORD_OVERHEAD: usize = 96;

/// A row, and the record's number among that row's.
type RecordKey = (RowId, u64);

/// The place of the temporary files of a history.
#[derive(Clone, Debug)]
pub struct SpillDirectory {
    /// Created when it is needed.
    pub path: PathBuf,
    /// The space that must stay free on its disk.
    pub reserve_bytes: u64,
}

impl SpillDirectory {
    /// The directory, ready to take so many bytes.
    ///
    /// # Errors
    /// `OMS-STORE-0001` if they would use the reserve.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<&Path, Failure> {
        std::fs::create_dir_all(&self.path).map_err(disk_failure)?;
        let disk = rustix::fs::statvfs(&self.path).map_err(disk_failure)?;

        if disk.f_bavail.saturating_mul(disk.f_frsize) < self.reserve_bytes.saturating_add(bytes as u64) {
            let message = "the history of writes that some site still lacks would use `disk_reserve_mb`; free space on this node, \
                           or remove a site that is gone for good";
            return Err(Failure::new(codes::store::DISK_FULL, message));
        }
        Ok(&self.path)
    }
}

/// Each value begins with the transactions with which it becomes stable.
pub(crate) struct SpillMap {
    memory: BTreeMap<RecordKey, Vec<u8>>,
    bytes: usize,
    dir: SpillDirectory,
    disk: Option<(TemporaryMap, TempDir)>,
    /// The records that the last sweep left, and those written since.
    kept: usize,
    written: usize,
}

pub(crate) fn disk_failure(error: impl std::fmt::Display) -> Failure {
    Failure::new(
        codes::store::IO,
        format!("the history of active-active replication: {error}"),
    )
}

fn disk_key((row, number): RecordKey) -> Vec<u8> {
    [&row.to_be_bytes()[..], &number.to_be_bytes()].concat()
}

fn record_key(key: &[u8]) -> Option<RecordKey> {
    let (row, number) = key.split_first_chunk()?;
    Some((
        RowId::from_be_bytes(*row),
        u64::from_be_bytes(number.try_into().ok()?),
    ))
}

fn content<T: Message + Default>(mut value: &[u8]) -> Result<T, Failure> {
    VersionVector::decode_length_delimited(&mut value)
        .and_then(|_| T::decode(value))
        .map_err(damaged)
}

impl SpillMap {
    pub(crate) fn new(dir: SpillDirectory) -> Self {
        Self {
            memory: BTreeMap::new(),
            bytes: 0,
            dir,
            disk: None,
            kept: 0,
            written: 0,
        }
    }

    /// A row's record 0.
    pub(crate) fn first<T: Message + Default>(&self, row: RowId) -> Result<Option<T>, Failure> {
        match (self.memory.get(&(row, 0)), &self.disk) {
            (Some(value), _) => content(value).map(Some),
            (None, Some((disk, _))) => {
                let value = disk.get(&disk_key((row, 0))).map_err(disk_failure)?;
                value.map(|value| content(&value)).transpose()
            }
            (None, None) => Ok(None),
        }
    }

    /// A row's other records, newest first. They must be written once, with rising numbers.
    pub(crate) fn others<T: Message + Default>(
        &self,
        row: RowId,
    ) -> impl Iterator<Item = Result<T, Failure>> {
        self.others_below(row, u64::MAX)
    }

    /// As [`SpillMap::others`], with the numbers below `end`, which is at least 1.
    pub(crate) fn others_below<T: Message + Default>(
        &self,
        row: RowId,
        end: u64,
    ) -> impl Iterator<Item = Result<T, Failure>> {
        let (first, end) = ((row, 1), (row, end));
        let on_disk = self
            .disk
            .iter()
            .flat_map(move |(disk, _)| disk.range(disk_key(first)..disk_key(end)).rev());
        let in_memory = self
            .memory
            .range(first..end)
            .rev()
            .map(|(_, value)| content(value));
        in_memory.chain(on_disk.map(|entry| content(&entry.map_err(disk_failure)?.1)))
    }

    pub(crate) fn put(
        &mut self,
        key: RecordKey,
        writes: &VersionVector,
        record: &impl Message,
    ) -> Result<(), Failure> {
        self.put_value(
            key,
            [writes.encode_length_delimited_to_vec(), record.encode_to_vec()].concat(),
        )
    }

    fn put_value(&mut self, key: RecordKey, value: Vec<u8>) -> Result<(), Failure> {
        self.written += 1;
        self.bytes += value.len() + RECORD_OVERHEAD;
        self.bytes -= self
            .memory
            .insert(key, value)
            .map_or(0, |old| old.len() + RECORD_OVERHEAD);
        match self.bytes > MEMORY_BYTES {
            true => self.spill(),
            false => Ok(()),
        }
    }

    fn remove(&mut self, key: RecordKey) -> Result<(), Failure> {
        self.bytes -= self
            .memory
            .remove(&key)
            .map_or(0, |old| old.len() + RECORD_OVERHEAD);
        match &self.disk {
            Some((disk, _)) => disk.remove(&disk_key(key)).map_err(disk_failure),
            None => Ok(()),
        }
    }

    /// Takes the first records of `undo` in place of its own, and removes the records that have its other keys.
    pub(crate) fn revert(&mut self, undo: &Self) -> Result<(), Failure> {
        let mut revert = |key: RecordKey, value: &[u8]| match key {
            (_, 0) => self.put_value(key, value.to_vec()),
            _ => self.remove(key),
        };

        for entry in undo.disk.iter().flat_map(|(disk, _)| disk.range(..)) {
            let (key, value) = entry.map_err(disk_failure)?;
            revert(
                record_key(&key).ok_or_else(|| damaged("a key of another length"))?,
                &value,
            )?;
        }
        undo.memory
            .iter()
            .try_for_each(|(key, value)| revert(*key, value))
    }

    fn spill(&mut self) -> Result<(), Failure> {
        let parent = self.dir.reserve(self.bytes)?;
        let (disk, _) = match &mut self.disk {
            Some(open) => open,
            none => {
                let dir = TempDir::new_in(parent).map_err(disk_failure)?;
                let map = TemporaryMap::create(dir.path(), MEMORY_BYTES as u64).map_err(disk_failure)?;
                none.insert((map, dir))
            }
        };

        for (key, value) in &self.memory {
            disk.insert(&disk_key(*key), value.clone())
                .map_err(disk_failure)?;
        }
        self.memory.clear();
        self.bytes = 0;
        Ok(())
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.dir.clone());
    }

    /// Removes the stable records, once enough were written to pay for reading all.
    pub(crate) fn sweep(&mut self, stable: &VersionVector) -> Result<(), Failure> {
        if self.written <= self.kept {
            return Ok(());
        }
        let is_stable = |value: &[u8]| {
            VersionVector::decode_length_delimited(value).is_ok_and(|writes| stable.covers(&writes))
        };
        (self.kept, self.written) = (0, 0);
        if let Some((disk, _)) = &self.disk {
            // An outdated copy on disk must not outlive the record in memory.
            for key in self.memory.keys().filter(|key| key.1 == 0) {
                disk.remove(&disk_key(*key)).map_err(disk_failure)?;
            }
            for entry in disk.range(..) {
                match entry.map_err(disk_failure)? {
                    (key, value) if is_stable(&value) => disk.remove(&key).map_err(disk_failure)?,
                    _ => self.kept += 1,
                }
            }
        }
        self.disk.take_if(|_| self.kept == 0);
        self.memory.retain(|_, value| !is_stable(value));
        self.bytes = self
            .memory
            .values()
            .map(|value| value.len() + RECORD_OVERHEAD)
            .sum();
        self.kept += self.memory.len();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vector::Dot;

    fn map_in(dir: &TempDir, reserve_bytes: u64) -> SpillMap {
        let path = dir.path().into();
        SpillMap::new(SpillDirectory { path, reserve_bytes })
    }

    fn write(sequence: u64) -> VersionVector {
        VersionVector::from_iter([Dot {
            sequence,
            ..Dot::default()
        }])
    }

    fn record(number: u64) -> Vec<u8> {
        vec![number as u8; 1 << 18]
    }

    fn has_others(map: &SpillMap, numbers: std::ops::Range<u64>) -> bool {
        map.others::<Vec<u8>>(7)
            .map(Result::unwrap)
            .eq(numbers.rev().map(record))
    }

    #[test]
    fn records_beyond_memory_stay_until_they_are_stable() {
        let dir = tempfile::tempdir().unwrap();
        let mut map = map_in(&dir, 0);
        for number in 0..100 {
            map.put((7, number), &write(100 - number), &record(number))
                .unwrap();
        }
        assert!(map.disk.is_some() && map.bytes <= MEMORY_BYTES);
        assert!(map.first(7).unwrap() == Some(record(0)));
        assert!(has_others(&map, 1..100));

        map.put((7, 0), &write(1), &record(1)).unwrap();
        map.sweep(&write(90)).unwrap();
        assert!(map.first::<Vec<u8>>(7).unwrap().is_none());
        assert!(has_others(&map, 1..10));
    }

    #[test]
    fn records_beyond_memory_are_reverted() {
        let dir = tempfile::tempdir().unwrap();
        let mut map = map_in(&dir, 0);
        let mut undo = map_in(&dir, 0);
        undo.put((7, 0), &write(1), &record(9)).unwrap();
        for number in 0..100 {
            map.put((7, number), &write(1), &record(number)).unwrap();
        }
        for number in 5..100 {
            undo.put((7, number), &write(1), &record(number)).unwrap();
        }

        map.revert(&undo).unwrap();

        assert!(undo.disk.is_some());
        assert!(map.first(7).unwrap() == Some(record(9)));
        assert!(has_others(&map, 1..5));
    }

    #[test]
    fn records_leave_the_reserve_free() {
        let dir = tempfile::tempdir().unwrap();
        let mut map = map_in(&dir, u64::MAX);

        let written = (0..100).try_for_each(|number| map.put((7, number), &write(1), &record(number)));

        assert_eq!(written.unwrap_err().code(), codes::store::DISK_FULL);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
