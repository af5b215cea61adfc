//! The rules for database sessions that do not depend on a driver. See `node/docs/design/connections.md`.

pub mod activity;
pub mod limit;
pub mod pool;
pub mod silence;
