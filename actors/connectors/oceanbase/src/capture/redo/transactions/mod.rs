//! Emits the source's transactions from the row images in its redo log.
//!
//! A transaction is emitted whole or not at all. One that cannot be decoded is a gap that ends at its commit. The design is in
//! `node/docs/design/oceanbase-source.md`.
//!
//! | Step | Modules |
//! |---|---|
//! | Sort a commit's changes, and leave out those of links | [`commit`], [`link_journal`] |
//! | Decode and complete them in batches ([`completion`]) | [`images`], [`missing_values`], [`virtual_columns`] |
//! | Compare them with snapshots | [`image_check`] |
//! | Order them for unique keys | [`key_order`], [`unique_keys`] |

mod commit;
mod completion;
mod decoded_change;
mod image_check;
mod images;
mod key_order;
mod link_journal;
mod missing_values;
mod snapshot_rows;
mod unique_keys;
mod virtual_columns;

use std::{
    collections::{HashMap, VecDeque},
    path::PathBuf,
};

use foldhash::fast::RandomState;
use oms_core::{Failure, Gtid, ProjectId};
use oms_mysql_family::connection::Conn;
use oms_redo::{RedoError, RedoReader, TabletId, Transaction};

use super::{ScanReason, TenantLog};
use crate::capture::{
    abort::PollAbort,
    scan::probe::PolledScope,
    tenant::record_encoder::{ReceiverGone, RecordEncoder},
};
pub(crate) use commit::{Commit, CommitTotals};
use completion::{BATCH_BYTES, BATCH_ROWS, RowCompletion};
use decoded_change::DecodedChange;
pub(crate) use images::Destination;
use link_journal::LinkJournal;

/// How far a reader may be behind the position, in nanoseconds. Beyond that a new one is cheaper.
const MAX_CATCH_UP_NS: u64 = 120_000_000_000;

/// Why a transaction is not emitted from its images.
#[derive(Debug)]
pub(crate) enum TransactionError {
    /// This transaction needs a polling cycle. The text is for users.
    Undecodable(String),
    /// No transaction can be read now.
    Unavailable(ScanReason),
    Aborted(PollAbort),
}

impl From<RedoError> for TransactionError {
    fn from(error: RedoError) -> Self {
        Self::Unavailable(error.into())
    }
}

impl From<ReceiverGone> for TransactionError {
    fn from(gone: ReceiverGone) -> Self {
        Self::Aborted(gone.into())
    }
}

impl From<Failure> for TransactionError {
    fn from(failure: Failure) -> Self {
        if failure.is_transient() {
            return Self::Aborted(failure.into());
        }
        Self::Undecodable(refusal_reason(&failure))
    }
}

/// The server's text may quote a key. A polling cycle names the cause if it is refused too.
fn refusal_reason(refusal: &Failure) -> String {
    format!("a query for its values was refused with {}", refusal.code())
}

/// A table whose rows a transaction may change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TabletScope {
    /// The scope's index among all.
    pub(crate) index: usize,
    /// Whether snapshot queries still show its rows with the columns that the scope has.
    pub(crate) is_readable: bool,
}

/// The scope of each captured tablet. It is looked up for every row, like the other maps that have this hasher.
pub(crate) type TabletScopes = HashMap<TabletId, TabletScope, RandomState>;

/// The captured tables, and a connection on which to query them.
pub(crate) struct CaptureTables<'c> {
    pub(crate) conn: &'c mut Conn,
    pub(crate) scopes: &'c [PolledScope],
    pub(crate) tablets: &'c TabletScopes,
}

/// Reads and decodes a tenant's transactions.
pub(crate) struct TransactionStream {
    log: TenantLog,
    spill_dir: PathBuf,
    /// Set if the writes of a replication topology are left out.
    journal: Option<LinkJournal>,
    reader: Option<RedoReader>,
    /// The SCN of the last commit that the reader has given.
    read_until: u64,
    /// Why the reader has failed. That is reported after the commits that it gave before.
    reader_failure: Option<ScanReason>,
    tenant_id: u64,
    completion: RowCompletion,
    /// The commits that were read ahead, and their changes.
    commits: VecDeque<Commit>,
    batch: VecDeque<DecodedChange>,
}

impl TransactionStream {
    pub(crate) fn new(
        log: TenantLog,
        spill_dir: PathBuf,
        destination: Destination,
        loop_project: Option<&ProjectId>,
    ) -> Self {
        Self {
            log,
            spill_dir,
            journal: loop_project.map(LinkJournal::new),
            reader: None,
            read_until: 0,
            reader_failure: None,
            tenant_id: 0,
            completion: RowCompletion::new(destination),
            commits: VecDeque::new(),
            batch: VecDeque::new(),
        }
    }

    /// Drops the scopes' decoders, because the scopes have changed.
    pub(crate) fn forget_tables(&mut self) {
        self.completion.forget_tables();
    }

    /// As [`LinkJournal::locate`].
    pub(crate) async fn locate_journal(&mut self, conn: &mut Conn) -> Result<(), Failure> {
        match &mut self.journal {
            Some(journal) => journal.locate(conn).await,
            None => Ok(()),
        }
    }

    /// Prepares for the transactions after an SCN. This must follow every error.
    pub(crate) async fn seek(&mut self, scn: u64) -> Result<(), ScanReason> {
        self.commits.clear();
        self.batch.clear();
        self.reader_failure = None;

        let distance = self
            .reader
            .as_ref()
            .and_then(|reader| scn.checked_sub(reader.progress().max(self.read_until)));
        if distance.is_none_or(|distance| distance > MAX_CATCH_UP_NS) {
            self.reader = None;
            let (reader, tenant_id) = self.log.open_with_images(self.spill_dir.clone(), scn).await?;
            self.reader = Some(reader);
            self.read_until = 0;
            self.tenant_id = tenant_id;
        }
        Ok(())
    }

    /// The next commit after `from`, up to `to`. It must be emitted before the next call, which must have the same tables.
    pub(crate) async fn next_commit(
        &mut self,
        from: u64,
        to: u64,
        tables: &mut CaptureTables<'_>,
    ) -> Result<Option<Commit>, TransactionError> {
        if self.commits.is_empty() && self.reader_failure.is_none() {
            let read = self.read_batch(from, to, tables).await;
            self.abandon_if_wrong(read)?;
        }

        if let Some(commit) = self.commits.pop_front() {
            return Ok(Some(commit));
        }
        match self.reader_failure.take() {
            Some(reason) => Err(TransactionError::Unavailable(reason)),
            None => Ok(None),
        }
    }

    /// Emits the commit that [`Self::next_commit`] has just returned.
    pub(crate) async fn emit(
        &mut self,
        commit: Commit,
        tables: &mut CaptureTables<'_>,
        record_encoder: &mut RecordEncoder<'_>,
    ) -> Result<CommitTotals, TransactionError> {
        let emitting = commit.emit(&mut self.batch, &mut self.completion, tables, record_encoder);
        let emitted = emitting.await;
        self.abandon_if_wrong(emitted)
    }

    /// Gives the log up for this process if trusted images have differed.
    fn abandon_if_wrong<T>(&self, outcome: Result<T, TransactionError>) -> Result<T, TransactionError> {
        if let Err(TransactionError::Unavailable(reason @ ScanReason::ImagesDiffer(_))) = &outcome {
            self.log.abandon(reason.clone());
        }
        outcome
    }

    /// Reads and completes the next commit. If that takes queries, the following commits share them.
    async fn read_batch(
        &mut self,
        from: u64,
        to: u64,
        tables: &mut CaptureTables<'_>,
    ) -> Result<(), TransactionError> {
        let mut needs_queries = false;
        let mut bytes = 0;

        loop {
            let transactions = match self.next_transactions(from, to).await {
                Ok(transactions) => transactions,
                Err(reason) => {
                    self.reader_failure = Some(reason);
                    break;
                }
            };
            let Some(first) = transactions.first() else {
                break;
            };

            let mut commit = Commit::new(first.commit_scn, self.id_of(first));
            for transaction in transactions {
                let id = self.id_of(&transaction);
                let added = commit.add(
                    id,
                    transaction,
                    self.journal.as_ref(),
                    &mut self.completion,
                    tables,
                );
                match added.await {
                    Ok(changes) => {
                        needs_queries = needs_queries || self.completion.needs_queries(&changes);
                        bytes += changes.iter().map(|change| change.bytes).sum::<usize>();
                        self.batch.extend(changes);
                    }
                    Err(TransactionError::Undecodable(reason)) => commit.obstacle = Some(reason),
                    Err(other) => return Err(other),
                }
            }

            let has_room = self.batch.len().max(self.commits.len()) < BATCH_ROWS && bytes < BATCH_BYTES;
            let continues = needs_queries && has_room && commit.is_batched();
            self.commits.push_back(commit);
            if !continues {
                break;
            }
        }

        self.completion
            .complete(self.batch.make_contiguous(), tables)
            .await
    }

    /// The transactions of the next commit SCN after `from`, up to `to`. Usually that is one; none if there is no such SCN.
    async fn next_transactions(&mut self, from: u64, mut to: u64) -> Result<Vec<Transaction>, ScanReason> {
        // A reader that has failed is dropped.
        let closed = || ScanReason::Unreadable("its reader is closed".to_owned());
        let mut reader = self.reader.take().ok_or_else(closed)?;

        let mut transactions = Vec::new();
        while let Some(transaction) = reader.next(to).await? {
            if transaction.commit_scn > from {
                to = transaction.commit_scn;
                self.read_until = to;
                transactions.push(transaction);
            }
        }

        if transactions.is_empty() {
            self.log.note_progress(&reader);
        }
        self.reader = Some(reader);
        Ok(transactions)
    }

    fn id_of(&self, transaction: &Transaction) -> Gtid {
        Gtid::OceanBase {
            tenant: self.tenant_id,
            number: transaction.id,
        }
    }
}
