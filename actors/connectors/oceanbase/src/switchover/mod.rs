//! What a switchover needs of a tenant.

pub(crate) mod other_writers;
