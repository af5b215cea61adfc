//! The incremental apply engine, independent of any database and of the actor runtime.
//!
//! * [`Synchronizer`] applies a log: it numbers transactions, determines which may run in parallel ([`KeyExtractor`],
//!   [`DependencyGraph`]), dispatches them to lanes (apply workers), and stores its checkpoint at the destination;
//! * [`AdaptiveConcurrency`] tunes the number of workers;
//! * `node/docs/design/incremental-apply.md` explains why the destination is correct at all times.

mod adaptive_concurrency;
mod cascade;
mod dependency;
mod error;
mod sync;
#[cfg(feature = "testing")]
pub mod testing;

pub use adaptive_concurrency::{AdaptiveConcurrency, AdaptiveConfig, OverloadLevel, ThroughputSample};
pub use cascade::CascadeScope;
pub use dependency::{
    DependencyGraph, ForeignKeyEdge, KeyExtractor, KeyLock, LanePlacement, TransactionKeys,
};
pub use error::ApplyError;
pub use sync::{
    AfterDdl, ApplyProgress, ApplyStatistics, ChangeCounts, CommitOrder, DdlHandler, EventFeed, EventSource,
    FailureMemory, ReselectScope, RowByRow, SyncConfig, SyncEnd, SyncPlan, Synchronizer, WatermarkTracker,
    extended_safe_mode, resume_or_initialize,
};
