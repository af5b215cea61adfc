//! Decides how a batch is written again after an optimized statement has failed. Pure.
//!
//! The last resort is one statement for each row, in the log's order, so an optimization never stops a project.

use std::collections::BTreeSet;

use oms_core::{Failure, codes};

/// The optimizations that a statement depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Optimizations {
    pub(super) table: u32,
    /// It joins the table to a row list.
    pub(super) is_joined: bool,
    /// It changes unique values out of the log's order.
    pub(super) is_reordered: bool,
}

/// The optimizations that have failed in the current batch.
#[derive(Debug, Default)]
pub(crate) struct Fallback {
    /// Those of the statement that has just failed.
    pub(super) failed: Optimizations,
    unjoined: BTreeSet<u32>,
    ordered: BTreeSet<u32>,
}

impl Fallback {
    pub(super) fn may_join(&self, table: u32) -> bool {
        !self.unjoined.contains(&table)
    }

    pub(super) fn may_reorder(&self, table: u32) -> bool {
        !self.ordered.contains(&table)
    }

    pub(crate) fn has_failed_join(&self) -> bool {
        self.failed.is_joined
    }

    /// The table whose join has just failed, if the server has refused the statement itself and not its rows.
    pub(super) fn refused_join(&self, failure: &Failure) -> Option<u32> {
        let is_refusal = failure.code() == codes::dst::STATEMENT_FAILED && !failure.is_transient();
        (self.failed.is_joined && is_refusal).then_some(self.failed.table)
    }

    /// Turns off the optimization that may have caused a failure, for its table. `false`: there is none, so the failure stands.
    pub(super) fn disable_cause(&mut self, failure: &Failure) -> bool {
        let failed = std::mem::take(&mut self.failed);
        if failure.is_transient() {
            return false;
        }

        if failed.is_reordered && failure.code() == codes::apply::ROW_EXISTS {
            return self.ordered.insert(failed.table);
        }
        failed.is_joined && self.unjoined.insert(failed.table)
    }
}
