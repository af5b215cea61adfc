//! What the next owner of a tracker needs, in records at the destination.

use std::sync::Arc;

use oms_core::{Position, Record, RecordReader, RecordWriter, TableName};
use serde::{Deserialize, Serialize};

use super::Untracked;
use crate::{
    DifferenceKey, VerifyError,
    results::packing::{all, encode, one, pack},
};

const GROUP: &str = "tracking";

/// A tracked table as it was when tracking began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Defined {
    pub(super) source: TableName,
    pub(super) destination: TableName,
    /// Of both definitions.
    pub(super) fingerprint: String,
}

/// Every key that was changed up to these positions was found equal afterwards, or is among the entries.
#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    /// The first verification run that began after tracking did.
    pub(super) first_run: u32,
    /// Of source and destination. `None`: a log could not be read on.
    pub(super) positions: Option<[Position; 2]>,
    pub(super) entries: Vec<Entry>,
}

/// What is open of a table, by its place.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    Untracked(usize, Untracked),
    Key(usize, DifferenceKey),
}

#[derive(Serialize, Deserialize)]
struct Head {
    first_run: u32,
    positions: Option<[Position; 2]>,
    /// Records with entries that follow. Those beyond are of earlier checkpoints.
    parts: u64,
}

/// The records of one switchover's tracker.
#[derive(Clone)]
pub(super) struct Store {
    pub(super) reader: Arc<dyn RecordReader>,
    pub(super) writer: Arc<dyn RecordWriter>,
    pub(super) number: u32,
}

impl Store {
    fn list(&self, what: &str) -> String {
        format!("{GROUP}/{}/{what}", self.number)
    }

    /// Forgets all earlier tracking, and names the tables. Tracking has begun with the first [`Store::save`].
    pub(super) async fn begin(&self, tables: &[Defined]) -> Result<(), VerifyError> {
        // First, so that no checkpoint outlasts its tables.
        let forgotten = self.writer.remove_below(&self.list("checkpoint"), u64::MAX).await;
        forgotten.map_err(VerifyError::Records)?;
        self.writer
            .remove_group(GROUP)
            .await
            .map_err(VerifyError::Records)?;
        for (number, content) in (0..).zip(pack(tables)?) {
            let record = Record {
                list: self.list("tables"),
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
        let head = encode(&Head {
            first_run: checkpoint.first_run,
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

    /// What was saved last. Nobody else may write meanwhile.
    pub(super) async fn load(&self) -> Result<Option<(Vec<Defined>, Checkpoint)>, VerifyError> {
        let (reader, list) = (self.reader.as_ref(), self.list("checkpoint"));
        let Some(head) = one::<Head>(reader, &list, 0).await? else {
            return Ok(None);
        };
        let mut parts: Vec<(u64, Vec<Entry>)> = all(reader, &list, 1).await?;
        parts.retain(|(number, _)| *number <= head.parts);
        if parts.len() as u64 != head.parts {
            let detail = format!("{} of {} parts are there", parts.len(), head.parts);
            return Err(VerifyError::Damaged {
                list,
                number: 0,
                detail,
            });
        }
        let tables: Vec<(u64, Vec<Defined>)> = all(reader, &self.list("tables"), 0).await?;
        let checkpoint = Checkpoint {
            first_run: head.first_run,
            positions: head.positions,
            entries: parts.into_iter().flat_map(|(_, part)| part).collect(),
        };
        Ok(Some((
            tables.into_iter().flat_map(|(_, part)| part).collect(),
            checkpoint,
        )))
    }
}
