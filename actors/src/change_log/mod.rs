//! Finds and reads a project's change log, on this node or another.

pub(crate) mod continuity;
pub(crate) mod log_feed;
pub(crate) mod log_registry;
pub(crate) mod other_nodes;
pub(crate) mod preview;
pub(crate) mod resuming_reader;

use oms_changelog::ChangeLogError;
use oms_core::Failure;

/// Name under which incremental synchronization holds back retention.
pub(crate) const CONSUMER: &str = "incr-sync";

/// The public failure of a change-log error.
pub(crate) fn failure_of(error: ChangeLogError) -> Failure {
    Failure::new(error.code(), error.to_string())
}
