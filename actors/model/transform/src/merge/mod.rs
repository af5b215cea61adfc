//! Table merging: presents several source tables as one.
//!
//! [`MergedSource`] wraps a source for all of its readers. Of the tables that share a destination table, the first is
//! the representative and has the rows and changes of all of them. Import, incremental synchronization and verification
//! therefore need not know of the others. `node/docs/design/merged-tables.md` explains why this is correct and how keys
//! that occur in several of the tables are detected.

mod decoder;
mod keys;
mod layout;
mod reader;
mod sets;
mod source;
mod union;

pub use sets::{MergedTables, merge_problems};
pub use source::MergedSource;
pub use union::{common_backfill, merged_schema};
