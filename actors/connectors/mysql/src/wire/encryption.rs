//! TLS for database connections. It uses OpenSSL, which accepts the ciphers and certificates that the servers' own clients do.

use std::collections::BTreeMap;

use mysql_async::{ClientIdentity, OptsBuilder, SslOpts};
use oms_core::Failure;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_native_tls::{
    TlsConnector, TlsStream,
    native_tls::{self, Certificate, Identity},
};
use tokio_util::either::Either;

use super::certificates::{ClientCertificate, trust_anchors};
use crate::connection::{ErrorClass, Side, TlsMode, failure};

/// A connection to a server: plain on the left, encrypted on the right.
pub(crate) type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// Building a connector parses all of the system's certificates, even if it checks none. The driver keeps its own in its options.
static CONNECTORS: Mutex<BTreeMap<ConnectorKey, TlsConnector>> = Mutex::new(BTreeMap::new());
static DRIVER_OPTIONS: Mutex<BTreeMap<ConnectorKey, OptsBuilder>> = Mutex::new(BTreeMap::new());

/// Whether the chain and the host are checked, the CA text, and the client's certificates.
type ConnectorKey = (bool, bool, String, String);

type SetupError = Box<dyn std::error::Error + Send + Sync>;

/// The TLS settings of a connection, as in [`crate::connection::Endpoint`].
#[derive(Clone, Copy, Debug)]
pub struct TlsSettings<'a> {
    /// Whether and how the connection is encrypted.
    pub mode: TlsMode,
    /// PEM certificates that sign the server's; empty: the system's roots.
    pub ca_pem: &'a str,
    /// What the client shows if the server asks.
    pub certificate: Option<&'a ClientCertificate>,
}

impl TlsSettings<'_> {
    /// Makes the TLS handshake.
    ///
    /// # Errors
    /// The side's code for a refused certificate, a failed handshake or a broken connection.
    pub async fn encrypt(
        self,
        tcp: TcpStream,
        host: &str,
        side: Side,
    ) -> Result<TlsStream<TcpStream>, Failure> {
        let connector = self.connector().map_err(|error| unreadable(&error, side))?;
        let connected = connector.connect(host, tcp).await;
        connected.map_err(|error| failure(error.into(), side))
    }

    /// The driver's options with nothing but these settings. All copies share one connector.
    pub(crate) fn driver_options(self) -> Result<OptsBuilder, SetupError> {
        if self.mode == TlsMode::Disable {
            return Ok(OptsBuilder::default());
        }
        if let Some(known) = DRIVER_OPTIONS.lock().get(&self.key()) {
            return Ok(known.clone());
        }

        let roots = self.roots()?.into_iter().map(Into::into).collect();
        let archive = self.certificate.map(ClientCertificate::archive).transpose()?;
        let tls = SslOpts::default()
            .with_danger_accept_invalid_certs(!self.checks_chain())
            .with_danger_skip_domain_validation(!self.checks_host())
            .with_disable_built_in_roots(!self.checked_ca().is_empty())
            .with_root_certs(roots)
            .with_client_identity(archive.map(|archive| ClientIdentity::new(archive.into())));

        let options = OptsBuilder::default().ssl_opts(tls);
        Ok(DRIVER_OPTIONS.lock().entry(self.key()).or_insert(options).clone())
    }

    fn connector(self) -> Result<TlsConnector, SetupError> {
        if let Some(known) = CONNECTORS.lock().get(&self.key()) {
            return Ok(known.clone());
        }

        let mut builder = native_tls::TlsConnector::builder();
        builder.danger_accept_invalid_certs(!self.checks_chain());
        builder.danger_accept_invalid_hostnames(!self.checks_host());
        builder.disable_built_in_roots(!self.checked_ca().is_empty());
        for root in self.roots()? {
            builder.add_root_certificate(Certificate::from_der(&root)?);
        }
        if let Some(certificate) = self.certificate {
            builder.identity(Identity::from_pkcs12(&certificate.archive()?, "")?);
        }

        let connector = TlsConnector::from(builder.build()?);
        CONNECTORS.lock().insert(self.key(), connector.clone());
        Ok(connector)
    }

    fn checks_chain(&self) -> bool {
        matches!(self.mode, TlsMode::VerifyCa | TlsMode::Verify)
    }

    fn checks_host(&self) -> bool {
        self.mode == TlsMode::Verify
    }

    fn checked_ca(&self) -> &str {
        if self.checks_chain() {
            self.ca_pem.trim()
        } else {
            ""
        }
    }

    fn roots(&self) -> Result<Vec<Vec<u8>>, SetupError> {
        match self.checked_ca() {
            "" => Ok(Vec::new()),
            ca_pem => Ok(trust_anchors(ca_pem)?),
        }
    }

    fn key(&self) -> ConnectorKey {
        let chain = self.certificate.map_or("", ClientCertificate::chain_pem);
        (
            self.checks_chain(),
            self.checks_host(),
            self.checked_ca().to_owned(),
            chain.to_owned(),
        )
    }
}

/// The failure of a CA text that cannot be parsed.
pub(crate) fn unreadable(error: &SetupError, side: Side) -> Failure {
    Failure::new(
        ErrorClass::CertificateRefused.code(side),
        format!("the CA text: {error}"),
    )
}
