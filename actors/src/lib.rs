//! The components of projects, and their supervision.
//!
//! A component is a [`Behavior`], which the [`ComponentFactory`] builds from its project's record. The [`ComponentHost`] gives
//! each a supervisor actor, which runs it in a worker actor. Rows move on bounded channels, never through a mailbox.
//!
//! A run that fails or panics fails its worker. The supervisor decides by the error's disposition: after transient errors and
//! crashes it starts another worker, with back-off, until the [`RestartPolicy`] gives up; everything else ends the component and
//! is reported. A component that was fenced ends without writing anything more. A watchdog restarts one that has work and makes
//! no progress.

mod behavior;
mod clock;
mod context;
mod destination;
mod factory;
mod live;
mod log;
mod log_file;
mod metadata;
mod observation;
mod project_ends;
mod reporter;
mod shards;
mod supervision;

mod components;

pub use behavior::{Behavior, RunCompletion};
pub use clock::{Clock, SystemClock};
pub use components::{CheckedSite, group_prechecks, two_way_auto_increment};
pub use components::{DIVERGENCE_ALERT_MS, HISTORY_SPILL_DIR, owns_conflict};
pub use components::{
    DatabaseTimings, PrimaryWatch, SwitchoverDatabases, assess, other_databases_item, precheck_items,
    refuse_cycles, reverse_missing, shared_topics, sub_step, untracked_plan,
};
pub use components::{
    DdlDecision, DdlEntry, DdlPosition, DdlReplicationSettings, EntryState, EntryStep, FailedChange,
    FollowedSelection, FullImport, FullImportSettings, FullVerification, FullVerificationSettings, IncrSync,
    IncrSyncSettings, LogConsumer, LogReaders, LogRegistration, LogRegistry, LogStart, LogStream, LoopCount,
    NewDatabases, NewTables, NoOtherNodes, OpenLog, OtherNodes, SafeModeTables, SchemaHistoryReader,
    SettleTarget, SharedStore, SkippedChange, Store, StoreSettings, StoreSite, UserInterventions,
    load_pairs_each, log_consumer,
};
pub use context::Context;
pub use destination::{PendingEnds, ProjectDestination};
pub use factory::ComponentFactory;
pub use live::LiveOption;
pub use log::{ComponentLog, LogLevel, LogLine};
pub use metadata::{Metadata, MetadataStore};
pub use observation::{
    BEHIND_MS, ComponentObservation, ErrorStreakSummary, Progress, ProgressCell, RetriedError, RunState,
};
pub use project_ends::ProjectEnds;
pub use reporter::{DdlTables, ReportedFact, Reporter, SyncBlocker};
pub use shards::{ShardRegistry, ShardTransport};
pub use supervision::{ComponentHost, HostError, RestartPolicy};
