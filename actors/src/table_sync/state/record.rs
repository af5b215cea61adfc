//! The stored record of a project's table states. A table without an entry is streaming.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{KeptForeignKey, RebuiltTable};
use oms_core::{Failure, Position, RecordReader, RecordWriter, TableName, TableNameMapping};
use oms_plan::CascadeTie;
use serde::{Deserialize, Serialize};

use super::transitions::{CopyMode, DetachedTable, ParkCause};
use crate::definitions::{applied::AppliedDefinition, compressed_parts, joined, pairs};

/// The list of incremental synchronization's records that holds it.
const RECORD_LIST: &str = "tables";

/// The tables that are copied together and join at one position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyBatch {
    pub(crate) number: u64,
    /// The main stream's position before any definition or row was read.
    pub(crate) from: Position,
    pub(crate) ties: Vec<CascadeTie>,
    /// The tables that the source no longer has.
    pub(crate) dropped: BTreeSet<TableName>,
    /// Merged tables that another one of the batch stands for.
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

/// Persistent: add fields with defaults, and change none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableStateRecord {
    #[serde(with = "pairs")]
    pub(crate) tables: BTreeMap<TableName, DetachedTable>,
    pub(crate) batch: Option<CopyBatch>,
    pub(crate) last_batch: u64,
    pub(crate) last_request: u64,
    /// For a source that logs no DDL: each table's last schema change that was acted on.
    #[serde(with = "pairs")]
    pub(crate) seen_changes: BTreeMap<TableName, Position>,
    /// The destination's tables were compared with the source's since those changes and since the last batch.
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
    pub(crate) backfills: Vec<crate::table_sync::schema_change::merged::Backfill>,
    /// To a queue: the rebuilt tables whose topics must be created if they are missing, each with whether it is deleted first.
    #[serde(default, with = "pairs", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) renewed_topics: BTreeMap<TableName, bool>,
    /// To a queue: the foreign keys whose actions the source does not log.
    #[serde(default, with = "pairs", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unlogged_keys: crate::table_sync::topics::cascade_watch::UnloggedKeys,
    /// To a queue: the tables of the batch of which no row was sent before.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) first_copies: BTreeSet<TableName>,
    /// Only level 8 stored these: the tables of its batch whose stale rows were to be deleted afterwards.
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
        self.batch.as_ref().is_some_and(|batch| batch.prefills)
    }

    /// The tables and views that wait for a batch.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        self.tables.iter().filter(|(_, table)| table.awaits_batch())
    }

    /// The tables of the batch.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        self.tables.iter().filter(|(_, table)| table.is_in_batch())
    }

    /// The tables of the batch, with one for all that are merged.
    pub(crate) fn copied(&self) -> impl Iterator<Item = (&TableName, &DetachedTable)> {
        let is_hidden = |name: &TableName| {
            self.batch
                .as_ref()
                .is_some_and(|batch| batch.hidden.contains(name))
        };
        self.members().filter(move |(name, _)| !is_hidden(name))
    }

    /// Whether a waiting table that was to get only its changes has missed some.
    pub(crate) fn needs_unrequested_repair(&self, table: &DetachedTable) -> bool {
        let is_incomplete = |name: &TableName| {
            self.tables
                .get(name)
                .is_some_and(|shard| shard.destination == table.destination)
        };
        table.mode == CopyMode::Changes
            && !table.is_added()
            && (!table.is_streamed() || self.incomplete.keys().any(is_incomplete))
    }

    /// The tables of the batch that are replaced or dropped.
    pub(crate) fn rebuilt(&self) -> Vec<RebuiltTable> {
        let rebuilt = self
            .copied()
            .filter(|(_, t)| t.mode == CopyMode::Rebuild && t.next_copy.is_none());
        let is_dropped = |name| {
            self.batch
                .as_ref()
                .is_some_and(|batch| batch.dropped.contains(name))
        };
        rebuilt
            .map(|(name, table)| rebuilt_table(name, table, is_dropped(name)))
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
) -> Result<(), Failure> {
    let Some(mut record) = TableStateRecord::load(reader).await? else {
        return Ok(());
    };
    record.restart_capture();
    record.save(writer).await
}
