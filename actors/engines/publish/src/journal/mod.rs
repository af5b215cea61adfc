//! The journal holds a component's state in a message queue without transactions: its current claim, its apply
//! workers' states and its notes.
//!
//! The journal is stored in one partition, as a log of deltas with periodic full snapshots. Each record names the
//! offset that it is meant for and is valid only there. A writer that has not read all records therefore cannot add
//! one, which makes an append a compare-and-swap.

mod book;
mod entries;
mod partition;
mod record;

pub use book::{JournalState, JournalWriter, read};
pub use entries::{checkpoint, lane_entry, note_entry, notes};
pub use partition::Partition;
pub use record::ClaimStamp;
