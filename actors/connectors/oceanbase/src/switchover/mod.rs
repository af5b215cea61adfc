//! Switchover support for a tenant.

pub(crate) mod other_writers;
