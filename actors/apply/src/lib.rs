//! Incremental apply and full import, without a database and without actors.
//!
//! * [`Synchronizer`] applies a log: it numbers transactions, finds out which of them may run side by
//!   side ([`KeyExtractor`], [`ConflictGraph`]), gives them to lanes, and keeps at the destination
//!   what was applied;
//! * [`Importer`] copies the rows that exist, in chunks that can be resumed;
//! * [`AdaptiveConcurrency`] finds out how many workers are worth having;
//! * `node/docs/design/incremental-apply.md` is the argument why the destination is right at any moment.

mod adaptive_concurrency;
mod cascade;
mod conflict;
mod error;
mod import;
mod sync;
#[cfg(feature = "testing")]
pub mod testing;

pub use adaptive_concurrency::{AdaptiveConcurrency, AdaptiveConfig, Sample, Strain};
pub use cascade::CascadeScope;
pub use conflict::{ConflictGraph, ForeignKeyEdge, KeyExtractor, KeyLock, Placement, TransactionKeys};
pub use error::ApplyError;
pub use import::{
    ChunkPlan, ConflictedChunk, ExistingPolicy, ImportConfig, ImportEnd, ImportProgress, ImportReport,
    ImportTuning, Importer, RetryPolicy, TableProgress, TableReport, TableState, TokenBucket, Waiting,
    Workers,
};
pub use sync::{
    AfterDdl, ApplyProgress, ApplyStatistics, ChangeCounts, CommitOrder, DdlHandler, EventFeed, EventSource,
    FailureMemory, RowByRow, SyncConfig, SyncEnd, SyncPlan, Synchronizer, Tracker, resume_or_initialize,
};
