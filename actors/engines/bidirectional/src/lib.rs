//! Active-active replication: decides conflicts by version vectors, and relays writes in causal order.
//! `node/docs/design/conflicts.md` has the argument.
//!
//! A [`Link`] applies one source's log to a site. It decides by that site's [`SiteHistory`], which a [`HistoryReader`] fills from
//! the site's own log.

mod applier;
mod chain;
mod claim;
mod column_sets;
mod conflict_tables;
mod convert;
mod counters;
mod details;
mod dropped_columns;
mod feed;
mod history;
mod history_reader;
mod link;
mod note;
mod precedence;
mod repair;
mod resolver;
mod site_history;
mod spill;
mod state;
mod table;
mod tables;
mod transaction;
mod vector;

pub use conflict_tables::ConflictTables;
pub use details::{AddedColumn, InitialValue, SiteDetails, TableDetails};
pub use feed::LinkFeed;
pub use history_reader::HistoryReader;
pub use link::{CaptureStart, Link, LinkRole, LinkTopology, Membership, Versioning};
pub use repair::SiteSession;
pub use site_history::{LogEnd, SiteHistory};
pub use spill::SpillDirectory;
pub use state::{SiteState, SuspectTable};
pub use tables::SiteTables;
pub use vector::{SiteId, VersionVector, site_id};

use oms_core::{Failure, codes};

/// The failure for stored or logged bytes that this crate did not write.
fn damaged(error: impl std::fmt::Display) -> Failure {
    Failure::new(
        codes::apply::INTERNAL,
        format!("the versions of active-active replication cannot be read: {error}"),
    )
}
