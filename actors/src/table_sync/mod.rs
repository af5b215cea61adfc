//! Parks, copies and rebuilds single tables while incremental synchronization applies the others
//! (`node/docs/design/table-states.md`).

mod addition;
mod alter;
mod bad_values;
mod batch;
mod cascade_watch;
mod catalog;
mod catch_up;
mod coordinator;
pub(crate) mod ddl;
pub(crate) mod failed_change;
pub(crate) mod fill;
pub(crate) mod import_log;
pub(crate) mod import_progress;
mod in_place;
mod join;
mod lost_changes;
mod lost_topics;
mod merged;
mod message_keys;
mod pace;
pub(crate) mod policy;
mod queue;
pub(crate) mod record;
pub(crate) mod repair;
mod repair_order;
mod replay;
mod requests;
pub(crate) mod run_input;
mod selection;
pub(crate) mod settings;
pub(crate) mod shard;
mod stale_topics;
pub(crate) mod state;
mod states;
pub(crate) mod stopped_sync;
mod stored;
mod tied_repair;
mod ties;
mod topic_repair;
mod worker;

pub use bad_values::SkippedChange;
pub(crate) use batch::present_tables;
pub(crate) use coordinator::TableCoordinator;

pub(crate) use policy::{SchemaChangeRefusal, edited_objects};
pub(crate) use record::restart_table_copies;
pub(crate) use settings::{CopySourceFactory, TableSyncSettings, copy_component};
pub(crate) use states::TableStates;
