//! Emits the source's transactions from the row images in its redo log. The design is in `node/docs/design/oceanbase-source.md`.
//!
//! A transaction is emitted whole or not at all. One that cannot be decoded is left to a polling cycle that ends at its commit, so
//! the destination reaches the same state at the same SCN either way.

mod images;
mod replaced_rows;
mod unique_order;

use std::{
    collections::{HashMap, hash_map::Entry},
    path::PathBuf,
    time::Duration,
};

use oms_core::{Failure, Gtid};
use oms_mysql::connection::Conn;
use oms_redo::{Changes, RedoError, RedoReader, RowChange, TabletId, Transaction};
use tokio::time::Instant;

use super::{batch::DiffChange, probe::PolledScope, record_encoder::RecordEncoder, round::PollAbort};
use crate::capture::redo::{ScanReason, TenantLog};
use images::{DecodedChange, ImageDecoder, SnapshotView};
use unique_order::UniqueOrder;

/// The rows of a transaction that are decoded together. Only a transaction within both limits has values read by key.
const CHUNK_ROWS: usize = 10_000;
const CHUNK_BYTES: usize = 8 << 20;
/// With more queries than this for one transaction, a polling cycle is cheaper.
const MAX_LOOKUPS: usize = 2_000;
/// The time between two comparisons of trusted images with a snapshot.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How far a reader may be behind the position, in nanoseconds. Beyond that a new one is cheaper.
const MAX_CATCH_UP_NS: u64 = 120_000_000_000;

/// Why a transaction is not emitted from its images.
#[derive(Debug)]
pub(super) enum TransactionError {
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

impl From<Failure> for TransactionError {
    fn from(failure: Failure) -> Self {
        match failure.is_transient() {
            true => Self::Aborted(failure.into()),
            // The server's text may quote a key. A polling cycle names the cause if it is refused too.
            false => Self::Undecodable(format!(
                "a query for its values was refused with {}",
                failure.code()
            )),
        }
    }
}

/// A table whose rows a transaction may change.
#[derive(Clone, Copy, Debug)]
pub(super) struct TabletScope {
    /// The scope's place among all.
    pub(super) place: usize,
    /// Whether snapshot queries still show its rows with the columns that the scope has.
    pub(super) is_readable: bool,
}

/// What the transactions of one SCN are decoded with.
pub(super) struct CommitContext<'c, 's> {
    pub(super) conn: &'c mut Conn,
    pub(super) scopes: &'c [PolledScope],
    pub(super) tablets: &'c HashMap<TabletId, TabletScope>,
    pub(super) record_encoder: &'c mut RecordEncoder<'s>,
}

/// What the transactions of one SCN have emitted.
#[derive(Debug, Default)]
pub(super) struct CommitTotals {
    /// Inserts less deletes, by the place of the scope.
    pub(super) growth: HashMap<usize, i64>,
    /// Whether the last change has left a row.
    pub(super) ends_with_write: bool,
}

/// Reads and decodes a tenant's transactions.
pub(super) struct TransactionStream {
    log: TenantLog,
    spill_dir: PathBuf,
    for_messages: bool,
    reader: Option<RedoReader>,
    tenant_id: u64,
    /// By the place of the scope, once it has changed.
    decoders: HashMap<usize, ImageDecoder>,
    next_sample: Instant,
}

impl TransactionStream {
    pub(super) fn new(log: TenantLog, spill_dir: PathBuf, for_messages: bool) -> Self {
        Self {
            log,
            spill_dir,
            for_messages,
            reader: None,
            tenant_id: 0,
            decoders: HashMap::new(),
            next_sample: Instant::now(),
        }
    }

    /// Forgets what it knows of the scopes, because they are others now.
    pub(super) fn forget_tables(&mut self) {
        self.decoders.clear();
    }

    /// Prepares for the transactions after an SCN.
    pub(super) async fn seek(&mut self, scn: u64) -> Result<(), ScanReason> {
        let distance = self
            .reader
            .as_ref()
            .and_then(|reader| scn.checked_sub(reader.progress()));
        if distance.is_none_or(|distance| distance > MAX_CATCH_UP_NS) {
            self.reader = None;
            let (reader, tenant_id) = self.log.open_with_images(self.spill_dir.clone(), scn).await?;
            self.reader = Some(reader);
            self.tenant_id = tenant_id;
        }
        Ok(())
    }

    /// The transactions of the next commit SCN after `from`, up to `to`. Usually that is one; none if there is no such SCN.
    pub(super) async fn next_commits(
        &mut self,
        from: u64,
        mut to: u64,
    ) -> Result<Vec<Transaction>, ScanReason> {
        // A reader that has failed is dropped.
        let closed = || ScanReason::Unreadable("its reader is closed".to_owned());
        let mut reader = self.reader.take().ok_or_else(closed)?;

        let mut commits = Vec::new();
        while let Some(transaction) = reader.next(to).await? {
            if transaction.commit_scn > from {
                to = transaction.commit_scn;
                commits.push(transaction);
            }
        }

        self.reader = Some(reader);
        Ok(commits)
    }

    pub(super) fn id_of(&self, transaction: &Transaction) -> Gtid {
        Gtid::OceanBase {
            tenant: self.tenant_id,
            number: transaction.id,
        }
    }

    /// Emits the changes of a transaction, and adds them to the totals.
    pub(super) async fn emit(
        &mut self,
        transaction: Transaction,
        context: &mut CommitContext<'_, '_>,
        totals: &mut CommitTotals,
    ) -> Result<(), TransactionError> {
        let is_wanted = |tablet: TabletId| context.tablets.contains_key(&tablet);
        if let Some(gap) = transaction
            .gaps
            .iter()
            .find(|gap| gap.tablet.is_none_or(is_wanted))
        {
            return Err(TransactionError::Undecodable(gap.cause.to_string()));
        }

        let scn = transaction.commit_scn;
        let too_large = || TransactionError::Undecodable("it has too many rows to sort them".to_owned());
        let mut changes = transaction.changes(is_wanted)?.ok_or_else(too_large)?;
        let count = changes.len();
        let mut unique_order = UniqueOrder::default();

        while changes.len() > 0 {
            let chunk = next_chunk(&mut changes)?;
            let is_whole = chunk.len() == count;
            let mut decoded = self.decode(&chunk, scn, context).await?;
            self.compare_with_snapshots(&mut decoded, is_whole, scn, context)
                .await?;

            let mut rows = Vec::with_capacity(decoded.len());
            for change in decoded {
                let Some((polled, row_change)) = context.scopes.get(change.scope.place).zip(change.to_diff())
                else {
                    continue;
                };
                if !self.for_messages && !unique_order.accepts(change.scope.place, &polled.scope, &row_change)
                {
                    return Err(TransactionError::Undecodable(
                        "its rows exchange unique values".to_owned(),
                    ));
                }
                totals.add(change.scope.place, &row_change);
                rows.push((&polled.scope, row_change));
            }

            if self.for_messages {
                rows = replaced_rows::join(rows);
            }
            for (scope, change) in &rows {
                let pushed = context.record_encoder.push(&scope.table, change).await;
                pushed.map_err(|gone| TransactionError::Aborted(gone.into()))?;
            }
        }
        Ok(())
    }

    async fn decode(
        &mut self,
        chunk: &[RowChange],
        scn: u64,
        context: &mut CommitContext<'_, '_>,
    ) -> Result<Vec<DecodedChange>, TransactionError> {
        let mut decoded = Vec::with_capacity(chunk.len());
        for change in chunk {
            let scope = context.tablets.get(&change.row.tablet).copied();
            let Some((scope, polled)) =
                scope.and_then(|scope| Some((scope, context.scopes.get(scope.place)?)))
            else {
                continue;
            };

            let decoder = match self.decoders.entry(scope.place) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => {
                    unknown.insert(ImageDecoder::read(context.conn, polled, scn).await?)
                }
            };
            decoded.push(decoder.decode(scope, change)?);
        }
        Ok(decoded)
    }

    /// Replaces incomplete images by the rows of snapshots, and compares the images that are due for it.
    async fn compare_with_snapshots(
        &mut self,
        decoded: &mut [DecodedChange],
        is_whole: bool,
        scn: u64,
        context: &mut CommitContext<'_, '_>,
    ) -> Result<(), TransactionError> {
        let mut outermost = None;
        let mut lookups = 0;

        for number in 0..decoded.len() {
            for is_after in [false, true] {
                let Some(change) = decoded.get(number) else {
                    continue;
                };
                let place = change.scope.place;
                let (Some(decoder), Some(polled)) =
                    (self.decoders.get_mut(&place), context.scopes.get(place))
                else {
                    continue;
                };
                let Some(image) = change.image(is_after) else {
                    continue;
                };
                let is_sample = Instant::now() >= self.next_sample;
                if !is_sample && decoder.trusts(image) {
                    continue;
                }

                let outermost = outermost.get_or_insert_with(|| images::outermost_changes(decoded));
                let view = match outermost.contains(&(number, is_after)) {
                    true if is_whole => SnapshotView::Exact,
                    true => SnapshotView::Possible,
                    false => SnapshotView::Hidden,
                };
                lookups += usize::from(view != SnapshotView::Hidden);
                if lookups > MAX_LOOKUPS {
                    return Err(TransactionError::Undecodable(
                        "too many of its values are not in the log".to_owned(),
                    ));
                }

                let at = scn - u64::from(!is_after);
                let checked = decoder
                    .check(context.conn, &polled.scope, change, (image, view), at)
                    .await;
                if view != SnapshotView::Hidden {
                    self.next_sample = Instant::now() + SAMPLE_INTERVAL;
                }
                if let Err(TransactionError::Unavailable(reason)) = &checked {
                    self.log.abandon(reason.clone());
                }

                if let (Some(row), Some(change)) = (checked?, decoded.get_mut(number)) {
                    change.set_image(is_after, row);
                }
            }
        }
        Ok(())
    }
}

impl CommitTotals {
    fn add(&mut self, place: usize, change: &DiffChange) {
        *self.growth.entry(place).or_default() += match change {
            DiffChange::Insert(_) => 1,
            DiffChange::Update { .. } => 0,
            DiffChange::Delete(_) => -1,
        };
        self.ends_with_write = !matches!(change, DiffChange::Delete(_));
    }
}

fn next_chunk(changes: &mut Changes) -> Result<Vec<RowChange>, RedoError> {
    let mut chunk = Vec::new();
    let mut bytes = 0;
    while chunk.len() < CHUNK_ROWS
        && bytes < CHUNK_BYTES
        && let Some(change) = changes.next().transpose()?
    {
        bytes += change.size();
        chunk.push(change);
    }
    Ok(chunk)
}
