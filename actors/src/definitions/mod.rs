//! The schema history (`node/docs/design/schema-history.md`) and DDL replication (`ddl-synchronization.md`).

pub(crate) mod applied;
mod archive;
mod backlog;
mod baseline;
pub(crate) mod ddl_tables;
mod decision;
mod destination_index;
mod entry;
mod followed;
mod follower;
mod group;
mod history;
mod history_source;
mod kept_rows;
pub(crate) mod manual_ddl;
mod merged;
pub(crate) mod new_tables;
mod parsed_ddl;
mod replicated_tables;
mod selection;
pub(crate) mod settings;
mod site_definitions;
mod site_details;
mod stop_policy;
mod table_list;
#[cfg(test)]
mod tests;
mod unlogged_rows;
mod verdict;

pub use archive::SchemaHistoryReader;
pub(crate) use archive::{compressed_parts, forget_definitions, joined, pairs};
pub(crate) use baseline::{Baseline, BaselineReader, CatalogTables, for_each_ddl};
pub(crate) use decision::{Decision, Permissions, decide};
pub use entry::{DdlDecision, DdlEntry, EntryState};
pub(crate) use follower::{DdlReplicator, DdlReplicatorDeps};
pub(crate) use group::{GroupLink, GroupSites, LinkHistory};
pub(crate) use history::SchemaHistory;
pub(crate) use history_source::HistorySource;
pub(crate) use parsed_ddl::ParsedDdl;
pub use selection::{FollowedSelection, NewDatabases, NewTables};
pub(crate) use site_definitions::{SiteCatalog, SiteDefinitions};
pub(crate) use stop_policy::{HistorySettings, StopPolicy, StopPolicyDeps};
pub(crate) use table_list::TableList;
pub(crate) use unlogged_rows::UnloggedRows;
pub(crate) use verdict::shortened;
