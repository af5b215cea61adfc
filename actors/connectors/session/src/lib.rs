//! The rules for database sessions that do not depend on a driver. See `node/docs/design/connections.md`.

pub mod activity;
pub mod limit;
pub mod pool;
mod side;
pub mod silence;
pub mod tls;

pub use side::Side;
