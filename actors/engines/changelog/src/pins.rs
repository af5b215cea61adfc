//! Tracks the records that consumers and open readers still need, which retention must keep.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use crate::LogSeq;

/// The limits on retention: the low watermarks of named consumers and the positions of open readers.
#[derive(Debug, Default)]
pub(crate) struct RetentionPins {
    pub(crate) consumers: BTreeMap<String, LogSeq>,
    readers: Vec<Weak<AtomicU64>>,
}

impl RetentionPins {
    /// Holds everything from `seq` on until the pin is moved or dropped.
    pub(crate) fn pin(&mut self, seq: LogSeq) -> ReaderPin {
        self.readers.retain(|reader| reader.strong_count() > 0);
        let place = Arc::new(AtomicU64::new(seq.0));
        self.readers.push(Arc::downgrade(&place));
        ReaderPin(place)
    }

    /// The lowest record somebody may still ask for; `None` when nobody holds anything.
    pub(crate) fn lowest(&self) -> Option<LogSeq> {
        let readers = self
            .readers
            .iter()
            .filter_map(Weak::upgrade)
            .map(|place| LogSeq(place.load(Ordering::Acquire)));
        readers.chain(self.consumers.values().copied()).min()
    }
}

/// An open reader's position, from which on retention keeps all records.
#[derive(Debug)]
pub(crate) struct ReaderPin(Arc<AtomicU64>);

impl ReaderPin {
    pub(crate) fn move_to(&self, seq: LogSeq) {
        self.0.store(seq.0, Ordering::Release);
    }
}
