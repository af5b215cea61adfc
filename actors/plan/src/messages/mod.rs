//! The `kafka` and `rocketmq` sections of a spec.

mod kafka;
mod publication;
mod rocketmq;

pub use kafka::{MessageOrigin, message_settings, oversized, published};
pub(crate) use kafka::{check_kafka, resolved as resolved_kafka};
pub use publication::{creates_topics, message_options, publication, published_tables, topic_plan, topics};
pub(crate) use rocketmq::check_rocketmq;
pub use rocketmq::{in_common, published_to_rocketmq, resolved_rocketmq};
