//! The `kafka` and `rocketmq` sections of a spec.

mod debezium;
mod envelope;
mod flatten;
mod kafka;
mod publication;
mod removals;
mod rocketmq;
mod topic_mapping;
mod topic_name;

pub use debezium::indistinct_tables;
pub(crate) use debezium::with_topic_prefix;
pub use envelope::{EnvelopeOptions, envelope_options, metadata_topics, names_log_events};
pub use kafka::{MessageOrigin, message_settings, oversized, published};
pub(crate) use kafka::{check_kafka, resolved as resolved_kafka};
pub use publication::{
    creates_topics, message_options, project_topics, publication, published_tables, topic_plan, topics,
};
pub use removals::{RemovalMessages, follows_debezium};
pub(crate) use rocketmq::check_rocketmq;
pub use rocketmq::{as_kafka_options, published_to_rocketmq, resolved_rocketmq};
pub use topic_mapping::{
    NewTableTopics, OversizePolicy, Publication, PublishedTable, TopicPlanner, TopicResolver,
};
pub use topic_name::{check_topic_collisions, rules_with_own_topic};
