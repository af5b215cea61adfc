//! Incremental synchronization: applies log events as destination transactions.

mod config;
mod definitions;
mod engine;
mod event_origins;
mod feed;
mod generated;
mod intake;
mod lane;
mod missing_values;
mod opening;
mod pacing;
mod progress;
mod reason;
mod reselect;
mod row_by_row;
mod running;
mod safe_mode;
mod spec;
mod statistics;
mod stream;
mod tracker;
mod window;

pub use config::{CommitOrder, SyncConfig, SyncPlan};
pub use definitions::{AfterDdl, DdlHandler};
pub use engine::{SyncEnd, Synchronizer, resume_or_initialize};
pub use feed::{EventFeed, EventSource};
pub use missing_values::ReselectScope;
pub use pacing::failure_memory::FailureMemory;
use pacing::gauge::MemoryGauge;
pub use progress::ApplyProgress;
pub use row_by_row::RowByRow;

pub use safe_mode::extended_safe_mode;
pub use statistics::{ApplyStatistics, ChangeCounts};
pub use tracker::WatermarkTracker;
