//! Fenced writes to MySQL-family servers.
//!
//! A hidden database at the destination holds the fences and the chunk checkpoints ([`MetaTables`]). A [`MysqlSink`]
//! hands out claims; appliers and chunk writers write only through a claim. Why this gives exactly-once effects is
//! explained in `node/docs/design/fencing-and-exactly-once.md`.
//!
//! Values are sent as literals in multi-row statements of the text protocol. An import uses LOAD DATA or a bulk INSERT
//! with parameters where that is equally exact. Every literal is exact: a value that the destination's column cannot
//! hold unchanged stops the writer with `OMS-DST-0008`. The session's strict SQL mode is the second guard, and the
//! server's warnings are the third.

mod applier;
mod cascade;
mod chunk_writer;
mod claim;
mod collision;
mod connection;
mod definer;
mod dialect;
mod direct_load;
pub(crate) mod encoding;
mod gauge;
pub mod journal;
mod meta;
mod mysql_sink;
mod orphans;
mod refusals;
mod restore;
mod session;
mod site_writer;
mod stored_row;

pub use applier::lookup_index::LOOKUP_INDEX;
pub(crate) use collision::is_no_pad;
pub use dialect::{Dialect, MysqlDialect, SessionFacts};
pub use encoding::rules::MysqlValueRules;
pub use meta::{FENCE_TABLE, JOURNAL_TABLE, META_DATABASE, MetaTables, RECORD_TABLE};
pub use mysql_sink::MysqlSink;
