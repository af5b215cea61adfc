//! RocketMQ 4.9 and 5 as a message destination.
//!
//! [`RocketmqSink`] delivers at least once, in order per message queue. RocketMQ has no multi-message transactions
//! and cannot fence a producer; `node/docs/design/rocketmq-delivery.md` explains which guarantees still hold, and
//! why.
//!
//! Both server versions speak the remoting protocol, so the gRPC proxy of version 5 is not needed.

mod connection;
mod connector;
mod precheck;
mod settings;
mod sink;

#[cfg(feature = "audit")]
pub use connection::message::StoredMessage;
pub use connector::RocketmqConnector;
pub use settings::{Account, RocketmqSettings};
pub use sink::{RocketmqFacts, RocketmqSink};
