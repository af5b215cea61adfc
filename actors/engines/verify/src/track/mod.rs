//! Continuous verification: the rows that either log shows as changed are compared again.
//!
//! A row that no log shows as changed since it was found equal is equal still. `node/docs/design/continuous-verification.md` has the argument.

mod baseline;
mod cascades;
mod changed_keys;
mod checkpoint;
mod children;
mod compare;
mod log_reader;
mod retrack;
mod sums;
mod table;
mod tracker;

pub use baseline::{Baseline, BaselineTask};
pub use table::{IndirectTracking, TrackedTableTraits, UntrackedReason, untracked_beforehand};
pub use tracker::{ChangeLogs, ChangeTracker, DdlTargets, PolledSource};
