//! Captures and decodes the binary log of MySQL (5.5 and later) and MariaDB.
//!
//! [`BinlogCapture`] speaks the replication protocol on a dedicated connection and yields records: the events as
//! logged, with transaction boundaries and positions ([`LogFollower`] finds them, without I/O). It drops rows that were
//! rolled back to a savepoint, moves the rows of XA transactions to their commit, and records what statements that were
//! logged as text may have written. [`FilteredCapture`] leaves out what a change log must not keep.
//! [`BinlogDecoder`] turns records into row changes, using table schemas that were
//! read from the catalog and are checked against the log. [`current_position`] and [`check_position`] query a server
//! about its log.

mod crashes;
mod decoder;
mod dump;
mod event;
mod filter;
mod follower;
mod log_capture;
mod log_file;
mod log_stream;
mod outcome;
pub(crate) mod position;
mod sampler;
mod savepoints;
mod statement;
mod transactions;
mod unpacked;

use crate::wire::{bytes_reader, encryption, login, packet};

pub use decoder::BinlogDecoder;
pub use decoder::own_writes::OwnWrites;
pub use dump::{BinlogDump, CaptureOptions, DumpPacket};
pub use filter::FilteredCapture;
pub use follower::LogFollower;
pub use log_capture::BinlogCapture;
pub use log_file::{decode_bytes, events_of_file};
pub use position::continuity::check_proof;
pub(crate) use position::continuity::{check_continuity, with_proof};
pub(crate) use position::expiry::expiry;
pub(crate) use position::named_position::position_named;
pub(crate) use position::owned::owned;
pub(crate) use position::place::shared_position;
pub use position::place::{check_position, current_position, log_end, start_position};
pub(crate) use position::place::{gtid_mode, parse as parse_gtids, variable as global_variable};
pub(crate) use position::start_time::position_at;
pub use position::start_time::time_not_logged;
