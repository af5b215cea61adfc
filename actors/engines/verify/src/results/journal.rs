//! The per-table journal, which lets any node resume a verification after the last finished chunk.

use std::{sync::Arc, time::Duration};

use oms_core::{ChunkRange, Record, RecordReader, RecordWriter, Row};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    difference::{Difference, DifferenceKey, key_text},
    packing::{self, encode, pack},
    recorder::{RECORDS_PER_TRANSACTION, put, remove_all},
};
use crate::{Side, VerifyError};

/// A chunk that was compared.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DoneChunk {
    /// The side that was scanned: destination chunks exist where keys are looked up.
    pub(crate) side: Side,
    /// Number in the order of keys.
    pub(crate) number: u64,
    #[serde(with = "key_text")]
    after: Option<Row>,
    #[serde(with = "key_text")]
    through: Option<Row>,
    /// Rows compared.
    pub(crate) rows: u64,
    /// Bytes read.
    pub(crate) bytes: u64,
}

impl DoneChunk {
    pub(crate) fn new(side: Side, number: u64, range: &ChunkRange) -> Self {
        Self {
            side,
            number,
            after: range.after.clone(),
            through: range.through.clone(),
            rows: 0,
            bytes: 0,
        }
    }

    pub(crate) fn range(&self) -> ChunkRange {
        ChunkRange {
            after: self.after.clone(),
            through: self.through.clone(),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum JournalEntry {
    /// First: by which definitions, and how, the table is compared.
    Begin { fingerprint: String },
    /// A chunk is done; its candidates were noted before.
    Chunk { chunk: DoneChunk },
    /// Candidates were proven; counts with the next `Drained`.
    Found { differences: Vec<Difference> },
    /// All candidates noted in records below this number are proven or gone.
    Drained { below: u64 },
}

/// The state recovered from a table's journal.
#[derive(Debug, Default)]
pub(crate) struct JournalState {
    /// Chunks done, in no order.
    pub(crate) chunks: Vec<DoneChunk>,
    /// Candidates that were not re-checked to their end.
    pub(crate) candidates: Vec<DifferenceKey>,
    /// Proven differences.
    pub(crate) differences: Vec<Difference>,
}

/// A position in the journal's list of candidates. It covers all candidates recorded before it was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CandidateMark(u64);

/// A chunk that is done so long after the last ones were noted is noted at once, and does not wait for others.
pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Appends to a table's journal. Candidates are durable before the chunk in which they were found, and their re-check
/// results are durable before they are removed. An interruption at any point therefore loses no result and only repeats
/// work: the last few chunks, unless [`TableJournal::write`] was called.
#[derive(Debug)]
pub(crate) struct TableJournal {
    writer: Arc<dyn RecordWriter>,
    entries: String,
    candidates: String,
    next_entry: u64,
    next_candidates: u64,
    /// Records that wait, in their order, and when the last ones were written.
    waiting: Vec<Record>,
    written: Instant,
}

impl TableJournal {
    /// A journal whose lists are known to be empty. A table that ends quickly never writes it.
    pub(super) fn empty(
        writer: Arc<dyn RecordWriter>,
        [entries, candidates]: [String; 2],
        fingerprint: &str,
    ) -> Result<Self, VerifyError> {
        let mut journal = Self {
            writer,
            entries,
            candidates,
            next_entry: 0,
            next_candidates: 0,
            waiting: Vec::new(),
            written: Instant::now(),
        };
        journal.append(&JournalEntry::Begin {
            fingerprint: fingerprint.to_owned(),
        })?;
        Ok(journal)
    }

    /// Whether the list of entries holds a journal with this fingerprint.
    pub(crate) async fn exists(
        reader: &dyn RecordReader,
        entries: &str,
        fingerprint: &str,
    ) -> Result<bool, VerifyError> {
        let first: Option<JournalEntry> = packing::one(reader, entries, 0).await?;
        Ok(matches!(first, Some(JournalEntry::Begin { fingerprint: stored }) if stored == fingerprint))
    }

    /// Opens a table's journal (lists of entries and of candidates), and begins a new one when there is
    /// none or it was written for other definitions.
    pub(crate) async fn open(
        reader: &dyn RecordReader,
        writer: Arc<dyn RecordWriter>,
        lists: [String; 2],
        fingerprint: &str,
    ) -> Result<(Self, JournalState), VerifyError> {
        let mut journal = Self::empty(writer, lists, fingerprint)?;
        if !Self::exists(reader, &journal.entries, fingerprint).await? {
            // The journal's first entry goes first, so that an interrupted removal leaves what is removed again.
            for list in [&journal.entries, &journal.candidates] {
                remove_all(journal.writer.as_ref(), list).await?;
            }
            return Ok((journal, JournalState::default()));
        }
        journal.waiting.clear();
        let mut state = JournalState::default();
        let mut found = Vec::new();
        let mut below = 0;
        for (number, entry) in packing::all(reader, &journal.entries, 1).await? {
            journal.next_entry = number + 1;
            match entry {
                JournalEntry::Begin { .. } => {
                    return Err(VerifyError::Damaged {
                        list: journal.entries,
                        number,
                        detail: "a second beginning".into(),
                    });
                }
                JournalEntry::Chunk { chunk } => state.chunks.push(chunk),
                JournalEntry::Found { differences } => found.extend(differences),
                JournalEntry::Drained { below: b } => {
                    below = below.max(b);
                    state.differences.append(&mut found);
                }
            }
        }
        journal.next_candidates = below;
        let noted: Vec<(u64, Vec<DifferenceKey>)> = packing::all(reader, &journal.candidates, below).await?;
        for (number, keys) in noted {
            journal.next_candidates = number + 1;
            state.candidates.extend(keys);
        }
        Ok((journal, state))
    }

    fn append(&mut self, entry: &JournalEntry) -> Result<(), VerifyError> {
        self.waiting.push(Record {
            list: self.entries.clone(),
            number: self.next_entry,
            content: encode(entry)?,
        });
        self.next_entry += 1;
        Ok(())
    }

    /// Writes what waits.
    pub(crate) async fn write(&mut self) -> Result<(), VerifyError> {
        put(self.writer.as_ref(), &self.waiting).await?;
        self.waiting.clear();
        self.written = Instant::now();
        Ok(())
    }

    /// Notes a chunk with its candidates, soon.
    pub(crate) async fn chunk(
        &mut self,
        chunk: &DoneChunk,
        candidates: &[DifferenceKey],
    ) -> Result<(), VerifyError> {
        for content in pack(candidates)? {
            self.waiting.push(Record {
                list: self.candidates.clone(),
                number: self.next_candidates,
                content,
            });
            self.next_candidates += 1;
        }
        let chunk = chunk.clone();
        self.append(&JournalEntry::Chunk { chunk })?;
        if self.waiting.len() < RECORDS_PER_TRANSACTION && self.written.elapsed() < FLUSH_INTERVAL {
            return Ok(());
        }
        self.write().await
    }

    /// The candidates noted so far.
    pub(crate) fn mark(&self) -> CandidateMark {
        CandidateMark(self.next_candidates)
    }

    /// Notes what became of the candidates up to the mark, and forgets them.
    pub(crate) async fn drained(
        &mut self,
        mark: CandidateMark,
        found: &[Difference],
    ) -> Result<(), VerifyError> {
        // Some 25 KiB each: keys of usual size.
        for part in found.chunks(100) {
            self.append(&JournalEntry::Found {
                differences: part.to_vec(),
            })?;
        }
        self.append(&JournalEntry::Drained { below: mark.0 })?;
        self.write().await?;
        let removed = self.writer.remove_below(&self.candidates, mark.0).await;
        removed.map_err(VerifyError::Records)
    }
}
