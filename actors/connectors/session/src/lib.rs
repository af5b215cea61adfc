//! The rules for database sessions that do not depend on a driver. See `node/docs/design/connections.md`.

pub mod pool;
pub mod silence;
pub mod slow_reads;
