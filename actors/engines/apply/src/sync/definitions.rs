//! The interface through which the apply engine hands over DDL statements from the log.

use async_trait::async_trait;
use oms_core::{Failure, LoggedDdl, Watermark};

/// How a run continues after a DDL statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterDdl {
    /// With the same tables.
    Continue,
    /// The run ends ([`super::SyncEnd::Redefined`]): the set of tables or their definitions changed.
    Redefined,
}

/// Replicates DDL statements to the destination.
#[async_trait]
pub trait DdlHandler: Send + Sync {
    /// Whether the statement is relevant. An irrelevant statement costs nothing: it is treated like a heartbeat. Called
    /// once per statement, in log order. The result must depend only on this statement and earlier ones.
    fn concerns(&self, ddl: &LoggedDdl) -> bool;

    /// Replicates the statement. Everything before it in the log is durable at the destination, nothing after it has
    /// been started, and no lane has an open transaction. `durable` is the durable watermark, which precedes the
    /// statement's position.
    ///
    /// If the run ends before the watermark after the statement is durable, the statement is delivered again. The
    /// handler must then recognize, by the statement's position, what it has already done.
    ///
    /// # Errors
    /// An error ends the run; the watermark stays before the statement.
    async fn on_ddl(&self, ddl: &LoggedDdl, durable: &Watermark) -> Result<AfterDdl, Failure>;
}
