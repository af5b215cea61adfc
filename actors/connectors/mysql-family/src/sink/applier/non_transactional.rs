//! Applies changes to tables without transactions: MyISAM, Aria and MEMORY.
//!
//! With GTIDs, MySQL refuses to write such a table in a transaction that has changed a transactional one, as the fence table is.
//! So an apply worker writes them on a second connection, which only locks a fence row of its own. They are written before the
//! worker's checkpoint commits, and may be written again after an interruption.

use oms_core::{ApplyMode, Failure, RowOp};

use super::execute;
use crate::sink::{claim::WriterRow, encoding::plan::TablePlans, meta::fence::Fence, session::Session};

/// The second connection of an apply worker.
#[derive(Debug)]
pub(crate) struct NonTransactionalWriter {
    session: Session,
    fence: Fence,
    /// Reserves the fence row until the connection is gone.
    _row: WriterRow,
}

impl NonTransactionalWriter {
    pub(crate) fn new(mut session: Session, fence: Fence, row: WriterRow) -> Self {
        // A savepoint would undo nothing, and counts as a transactional change.
        session.one_by_one = true;
        session.has_savepoints = false;
        Self {
            session,
            fence,
            _row: row,
        }
    }

    /// Whether this writer writes this change.
    pub(crate) fn takes(plans: &TablePlans, op: &RowOp) -> bool {
        !op.cascades && plans.get(op.table).is_ok_and(|plan| !plan.transactional)
    }

    /// Writes the changes irrevocably, in safe mode where a key and whole rows allow it. After an error some may be written.
    pub(crate) async fn write(&mut self, plans: &TablePlans, mut ops: Vec<RowOp>) -> Result<(), Failure> {
        for op in &mut ops {
            let plan = plans.get(op.table)?;
            if plan.key.is_some() && op.after.as_ref().is_none_or(|row| plan.rules.is_full(row)) {
                op.mode = ApplyMode::Safe;
            }
        }

        self.fence.lock(&mut self.session).await?;
        let written = Box::pin(execute(&mut self.session, plans, &ops, None)).await;

        // COMMIT only releases the lock. After a refused value the worker may continue; after a transient error it
        // claims again.
        if !written.as_ref().is_err_and(|failure| failure.is_transient()) {
            self.session.run(b"COMMIT").await?;
        }
        written
    }
}
