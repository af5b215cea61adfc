//! RocketMQ, and consumers of the message formats.

mod consumers;
pub(crate) mod rocketmq_sync;
