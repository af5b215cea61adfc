//! The traits of message queues and schema registries.

pub(crate) mod message_reader;
pub(crate) mod message_sink;
pub(crate) mod schema_registry;
