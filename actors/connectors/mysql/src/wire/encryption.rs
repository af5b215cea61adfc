//! TLS for database connections. It uses OpenSSL, which accepts the ciphers and certificates that the servers' own clients do.

use std::collections::BTreeMap;

use mysql_async::{OptsBuilder, SslOpts};
use oms_core::Failure;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_native_tls::{
    TlsConnector, TlsStream,
    native_tls::{self, Certificate},
};
use tokio_util::either::Either;

use crate::connection::{ErrorClass, Side, TlsMode, failure};

/// A connection to a server: plain on the left, encrypted on the right.
pub(crate) type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// Building a connector parses all of the system's certificates, even if it checks none. The driver keeps its own in its options.
static CONNECTORS: Mutex<BTreeMap<CertificateCheck, TlsConnector>> = Mutex::new(BTreeMap::new());
static DRIVER_OPTIONS: Mutex<BTreeMap<CertificateCheck, OptsBuilder>> = Mutex::new(BTreeMap::new());

/// The checks of a server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CertificateCheck {
    checks_chain: bool,
    checks_host: bool,
    /// Empty: the system's roots.
    ca_pem: String,
}

impl CertificateCheck {
    fn new(mode: TlsMode, ca_pem: &str) -> Self {
        let checks_chain = matches!(mode, TlsMode::VerifyCa | TlsMode::Verify);
        Self {
            checks_chain,
            checks_host: mode == TlsMode::Verify,
            ca_pem: if checks_chain { ca_pem.trim() } else { "" }.to_owned(),
        }
    }

    /// The certificates of the CA text, which may also hold a key.
    fn roots(&self) -> Result<Vec<Certificate>, native_tls::Error> {
        if self.ca_pem.is_empty() {
            return Ok(Vec::new());
        }
        Certificate::stack_from_pem(self.ca_pem.as_bytes())
    }

    fn connector(self) -> Result<TlsConnector, native_tls::Error> {
        if let Some(known) = CONNECTORS.lock().get(&self) {
            return Ok(known.clone());
        }

        let mut builder = native_tls::TlsConnector::builder();
        builder.danger_accept_invalid_certs(!self.checks_chain);
        builder.danger_accept_invalid_hostnames(!self.checks_host);
        builder.disable_built_in_roots(!self.ca_pem.is_empty());
        for certificate in self.roots()? {
            builder.add_root_certificate(certificate);
        }

        let connector = TlsConnector::from(builder.build()?);
        CONNECTORS.lock().insert(self, connector.clone());
        Ok(connector)
    }

    fn driver_options(self) -> Result<OptsBuilder, native_tls::Error> {
        if let Some(known) = DRIVER_OPTIONS.lock().get(&self) {
            return Ok(known.clone());
        }

        let mut roots = Vec::new();
        for certificate in self.roots()? {
            roots.push(certificate.to_der()?.into());
        }
        let tls = SslOpts::default()
            .with_danger_accept_invalid_certs(!self.checks_chain)
            .with_danger_skip_domain_validation(!self.checks_host)
            .with_disable_built_in_roots(!self.ca_pem.is_empty())
            .with_root_certs(roots);

        let options = OptsBuilder::default().ssl_opts(tls);
        Ok(DRIVER_OPTIONS.lock().entry(self).or_insert(options).clone())
    }
}

/// Makes the TLS handshake. `ca_pem` is as [`crate::connection::Endpoint::tls_ca_pem`].
///
/// # Errors
/// The side's code for a refused certificate, a failed handshake or a broken connection.
pub async fn encrypt(
    tcp: TcpStream,
    host: &str,
    mode: TlsMode,
    ca_pem: &str,
    side: Side,
) -> Result<TlsStream<TcpStream>, Failure> {
    let connector = CertificateCheck::new(mode, ca_pem).connector();
    connector
        .map_err(|error| unreadable(&error, side))?
        .connect(host, tcp)
        .await
        .map_err(|error| failure(error.into(), side))
}

/// The driver's options with nothing but their TLS settings. All copies share one connector.
pub(crate) fn driver_options(mode: TlsMode, ca_pem: &str) -> Result<OptsBuilder, native_tls::Error> {
    match mode {
        TlsMode::Disable => Ok(OptsBuilder::default()),
        _ => CertificateCheck::new(mode, ca_pem).driver_options(),
    }
}

/// The failure of a CA text that cannot be parsed.
pub(crate) fn unreadable(error: &native_tls::Error, side: Side) -> Failure {
    Failure::new(
        ErrorClass::CertificateRefused.code(side),
        format!("the CA text: {error}"),
    )
}
