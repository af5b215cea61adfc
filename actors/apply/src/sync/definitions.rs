//! Statements of the log that define.

use async_trait::async_trait;
use oms_core::{Failure, LoggedDdl, Watermark};

/// How a run goes on behind a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterDdl {
    /// With the same tables.
    Continue,
    /// It ends ([`super::SyncEnd::Redefined`]): the tables are others, or look otherwise.
    Redefined,
}

/// Carries DDL statements over to the destination.
#[async_trait]
pub trait DdlHandler: Send + Sync {
    /// Whether the statement matters at all. Those that do not cost nothing: they are passed like a heartbeat.
    /// Called once for each statement in the order of the log; the answer must depend on the statement and on those
    /// before it alone.
    fn concerns(&self, ddl: &LoggedDdl) -> bool;

    /// Carries the statement over. All that precedes it in the log is durable at the destination, nothing behind it
    /// has been begun, and no lane has an open transaction. `behind` is the durable watermark, which the
    /// position of the statement follows.
    ///
    /// The same statement comes again if the run ends before the watermark behind it was made durable.
    /// What it did must be found again by its position then.
    ///
    /// # Errors
    /// End the run; the watermark stays in front of the statement.
    async fn on_ddl(&self, ddl: &LoggedDdl, behind: &Watermark) -> Result<AfterDdl, Failure>;
}
