//! What a queue without transactions keeps for a component: who may write for it, its lanes' states, and its notes.
//!
//! It lies in one partition, as a log of changes with a complete state now and then. Each record names the place that it is written
//! for, and counts only there. So who has not seen all records cannot add one: what databases call compare and swap.

mod book;
mod entries;
mod partition;
mod record;

pub use book::{Book, Kept, read};
pub use entries::{checkpoint, lane_entry, note_entry, notes};
pub use partition::Partition;
pub use record::Stamp;
