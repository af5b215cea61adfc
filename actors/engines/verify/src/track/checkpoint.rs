//! The change tracker's checkpoint, stored in records at the destination so that the next owner can resume.

use std::sync::Arc;

use oms_core::{Failure, Position, Record, RecordReader, RecordWriter, TableName};
use serde::{Deserialize, Serialize};

use super::UntrackedReason;
use crate::{
    DifferenceKey, VerifyError,
    results::packing::{all, encode, one, pack},
    scan::RowSum,
};

const GROUP: &str = "tracking";

/// A tracked table's names and schema fingerprint from when tracking began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TrackedTable {
    pub(super) source: TableName,
    pub(super) destination: TableName,
    /// The fingerprint of both definitions.
    pub(super) fingerprint: String,
}

/// A checkpoint of the tracker. Every key changed up to its log positions was either found equal afterwards or is among
/// its entries.
#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    /// The first verification run that began after tracking did.
    pub(super) first_run: u32,
    /// The number of its list of tables, which rises when tables are tracked again.
    pub(super) generation: u32,
    /// As [`crate::ChangeTracker::is_prepared`].
    pub(super) is_prepared: bool,
    /// The log positions of source and destination. `None`: a log could not be read on.
    pub(super) positions: Option<[Position; 2]>,
    pub(super) entries: Vec<CheckpointEntry>,
}

/// One item of a checkpoint, with its table's index.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CheckpointEntry {
    Untracked(usize, UntrackedReason),
    Key(usize, DifferenceKey),
    /// The name of one of its foreign keys, and the values of a parent whose children are still to be compared.
    Parent(usize, String, DifferenceKey),
    /// An action may have deleted rows of it.
    UnloggedDeletes(usize),
    /// The sum of its rows at the source's position, less that at the destination's.
    Sum(usize, RowSum),
    /// It was untracked for this reason, and has not been verified since. Feature level 10.
    Unverified(usize, UntrackedReason),
}

impl CheckpointEntry {
    pub(super) fn place_mut(&mut self) -> &mut usize {
        match self {
            Self::Untracked(place, _)
            | Self::Key(place, _)
            | Self::Parent(place, ..)
            | Self::UnloggedDeletes(place)
            | Self::Sum(place, _)
            | Self::Unverified(place, _) => place,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct CheckpointHeader {
    first_run: u32,
    #[serde(default)]
    generation: u32,
    #[serde(default)]
    is_prepared: bool,
    positions: Option<[Position; 2]>,
    /// Records with entries that follow. Those beyond are of earlier checkpoints.
    parts: u64,
}

/// Saves and loads the checkpoint of one switchover's tracker.
#[derive(Clone)]
pub(super) struct CheckpointStore {
    pub(super) reader: Arc<dyn RecordReader>,
    pub(super) writer: Arc<dyn RecordWriter>,
    pub(super) number: u32,
}

impl CheckpointStore {
    fn list(&self, what: &str) -> String {
        format!("{GROUP}/{}/{what}", self.number)
    }

    /// Two lists take turns, so that the saved checkpoint keeps its tables while the next generation's are written.
    fn tables_list(&self, generation: u32) -> String {
        self.list(if generation & 1 == 0 {
            "tables"
        } else {
            "odd-tables"
        })
    }

    /// The group with the results of the tables that a generation verifies again.
    pub(super) fn results_group(&self, generation: u32) -> String {
        self.list(&format!("runs{}", generation & 1))
    }

    /// Names the tables of the generation after the saved one, and removes what an earlier one has left in its lists.
    pub(super) async fn begin_generation(
        &self,
        generation: u32,
        tables: &[TrackedTable],
    ) -> Result<(), Failure> {
        self.writer.remove_lists(&self.results_group(generation)).await?;
        self.writer
            .remove_below(&self.tables_list(generation), u64::MAX)
            .await?;

        Ok(self.put_tables(generation, tables).await?)
    }

    /// Forgets all earlier tracking, and names the tables. Tracking has begun with the first [`CheckpointStore::save`].
    pub(super) async fn begin(&self, tables: &[TrackedTable]) -> Result<(), VerifyError> {
        // First, so that no checkpoint outlasts its tables.
        let forgotten = self.writer.remove_below(&self.list("checkpoint"), u64::MAX).await;
        forgotten.map_err(VerifyError::Records)?;
        self.writer
            .remove_lists(GROUP)
            .await
            .map_err(VerifyError::Records)?;
        self.put_tables(0, tables).await
    }

    async fn put_tables(&self, generation: u32, tables: &[TrackedTable]) -> Result<(), VerifyError> {
        for (number, content) in (0..).zip(pack(tables)?) {
            let record = Record {
                list: self.tables_list(generation),
                number,
                content,
            };
            self.writer.put(&[record]).await.map_err(VerifyError::Records)?;
        }
        Ok(())
    }

    /// Replaces the checkpoint, in one transaction.
    pub(super) async fn save(&self, checkpoint: &Checkpoint) -> Result<(), VerifyError> {
        let parts = pack(&checkpoint.entries)?;
        let head = encode(&CheckpointHeader {
            first_run: checkpoint.first_run,
            generation: checkpoint.generation,
            is_prepared: checkpoint.is_prepared,
            positions: checkpoint.positions.clone(),
            parts: parts.len() as u64,
        })?;
        let record = |(number, content)| Record {
            list: self.list("checkpoint"),
            number,
            content,
        };
        let records: Vec<Record> = (0..)
            .zip(std::iter::once(head).chain(parts))
            .map(record)
            .collect();
        self.writer.put(&records).await.map_err(VerifyError::Records)
    }

    /// Loads the last checkpoint. Nobody else may write meanwhile.
    pub(super) async fn load(&self) -> Result<Option<(Vec<TrackedTable>, Checkpoint)>, VerifyError> {
        let (reader, list) = (self.reader.as_ref(), self.list("checkpoint"));
        let Some(head) = one::<CheckpointHeader>(reader, &list, 0).await? else {
            return Ok(None);
        };
        let mut parts: Vec<(u64, Vec<CheckpointEntry>)> = all(reader, &list, 1).await?;
        parts.retain(|(number, _)| *number <= head.parts);
        if parts.len() as u64 != head.parts {
            let detail = format!("{} of {} parts are there", parts.len(), head.parts);
            return Err(VerifyError::Damaged {
                list,
                number: 0,
                detail,
            });
        }
        let tables: Vec<(u64, Vec<TrackedTable>)> =
            all(reader, &self.tables_list(head.generation), 0).await?;
        let checkpoint = Checkpoint {
            first_run: head.first_run,
            generation: head.generation,
            is_prepared: head.is_prepared,
            positions: head.positions,
            entries: parts.into_iter().flat_map(|(_, part)| part).collect(),
        };
        Ok(Some((
            tables.into_iter().flat_map(|(_, part)| part).collect(),
            checkpoint,
        )))
    }
}
