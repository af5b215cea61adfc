//! [`oms_converge::Sites`] for real databases. `node/docs/design/anti-entropy-sites.md` describes it.

mod correction;
mod database_sites;
mod definitions;
mod foreign_keys;
mod keyless;
mod keyless_scan;
mod log;
mod precedence;
mod reader;
mod scanner;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use database_sites::DatabaseSites;
use oms_converge::SiteId;
use oms_core::{ComponentId, Sink, Source, TableName};
pub use scanner::TableScanner;

/// The connectors of one site.
#[derive(Clone, Debug)]
pub struct SiteConnection {
    /// Identifies the site in barriers and messages.
    pub name: String,
    /// Its log, without the writes of the topology.
    pub log: Arc<dyn Source>,
    /// Its changes are found by comparing snapshots.
    pub is_polled: bool,
    /// Reads and corrects its rows. It must journal its writes if the site is polled.
    pub sink: Arc<dyn Sink>,
    /// The rows that corrections replace there are not recorded as losses.
    pub is_joining: bool,
}

/// A table that all sites replicate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyTable {
    /// Its name, by site.
    pub names: Vec<TableName>,
    /// Its counter columns.
    pub counters: Vec<String>,
    /// The column whose greater value wins.
    pub column: Option<String>,
    /// If no site has a key for it, it is compared as a multiset of rows. Otherwise it needs one.
    pub may_lack_key: bool,
}

/// The location of a link's checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkCheckpoint {
    /// The site whose log it applies.
    pub source: SiteId,
    /// The site that holds its checkpoint.
    pub destination: SiteId,
    /// Its incremental synchronization.
    pub component: ComponentId,
}
