//! Two in-memory databases that implement the reader contract, for tests. Both are written while they are read: a write
//! reaches the source immediately and the destination later.

mod database;
mod reader;
mod world;

pub use database::{MemoryTable, latin1};
pub use world::{MemoryDatabases, WriteGenerator};
