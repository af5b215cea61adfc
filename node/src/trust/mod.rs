//! Who talks to this node: encrypted connections between nodes, and what a caller may call.
//!
//! All of it follows from the cluster's key, which every member has and nobody else
//! (`node/docs/design/encryption.md`): there is nothing to distribute, to renew or to lose besides that key.

mod authority;
mod caller;
mod connect;
mod console_tls;
mod credentials;
mod gate;
mod incoming;
#[cfg(test)]
mod tests;

pub(crate) use authority::{Authority, NodeTls};
pub(crate) use caller::Caller;
pub(crate) use connect::{Foreign, NodeConnect, all_can};
pub(crate) use console_tls::console_tls;
pub(crate) use credentials::client_credentials;
pub use credentials::issue_credentials;
pub(crate) use gate::Gate;
pub(crate) use incoming::{Connection, Incoming, Opened};
