//! Switchover support for a tenant.

mod captured_writes;
pub(crate) mod other_writers;
