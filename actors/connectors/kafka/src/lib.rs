//! Kafka as a message destination, and a topic reader for sources whose changes arrive through Kafka.
//!
//! [`KafkaSettings`] holds the addresses and credentials. With the feature `client` (librdkafka, a C library),
//! [`KafkaSink`] delivers exactly once to consumers that read committed messages, in order per partition.
//! [`AtLeastOnceSink`] writes to brokers without transactions. See `node/docs/design/kafka-delivery.md` for the
//! reasoning.

#[cfg(feature = "client")]
mod client;
mod settings;

#[cfg(feature = "client")]
pub use client::{
    AtLeastOnceSink, HttpRegistry, KafkaConnector, KafkaFacts, KafkaSink, Topic, TopicMessage, TopicReader,
};
#[cfg(feature = "measure")]
pub use client::{BareKafka, BareSink, ReadyMessage, Watermarks};
pub use settings::{
    ClientCertificate, KafkaSettings, Mechanism, OAuth, OldBrokers, RegistryLogin, Sasl, Tls,
};
