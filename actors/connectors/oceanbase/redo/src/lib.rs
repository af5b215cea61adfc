//! Reads OceanBase's redo log over the network, and gives the rows that each transaction changed, in commit order.
//!
//! A [`RedoReader`] starts from an SCN alone. It runs no SQL: a [`Topology`] tells it which log streams exist and which servers
//! hold them. `node/docs/design/redo-log.md` has the guarantees and their reasons.
#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

mod any_bytes;
mod assembler;
mod change_order;
mod decode;
mod earlier;
mod error;
mod group_index;
mod large_values;
mod merge;
#[cfg(test)]
mod model;
mod reader;
mod replicas;
mod row_change;
mod row_store;
mod spool;
mod start;
mod stream;
mod topology;
mod transaction;
mod transport;

pub use any_bytes::decode_any;
pub use decode::cell::StoredType;
pub use decode::key::ColumnValue;
pub use decode::row::{RowOperation, TabletId};
pub use error::RedoError;
pub use group_index::ResumePoint;
pub use reader::{ReaderConfig, RedoReader};
pub use row_change::{LoggedValue, RowChange, RowImages, UnknownImage};
pub use topology::{Replica, StreamId, Topology};
pub use transaction::{Changes, Gap, GapCause, RowKey, Transaction};
