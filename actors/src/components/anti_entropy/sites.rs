//! Re-exports the types through which anti-entropy reads and corrects a topology's databases.

pub(crate) use oms_verify::{DatabaseSites, LinkCheckpoint, SiteConnection, TableScanner, TopologyTable};
