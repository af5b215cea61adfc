//! The modules that depend on librdkafka.

#[cfg(feature = "measure")]
mod bare_sink;
mod connection;
mod connector;
#[cfg(feature = "measure")]
mod measure;
mod precheck;
mod reader;
mod sink;
mod topic;

#[cfg(feature = "measure")]
pub use bare_sink::BareSink;
pub use connection::probe::KafkaFacts;
pub use connection::registry::HttpRegistry;
pub use connector::KafkaConnector;
#[cfg(feature = "measure")]
pub use measure::{BareKafka, ReadyMessage, Watermarks};
pub use sink::KafkaSink;
pub use sink::at_least_once::AtLeastOnceSink;
pub use topic::{Topic, TopicMessage, TopicReader};
