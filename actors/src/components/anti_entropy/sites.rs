//! The databases of a topology.

pub(crate) use oms_verify::{DatabaseSites, LinkCheckpoint, SiteConnection, TableScanner, TopologyTable};
