//! An ordered map on disk that ends with its process, and so needs no syncs or checks.

use std::{io, ops::RangeBounds, path::Path};

use crate::Record;

/// The map's files are removed when it is dropped. Calls may block on the disk.
pub struct TemporaryMap(sled::Db);

impl TemporaryMap {
    /// `dir` must be empty.
    pub fn create(dir: &Path, cache_bytes: u64) -> io::Result<Self> {
        let config = sled::Config::new().path(dir).cache_capacity(cache_bytes);
        Ok(Self(config.temporary(true).open()?))
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.get(key)?.map(|value| value.to_vec()))
    }

    /// Inserts or replaces a record.
    pub fn insert(&self, key: &[u8], value: Vec<u8>) -> io::Result<()> {
        Ok(self.0.insert(key, value).map(drop)?)
    }

    /// Removes a record, if there is one.
    pub fn remove(&self, key: &[u8]) -> io::Result<()> {
        Ok(self.0.remove(key).map(drop)?)
    }

    /// The records in a range, which may be changed meanwhile.
    pub fn range(
        &self,
        keys: impl RangeBounds<Vec<u8>>,
    ) -> impl DoubleEndedIterator<Item = io::Result<Record>> {
        self.0
            .range(keys)
            .map(|entry| Ok(entry.map(|(key, value)| (key.to_vec(), value.to_vec()))?))
    }
}
