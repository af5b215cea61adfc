//! Lets readers in a Store's process see captured records before they are durable.
//!
//! `node/docs/design/change-log.md`, "Reading ahead of the disk", explains why it is safe to apply them.

use oms_changelog::{ChangeLogError, LogReader, LogRecord, LogSeq};
use tokio::sync::watch;

/// The records after the durable end of one open log, without gaps, numbered as they will be if they are committed.
#[derive(Clone, Default)]
pub(crate) struct LogPreview(watch::Sender<Vec<LogRecord>>);

impl LogPreview {
    /// Whether somebody reads it.
    pub(crate) fn is_read(&self) -> bool {
        self.0.receiver_count() > 0
    }

    /// Shows the records that follow those that are shown.
    pub(crate) fn show(&self, records: Vec<LogRecord>) {
        self.0.send_modify(|shown| shown.extend(records));
    }

    /// Drops the previewed records, which are durable now.
    pub(crate) fn clear(&self) {
        self.0.send_if_modified(|shown| {
            shown.clear();
            false
        });
    }

    /// Continues from the position of `durable`, a reader of the same log.
    pub(crate) fn ahead_of(&self, durable: Box<dyn LogReader>) -> PreviewReader {
        PreviewReader {
            next: durable.next_seq(),
            durable,
            shown: self.0.subscribe(),
        }
    }
}

/// Gives each record once and in order, from the preview or from the log, whichever has it first.
pub(crate) struct PreviewReader {
    /// Reads what was previewed, too: that shows what has become durable, and lets retention advance.
    durable: Box<dyn LogReader>,
    shown: watch::Receiver<Vec<LogRecord>>,
    next: LogSeq,
}

impl PreviewReader {
    /// As [`LogReader::next_batch`], but the records need not be durable.
    pub(crate) async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<LogRecord>, ChangeLogError> {
        loop {
            let mut records = self.previewed(max_bytes);
            if records.is_empty() {
                records = tokio::select! {
                    biased;
                    read = self.durable.next_batch(max_bytes) => read?,
                    Ok(()) = self.shown.changed() => continue,
                };
                records.retain(|record| record.seq >= self.next);
            }
            if let Some(last) = records.last() {
                self.next = last.seq.next();
                return Ok(records);
            }
        }
    }

    /// The first record that was given and is not known to be durable.
    pub(crate) fn unconfirmed(&self) -> Option<LogSeq> {
        Some(self.durable.next_seq()).filter(|first| *first < self.next)
    }

    fn previewed(&mut self, max_bytes: usize) -> Vec<LogRecord> {
        let shown = self.shown.borrow_and_update();
        let Ok(at) = shown.binary_search_by_key(&self.next, |record| record.seq) else {
            return Vec::new();
        };
        let mut bytes = 0;
        let fitting = shown.iter().skip(at).take_while(|record| {
            let first = bytes == 0;
            bytes += record.size();
            first || bytes <= max_bytes
        });
        fitting.cloned().collect()
    }
}

#[cfg(test)]
mod tests;
