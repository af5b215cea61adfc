//! Completes the origins of a collected transaction's events when it commits.

use std::sync::Arc;

use oms_core::{Position, TransactionOrigin};

/// Adds the commit to origins. Rows of one event keep sharing one origin, which is how a destination counts them.
pub(super) struct CommittedOrigins<'a> {
    end: &'a Position,
    time_us: i64,
    /// The last origin as it was given, and completed.
    last: Option<(Arc<TransactionOrigin>, Arc<TransactionOrigin>)>,
}

impl<'a> CommittedOrigins<'a> {
    pub(super) fn new(end: &'a Position, time_us: i64) -> Self {
        Self {
            end,
            time_us,
            last: None,
        }
    }

    pub(super) fn complete(&mut self, open: Arc<TransactionOrigin>) -> Arc<TransactionOrigin> {
        if let Some((given, completed)) = &self.last
            && Arc::ptr_eq(given, &open)
        {
            return completed.clone();
        }
        let completed = Arc::new(TransactionOrigin {
            source_time_us: Some(self.time_us),
            end: Some(self.end.clone()),
            ..TransactionOrigin::clone(&open)
        });
        self.last = Some((open, completed.clone()));
        completed
    }
}
