//! The replicas of a source: which server is the primary, whether it continues another's log, and reading a standby.
//! `node/docs/design/source-replicas.md` has the arguments.

mod channels;
mod history;
mod primary;
mod standby;
mod standby_reader;
mod successor;

pub(crate) use history::{History, logged};
pub use primary::find_primary;
pub use standby::Standby;
pub(crate) use standby_reader::StandbyReader;
pub(crate) use successor::check_mariadb_successor;
