//! Full import, recopy and repair.

mod batches;
mod cascade_copy;
mod direct_load;
mod keyless;
mod recopy;
pub(crate) mod resumed_comparisons;
pub(crate) mod snapshot_resume;
pub(crate) mod start_position;
mod tune;
