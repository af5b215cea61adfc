//! The transactions of one commit SCN, from their reading until they are emitted.

use std::collections::{HashMap, VecDeque};

use foldhash::fast::RandomState;
use oms_core::Gtid;
use oms_redo::{Changes, RedoError, RowOperation, TabletId, Transaction};

use super::{
    CaptureTables, TabletScopes, TransactionError,
    completion::RowCompletion,
    decoded_change::DecodedChange,
    key_order::{BeyondWindow, KeyOrder},
    link_journal::LinkJournal,
};
use crate::capture::tenant::{record_encoder::RecordEncoder, row_payload::DiffChange};

/// The journal's rows are read first, because they tell whose transaction it is.
const JOURNAL_RANK: u8 = 0;
const TABLE_RANK: u8 = 1;

/// What the transactions of one SCN have emitted.
#[derive(Debug, Default)]
pub(crate) struct CommitTotals {
    /// Inserts less deletes, by the index of the scope.
    pub(crate) growth: HashMap<usize, i64, RandomState>,
    /// Whether the last change is an insert or update.
    pub(crate) ends_with_write: bool,
}

/// A transaction that no link has written.
#[derive(Debug)]
struct LocalTransaction {
    id: Gtid,
    /// The number of its first changes, which are in the batch.
    batched: usize,
    /// The changes after those.
    rest: Option<Changes>,
}

/// The transactions of one SCN. Usually that is one.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) scn: u64,
    /// That of the first transaction.
    pub(crate) id: Gtid,
    /// The notes of links, each with the id of its transaction.
    notes: Vec<(Gtid, Vec<u8>)>,
    local: Vec<LocalTransaction>,
    /// Begins with the rows that links have written.
    totals: CommitTotals,
    /// Why it cannot be emitted, for users.
    pub(super) obstacle: Option<String>,
}

impl Commit {
    pub(super) fn new(scn: u64, id: Gtid) -> Self {
        Self {
            scn,
            id,
            notes: Vec::new(),
            local: Vec::new(),
            totals: CommitTotals::default(),
            obstacle: None,
        }
    }

    /// Adds a transaction, and returns its changes for the batch.
    pub(super) async fn add(
        &mut self,
        id: Gtid,
        transaction: Transaction,
        journal: Option<&LinkJournal>,
        completion: &mut RowCompletion,
        tables: &mut CaptureTables<'_>,
    ) -> Result<Vec<DecodedChange>, TransactionError> {
        let mut changes = sorted_changes(transaction, journal, tables.tablets)?;

        let mut is_replicated = false;
        while let Some(journal) = journal
            && changes.next_rank() == Some(JOURNAL_RANK)
            && let Some(change) = changes.next().transpose()?
        {
            if !journal.is_entry(&change) {
                continue;
            }
            is_replicated = true;

            // A cycle would not notice that a note is missing.
            let note = journal.note(tables.conn, &change).await;
            let note = note.map_err(|failure| TransactionError::Aborted(failure.into()))?;
            if !note.is_empty() {
                self.notes.push((id.clone(), note));
            }
        }
        if is_replicated {
            self.totals.count(changes, tables.tablets)?;
            return Ok(Vec::new());
        }

        let decoded = completion.decode(&mut changes, self.scn, true, tables).await?;
        self.local.push(LocalTransaction {
            id,
            batched: decoded.len(),
            rest: (changes.len() > 0).then_some(changes),
        });
        Ok(decoded)
    }

    /// Whether the batch has all its changes of captured rows, so that the commits after it may join the batch.
    pub(super) fn is_batched(&self) -> bool {
        self.obstacle.is_none()
            && self.totals.growth.is_empty()
            && self.local.iter().all(|local| local.rest.is_none())
    }

    /// Emits the transactions, with the id of the first that has changes. Of those that a link wrote, only the notes are emitted,
    /// before all rows. `batch` begins with this commit's changes.
    pub(super) async fn emit(
        self,
        batch: &mut VecDeque<DecodedChange>,
        completion: &mut RowCompletion,
        tables: &mut CaptureTables<'_>,
        record_encoder: &mut RecordEncoder<'_>,
    ) -> Result<CommitTotals, TransactionError> {
        if let Some(reason) = self.obstacle {
            return Err(TransactionError::Undecodable(reason));
        }

        for (id, note) in self.notes {
            record_encoder.identify(id);
            record_encoder.note(&note).await?;
        }

        let mut totals = self.totals;
        for LocalTransaction {
            id,
            batched,
            mut rest,
        } in self.local
        {
            record_encoder.identify(id);
            let mut order = KeyOrder::default();
            put_in_order(batch.drain(..batched.min(batch.len())), completion, &mut order)?;

            loop {
                let unread = rest.as_mut().filter(|changes| changes.len() > 0);
                for (index, change) in order.release(unread.is_none()) {
                    if let Some(polled) = tables.scopes.get(index) {
                        totals.add(index, &change);
                        record_encoder.push(&polled.scope.payload_header, &change).await?;
                    }
                }

                let Some(unread) = unread else {
                    break;
                };
                let mut decoded = completion.decode(unread, self.scn, false, tables).await?;
                completion.complete(&mut decoded, tables).await?;
                put_in_order(decoded.into_iter(), completion, &mut order)?;
            }
        }
        Ok(totals)
    }
}

/// Selects the changes of the journal and of the captured tables, with the journal's first. Fails if the log lacks some.
fn sorted_changes(
    transaction: Transaction,
    journal: Option<&LinkJournal>,
    tablets: &TabletScopes,
) -> Result<Changes, TransactionError> {
    let rank = |tablet: TabletId| match journal {
        Some(journal) if journal.has(tablet) => Some(JOURNAL_RANK),
        _ => tablets.contains_key(&tablet).then_some(TABLE_RANK),
    };

    let mut gaps = transaction.gaps.iter();
    if let Some(gap) = gaps.find(|gap| gap.tablet.is_none_or(|tablet| rank(tablet).is_some())) {
        return Err(TransactionError::Undecodable(gap.cause.to_string()));
    }

    let too_large = "too many large values change (smaller transactions prevent that in future)";
    let changes = transaction.changes(rank)?;
    changes.ok_or_else(|| TransactionError::Undecodable(too_large.to_owned()))
}

fn put_in_order(
    changes: impl Iterator<Item = DecodedChange>,
    completion: &RowCompletion,
    order: &mut KeyOrder,
) -> Result<(), TransactionError> {
    for change in changes {
        let keys = completion.accept(&change)?;
        let index = change.scope.index;
        if let Some((row, change)) = change.into_diff() {
            order
                .push(keys, index, &row, change)
                .map_err(|BeyondWindow| completion.explain_exchange(index))?;
        }
    }
    Ok(())
}

impl CommitTotals {
    /// Counts rows that are not emitted.
    fn count(&mut self, changes: Changes, tablets: &TabletScopes) -> Result<(), RedoError> {
        for change in changes {
            let row = change?.row;
            if let Some(scope) = tablets.get(&row.tablet) {
                let growth = i64::from(row.operation == RowOperation::Insert)
                    - i64::from(row.operation == RowOperation::Delete);
                *self.growth.entry(scope.index).or_default() += growth;
            }
        }
        Ok(())
    }

    fn add(&mut self, index: usize, change: &DiffChange) {
        *self.growth.entry(index).or_default() += match change {
            DiffChange::Insert(_) => 1,
            DiffChange::Update { .. } => 0,
            DiffChange::Delete(_) => -1,
        };
        self.ends_with_write = !matches!(change, DiffChange::Delete(_));
    }
}
