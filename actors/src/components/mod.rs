//! The components of a migration project.

mod definitions;
mod followed_log;
mod full_import;
mod full_verification;
mod incr_sync;
mod log_feed;
mod log_registry;
mod other_nodes;
mod pairs;
mod plural;
mod precheck;
mod preview;
mod reconciled_log;
mod recorder;
mod schema_migration;
mod shared_store;
mod store;
mod store_log;
mod switchover;
mod topic_creation;

pub use definitions::{DdlDecision, DdlEntry, EntryState, EntryStep, FollowedSelection, History, NewTables};
pub use full_import::{FullImport, FullImportSettings};
pub use full_verification::{FullVerification, FullVerificationSettings};
pub use incr_sync::{FollowSettings, IncrSync, IncrSyncSettings, LoopCount, Settle};
pub use log_registry::{LogRegistry, OpenLog, Registration};
pub use other_nodes::{Alone, LogConsumer, LogStart, LogStream, OtherNodes, StoreSite, log_consumer};
pub use pairs::load_pairs_each;
pub(crate) use precheck::{Precheck, cascade_scope};
pub use precheck::{precheck_items, shared_topics};
pub use reconciled_log::{AsOf, Reconciling};
pub(crate) use schema_migration::{Phase, SchemaMigration};
pub use shared_store::SharedStore;
pub use store::{LogReaders, Store, StoreSettings};
pub(crate) use switchover::Switchover;
pub use switchover::{Ends, reverse_missing, sub_step};
pub(crate) use topic_creation::TopicCreation;
