//! The source role of a database, and its catalog.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{
    CapturedTables, CatalogObject, ClaimToken, Failure, LoopFilter, OldRowNeeds, Position, PrecheckItem,
    PrecheckPlan, PrecheckSide, ProjectId, Source, SqlDialect, TableName, TableSchema,
};
use oms_plan::{MessageOrigin, RowNeeds};
use oms_proto::{meta::ProjectRecord, v1::HbaseOptions};
use oms_schema::ConvertOptions;

use crate::{Address, ColumnChanges, DataSource, DdlPorts, SchemaReader};

/// Whether the redo log of a polled source can name the changed keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RedoLogProbe {
    /// The servers hand out its present end.
    Readable {
        /// This process has compared it with a scan, so its polling cycles do not scan.
        is_proven: bool,
        /// How long it took to find that end.
        took: Duration,
        /// Completes "it reaches back".
        reach: String,
        /// The global settings under which the log lacks values, each with the assignment that ends that.
        partial_images: Vec<(String, &'static str)>,
    },
    /// Polling cycles scan.
    Unreadable {
        /// Why, without a final period.
        reason: String,
        /// How to open the log. May be empty.
        remedy: &'static str,
        /// No answer came in time, so the log may be readable all the same.
        is_timeout: bool,
    },
}

/// Options for opening a source. The default is enough to read schemas, log positions and current rows.
#[derive(Clone, Debug)]
pub struct SourceOptions {
    /// Identifies this reader at the server; stable across restarts and nodes. 0: it will not capture.
    pub reader_id: u32,
    /// The project that reads: what a source keeps for a capture, such as a replication slot, is named after it.
    pub project: Option<ProjectId>,
    /// Captures take the project's replication slot and may advance it, without [`oms_core::LogSlot::prepare`]. Only after the Store has ended.
    pub takes_slot: bool,
    /// The tables whose changes are needed.
    pub tables: CapturedTables,
    /// Set if the records of captures are stored. A log of the whole server then leaves out other tables' rows, and secrets.
    pub log_scope: Option<Arc<dyn oms_core::LogScope>>,
    /// How [`Self::tables`] has changed since the project was created, oldest first.
    pub selection_changes: Vec<SelectionChange>,
    /// Single transactions matter, so a capture waits a while for a log that cannot be reached before it gives net changes.
    pub wants_transactions: bool,
    /// A capture of a fixed list of tables gives the DDL that redefines them, where it would otherwise end there.
    pub wants_ddl: bool,
    /// Rows may move between tables that are merged into one, so net changes give the deletes of all tables first.
    pub merges_tables: bool,
    /// No net changes take the place of those transactions while the log cannot be reached.
    pub needs_transactions: bool,
    /// No net changes take their place at all: a gap in the log fails the capture with `OMS-SRC-0045`.
    pub refuses_net_changes: bool,
    /// Rows become messages, so no table at a destination limits their values.
    pub for_messages: bool,
    /// What captures may leave out of rows, and the keys of messages.
    pub row_needs: RowNeeds,
    /// Decoders give [`oms_core::EventCoordinates`] where the log has them, and captures store what that takes.
    pub coordinates: bool,
    /// [`oms_core::LogSlot::prepare`] may alter tables so that they log these old values, until [`oms_core::LogSlot::release`].
    pub alters_tables_for: Option<OldRowNeeds>,
    /// Row images that lack columns are delivered instead of refused.
    pub partial_rows: bool,
    /// Decoded DDL is converted for the destination, so it must be in MySQL's SQL.
    pub replicates_ddl: bool,
    /// Where capture began: a source with `as_of_reads` gives its rows as they were there.
    pub as_of: Option<Position>,
    /// Leaves out what the opposite direction wrote. Only for a source with loop prevention.
    pub loop_filter: Option<LoopFilter>,
    /// Tables without transactions may be locked for a consistent read.
    pub lock_tables: bool,
    /// Chunks and their checksums come from the data source's standby, if it names one. They hold at least what the primary had
    /// committed when this source's first reader was opened. All other reads are as recent as the primary's.
    pub standby: bool,
    /// Rows are read for a full import. Without `as_of`, a source that can gives all its readers one snapshot.
    pub imports: bool,
    /// Where a capture may keep temporary files; `None`: in the system's directory for them.
    pub spill_dir: Option<PathBuf>,
    /// How a source with cells is read.
    pub hbase: HbaseOptions,
}

/// Tables that were added to a project, or removed from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectionChange {
    /// Rises with each change of the project.
    pub number: u32,
    /// The tables were added. Their changes are needed only from some position after the capture's first; their rows
    /// are copied from there.
    pub adds: bool,
    /// The tables, by source name.
    pub tables: Vec<TableName>,
}

impl Default for SourceOptions {
    fn default() -> Self {
        Self {
            reader_id: 0,
            project: None,
            takes_slot: false,
            tables: CapturedTables::these([]),
            log_scope: None,
            selection_changes: Vec::new(),
            wants_transactions: false,
            wants_ddl: false,
            merges_tables: false,
            needs_transactions: false,
            refuses_net_changes: false,
            for_messages: false,
            row_needs: RowNeeds::default(),
            coordinates: false,
            alters_tables_for: None,
            partial_rows: false,
            replicates_ddl: false,
            as_of: None,
            loop_filter: None,
            lock_tables: false,
            standby: false,
            imports: false,
            spill_dir: None,
            hbase: HbaseOptions::default(),
        }
    }
}

/// The source role of a database.
#[async_trait]
pub trait SourceDatabase: Send + Sync {
    /// Creates the reader of rows and changes. Does not connect yet.
    ///
    /// # Errors
    /// If `as_of` is not a position of this source.
    fn source(&self, options: SourceOptions) -> Result<Arc<dyn Source>, Failure>;

    /// Returns the catalog of the source's objects.
    fn catalog(&self) -> &dyn Catalog;

    /// Returns the source's SQL dialect.
    fn dialect(&self) -> Arc<dyn SqlDialect>;

    /// Returns the source's collations. Required if the source does not log the changes made by foreign key actions.
    /// Does not connect yet.
    fn collator(&self) -> Option<Arc<dyn oms_core::Collator>> {
        None
    }

    /// Returns the columns of these tables that belong in `values.large_objects`, named as there. Read-only.
    async fn large_object_columns(&self, _tables: &[TableName]) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    /// Whether the server stores strings without checking that they are valid in their encoding.
    async fn has_unchecked_text(&self) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Returns how published messages identify this source.
    fn message_origin(&self) -> MessageOrigin;

    /// Runs the prechecks of the source alone, for a project whose destination is a queue. Read-only. A connection
    /// failure is reported as the failed item `RDB_CONNECT`.
    async fn precheck(&self, plan: &PrecheckPlan) -> Vec<PrecheckItem>;

    /// Returns a failed item if the [catalog](SourceDatabase::catalog) may hide from the account tables of these
    /// databases, or databases whose names have one of these prefixes. Read-only.
    async fn precheck_hidden_tables(
        &self,
        _databases: &[String],
        _prefixes: &[String],
    ) -> Option<PrecheckItem> {
        None
    }

    /// Runs the precheck `DB_MASTER_SLAVE`. `None` if there are neither failover hosts nor a standby. Read-only.
    async fn precheck_replicas(&self, _plan: &PrecheckPlan) -> Option<PrecheckItem> {
        None
    }

    /// Tries to read the redo log, for a few seconds at most. `None` if the source is not polled. Read-only.
    async fn probe_redo_log(&self) -> Option<RedoLogProbe> {
        None
    }

    /// Returns the failover host that has replaced the server at the data source's address as primary, if any.
    ///
    /// # Errors
    /// `OMS-SRC-0030` if several servers are writable.
    async fn new_primary(&self) -> Result<Option<Address>, Failure> {
        Ok(None)
    }

    /// Runs the precheck `LOOP_TEST` of a reverse project: whether the writes of `writer` to these tables are kept from
    /// being replicated back. There are none if the other direction ends before this one begins. May write to omsnode's own
    /// tables, but must leave nothing in them.
    async fn loop_test(&self, writer: ClaimToken, side: PrecheckSide, tables: &[TableName]) -> PrecheckItem;

    /// Looks for prepared two-phase transactions, which may commit after writes have stopped.
    async fn prepared_transactions(&self) -> Result<PreparedTransactions, Failure>;

    /// Lists the open transactions that have written, or wait to. It leaves out those that are known to touch none of these tables, and
    /// may leave out [prepared ones](SourceDatabase::prepared_transactions).
    async fn open_transactions(&self, tables: &[TableName]) -> Result<OpenTransactions, Failure>;

    /// Lists the sessions, other than omsnode's, whose accounts can write one of these tables or views. An account whose
    /// privileges cannot be read counts as such.
    async fn writer_sessions(&self, _tables: &[TableName]) -> Result<SessionListing, Failure> {
        Ok(SessionListing::Hidden(
            "the sessions of this source cannot be listed".to_owned(),
        ))
    }

    /// Lists the open transactions that [`Source::start_position`] would wait for.
    async fn awaited_transactions(&self) -> Result<Vec<OpenTransaction>, Failure> {
        Ok(Vec::new())
    }

    /// For a source whose log does not mark omsnode's writes: returns what anyone outside the project's topology has done to the
    /// tables since a position. `None` if the source cannot determine that. Read-only.
    ///
    /// # Errors
    /// `OMS-SRC-0008` if the source no longer knows that position.
    async fn written_by_others(
        &self,
        _project: &ProjectId,
        _tables: &[TableName],
        _since: &Position,
    ) -> Result<Option<ForeignWrites>, Failure> {
        Ok(None)
    }

    /// Returns the reason why a second reader cannot read the source's changes while the Store does, or `None` if it
    /// can.
    async fn single_reader(&self) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// As [`crate::Route::column_changes`], for a project to a queue: it plans no changes.
    fn column_changes(&self, _project: &ProjectRecord) -> Option<Arc<dyn ColumnChanges>> {
        None
    }

    /// Returns the reader of definitions for the schema history, or `None` if this source's DDL cannot be parsed. `log`
    /// supplies log positions.
    fn schema_reader(&self, _log: Arc<dyn Source>) -> Option<Arc<dyn SchemaReader>> {
        None
    }

    /// Returns the queries for DDL replication, or `None` if DDL cannot be replicated to this destination. `log`
    /// supplies log positions.
    fn ddl_ports(
        &self,
        _destination: &DataSource,
        _log: Arc<dyn Source>,
        _options: ConvertOptions,
    ) -> Option<Arc<dyn DdlPorts>> {
        None
    }
}

/// Whether a source has prepared transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreparedTransactions {
    /// The source has no prepared transactions.
    None,
    /// How many transactions are prepared, and where they are listed.
    Some(String),
    /// The account cannot see them; why, and what to grant.
    Hidden(String),
}

/// The result of [`SourceDatabase::written_by_others`].
#[derive(Debug)]
pub struct ForeignWrites {
    /// The tables whose rows were changed.
    pub written: Vec<TableName>,
    /// Other tables, which have lost rows that could not all be traced to omsnode's commits.
    pub untraced: Vec<TableName>,
    /// The tables that DDL has changed or emptied, or why the account cannot see that. Dropped and renamed ones may be
    /// left out.
    pub redefined: Result<Vec<TableName>, Failure>,
    /// The position up to which it has looked.
    pub until: Position,
}

/// Sessions of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionListing {
    /// All that were asked for.
    Listed(Vec<ClientSession>),
    /// The account cannot see them; why, and what to grant.
    Hidden(String),
}

/// A client's session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSession {
    /// The user's name, without a host.
    pub user: String,
    /// The client's address, without a port. Empty if the server does not show it.
    pub host: String,
    /// It has been open for at least this long.
    pub age_seconds: u64,
}

/// The open writing transactions of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenTransactions {
    /// All of them.
    Listed(Vec<OpenTransaction>),
    /// The account cannot see them; why, and what to grant.
    Hidden(String),
}

/// An open writing transaction. Nothing here holds statements or values; a text that the server does not show is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenTransaction {
    /// Distinguishes it from other transactions of its session.
    pub id: String,
    /// The number by which the server ends its session.
    pub session: String,
    /// The session's account.
    pub user: String,
    /// The client's address.
    pub host: String,
    /// For how long it has been open.
    pub age_seconds: Option<u64>,
    /// Set if the server does not show its tables, and its session's default database has none of those that were asked about.
    pub other_database: Option<String>,
}

/// Lists the objects that a database currently has, as far as they are visible to the account. Read-only.
#[async_trait]
pub trait Catalog: Send + Sync {
    /// Returns the names of the databases, including the system databases.
    async fn databases(&self) -> Result<Vec<String>, Failure>;

    /// Returns the tables and views of each of these databases, by name. A database that does not exist has no entry.
    async fn objects(&self, databases: &[String]) -> Result<BTreeMap<String, Vec<CatalogObject>>, Failure>;

    /// Returns the triggers, stored routines and events of these databases.
    async fn routines(&self, databases: &[String]) -> Result<Vec<Routine>, Failure>;

    /// Whether a switchover creates the triggers, stored routines and events at the destination.
    fn routines_move(&self) -> bool {
        true
    }

    /// Whether database and table names are stored in lower case. If so, captured changes carry lower-case names too.
    async fn folds_names(&self) -> Result<bool, Failure>;

    /// Whether a key occurs in more than one of `tables`, sampling the first and the last `sample` keys of each. All
    /// have the schema `table`. Returns `false` if it has no key.
    async fn have_common_keys(
        &self,
        table: &TableSchema,
        tables: &[TableName],
        sample: u32,
    ) -> Result<bool, Failure>;
}

/// A trigger, stored routine or event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routine {
    /// `trigger`, `function`, `procedure` or `event`.
    pub kind: String,
    /// The routine's database.
    pub database: String,
    /// The routine's name.
    pub name: String,
}
