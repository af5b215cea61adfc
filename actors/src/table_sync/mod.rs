//! Parks, copies and rebuilds single tables while incremental synchronization applies the others
//! (`node/docs/design/table-states.md`).
//!
//! [`TableStates`] stores and reports each table's [`state`]. A [`schema_change`], one of the [`refused_rows`] or a user's
//! request takes a table out of the main stream. The [`TableCoordinator`] forms a [`copy_set`] of such tables, runs its [`copy`]
//! or [`repair`] beside the main stream, and lets the tables join it again. A queue has [`topics`] in place of tables.
//! Each of these jobs is a type of its own, and [`TableSync`] holds them.

mod coordinator;
pub(crate) mod copy;
pub(crate) mod copy_set;
mod jobs;
pub(crate) mod outcome;
pub(crate) mod refused_rows;
pub(crate) mod repair;
pub(crate) mod schema_change;
pub(crate) mod settings;
pub(crate) mod state;
mod table_fallback;
mod table_states;
mod topics;

pub(crate) use coordinator::TableCoordinator;
pub(crate) use copy_set::formation::present_tables;
pub(crate) use jobs::TableSync;
pub use refused_rows::bad_values::SkippedChange;
pub(crate) use schema_change::policy::edited_objects;
pub(crate) use settings::{CopySourceFactory, TableSyncSettings, copy_component};
pub(crate) use state::record::restart_table_copies;
pub(crate) use table_states::TableStates;
