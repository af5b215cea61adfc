//! The interface through which a component records its state and results in the metadata.

use async_trait::async_trait;
use oms_core::{Failure, Position, TableName, TableNameMapping};
use oms_proto::meta::RecentTables;
use oms_verify::{RunSummary, TableResult};

use crate::{RunState, definitions::manual_ddl::DdlPosition};

/// A result or milestone of a component that later steps, later owners or users need.
#[derive(Clone, Debug, PartialEq)]
pub enum ReportedFact {
    /// The Store has made this start position durable.
    StoreStart(Position),
    /// The Store of a project that reads a change log with others: this start position is in it. Refused with
    /// `OMS-API-0009` when the start of a log of its own was recorded meanwhile; an earlier one in the shared log stays.
    SharedStart(Position),
    /// Full import: changes up to here may be in the copied rows already, and the tables that were
    /// read in one consistent snapshot with its position.
    Imported {
        /// End of the source's log after the last chunk was read.
        safe_until: Position,
        /// Snapshot positions of tables without a key.
        snapshots: Vec<(TableName, Position)>,
    },
    /// Incremental synchronization: everything up to here is durable at the destination.
    Applied(Position),
    /// Incremental synchronization that settles: exactly the changes up to here are at the destination, and no more will
    /// be applied under this order.
    Settled(Position),
    /// A switchover's verification: its next owner needs the source's log only after here.
    Tracked(Position),
    /// Incremental synchronization: followed statements made these tables part of the project, or took them out of it.
    Tables {
        /// Tables that are followed now.
        added: Vec<TableNameMapping>,
        /// Tables that are gone.
        gone: Vec<TableName>,
    },
    /// Incremental synchronization: these tables are gone, and neither side has their names any more.
    TablesDropped(Vec<TableName>),
    /// Incremental synchronization: conflicts have just discarded writes in one of these tables, and lately in the others.
    WritesDiscarded(RecentTables),
    /// The same for rows that were kept without their parents.
    OrphansKept(RecentTables),
    /// Incremental synchronization is about to fail at this.
    Blocked(SyncBlocker),
    /// Incremental synchronization has caught up once, or a switchover's verification has opened the logs.
    CaughtUp,
    /// Rows that were found equal may differ, for this reason, which holds no row values. Voids the last verification and
    /// restarts one under way.
    VerificationExpired(String),
    /// A verification run has ended.
    Verified {
        /// The verification's result.
        summary: RunSummary,
        /// The results of its tables.
        tables: Vec<TableResult>,
    },
}

/// A transaction or DDL statement that blocks incremental synchronization until the user decides about it. Descriptions
/// contain no row values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncBlocker {
    /// The destination refuses a change of this transaction.
    Transaction {
        /// The transaction's number in the component.
        number: u64,
        /// The source table of the change.
        table: TableName,
        /// That table has no key.
        keyless: bool,
        /// For people.
        description: String,
    },
    /// A statement that is not replicated.
    Ddl {
        /// The statement's position in the source's log.
        at: DdlPosition,
        /// The tables that it affects.
        tables: DdlTables,
        /// For people.
        description: String,
    },
    /// A statement that cannot be replicated, and waits for a decision.
    WaitingDdl {
        /// The number of the statement in the schema history.
        number: u64,
        /// The code of the cause.
        cause: String,
        /// The statement's position in the source's log.
        at: DdlPosition,
        /// The tables that it affects.
        tables: DdlTables,
    },
}

/// The tables and views that a DDL statement affects; none if it cannot be parsed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DdlTables {
    /// The tables that exist after it.
    pub changed: Vec<TableName>,
    /// The tables that it drops or renames. An empty table name stands for a whole database.
    pub dropped: Vec<TableName>,
}

/// Records facts durably in the metadata, under the component's epoch.
///
/// Every call returns when the fact is committed. A call under an epoch that is no longer current
/// fails with `OMS-APPLY-0004`.
#[async_trait]
pub trait Reporter: Send + Sync {
    /// Records a change of the component's state.
    async fn state(&self, state: &RunState, summary: &str) -> Result<(), Failure>;

    /// Records a result or milestone.
    async fn facts(&self, facts: ReportedFact) -> Result<(), Failure>;

    /// Records that all of the component's state has been deleted.
    async fn removed(&self) -> Result<(), Failure>;
}
