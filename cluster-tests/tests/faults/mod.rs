//! Failures of nodes, disks and databases.

mod bad_days;
mod bounded;
mod connections;
mod disk;
mod kill;
mod precheck_retry;
mod release;
pub(crate) mod restored;
mod retrying;
mod silence;
mod starved;
mod sweep;
pub(crate) mod waits;
