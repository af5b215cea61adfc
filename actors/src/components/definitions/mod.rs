//! Following the definitions of the source through its log (`node/docs/design/ddl-synchronization.md`).

mod archive;
mod destination_tables;
mod entry;
mod followed;
mod follower;
mod selection;
mod table_list;
#[cfg(test)]
mod tests;
mod verdict;

pub use archive::History;
pub(crate) use archive::{forget_definitions, has_definitions};
pub use entry::{DdlDecision, DdlEntry, EntryState, EntryStep};
pub(crate) use followed::is_before;
pub(crate) use follower::{Follower, Parts};
pub use selection::{FollowedSelection, NewTables};
pub(crate) use table_list::TableList;
