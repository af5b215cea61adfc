//! The trait that checks an application's statements for compatibility with the destination.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use oms_core::Failure;
use oms_plan::Findings;
use oms_proto::{
    meta::SelectedObject,
    v1::{ApplicationStatement, ProjectSpec},
};
use oms_schema::NameMapping;

/// The results of the switchover's rehearsal by item name: the destination accepts the object, or why it does not. An
/// object that was not tried is absent.
pub type RehearsedObjects = BTreeMap<String, Result<(), String>>;

/// The input of [`ApplicationCheck::statements`].
#[derive(Clone, Debug)]
pub struct Workload<'a> {
    /// Empty: the source is asked for those that it has recorded.
    pub statements: &'a [ApplicationStatement],
    /// The project's spec.
    pub spec: &'a ProjectSpec,
    /// The selected objects.
    pub selection: &'a [SelectedObject],
    /// The selected tables and views, with their names at the destination.
    pub names: &'a NameMapping,
    /// The stored routines that the switchover would create.
    pub rehearsed: &'a RehearsedObjects,
    /// The destination has yet to get postponed indexes.
    pub awaits_indexes: bool,
    /// For each phase. What is not reached by then is reported as not checked.
    pub budget: Duration,
    /// Reads are replayed, and a change of the source takes so long to reach the destination.
    pub replay_lag: Option<Duration>,
    /// Findings may hold literals.
    pub with_literals: bool,
}

/// Checks an application of the source against the destination. Changes neither. Findings that were added before an error stay
/// valid.
#[async_trait]
pub trait ApplicationCheck: Send + Sync {
    /// Prepares and plans each statement at the destination and, if requested, replays those that are provably read-only. Never
    /// executes any other.
    async fn statements(&self, workload: &Workload<'_>, findings: &mut Findings) -> Result<(), Failure>;
}
