//! Kafka as destination of messages, and a reader of topics for sources whose changes come through one.
//!
//! [`KafkaSettings`] say where and as whom. With the feature `client` (librdkafka, which is C) [`KafkaSink`] writes: exactly
//! once for consumers that read committed messages, in order per partition. [`AtLeastOnceSink`] writes to brokers without transactions.
//! The argument is on the page
//! `node/docs/design/kafka-delivery.md`.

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
