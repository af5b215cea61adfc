//! Continuous verification: the rows that either log shows as changed are compared again.
//!
//! A row that no log shows as changed since it was found equal is equal still. `node/docs/design/switchover.md` has the argument.

mod changed_keys;
mod checkpoint;
mod compare;
mod log_reader;
mod table;
mod tracker;

pub use table::{TrackedTableTraits, UntrackedReason, untracked_beforehand};
pub use tracker::{ChangeLogs, ChangeTracker};
