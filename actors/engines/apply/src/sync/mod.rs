//! Incremental synchronization: applies log events as destination transactions.

mod batch_size;
mod config;
mod definitions;
mod engine;
mod event_origins;
mod failure_memory;
mod feed;
mod gauge;
mod generated;
mod intake;
mod lane;
mod missing_values;
mod opening;
mod pace;
mod permits;
mod progress;
mod reason;
mod reselect;
mod row_by_row;
mod running;
mod statistics;
mod stream;
mod tracker;
mod window;

pub use config::{CommitOrder, SyncConfig, SyncPlan};
pub use definitions::{AfterDdl, DdlHandler};
pub use engine::{SyncEnd, Synchronizer, resume_or_initialize};
pub use failure_memory::FailureMemory;
pub use feed::{EventFeed, EventSource};
use gauge::MemoryGauge;
pub use missing_values::ReselectScope;
pub use progress::ApplyProgress;
pub use row_by_row::RowByRowClaim;
pub use statistics::{ApplyStatistics, ChangeCounts};
pub use tracker::WatermarkTracker;
