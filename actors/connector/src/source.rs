//! A database as a source.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    CapturedTables, CatalogObject, ClaimToken, Failure, LoopFilter, Position, PrecheckItem, PrecheckPlan,
    PrecheckSide, ProjectId, Source, SqlDialect, TableName, TableSchema,
};
use oms_plan::MessageOrigin;
use oms_proto::v1::HbaseOptions;
use oms_schema::ConvertOptions;

use crate::{Address, DataSource, DdlPorts, SchemaReader};

/// How a source is read. The default reads definitions, positions and present rows.
#[derive(Clone, Debug)]
pub struct SourceOptions {
    /// Tells this reader from others at the server; the same after a restart and on another node. 0: it will not capture.
    pub reader_id: u32,
    /// The project that reads: what a source keeps for a capture, such as a replication slot, is named after it.
    pub project: Option<ProjectId>,
    /// The tables whose changes are needed.
    pub tables: CapturedTables,
    /// Row images that lack columns are delivered instead of refused.
    pub partial_rows: bool,
    /// Where capture began: a source with `as_of_reads` gives its rows as they were there.
    pub as_of: Option<Position>,
    /// Leaves out what the opposite direction wrote. Only for a source with loop prevention.
    pub loop_filter: Option<LoopFilter>,
    /// Tables without transactions may be locked for a consistent read.
    pub lock_tables: bool,
    /// Chunks and their checksums come from the data source's standby, if it names one. They hold at least what the primary had
    /// committed when this source's first reader was opened. All other reads are as recent as the primary's.
    pub standby: bool,
    /// Rows are read for a full import. Without `as_of`, a source that can shows all its readers the rows of one moment.
    pub imports: bool,
    /// Where a capture may keep temporary files; `None`: in the system's directory for them.
    pub spill_dir: Option<PathBuf>,
    /// How a source with cells is read.
    pub hbase: HbaseOptions,
}

impl Default for SourceOptions {
    fn default() -> Self {
        Self {
            reader_id: 0,
            project: None,
            tables: CapturedTables::these([]),
            partial_rows: false,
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

/// A database as a source.
#[async_trait]
pub trait SourceDatabase: Send + Sync {
    /// Reads rows and changes. Connects to nothing yet.
    ///
    /// # Errors
    /// When `as_of` is no position of this source.
    fn source(&self, options: SourceOptions) -> Result<Arc<dyn Source>, Failure>;

    /// What it holds.
    fn catalog(&self) -> &dyn Catalog;

    /// Its SQL.
    fn dialect(&self) -> Arc<dyn SqlDialect>;

    /// Its collations. Needed of a source that does not log what foreign keys change. Connects to nothing yet.
    fn collator(&self) -> Option<Arc<dyn oms_core::Collator>> {
        None
    }

    /// How messages name it.
    fn message_origin(&self) -> MessageOrigin;

    /// The prechecks of the source alone, for a project to a queue. Changes nothing. A connection that fails is the failed item
    /// `RDB_CONNECT`.
    async fn precheck(&self, plan: &PrecheckPlan) -> Vec<PrecheckItem>;

    /// The item `DB_MASTER_SLAVE`; `None` without failover hosts and a standby. Changes nothing.
    async fn precheck_replicas(&self, _plan: &PrecheckPlan) -> Option<PrecheckItem> {
        None
    }

    /// The failover host that has replaced the server at the data source's address, if one has.
    ///
    /// # Errors
    /// `OMS-SRC-0030` when several servers are writable.
    async fn new_primary(&self) -> Result<Option<Address>, Failure> {
        Ok(None)
    }

    /// The item `LOOP_TEST` of a reverse project: whether what `writer` writes to these tables is kept from coming back. May write
    /// to omsnode's own tables, and leaves nothing there.
    async fn loop_test(&self, writer: ClaimToken, side: PrecheckSide, tables: &[TableName]) -> PrecheckItem;

    /// Two-phase transactions that are prepared, and so may commit after writes have stopped.
    async fn prepared_transactions(&self) -> Result<PreparedTransactions, Failure>;

    /// Why its changes cannot be read by a second reader while the Store reads them; `None`: they can.
    async fn single_reader(&self) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Reads definitions for the schema history; `None` where its DDL cannot be parsed. `log` tells positions.
    fn schema_reader(&self, _log: Arc<dyn Source>) -> Option<Arc<dyn SchemaReader>> {
        None
    }

    /// What DDL replication asks of both ends; `None` where DDL cannot be replicated to this destination. `log` tells positions.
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
    /// It has none.
    None,
    /// It has some; how many, and where they are listed.
    Some(String),
    /// The account cannot see them; why, and what to grant.
    Hidden(String),
}

/// What a database holds, as it is now and as far as the account sees it. Reads only.
#[async_trait]
pub trait Catalog: Send + Sync {
    /// The names of the databases, the server's own among them.
    async fn databases(&self) -> Result<Vec<String>, Failure>;

    /// The tables and views of each of these databases, by name. A database that does not exist has no entry.
    async fn objects(&self, databases: &[String]) -> Result<BTreeMap<String, Vec<CatalogObject>>, Failure>;

    /// The triggers, stored routines and events of these databases.
    async fn routines(&self, databases: &[String]) -> Result<Vec<Routine>, Failure>;

    /// Whether a switchover creates these at the destination.
    fn routines_move(&self) -> bool {
        true
    }

    /// Whether names of databases and tables are stored in lower case. Changes then have them so, too.
    async fn folds_names(&self) -> Result<bool, Failure>;

    /// Whether one key is in several of these tables, among the first and the last `sample` keys of each. All are defined like
    /// `table`; without a key the answer is no.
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
    /// Its database.
    pub database: String,
    /// Its name.
    pub name: String,
}
