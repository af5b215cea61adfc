//! Connections for queries and for replication.

pub(crate) mod failure;
mod keepalive;
mod pooled;
mod pooler;
mod replication;
mod session;
mod stream;

use std::sync::Arc;

use oms_core::Secret;
use oms_session::pool::SessionPool;
use oms_session::tls::ClientCertificate;
pub(crate) use oms_session::{Side, tls::TlsMode};

pub(crate) use failure::{concurrent_ddl, failure};
pub(crate) use pooled::Session;
pub(crate) use replication::{ReplicationConnection, WalMessage};

use crate::schema::value_policy::ValuePolicy;

/// A database and how to log in to it.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) user: String,
    pub(crate) password: Secret,
    pub(crate) database: String,
    pub(crate) tls: TlsMode,
    /// For the modes that check the certificate; empty: the system's roots.
    pub(crate) tls_ca_pem: String,
    /// The client certificate.
    pub(crate) tls_certificate: Option<ClientCertificate>,
    /// Keeps `prefer` from falling back to plain text.
    pub(crate) tls_pin: oms_core::TlsPin,
    /// The value policy of the project which uses the database.
    pub(crate) values: Arc<ValuePolicy>,
    pub(crate) pool: SessionPool<pooled::ConnectionFactory>,
}

impl Endpoint {
    pub(crate) fn pool_key(&self) -> String {
        format!(
            "{:?}",
            (
                self.address(),
                &self.database,
                &self.user,
                self.password.expose(),
                self.tls,
                &self.tls_ca_pem,
                self.tls_certificate.as_ref().map(ClientCertificate::chain_pem)
            )
        )
    }

    fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}
