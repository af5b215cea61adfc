//! The stored record of a project's table states. A table without an entry is streaming.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{KeptForeignKey, RebuiltTable};
use oms_core::{Failure, Position, RecordReader, RecordWriter, TableName, TableNameMapping, codes};
use oms_plan::CascadeTie;
use serde::{Deserialize, Serialize};

use super::transitions::{CopyMode, DetachedTable, ParkCause, TablePhase};
use crate::{
    definitions::{applied::AppliedDefinition, compressed_parts, joined, pairs},
    table_sync::{schema_change::merged::Backfill, topics::cascade_watch::UnloggedKeys},
};

/// The list of incremental synchronization's records that holds the [`TableStateRecord`].
const RECORD_LIST: &str = "tables";

/// The tables that are copied together and join at one position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopySet {
    pub(crate) number: u64,
    /// The main stream's position before any definition or row was read.
    pub(crate) from: Position,
    /// Pairs of tables that leave the copy set only together: a child and its parent, or two merged tables.
    pub(crate) ties: Vec<CascadeTie>,
    /// The tables that the source no longer has.
    pub(crate) dropped: BTreeSet<TableName>,
    /// Merged tables that another one of the copy set stands for.
    #[serde(default)]
    pub(crate) hidden: BTreeSet<TableName>,
    /// Set once the copies are at the main stream's checkpoint, which stands still until they are swapped in.
    pub(crate) swap: Option<Vec<KeptForeignKey>>,
    /// The tables are copied without their parents, and wait for a comparison afterwards.
    #[serde(default)]
    pub(crate) prefills: bool,
    /// The baselines of the rebuilt tables.
    #[serde(default)]
    pub(crate) definitions: Vec<AppliedDefinition>,
    /// The clauses of the user's indexes on them.
    #[serde(default, with = "pairs")]
    pub(crate) own_indexes: BTreeMap<TableName, Vec<String>>,
}

impl CopySet {
    /// The id under which the checkpoints of its repairs are stored. A different text would discard them.
    pub(crate) fn repair_id(&self) -> String {
        format!("batch {} from {}", self.number, self.from.encode())
    }
}

/// The states of a project's tables. Persistent: add fields with defaults, and change no stored name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableStateRecord {
    #[serde(with = "pairs")]
    pub(crate) tables: BTreeMap<TableName, DetachedTable>,
    #[serde(rename = "batch")]
    pub(crate) copy_set: Option<CopySet>,
    #[serde(rename = "last_batch")]
    pub(crate) last_copy_set: u64,
    pub(crate) last_request: u64,
    /// For a source that logs no DDL: each table's last schema change that was acted on.
    #[serde(with = "pairs")]
    pub(crate) seen_changes: BTreeMap<TableName, Position>,
    /// The destination's tables were compared with the source's since those changes and since the last copy set.
    #[serde(default)]
    pub(crate) is_aligned: bool,
    /// The streaming tables that are altered once the main stream is at a position.
    #[serde(default, with = "pairs")]
    pub(crate) altering: BTreeMap<TableName, Position>,
    /// Each view's last change that was acted on.
    #[serde(default, with = "pairs")]
    pub(crate) seen_views: BTreeMap<TableName, Position>,
    /// Tables of which changes were skipped, with the first cause and its time. They stay in the main stream.
    #[serde(default, with = "pairs")]
    pub(crate) incomplete: BTreeMap<TableName, (ParkCause, i64)>,
    /// Under `incremental.start_at`: the end of the source's log at the first run. The backup holds no later change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replay_end: Option<Position>,
    /// Added tables that had rows at the destination, which the user accepted. Only a request deletes rows of these.
    #[serde(default)]
    pub(crate) kept: BTreeSet<TableName>,
    /// For a source that logs no DDL: the columns that only some of the merged tables have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) backfills: Vec<Backfill>,
    /// To a queue: the rebuilt tables whose topics must be created if they are missing, each with whether it is deleted first.
    #[serde(default, with = "pairs", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) renewed_topics: BTreeMap<TableName, bool>,
    /// To a queue: the foreign keys whose actions the source does not log.
    #[serde(default, with = "pairs", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unlogged_keys: UnloggedKeys,
    /// To a queue: the tables of the copy set of which no row was sent before.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) first_copies: BTreeSet<TableName>,
    /// Only level 8 stored these: the tables of its copy set whose stale rows were to be deleted afterwards.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) repaired_next: BTreeSet<TableName>,
}

impl TableStateRecord {
    pub(crate) async fn load(reader: &dyn RecordReader) -> Result<Option<Self>, Failure> {
        let mut stored: Option<Self> = joined(reader, RECORD_LIST).await?;
        if let Some(record) = &mut stored {
            for name in std::mem::take(&mut record.repaired_next) {
                record.restart(&name);
            }
        }
        Ok(stored)
    }

    pub(crate) async fn save(&self, writer: &dyn RecordWriter) -> Result<(), Failure> {
        writer.put(&compressed_parts(RECORD_LIST, self)?).await
    }

    pub(crate) fn is_prefilling(&self) -> bool {
        self.copy_set.as_ref().is_some_and(|copy_set| copy_set.prefills)
    }

    /// Whether the swap of the copy set's shadow tables may have begun.
    pub(crate) fn is_swapping(&self) -> bool {
        self.copy_set
            .as_ref()
            .is_some_and(|copy_set| copy_set.swap.is_some())
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        self.members()
            .any(|(_, table)| table.phase == TablePhase::CatchingUp)
    }

    /// Whether the copy set drops this table.
    pub(super) fn drops(&self, name: &TableName) -> bool {
        self.copy_set
            .as_ref()
            .is_some_and(|copy_set| copy_set.dropped.contains(name))
    }

    /// Whether another merged table stands for this one in the copy set.
    fn hides(&self, name: &TableName) -> bool {
        self.copy_set
            .as_ref()
            .is_some_and(|copy_set| copy_set.hidden.contains(name))
    }

    /// Whether the next copy set must begin at a checkpoint without transactions above its watermark. The worker would apply
    /// those again, to tables that get only their changes and that no copy corrects.
    pub(crate) fn needs_exact_start(&self) -> bool {
        self.tables
            .values()
            .any(|table| table.is_streamed() && table.mode == CopyMode::Changes)
    }

    /// Whether all tables are streaming.
    ///
    /// # Errors
    /// `OMS-APPLY-0019` if a table is parked or incomplete, since that does not end by itself.
    pub(crate) fn all_stream(&self) -> Result<bool, Failure> {
        if let Some((name, _)) = self.tables.iter().find(|(_, table)| table.is_parked()) {
            let message = format!("{name} is parked");
            return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message));
        }
        if let Some(name) = self
            .incomplete
            .keys()
            .find(|name| !self.tables.contains_key(name))
        {
            let message = format!("{name} is incomplete");
            return Err(Failure::new(codes::apply::TABLE_NOT_STREAMING, message));
        }
        Ok(self.tables.is_empty() && self.altering.is_empty())
    }

    /// The tables and views that the main stream leaves out.
    pub(crate) fn left_out(&self) -> BTreeSet<TableName> {
        self.tables
            .iter()
            .filter(|(_, table)| !table.is_streamed())
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The tables that the main stream applies while they wait for a repair.
    pub(crate) fn queued_for_repair(&self) -> Vec<TableName> {
        self.tables
            .iter()
            .filter(|(_, table)| table.is_streamed() && table.mode == CopyMode::Repair)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The tables and views that wait for a copy set.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        self.tables.iter().filter(|(_, table)| table.awaits_copy_set())
    }

    /// The tables that wait for a copy set, without views.
    pub(crate) fn waiting_tables(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        self.waiting().filter(|(_, table)| !table.is_view)
    }

    /// The tables of the copy set.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        self.tables.iter().filter(|(_, table)| table.is_in_copy_set())
    }

    /// The tables of the copy set, with one for all that are merged.
    pub(crate) fn copied(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        self.members().filter(|(name, _)| !self.hides(name))
    }

    /// Whether a waiting table that was to get only its changes has missed some.
    pub(crate) fn needs_unrequested_repair(&self, table: &DetachedTable) -> bool {
        if table.mode != CopyMode::Changes || table.is_added() {
            return false;
        }
        !table.is_streamed() || self.has_skipped_changes(&table.destination)
    }

    /// Whether changes were skipped of a table that has a state and this destination.
    fn has_skipped_changes(&self, destination: &TableName) -> bool {
        self.incomplete
            .keys()
            .filter_map(|name| self.tables.get(name))
            .any(|table| table.destination == *destination)
    }

    /// The tables of the copy set that are replaced or dropped.
    pub(crate) fn rebuilt(&self) -> Vec<RebuiltTable> {
        self.copied()
            .filter(|(_, table)| table.mode == CopyMode::Rebuild && table.next_copy.is_none())
            .map(|(name, table)| rebuilt_table(name, table, self.drops(name)))
            .collect()
    }
}

pub(crate) fn rebuilt_table(name: &TableName, table: &DetachedTable, is_dropped: bool) -> RebuiltTable {
    RebuiltTable {
        names: TableNameMapping {
            source: name.clone(),
            destination: table.destination.clone(),
        },
        is_dropped,
    }
}

/// Forgets all positions, for a capture that begins again. Tables that are not streaming are copied from the start.
pub(crate) async fn restart_table_copies(
    reader: &dyn RecordReader,
    writer: &dyn RecordWriter,
    recopies_all: bool,
) -> Result<(), Failure> {
    let Some(mut record) = TableStateRecord::load(reader).await? else {
        return Ok(());
    };
    record.restart_capture(recopies_all);
    record.save(writer).await
}

#[cfg(test)]
mod tests {
    use oms_apply::testing::MemorySource;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_copy_set_keeps_its_stored_names() {
        let from = MemorySource::new([]).start();
        let stored = json!({
            "tables": [],
            "batch": {
                "number": 7, "from": from, "ties": [], "dropped": [], "hidden": [], "swap": null, "prefills": true,
                "definitions": [], "own_indexes": [],
            },
            "last_batch": 7, "last_request": 3, "seen_changes": [], "is_aligned": false, "altering": [],
            "seen_views": [], "incomplete": [], "kept": [],
        });

        let record: TableStateRecord = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(record.last_copy_set, 7);
        assert_eq!(serde_json::to_value(&record).unwrap(), stored);

        let copy_set = record.copy_set.unwrap();
        assert_eq!(copy_set.repair_id(), format!("batch 7 from {}", from.encode()));
    }
}
