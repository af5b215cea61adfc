//! The states of a table, their transitions and their stored form. No I/O with a server.

pub(crate) mod record;
pub(crate) mod report;
pub(crate) mod selection;
pub(crate) mod stored;
pub(crate) mod transitions;
