//! Full import: copies the existing rows of the source.

mod back_pressure;
mod config;
mod copy_keyed;
mod copy_snapshot;
mod empty_tables;
mod groups;
mod importer;
mod load;
mod pass;
mod plan;
mod progress;
mod report;
mod retries;
mod throttle;
mod tuning;
mod work;
mod worker_pool;

pub use config::{ExistingPolicy, ImportConfig, RetryPolicy};
pub use importer::{ImportEnd, Importer};
pub use plan::ChunkPlan;
pub use progress::{ImportProgress, InFlightCalls, TableProgress, TableState};
pub use report::{ConflictedChunk, ImportReport, TableReport};
pub use throttle::TokenBucket;
pub use tuning::{ImportTuning, ImportWorkers};
