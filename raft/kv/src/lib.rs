//! Key-value engines that hold the replicated metadata durably.
//!
//! [`KvEngine`] is the whole interface: point reads, ordered scans and atomic [`WriteBatch`]es over
//! numbered key spaces, each write either [`Durability::Durable`] (survives a power cut once the call
//! has returned) or [`Durability::Buffered`] (promises nothing until a later durable write or
//! [`KvEngine::sync`]). Callers declare a [`KeySpace`] per kind of record and use the typed methods of
//! [`TypedKv`] and [`WriteBatch`], so that keys and values are encoded in one place.
//!
//! Two engines implement it: [`SledEngine`] for a node's data directory and `MemoryEngine` for tests and
//! simulation, where it also plays power cuts. Both pass the one contract suite in `testing` (both behind the feature of that name).
//!
//! This is the only crate that names sled.

mod batch;
mod engine;
mod error;
mod header;
#[cfg(feature = "testing")]
mod memory;
mod sled_engine;
mod space;
mod temporary;
#[cfg(feature = "testing")]
pub mod testing;

pub use batch::{BatchOperation, WriteBatch};
pub use engine::{
    Durability, KvEngine, MAX_KEY_BYTES, MAX_VALUE_BYTES, Record, ScanLimit, ScanOrder, TypedKv,
};
pub use error::{KvError, KvResult};
pub use header::DataHeader;
#[cfg(feature = "testing")]
pub use memory::MemoryEngine;
pub use sled_engine::{FileSync, OsFileSync, SledEngine, SledOptions};
pub use space::{KeyCodec, KeyRange, KeySpace, SpaceId};
pub use temporary::TemporaryMap;
