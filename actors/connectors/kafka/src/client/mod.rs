//! The modules that depend on librdkafka.

mod at_least_once;
#[cfg(feature = "measure")]
mod bare_sink;
mod claim;
mod clients;
mod connect;
mod connector;
mod delivery_order;
mod failure;
mod handover;
mod http;
#[cfg(feature = "measure")]
mod measure;
mod native;
mod oauth;
mod positions;
mod precheck;
mod probe;
mod producer;
mod reader;
mod registry;
mod sink;
mod topic;

pub use at_least_once::AtLeastOnceSink;
#[cfg(feature = "measure")]
pub use bare_sink::BareSink;
pub use connector::KafkaConnector;
#[cfg(feature = "measure")]
pub use measure::{BareKafka, ReadyMessage, Watermarks};
pub use probe::KafkaFacts;
pub use registry::HttpRegistry;
pub use sink::KafkaSink;
pub use topic::{Topic, TopicMessage, TopicReader};
