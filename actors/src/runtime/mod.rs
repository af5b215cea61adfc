//! The contract between a component and the node that runs it.
//!
//! A component implements [`Behavior`], and runs with a [`Context`]. Through that it publishes its [`Progress`], writes its
//! [`ComponentLog`], and records results by a [`Reporter`]. The components themselves are in [`crate::components`].

mod behavior;
mod clock;
mod context;
mod live;
mod log;
mod log_file;
mod metadata;
mod observation;
mod reporter;

pub use behavior::{Behavior, RunCompletion};
pub use clock::{Clock, SystemClock};
pub use context::Context;
pub use live::LiveOption;
pub use log::{ComponentLog, LogLevel, LogLine};
pub use metadata::{Metadata, MetadataStore};
pub use observation::{
    BEHIND_MS, ComponentObservation, ErrorStreakSummary, Progress, ProgressCell, RetriedError, RunState,
};
pub use reporter::{DdlTables, ReportedFact, Reporter, SyncBlocker};
