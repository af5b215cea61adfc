//! The settings of DDL replication.

use std::sync::Arc;

use oms_connector::DdlPorts;
use oms_transform::MergedSource;

use crate::definitions::{DdlDecision, FollowedSelection, GroupLink};

/// The settings of DDL replication.
#[derive(Clone)]
pub struct DdlReplicationSettings {
    /// Both servers.
    pub ports: Arc<dyn DdlPorts>,
    /// Decodes merged tables as one; `None` if the project merges none.
    pub merged: Option<MergedSource>,
    /// Which tables are followed, and where they go.
    pub selection: FollowedSelection,
    /// The user's decisions about DDL statements.
    pub decisions: Vec<DdlDecision>,
    /// The project sends changes to a queue, and no rows.
    pub sends_only_changes: bool,
    /// `None` unless the project is a link of a replication group.
    pub(crate) group: Option<Arc<GroupLink>>,
}
