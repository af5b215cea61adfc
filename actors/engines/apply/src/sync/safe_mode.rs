//! Extends safe mode past the changes of rows that could not be replayed, because the source no longer has their values.

use std::sync::Arc;

use oms_core::{Failure, Position, Record, RecordReader, RecordWriter, Source, codes};
use parking_lot::Mutex;

const RECORD_LIST: &str = "safe-mode";

/// The position up to which an earlier run has extended safe mode. [`SyncPlan::safe_until`](super::SyncPlan) must cover it.
///
/// # Errors
/// Those of the destination.
pub async fn extended_safe_mode(records: &dyn RecordReader) -> Result<Option<Position>, Failure> {
    let stored = records.read(RECORD_LIST, 0, 1).await?;
    let decode = |record: &Record| Position::decode(&String::from_utf8_lossy(&record.content));
    stored
        .first()
        .map(decode)
        .transpose()
        .map_err(|error| Failure::new(codes::apply::INTERNAL, error))
}

/// The extension of one run.
pub(super) struct SafeModeExtension {
    /// Locked while a position is read and stored, so that it only rises.
    writer: tokio::sync::Mutex<Option<Arc<dyn RecordWriter>>>,
    until: Mutex<Option<Position>>,
}

impl SafeModeExtension {
    pub(super) fn new(writer: Option<Arc<dyn RecordWriter>>) -> Self {
        Self {
            writer: writer.into(),
            until: Mutex::default(),
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.until.lock().is_some()
    }

    /// Extends safe mode durably to the source's present position.
    pub(super) async fn extend(&self, source: &dyn Source) -> Result<(), Failure> {
        let writer = self.writer.lock().await;
        let writer = writer
            .as_ref()
            .ok_or_else(|| Failure::new(codes::apply::INTERNAL, "this destination keeps no records"))?;
        let now = source.current_position().await?;
        writer
            .put(&[Record {
                list: RECORD_LIST.to_owned(),
                number: 0,
                content: now.encode().into(),
            }])
            .await?;
        *self.until.lock() = Some(now);
        Ok(())
    }

    /// Notes that everything up to the position is committed.
    pub(super) fn note_applied(&self, applied: &Position) {
        self.until.lock().take_if(|until| *applied >= *until);
    }
}
