//! Captures and decodes the binary log of MySQL (5.5 and later) and MariaDB.
//!
//! [`BinlogCapture`] speaks the replication protocol on a dedicated connection and yields records: the events as
//! logged, with transaction boundaries and positions ([`LogFollower`] finds them, without I/O). It drops rows that were
//! rolled back to a savepoint, moves the rows of XA transactions to their commit, and records what statements that were
//! logged as text may have written. [`BinlogDecoder`] turns records into row changes, using table schemas that were
//! read from the catalog and are checked against the log. [`current_position`] and [`check_position`] query a server
//! about its log.

mod access;
mod built_in;
mod capture;
mod checksum;
mod client_charset;
mod column_plan;
mod compressed;
mod continuity;
mod coordinates;
mod decimal;
mod decoder;
mod dump;
mod effects;
mod error;
mod event_header;
mod event_kind;
mod expiry;
mod follower;
mod format_description;
mod gtid_event;
mod inspector;
mod json;
mod log_file;
mod log_search;
mod log_stream;
pub(crate) mod managed_retention;
mod named_position;
mod outcome;
mod own_writes;
mod owned;
mod payload;
mod place;
mod query_event;
mod rows_event;
mod sampler;
mod savepoints;
mod start_time;
mod statement;
mod statement_text;
mod stored_objects;
mod table_map;
mod table_plan;
mod temporal;
mod tokens;
mod transactions;
mod trigger_history;
mod unpacked;
mod value_reader;

use crate::wire::{bytes_reader, encryption, login, packet};

pub use capture::BinlogCapture;
pub use continuity::check_proof;
pub(crate) use continuity::{check_continuity, with_proof};
pub use decoder::BinlogDecoder;
pub use dump::{BinlogDump, CaptureOptions, DumpPacket};
pub(crate) use expiry::expiry;
pub use follower::LogFollower;
pub use log_file::{decode_bytes, events_of_file};
pub(crate) use named_position::position_named;
pub use own_writes::OwnWrites;
pub(crate) use owned::owned;
pub(crate) use place::shared_position;
pub use place::{check_position, current_position, log_end, start_position};
pub(crate) use place::{gtid_mode, parse as parse_gtids, variable as global_variable};
pub(crate) use start_time::position_at;
