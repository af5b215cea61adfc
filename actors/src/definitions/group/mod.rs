//! DDL in a replication group (`node/docs/design/group-ddl.md`).

mod lineage;
mod lookahead;
mod mark;
mod unmarked;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use oms_core::{ComponentId, Failure, RecordReader, Sink, TableName, TableSchema, codes};
use parking_lot::Mutex;

pub(super) use self::{
    lineage::{Lineage, fitting_pairs, new_name},
    lookahead::Lookahead,
    mark::{DROP_NOTICE, GroupMark},
};

/// The destination's tables by name; `None` for one that it lacks.
pub(super) type DestinationCatalog = BTreeMap<TableName, Option<Arc<TableSchema>>>;

/// The records of a link's incremental synchronization, with the id of that link's source.
pub(crate) type LinkHistory = (String, Arc<dyn RecordReader>);

/// The present members of a group, seen from one of its links.
#[async_trait]
pub(crate) trait GroupSites: Send + Sync {
    /// The name of the DDL site, unless it is the link's source.
    fn other_ddl_site(&self) -> Result<Option<String>, Failure>;

    /// The incremental synchronization from this data source to the link's destination, with its project's name, if there is one.
    fn link_from(&self, site: &str) -> Result<Option<(ComponentId, String)>, Failure>;

    /// The tables that any link replicates now.
    fn tables(&self) -> Result<BTreeSet<TableName>, Failure>;

    /// The histories of the links that write to this link's source. Empty if that source logs statements with their comments.
    fn histories_at_source(&self) -> Result<Vec<LinkHistory>, Failure>;

    /// Whether any site keeps a journal, which names rows by their keys.
    fn has_journal(&self) -> Result<bool, Failure>;

    /// The history of the link from this link's destination to its source, if there is one.
    fn opposite_history(&self) -> Result<Option<Arc<dyn RecordReader>>, Failure>;

    /// Fails with `OMS-APPLY-0025` if two sites could generate the same AUTO_INCREMENT value in these tables.
    async fn check_generated_keys(&self, tables: Vec<TableName>) -> Result<(), Failure>;
}

/// The state of DDL replication that only a link has. It outlives the restarts of its component.
pub(crate) struct GroupLink {
    /// The ids of the group and of the link's source.
    pub(super) group: String,
    pub(super) site: String,
    pub(super) sites: Box<dyn GroupSites>,
    /// How long it waits for a statement before it reports `OMS-APPLY-0023`.
    pub(super) statement_timeout: Duration,
    pub(super) lookahead: Mutex<Lookahead>,
    /// The tables with which the present run was paired.
    pub(super) paired: Mutex<DestinationCatalog>,
    cursors: Mutex<unmarked::HistoryCursors>,
}

impl GroupLink {
    /// Below the time after which a run counts as healthy, so that a long wait stays visible.
    const STATEMENT_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

    pub(crate) fn new(group: String, site: String, sites: Box<dyn GroupSites>) -> Self {
        Self {
            group,
            site,
            sites,
            statement_timeout: Self::STATEMENT_WAIT_TIMEOUT,
            lookahead: Mutex::default(),
            paired: Mutex::default(),
            cursors: Mutex::default(),
        }
    }

    /// Whether DDL has changed the destination since the run was paired, which may explain its failure. True once for each run.
    pub(crate) async fn is_outdated(&self, sink: &dyn Sink, failure: &Failure) -> Result<bool, Failure> {
        let paired = std::mem::take(&mut *self.paired.lock());
        let is_unrelated = failure.is_transient() && failure.code() != codes::apply::DDL_AWAITED;
        if paired.is_empty() || is_unrelated || failure.is_fenced() {
            return Ok(false);
        }

        let present = read_catalog(sink, paired.keys().cloned().collect()).await?;
        Ok(present != paired)
    }
}

/// Reads tables without their estimates, so that two reads can be compared.
pub(super) async fn read_catalog(
    sink: &dyn Sink,
    names: Vec<TableName>,
) -> Result<DestinationCatalog, Failure> {
    if names.is_empty() {
        return Ok(DestinationCatalog::new());
    }

    let found = sink.load_tables(&names).await?;
    let found = found.into_iter().map(|table| table.map(without_estimates));
    Ok(names.into_iter().zip(found).collect())
}

fn without_estimates(table: TableSchema) -> Arc<TableSchema> {
    Arc::new(TableSchema {
        estimated_rows: 0,
        estimated_bytes: 0,
        ..table
    })
}
