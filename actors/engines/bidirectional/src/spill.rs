//! An ordered map of records about writes, which moves to disk when it outgrows memory.

use std::{collections::BTreeMap, path::PathBuf};

use oms_core::{Failure, codes};
use oms_kv::TemporaryMap;
use prost::Message;
use tempfile::TempDir;

use crate::{
    damaged,
    table::RowId,
    vector::{Dot, VersionVector},
};

const MEMORY_BYTES: usize = 16 << 20;
/// A record's size without its content.
const RECORD_OVERHEAD: usize = 96;

/// A row, and the record's number among that row's.
type RecordKey = (RowId, u64);

/// Each value begins with the dot with which it becomes stable.
pub(crate) struct SpillMap {
    memory: BTreeMap<RecordKey, Vec<u8>>,
    bytes: usize,
    dir: PathBuf,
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

fn content<T: Message + Default>(mut value: &[u8]) -> Result<T, Failure> {
    Dot::decode_length_delimited(&mut value)
        .and_then(|_| T::decode(value))
        .map_err(damaged)
}

impl SpillMap {
    pub(crate) fn new(dir: PathBuf) -> Self {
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
    pub(crate) fn first<T: Message + Default>(&self, row: RowId) -> Result<T, Failure> {
        match (self.memory.get(&(row, 0)), &self.disk) {
            (Some(value), _) => content(value),
            (None, Some((disk, _))) => disk
                .get(&disk_key((row, 0)))
                .map_err(disk_failure)?
                .map_or_else(|| Ok(T::default()), |value| content(&value)),
            (None, None) => Ok(T::default()),
        }
    }

    /// A row's other records, newest first. They must be written once, with rising numbers.
    pub(crate) fn others<T: Message + Default>(
        &self,
        row: RowId,
    ) -> impl Iterator<Item = Result<T, Failure>> {
        let (first, last) = ((row, 1), (row, u64::MAX));
        let on_disk = self
            .disk
            .iter()
            .flat_map(move |(disk, _)| disk.range(disk_key(first)..=disk_key(last)).rev());
        let in_memory = self
            .memory
            .range(first..=last)
            .rev()
            .map(|(_, value)| content(value));
        in_memory.chain(on_disk.map(|entry| content(&entry.map_err(disk_failure)?.1)))
    }

    pub(crate) fn put(&mut self, key: RecordKey, dot: Dot, record: &impl Message) -> Result<(), Failure> {
        let value = [dot.encode_length_delimited_to_vec(), record.encode_to_vec()].concat();
        self.written += 1;
        self.bytes += value.len() + RECORD_OVERHEAD;
        self.bytes -= self
            .memory
            .insert(key, value)
            .map_or(0, |old| old.len() + RECORD_OVERHEAD);
        match self.bytes > MEMORY_BYTES {
            true => self.spill().map_err(disk_failure),
            false => Ok(()),
        }
    }

    fn spill(&mut self) -> std::io::Result<()> {
        let (disk, _) = match &mut self.disk {
            Some(open) => open,
            none => {
                std::fs::create_dir_all(&self.dir)?;
                let dir = TempDir::new_in(&self.dir)?;
                none.insert((TemporaryMap::create(dir.path(), MEMORY_BYTES as u64)?, dir))
            }
        };
        self.bytes = 0;
        std::mem::take(&mut self.memory)
            .into_iter()
            .try_for_each(|(key, value)| disk.insert(&disk_key(key), value))
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(std::mem::take(&mut self.dir));
    }

    /// Removes the stable records, once enough were written to pay for reading all.
    pub(crate) fn sweep(&mut self, stable: &VersionVector) -> Result<(), Failure> {
        if self.written <= self.kept {
            return Ok(());
        }
        let is_stable =
            |value: &[u8]| Dot::decode_length_delimited(value).is_ok_and(|dot| stable.contains(dot));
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

    #[test]
    fn records_beyond_memory_stay_until_they_are_stable() {
        let dir = tempfile::tempdir().unwrap();
        let mut map = SpillMap::new(dir.path().into());
        let dot = |sequence| Dot {
            sequence,
            ..Dot::default()
        };
        let record = |number: u64| vec![number as u8; 1 << 18];
        for number in 0..100 {
            map.put((7, number), dot(100 - number), &record(number)).unwrap();
        }
        assert!(map.disk.is_some() && map.bytes <= MEMORY_BYTES);
        assert!(map.first::<Vec<u8>>(7).unwrap() == record(0));
        assert!(
            map.others::<Vec<u8>>(7)
                .map(Result::unwrap)
                .eq((1..100).rev().map(record))
        );

        map.put((7, 0), dot(1), &record(1)).unwrap();
        map.sweep(&VersionVector { dots: vec![dot(90)] }).unwrap();
        assert!(map.first::<Vec<u8>>(7).unwrap().is_empty());
        assert!(
            map.others::<Vec<u8>>(7)
                .map(Result::unwrap)
                .eq((1..10).rev().map(record))
        );
    }
}
