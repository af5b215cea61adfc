//! Replicas of a source: finding the primary, checking that it continues another server's log, and reading from a
//! standby. The reasoning is in `node/docs/design/source-replicas.md`.

mod channels;
mod history;
mod other_writers;
mod primary;
mod standby;
mod standby_reader;
mod successor;

pub(crate) use history::{GtidHistory, logged};
pub use other_writers::{is_running_replica, multi_primary_cluster};
pub use primary::find_primary;
pub use standby::Standby;
pub(crate) use standby_reader::StandbyReader;
pub(crate) use successor::check_mariadb_successor;
