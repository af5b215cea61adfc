//! The components of a migration project.

mod anti_entropy;
mod assessment;
mod continuity;
mod ddl_tables;
mod definitions;
mod failed_change;
mod followed_log;
mod full_import;
mod full_verification;
mod idle_log;
mod import_handover;
mod import_log;
mod import_shard;
mod incr_sync;
mod log_feed;
mod log_registry;
mod manual_ddl;
mod new_tables;
mod other_nodes;
mod pairs;
mod plural;
mod precheck;
mod preview;
mod primary_watch;
mod recopy;
mod recorder;
mod repair;
mod retention;
mod schema_migration;
mod shard_columns;
mod shared_store;
mod store;
mod store_log;
mod switchover;
mod table_sync;
mod topic_creation;
mod trigger_watch;
mod truncation;
mod unsent_tables;
mod verification_shard;

pub(crate) use anti_entropy::AntiEntropyComponent;
pub use anti_entropy::{DIVERGENCE_ALERT_MS, owns_conflict};
pub use assessment::assess;
pub(crate) use definitions::{
    BaselineReader, GroupLink, GroupSites, HistorySettings, HistorySource, LinkHistory,
};
pub use definitions::{
    DdlDecision, DdlEntry, EntryState, EntryStep, FollowedSelection, NewDatabases, NewTables,
    SchemaHistoryReader,
};
pub use failed_change::FailedChange;
pub use full_import::{FullImport, FullImportSettings};
pub use full_verification::{FullVerification, FullVerificationSettings};
pub(crate) use import_handover::ImportHandover;
pub(crate) use import_log::ImportLogSettings;
pub(crate) use import_shard::{ImportShardService, ShardAccess};
pub(crate) use incr_sync::ProjectTopology;
pub use incr_sync::{
    DdlReplicationSettings, HISTORY_SPILL_DIR, IncrSync, IncrSyncSettings, LoopCount, SafeModeTables,
    SettleTarget, UserInterventions,
};
pub use log_registry::{LogRegistration, LogRegistry, OpenLog};
pub use manual_ddl::DdlPosition;
pub(crate) use new_tables::NewTableWatch;
pub use other_nodes::{LogConsumer, LogStart, LogStream, NoOtherNodes, OtherNodes, StoreSite, log_consumer};
pub use pairs::load_pairs_each;
pub(crate) use precheck::{COMPACTION_KEY, Precheck, cascade_scope, compacts_new_topics};
pub use precheck::{CheckedSite, group_prechecks, two_way_auto_increment};
pub use precheck::{precheck_items, refuse_cycles, shared_topics};
pub use primary_watch::PrimaryWatch;
pub(crate) use recopy::{Recopy, StoppedSync};
pub(crate) use schema_migration::{MissedTables, SchemaMigration, SchemaPhase};
pub(crate) use shard_columns::ShardColumnWatch;
pub use shared_store::SharedStore;
pub use store::{LogReaders, Store, StoreSettings};
pub(crate) use switchover::{
    CapturedLog, ContinuousVerification, LateSchemaChanges, ObjectKeeper, Switchover, VerificationFactory,
};
pub use switchover::{
    DatabaseTimings, SwitchoverDatabases, other_databases_item, reverse_missing, sub_step, untracked_plan,
};
pub use table_sync::SkippedChange;
pub(crate) use table_sync::{
    CopySourceFactory, TableStates, TableSyncSettings, copy_component, edited_objects,
};
pub(crate) use topic_creation::TopicCreation;
pub(crate) use trigger_watch::TriggerWatch;
pub(crate) use unsent_tables::UnsentTables;
pub(crate) use verification_shard::{VerificationShardAccess, VerificationShardService};
