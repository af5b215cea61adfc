//! RocketMQ 4.9 and 5 as a message destination.
//!
//! [`RocketmqSink`] delivers at least once, in order per message queue. RocketMQ has no multi-message transactions
//! and cannot fence a producer; `node/docs/design/rocketmq-delivery.md` explains which guarantees still hold, and
//! why.
//!
//! Both server versions speak the remoting protocol, so the gRPC proxy of version 5 is not needed.

mod claim;
mod cluster;
mod connector;
mod failure;
mod journal;
mod layout;
mod message;
mod precheck;
mod producer;
mod remoting;
mod route;
mod settings;
mod sink;

pub use connector::RocketmqConnector;
#[cfg(feature = "audit")]
pub use message::StoredMessage;
pub use settings::{Account, RocketmqSettings};
pub use sink::{RocketmqFacts, RocketmqSink};
