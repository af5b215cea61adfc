//! Full import: copies the existing rows of the source.

mod cascade;
mod config;
mod copy_keyed;
mod direct_load;
mod empty_tables;
mod importer;
mod merged_receipts;
mod pacing;
mod pass;
mod plan;
mod progress;
mod report;
mod shard;
mod snapshot;
mod spec;
mod work;
mod worker_pool;

pub use cascade::added_columns::{ColumnPlace, NewColumn};
pub use cascade::refresh_log::ImportLog;
pub use cascade::refresh_plan::CascadePlanner;
pub use config::{ExistingPolicy, ImportConfig};
pub use direct_load::DirectLoadPolicy;
pub use importer::{ImportEnd, Importer};

pub use pacing::back_pressure::BackPressure;
pub use pacing::tuning::{ImportTuning, ImportWorkers};
pub use plan::ChunkPlan;
pub use progress::{ImportProgress, InFlightCalls, TableProgress, TableState};
pub use report::{ConflictedChunk, ImportReport, TableReport};
pub use shard::delegate::ImportShards;
pub use shard::{ImportShard, ImportShardSettings};
pub use snapshot::resume::SnapshotResume;
