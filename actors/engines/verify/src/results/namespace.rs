//! Keeps runs over some tables apart from the project's runs, which they must neither replace nor pass for.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Failure, Record, RecordReader, RecordWriter};

use crate::{VerifyPlan, VerifyResults};

/// A reader or writer whose lists are all in one group.
#[derive(Debug)]
struct Namespaced<T: ?Sized> {
    group: String,
    records: Arc<T>,
}

impl<T: ?Sized> Namespaced<T> {
    fn new(group: &str, records: Arc<T>) -> Self {
        Self {
            group: group.to_owned(),
            records,
        }
    }

    fn qualified(&self, list: &str) -> String {
        format!("{}/{list}", self.group)
    }
}

#[async_trait]
impl RecordReader for Namespaced<dyn RecordReader> {
    async fn read(&self, list: &str, from: u64, limit: u32) -> Result<Vec<Record>, Failure> {
        let mut records = self.records.read(&self.qualified(list), from, limit).await?;

        for record in &mut records {
            list.clone_into(&mut record.list);
        }
        Ok(records)
    }
}

#[async_trait]
impl RecordWriter for Namespaced<dyn RecordWriter> {
    async fn put(&self, records: &[Record]) -> Result<(), Failure> {
        let mut records = records.to_vec();
        for record in &mut records {
            record.list = self.qualified(&record.list);
        }

        self.records.put(&records).await
    }

    async fn remove_range(&self, list: &str, numbers: std::ops::Range<u64>) -> Result<(), Failure> {
        self.records.remove_range(&self.qualified(list), numbers).await
    }

    async fn remove_lists(&self, group: &str) -> Result<(), Failure> {
        self.records.remove_lists(&self.qualified(group)).await
    }
}

impl VerifyResults {
    /// The results of the plans that were put [`VerifyPlan::within`] this group.
    #[must_use]
    pub fn within(&self, group: &str) -> Self {
        Self::new(Arc::new(Namespaced::new(group, self.records.clone())))
    }
}

impl VerifyPlan {
    /// Keeps the run's records in a group of lists with its own run numbers.
    #[must_use]
    pub fn within(mut self, group: &str) -> Self {
        self.results = self.results.within(group);
        self.recorder = Arc::new(Namespaced::new(group, self.recorder));
        self
    }
}
