//! The interfaces through which components locate a Store and read its change log, on this node or another.

use std::sync::Arc;

use async_trait::async_trait;
use oms_changelog::{LogId, LogRecord, LogSeq};
use oms_core::{Failure, Position};
use oms_types::{Epoch, ProjectId};

use super::CONSUMER;

/// The node that a project's Store is assigned to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreSite {
    /// To this node: its log comes on this node's registry.
    Here,
    /// To another node, under this epoch.
    On {
        /// The node.
        node: u64,
        /// The epoch of the assignment.
        epoch: Epoch,
    },
    /// To none that is known.
    Nowhere,
}

/// The point at which a reader starts in a change log.
#[derive(Clone, Debug)]
pub struct LogStart {
    /// A transaction boundary of the source: every transaction that ends after it is wanted.
    pub position: Position,
    /// The record that comes next if the log is this very one; it may lie within a transaction. In any
    /// other log reading begins after `position`.
    pub next: Option<(LogId, LogSeq)>,
    /// The name by which the log remembers what this reader needs ([`log_consumer`]).
    pub consumer: String,
    /// A record must carry `position` ([`Position::ends_polling_cycle`]).
    pub exact: bool,
}

/// The name by which the change log of a project remembers what another project, or its own, needs of it.
pub fn log_consumer(log: &ProjectId, reader: &ProjectId) -> String {
    if log == reader {
        CONSUMER.to_owned()
    } else {
        format!("{CONSUMER}/{reader}")
    }
}

/// A reader of a change log on this node or another.
#[async_trait]
pub trait LogStream: Send {
    /// Returns the log's identity. If it is the one in [`LogStart::next`], reading resumes at that record; otherwise it
    /// starts after [`LogStart::position`].
    fn log_id(&self) -> LogId;

    /// Returns the next records, in order and without gaps: at least one, waiting if necessary, and at most `max_bytes`
    /// unless the first record alone is larger.
    ///
    /// After an error or a cancelled call the stream must not be used again. The caller opens a new one at the record
    /// after the last one it received, or by position if records are [unconfirmed](LogStream::unconfirmed).
    async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<LogRecord>, Failure>;

    /// Returns the first delivered record that is not known to be durable. It and all later ones are genuine records of
    /// the source, but the log may reassign their numbers when it is reopened. May also be called after an error.
    fn unconfirmed(&self) -> Option<LogSeq> {
        None
    }

    /// Returns a handle for reporting which records are still needed. It works while the stream waits for records, too.
    fn consumer(&self) -> Arc<dyn LogConsumer>;
}

/// Reports to a change log which records incremental synchronization still needs.
#[async_trait]
pub trait LogConsumer: Send + Sync {
    /// Declares that no record before `seq` will be requested again. The report may arrive late or never; the log then
    /// retains more than necessary.
    async fn needs_from(&self, seq: LogSeq) -> Result<(), Failure>;
}

/// Access to components on other nodes. Answers come from this node's copy of the metadata and may be stale, so a
/// caller that gets an error must repeat the lookup.
#[async_trait]
pub trait OtherNodes: Send + Sync + 'static {
    /// Returns the node that a project's Store is assigned to.
    fn store_site(&self, project: &ProjectId) -> StoreSite;

    /// Waits until a project's Store is no longer at `site`. Cancel safe.
    async fn store_left(&self, project: &ProjectId, site: StoreSite);

    /// Opens the log of a Store on another node. Waits until the log has reached `from`, but fails with a transient
    /// error if the node does not answer for a few seconds.
    ///
    /// # Errors
    /// `OMS-STORE-0004` if the log does not reach back to the position; transient errors if the node is unreachable or
    /// the Store is not running there.
    async fn open_log(
        &self,
        project: &ProjectId,
        site: StoreSite,
        from: &LogStart,
    ) -> Result<Box<dyn LogStream>, Failure>;
}

/// The [`OtherNodes`] of a node that has no peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoOtherNodes;

#[async_trait]
impl OtherNodes for NoOtherNodes {
    fn store_site(&self, _: &ProjectId) -> StoreSite {
        StoreSite::Here
    }

    async fn store_left(&self, _: &ProjectId, _: StoreSite) {
        std::future::pending().await
    }

    async fn open_log(
        &self,
        project: &ProjectId,
        _: StoreSite,
        _: &LogStart,
    ) -> Result<Box<dyn LogStream>, Failure> {
        Err(Failure::new(
            oms_core::codes::store::IO,
            format!("the Store of {project} is on no node"),
        ))
    }
}
