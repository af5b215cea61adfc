//! The traits for writing to a destination database, with fencing against former owners.

pub(crate) mod conflict_rule;
pub(crate) mod copied_rows;
pub(crate) mod delegation;
pub(crate) mod direct_load;
pub(crate) mod layered_claim;
pub(crate) mod pressure;
pub(crate) mod records;
pub(crate) mod site_writer;
pub(crate) mod value_rules;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_types::{ClaimNumber, ComponentId, ComponentKind, Epoch, ProjectId, codes};
use serde::{Deserialize, Serialize};

use crate::{
    ApplyCheckpoint, ChunkRange, ErrorCode, Failure, LaneState, MissingParent, Position, PressureGauge,
    RecordReader, RecordWriter, Row, RowConflict, TableName, TablePair, TableSchema,
};

/// A database that rows are written to. Cheap to share.
///
/// The destination has a hidden fence table with one row per (component, lane). The row holds the owner's epoch, its
/// claim number and the lane's [`LaneState`]. Every transaction that writes rows also updates such a row, *in the same
/// transaction*, on the condition that the epoch and claim number are still the writer's. A former owner's transaction
/// therefore cannot commit, and position and data commit atomically. A claim is also fenced once the destination has
/// lost a transaction that was committed under it.
///
/// ```text
/// Sink ── claim ──▶ Claim ─┬─ applier ──────▶ Applier      one per lane
///                          ├─ chunk_writer ─▶ ChunkWriter  any number
///                          └─ definer ──────▶ DdlExecutor  at most one
/// ```
///
/// The argument is in `node/docs/design/fencing-and-exactly-once.md`.
#[async_trait]
pub trait Sink: Send + Sync + std::fmt::Debug {
    /// Returns the schemas of the tables in the order requested, with `None` for a table that does not exist.
    /// A sink that [publishes DDL](Self::announces) has no tables, and returns an error.
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<Option<TableSchema>>, Failure>;

    /// Lists all foreign keys of loaded tables in [`TableSchema::cascades`], also those without an action. Lists none if the
    /// destination cannot be a site of a replication group.
    async fn load_foreign_keys(&self, _tables: &mut [TableSchema]) -> Result<(), Failure> {
        Ok(())
    }

    /// Whether the table holds any row.
    async fn has_rows(&self, name: &TableName) -> Result<bool, Failure>;

    /// Executes one statement of a schema migration in a database (none for CREATE DATABASE).
    /// The caller makes statements idempotent.
    async fn execute_ddl(&self, database: Option<&str>, statement: &str) -> Result<(), Failure>;

    /// Takes over writing for a component.
    ///
    /// Raises the epoch and claim number in all of the component's fence rows, then waits until the transactions of
    /// earlier claims have ended, so that what the new claim reads is final. An owner reconnects by claiming again with
    /// the same epoch, which also fences its own earlier claim.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when a higher epoch has already claimed.
    async fn claim(&self, token: ClaimToken, options: SinkOptions) -> Result<Arc<dyn Claim>, Failure>;

    /// Returns a claim that the component's owner has made on another node, without claiming. Only its
    /// [`Claim::delegation`] may be used.
    ///
    /// # Errors
    /// `OMS-APPLY-0008` if the destination's claims have no delegation.
    async fn adopt_claim(
        &self,
        _token: ClaimToken,
        _number: ClaimNumber,
        _options: SinkOptions,
    ) -> Result<Arc<dyn Claim>, Failure> {
        Err(Failure::new(
            codes::apply::INTERNAL,
            "this destination takes no shards",
        ))
    }

    /// Reads a component's currently committed checkpoint without claiming. The owner may commit more at any time.
    /// `None` if nothing was ever applied.
    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure>;

    /// Reads the epochs that have claimed a project's components, without claiming. `None` if there is no fence table.
    async fn fence_epochs(&self, _project: &ProjectId) -> Result<Option<FenceEpochs>, Failure> {
        Ok(None)
    }

    /// Returns a reader of the component's records ([`Claim::record_writer`]), or `None` if the destination cannot
    /// store records.
    fn records(&self, _component: &ComponentId) -> Option<Arc<dyn RecordReader>> {
        None
    }

    /// Returns the contents of a list's records, of all components that [`Epoch::ENDED`] has claimed, in any order. They may be
    /// those of any cluster. The default is for destinations that store no records.
    async fn records_of_ended(&self, _list: &str) -> Result<Vec<bytes::Bytes>, Failure> {
        Ok(Vec::new())
    }

    /// Writes the losing row of a conflict, or deletes the row if a deletion lost, as an application would: without a claim, with
    /// triggers and foreign keys, and so that it is replicated. A row that exists keeps its `counters`. Idempotent.
    ///
    /// # Errors
    /// `OMS-APPLY-0020` if the record lacks a value or the database refuses the row; nothing is written then.
    async fn restore(&self, _conflict: &RowConflict, _counters: &[String]) -> Result<(), Failure> {
        Err(Failure::new(
            codes::apply::NOT_RESTORABLE,
            "this destination has no conflict rules",
        ))
    }

    /// Whether the parent is still missing, and rows still refer to it. False if a table or column is gone. Read-only.
    async fn has_orphans(&self, _parent: &MissingParent) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Makes the rows that refer to a missing parent refer to its [`MissingParent::winner`], as [`Sink::restore`] writes. Returns
    /// their number. Commits in parts, and is idempotent.
    ///
    /// # Errors
    /// `OMS-APPLY-0020` if there is no winner, or the database refuses a row.
    async fn reassign_orphans(&self, _parent: &MissingParent) -> Result<u64, Failure> {
        Err(Failure::new(
            codes::apply::NOT_RESTORABLE,
            "this destination has no conflict rules",
        ))
    }

    /// Whether DDL statements are published ([`Claim::announce`]) instead of executed. If so, the destination's tables
    /// have the same schemas as the source's.
    fn announces(&self) -> bool {
        false
    }

    /// The interval at which the sink wants to receive the source time that reading has reached
    /// ([`Applier::tell_time`]), or `None` for never.
    fn heartbeat(&self) -> Option<Duration> {
        None
    }

    /// Returns a reader of the destination's load signals, or `None` if it has none.
    fn pressure_gauge(&self) -> Option<Box<dyn PressureGauge>> {
        None
    }

    /// Why the server has no direct load ([`Claim::direct_loader`]), or `None` if it has. Read-only.
    async fn direct_load_obstacle(&self) -> Result<Option<String>, Failure> {
        Ok(Some("only OceanBase has direct load".to_owned()))
    }

    /// Drops the indexes that appliers added to these tables to look up rows without a key, and returns their number.
    /// An applier recreates an index when it needs it. Idempotent; a table that does not exist counts as having none.
    async fn drop_lookup_indexes(&self, _tables: &[TableName]) -> Result<usize, Failure> {
        Ok(0)
    }

    /// Removes everything that the sink stores for a component, except the record that [`Epoch::ENDED`] has claimed.
    /// Idempotent.
    async fn forget(&self, component: &ComponentId) -> Result<(), Failure>;

    /// Forgets the component, but its [`CONFLICTS`](crate::CONFLICTS) stay readable. A sink that records conflicts must
    /// override this.
    async fn forget_except_conflicts(&self, component: &ComponentId) -> Result<(), Failure> {
        self.forget(component).await
    }

    /// Describes for the user what [`Sink::forget`] would remove and where it is stored.
    fn keeps(&self, component: &ComponentId) -> String {
        format!("what the destination keeps for {component}")
    }

    /// Opens a reader of the destination's rows, for verification. It returns values as the source's reader would for
    /// the destination's schema.
    async fn open_snapshot(&self) -> Result<Box<dyn crate::SnapshotReader>, Failure>;
}

/// The latest epoch of each component that has claimed.
pub type FenceEpochs = BTreeMap<ComponentKind, Epoch>;

/// The usual name of the hidden database.
pub const META_DATABASE: &str = "omsnode_meta";

/// Identifies the component and epoch that make a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimToken {
    /// The component.
    pub component: ComponentId,
    /// The epoch under which the metadata assigned it to this owner.
    pub epoch: Epoch,
}

/// The tables, lane count and conflict rule of a claim.
#[derive(Clone, Debug)]
pub struct SinkOptions {
    /// The tables; [`RowOp::table`] counts in this list.
    pub tables: Arc<Vec<TablePair>>,
    /// Number of lanes that will be used: 0 to `lanes - 1`.
    pub lanes: u32,
}

/// Identifies a lane: an apply worker, which writes one ordered stream of destination transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LaneId(pub u32);

/// A session that executes DDL statements one at a time ([`Claim::definer`]).
///
/// The claim check is sent in the same packet as the statement, and runs under the component's lock if the destination
/// has one. Once a later claim has opened its own session, no statement of this session can start; with the lock, none
/// is still running either.
#[async_trait]
pub trait DdlExecutor: Send {
    /// Executes one statement and commits. Names in the statement are fully qualified.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest; the statement was not executed. After a transient error
    /// or a dropped call, the statement may have been executed or may still be running: open another session, call
    /// [`settle`](DdlExecutor::settle), and inspect the result.
    async fn execute(&mut self, statement: &str) -> Result<(), Failure>;

    /// Waits until any statement that an earlier DDL session of the component started on an object in these databases
    /// has taken effect or been rolled back. Until then the destination may show a key or constraint that it will not
    /// keep.
    ///
    /// # Errors
    /// A transient error after waiting for some time; a non-transient one if the destination does not report such
    /// statements.
    async fn settle(&mut self, databases: &[&str]) -> Result<(), Failure>;

    /// Releases the lock. Without this call the destination releases it when it notices that the connection is gone.
    async fn close(self: Box<Self>);
}

/// The kind of a DDL statement, as far as message formats distinguish kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DdlStatementKind {
    /// CREATE TABLE.
    CreateTable,
    /// ALTER TABLE.
    AlterTable,
    /// DROP TABLE.
    DropTable,
    /// TRUNCATE TABLE.
    TruncateTable,
    /// RENAME TABLE.
    RenameTable,
    /// CREATE INDEX.
    CreateIndex,
    /// DROP INDEX.
    DropIndex,
    /// ALTER TABLE … TRUNCATE PARTITION.
    TruncatePartition,
    /// Anything else.
    Other,
}

/// A DDL statement for a destination that publishes it instead of executing it ([`Claim::announce`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DdlAnnouncement {
    /// Which of the component's announcements: these numbers only rise. First the statement in the component's history, then
    /// its part.
    pub number: (u64, u64),
    /// The kind of statement.
    pub kind: DdlStatementKind,
    /// The statement's text.
    pub statement: String,
    /// The statement is the TRUNCATE or DROP of a rebuild, and not the source's. Some formats without DDL messages have
    /// an event for that.
    pub is_rebuild: bool,
    /// The tables of the project that it is about, before and after it: at the source and at the destination.
    pub tables: Vec<(TableName, TableName)>,
    /// The position after it.
    pub position: Position,
    /// When the source executed it, in microseconds since the epoch.
    pub source_time_us: i64,
    /// The statement's log event, where the source reports it.
    pub coordinates: Option<Box<crate::EventCoordinates>>,
}

/// The right to write for a component, valid until a later claim is made.
///
/// Claims are ordered by epoch, then by claim number. Only the latest can commit.
///
/// ```text
/// claim A ── commit 1 ────────────────────── commit 2: OMS-APPLY-0004
/// claim B               Sink::claim ── checkpoint = 1 ── commit 2
/// ```
#[async_trait]
pub trait Claim: Send + Sync + std::fmt::Debug {
    /// The number of this claim within the epoch.
    fn number(&self) -> ClaimNumber;

    /// Returns the checkpoint as of this claim, or `None` if nothing was ever applied.
    async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure>;

    /// Writes a component's first checkpoint. Fails if it already has one.
    async fn initialize(&self, state: &LaneState) -> Result<(), Failure>;

    /// Opens the writer of a lane, on its own connection. At most one per lane may exist at a time.
    async fn applier(&self, lane: LaneId) -> Result<Box<dyn Applier>, Failure>;

    /// Opens the writer of lane 0, in place of its applier. Each of `tables` pairs a destination table with itself.
    ///
    /// # Errors
    /// `OMS-APPLY-0014` if the destination cannot resolve conflicts.
    async fn site_writer(&self, _tables: Arc<Vec<TablePair>>) -> Result<Box<dyn crate::SiteWriter>, Failure> {
        Err(Failure::new(
            codes::apply::CONFLICT,
            "this destination has no rules for conflicts",
        ))
    }

    /// Opens a writer of import chunks, on its own connection. Any number may exist at a time.
    async fn chunk_writer(&self) -> Result<Box<dyn ChunkWriter>, Failure>;

    /// Returns the interface that lets other nodes write chunks, or `None` if the destination cannot fence them one by one.
    fn delegation(&self) -> Option<&dyn crate::WriterDelegation> {
        None
    }

    /// Returns the writer of the component's records.
    ///
    /// # Errors
    /// `OMS-APPLY-0008` if the destination cannot store records, which [`Sink::records`] shows in advance.
    fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        Err(Failure::new(
            codes::apply::INTERNAL,
            "this destination keeps no records of components",
        ))
    }

    /// Returns the direct loader, or `None` if the destination or the component does not support direct load.
    fn direct_loader(&self) -> Option<Box<dyn crate::DirectLoader>> {
        None
    }

    /// Opens a DDL session with these session settings, ignoring those that the server does not know. At most one may
    /// exist at a time.
    ///
    /// DDL cannot be rolled back by the fence. If the destination has session-scoped locks, DDL therefore runs under a
    /// lock of the component; this method takes that lock, and so waits until no statement of an earlier claim is
    /// running. On other destinations the guarantee is that no statement of an earlier claim can start any more.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest; a transient error while a former owner's statement is
    /// still running; `OMS-APPLY-0008` if the destination has no DDL sessions.
    async fn definer(&self, settings: &[&str]) -> Result<Box<dyn DdlExecutor>, Failure> {
        let _ = settings;
        Err(Failure::new(
            codes::apply::INTERNAL,
            "this destination takes no DDL",
        ))
    }

    /// Forgets the number of the last announcement, so that numbers may start again. Idempotent.
    async fn forget_announcements(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Publishes a DDL statement, if [`Sink::announces`] is true. It is ordered after everything committed earlier.
    /// Idempotent: a statement published under this or an earlier claim is not published again. No lane may have an
    /// open transaction.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest; `OMS-APPLY-0008` if the destination executes DDL
    /// instead.
    async fn announce(&self, announcement: &DdlAnnouncement) -> Result<(), Failure> {
        Err(Failure::new(
            codes::apply::INTERNAL,
            format!(
                "this destination cannot tell of statement {}",
                announcement.number.0
            ),
        ))
    }

    /// Whether the last row of an import is marked as such. The import then calls [`Claim::expect_no_rows`] first.
    fn marks_last_row(&self) -> bool {
        false
    }

    /// Notes that the table with this number was empty when the import began.
    fn expect_no_rows(&self, _table: u32) {}

    /// Returns a page of a table's chunk checkpoints: the lowest `limit` numbers from `first` on, in order. A shorter page is
    /// the last. A destination whose claims have no delegation may have [merged](crate::append_merged_receipts) them.
    async fn receipts(
        &self,
        table: &TableName,
        first: u64,
        limit: usize,
    ) -> Result<Vec<ChunkReceipt>, Failure>;

    /// Deletes all rows of a destination table and its chunk checkpoints, in fenced transactions of bounded size. It
    /// never uses TRUNCATE, which a former owner could execute too late.
    ///
    /// The checkpoints are deleted last, so that after an interruption they show the next owner that the remaining rows
    /// are the component's own. A completely imported table still looks complete after such an interruption, so the
    /// caller needs another way to know that it is not.
    async fn clear_table(&self, table: u32) -> Result<(), Failure>;

    /// Deletes one row of a table for each [`CopiedRow::handle`](crate::CopiedRow::handle), under the fence. A database's handle is
    /// the row in the destination's columns. Foreign keys do not act, and a lookup index may be added. After an error some rows
    /// may be deleted.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest; one that is not transient if a row is missing.
    async fn delete_rows(&self, _table: u32, _handles: &[Row]) -> Result<(), Failure> {
        Err(Failure::new(
            codes::apply::INTERNAL,
            "this destination deletes no single rows",
        ))
    }
}

/// How a change is applied when the destination row is not in the expected state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApplyMode {
    /// An insert finds no row, an update and a delete exactly one; anything else is an error.
    Strict,
    /// Replaying changes over rows that may already contain them: inserts replace, updates delete
    /// the old and replace the new row, deletes of a missing row are nothing. Tables without a key
    /// are never written in this mode.
    Safe,
}

/// A change of a destination row, still in the source's columns.
#[derive(Clone, Debug)]
pub struct RowOp {
    /// Index in [`SinkOptions::tables`].
    pub table: u32,
    /// How strict.
    pub mode: ApplyMode,
    /// The row before: of updates and deletes.
    pub before: Option<Row>,
    /// The row after: of inserts and updates.
    pub after: Option<Row>,
    /// The source transaction, for destinations that publish it. `None` unless it was requested.
    pub origin: Option<Arc<TransactionOrigin>>,
    /// The operation is the action of a foreign key ([`crate::TableSchema::cascades`]) or a range delete, and no change
    /// of one row: every row whose columns equal those that `before` carries is deleted, or gets the values that
    /// `after` carries and no others, and the keys that refer to these rows act in turn. It is no error if there is
    /// none. Under [`ConflictRules`] it is left out with the change that it follows.
    pub cascades: bool,
}

impl RowOp {
    /// The table of an op that carries writes of other sites in its `after` image, for an applier that resolves conflicts.
    pub const RELAYED: u32 = u32::MAX;

    /// The deletion of exactly one row.
    pub fn strict_delete(table: u32, row: Row) -> Self {
        Self {
            table,
            mode: ApplyMode::Strict,
            before: Some(row),
            after: None,
            origin: None,
            cascades: false,
        }
    }
}

/// The source transaction that a change belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOrigin {
    /// The transaction's number in the component.
    pub number: u64,
    /// The transaction's GTID at the source.
    pub id: Option<crate::Gtid>,
    /// When the source committed it, in microseconds since the epoch. `None` if it is streamed before its end is
    /// known, because it does not fit into memory.
    pub source_time_us: Option<i64>,
    /// The position before it.
    pub behind: Position,
    /// The change's log event, where the source reports it. Changes of one event then share one origin, and no others
    /// do.
    pub event: Option<Box<crate::EventCoordinates>>,
    /// The position after it. Only beside `event` and `source_time_us`, or for an applier that resolves conflicts.
    pub end: Option<Position>,
}

/// Writes the transactions of one lane.
///
/// ```text
/// idle ── begin ──▶ open: any number of write ── commit or rollback ──▶ idle
/// ```
///
/// After an error the transaction is aborted, the applier must be dropped, and the component claims again.
/// `OMS-APPLY-0005` means that the outcome of the commit is unknown; claiming again resolves it.
#[async_trait]
pub trait Applier: Send {
    /// Begins a destination transaction and locks the lane's fence row.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when this claim is no longer the latest.
    async fn begin(&mut self) -> Result<(), Failure>;

    /// Like [`Applier::begin`], for a transaction that is streamed because it does not fit into memory. Its size is
    /// unknown and it may take long. A destination may set a shorter time limit on other transactions.
    async fn begin_streamed(&mut self) -> Result<(), Failure> {
        self.begin().await
    }

    /// Combines [`Applier::begin`] and the first [`Applier::write`], which a destination may do in one round trip.
    /// Nothing is written under a claim that is no longer the latest.
    ///
    /// # Errors
    /// The errors of those two methods.
    async fn begin_writing(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.begin().await?;
        self.write(ops).await
    }

    /// Returns a transaction's fixed cost, such as a long round trip, if larger transactions may make up for it. Batches then grow,
    /// and each is offered to [`Applier::try_at_once`].
    fn batch_overhead(&self) -> Option<Duration> {
        None
    }

    /// Tries to run a whole transaction, from [`Applier::begin`] to [`Applier::commit`], in one round trip and without
    /// waiting for a lock. Returns `true` if it committed. Returns `false` if it had no effect, for whatever reason;
    /// running it step by step then either succeeds or reports the cause.
    ///
    /// Like a commit, it may take effect even if its future is dropped.
    ///
    /// # Errors
    /// The errors of those steps.
    async fn try_at_once(&mut self, _ops: &[RowOp], _state: &LaneState) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Applies changes in order. May be called many times in one transaction; memory use is bounded by the call's
    /// arguments.
    ///
    /// # Errors
    /// `OMS-APPLY-0001`/`-0002` in strict mode, naming the table and key columns but no values.
    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure>;

    /// Like [`Applier::write`], but a failure that `is_refusal` accepts is returned with this call undone and the transaction
    /// still open. A destination without savepoints fails as `write` does.
    async fn try_write(
        &mut self,
        ops: &[RowOp],
        _is_refusal: fn(ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        self.write(ops).await.map(|()| None)
    }

    /// Reports, as part of the transaction, that everything the source committed up to this time (microseconds since
    /// the epoch) has been written.
    async fn tell_time(&mut self, _source_time_us: i64) -> Result<(), Failure> {
        Ok(())
    }

    /// Writes the lane's state and commits it atomically with the changes. The commit is as durable as the destination makes it.
    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure>;

    /// Rolls the transaction back.
    async fn rollback(&mut self) -> Result<(), Failure>;
}

/// How a chunk write treats rows that already exist at the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExistingRows {
    /// There can be none but those of a concurrent chunk: a row replaces what has one of its keys.
    Replace,
    /// Keep what is there and report the conflict.
    Ignore,
}

/// The checkpoint of one imported chunk, committed with the chunk's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkReceipt {
    /// The source table.
    pub table: TableName,
    /// Number of the chunk in the table, from 0.
    pub number: u64,
    /// The chunk's range.
    pub range: ChunkRange,
    /// Rows it had.
    pub rows: u64,
    /// Bytes it had.
    pub bytes: u64,
    /// For a table read in one consistent snapshot: the snapshot's position.
    pub snapshot: Option<Position>,
}

/// The result of writing part of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOutcome {
    /// Rows written.
    pub written: u64,
    /// Rows that were not written because a row with their key was there (policy `Ignore`).
    pub kept: u64,
}

/// Writes import chunks. The call sequence is `begin`, any number of `write`, then `commit`. The rows and the chunk
/// checkpoint commit atomically. After an error the chunk is aborted and the writer must be dropped.
#[async_trait]
pub trait ChunkWriter: Send {
    /// Begins a chunk of a table and locks the fence.
    async fn begin(&mut self, table: u32, existing: ExistingRows) -> Result<(), Failure>;

    /// Inserts rows, which have the source table's schema.
    async fn write(&mut self, rows: &[Row]) -> Result<WriteOutcome, Failure>;

    /// Writes the chunk checkpoint, in place of one with its number, and commits.
    async fn commit(&mut self, receipt: &ChunkReceipt) -> Result<(), Failure>;
}
