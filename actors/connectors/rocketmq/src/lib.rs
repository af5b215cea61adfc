//! RocketMQ 4.9 and 5 as destination of messages.
//!
//! [`RocketmqSink`] writes at least once, in order per message queue. RocketMQ has no transactions over several messages and
//! cannot fence a producer; what is guaranteed all the same, and why, is on the page `node/docs/design/rocketmq-delivery.md`.
//!
//! Both versions of the server speak the remoting protocol, so the gRPC proxy of version 5 is not needed.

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
