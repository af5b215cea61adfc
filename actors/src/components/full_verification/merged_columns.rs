//! Notices that an added column has reached further merged tables during a verification.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use oms_core::{Failure, Source, TableName, TableSchema};
use oms_transform::MergedTables;

/// The columns of each shard, for the groups in which they differ.
type UnequalGroups = BTreeMap<TableName, Vec<BTreeSet<String>>>;

/// A run expects the backfill value in all rows of a shard that lacks a column. Once the shard has the column, that is wrong.
pub(crate) struct MergedColumnWatch {
    /// Merges nothing.
    source: Arc<dyn Source>,
    merged: MergedTables,
    at_start: OnceLock<UnequalGroups>,
}

impl MergedColumnWatch {
    pub(crate) fn new(source: Arc<dyn Source>, merged: MergedTables) -> Self {
        Self {
            source,
            merged,
            at_start: OnceLock::new(),
        }
    }

    async fn read(&self) -> Result<UnequalGroups, Failure> {
        let groups: Vec<(&TableName, &[TableName])> = self.merged.iter().collect();
        let mut unequal = UnequalGroups::new();
        for (first, names) in groups {
            let shards = match self.source.load_tables(names).await {
                Err(failure) if failure.is_transient() => return Err(failure),
                // The run reports tables that cannot be read.
                loaded => loaded.unwrap_or_default(),
            };
            let columns: Vec<BTreeSet<String>> = shards.iter().map(column_names).collect();
            if columns.iter().any(|own| Some(own) != columns.first()) {
                unequal.insert(first.clone(), columns);
            }
        }
        Ok(unequal)
    }

    /// Must precede the run's own reading of the definitions.
    pub(crate) async fn start(&self) -> Result<(), Failure> {
        let now = self.read().await?;
        self.at_start.get_or_init(|| now);
        Ok(())
    }

    /// The first table of a group whose shards had different columns at the start, and have others now.
    pub(crate) async fn changed(&self) -> Result<Option<TableName>, Failure> {
        let Some(at_start) = self.at_start.get().filter(|groups| !groups.is_empty()) else {
            return Ok(None);
        };
        let now = self.read().await?;
        let changed = at_start
            .iter()
            .find(|(first, columns)| now.get(*first) != Some(*columns));
        Ok(changed.map(|(first, _)| first.clone()))
    }
}

fn column_names(table: &TableSchema) -> BTreeSet<String> {
    table.columns.iter().map(|column| column.name.clone()).collect()
}
