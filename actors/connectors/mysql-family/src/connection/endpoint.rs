//! A server's address, credentials and TLS settings.

use std::sync::Arc;

use oms_core::{IdentityCheck, Secret, TlsPin};

use super::{ClientCertificate, TlsMode, TlsSettings, conn::ConnectionPool};

/// A server's address and account.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// User, for OceanBase with tenant and cluster (`root@tenant#cluster`).
    pub user: String,
    /// Password.
    pub password: Secret,
    /// Whether and how the connection is encrypted.
    pub tls: TlsMode,
    /// PEM certificates that sign the server's, for the modes that check it; empty: the system's roots.
    pub tls_ca_pem: String,
    /// The client certificate.
    pub tls_certificate: Option<ClientCertificate>,
    /// Keeps `prefer` from falling back to plain text.
    pub tls_pin: TlsPin,
    /// Must admit the server of each connection that executes statements.
    pub identity_check: Option<Arc<dyn IdentityCheck>>,
    /// The idle connections.
    pub pool: ConnectionPool,
}

impl Endpoint {
    /// Shares the pool with all equal endpoints of the process.
    #[must_use]
    pub fn with_shared_pool(self) -> Self {
        Self {
            pool: ConnectionPool::shared(self.pool_key()),
            ..self
        }
    }

    /// A copy whose first connection is a new login.
    #[must_use]
    pub fn unpooled(&self) -> Self {
        Self {
            pool: ConnectionPool::default(),
            ..self.clone()
        }
    }

    /// Whether the pool's sessions have moved on from the server of this identity to another, writable one.
    pub(crate) fn has_moved_from(&self, identity: &str) -> bool {
        let facts = self.pool.known_facts(&self.pool_key());
        facts.is_some_and(|facts| facts.identity != identity && !facts.is_read_only())
    }

    pub(crate) fn tls_settings(&self) -> TlsSettings<'_> {
        TlsSettings {
            mode: self.tls,
            ca_pem: &self.tls_ca_pem,
            certificate: self.tls_certificate.as_ref(),
        }
    }

    pub(super) fn pool_key(&self) -> String {
        format!(
            "{:?}",
            (
                self.place(),
                &self.user,
                self.password.expose(),
                self.tls,
                &self.tls_ca_pem,
                self.tls_certificate.as_ref().map(ClientCertificate::chain_pem)
            )
        )
    }

    /// `host:port`, for messages.
    pub fn place(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}
