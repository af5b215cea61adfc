//! Transport security: encrypted connections between nodes, and connection-level access control.
//!
//! Everything is derived from the cluster key, which every member has and nobody else
//! (`node/docs/design/encryption.md`): there is nothing to distribute, to renew or to lose besides that key.

mod authority;
mod caller;
mod connect;
pub(crate) mod console_tls;
mod credentials;
mod gate;
mod incoming;
mod socket_owner;
#[cfg(test)]
mod tests;

pub(crate) use authority::{ClusterAuthority, NodeTls};
pub(crate) use caller::Caller;
pub(crate) use connect::{ForeignNodeError, NodeConnect};
pub(crate) use console_tls::console_tls;
pub(crate) use credentials::client_credentials;
pub use credentials::issue_credentials;
pub(crate) use gate::AccessGate;
pub(crate) use incoming::{AcceptedConnection, ConnectionAcceptor, ConnectionOrigin};
