//! The upstream dialect: messages as Debezium, Canal and Maxwell themselves write them.

mod canal;
mod debezium;
mod maxwell;

pub(crate) use canal::canal;
pub(crate) use debezium::{MessagePart, VERSION, debezium, debezium_key, head, times};
pub(crate) use maxwell::{maxwell, maxwell_key};
