//! The settings of DDL replication.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::DdlPorts;
use oms_core::TableName;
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
    pub(crate) start_rows: StartRows,
    /// `None` unless the project is a link of a replication group.
    pub(crate) group: Option<Arc<GroupLink>>,
}

/// The destination's rows when replication begins. They decide which of the statements since then can be replayed.
#[derive(Clone, Debug)]
pub(crate) enum StartRows {
    /// The rows are those of the start position, or a queue has got none.
    AtStart,
    /// Full import has read the rows at later times, and these tables each at one position.
    Imported(BTreeSet<TableName>),
    /// Other links write them too.
    Unknown,
}
