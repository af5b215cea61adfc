//! Copies the rows of a copy set, and catches up with the main stream.

pub(crate) mod catch_up;
pub(crate) mod fill;
pub(crate) mod import_log;
pub(crate) mod import_progress;
pub(crate) mod pace;
pub(crate) mod run_input;
pub(crate) mod shard;
pub(crate) mod stopped_sync;
pub(crate) mod worker;
