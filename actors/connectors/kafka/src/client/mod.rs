//! What talks to librdkafka.

#[cfg(feature = "measure")]
mod bare_sink;
mod claim;
mod connect;
mod connector;
mod failure;
mod handover;
#[cfg(feature = "measure")]
mod measure;
mod native;
mod positions;
mod precheck;
mod producer;
mod registry;
mod sink;

#[cfg(feature = "measure")]
pub use bare_sink::BareSink;
pub use connector::KafkaConnector;
#[cfg(feature = "measure")]
pub use measure::{BareKafka, ReadyMessage, Watermarks};
pub use registry::HttpRegistry;
pub use sink::{KafkaFacts, KafkaSink};
