//! TLS for database connections. It uses OpenSSL, which accepts the ciphers and certificates that the servers' own clients do.

use std::collections::BTreeMap;

use oms_core::Failure;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_native_tls::{TlsConnector, TlsStream, native_tls};
use tokio_util::either::Either;

use crate::connection::{ErrorClass, Side, TlsMode, failure};

/// A connection to a server: plain on the left, encrypted on the right.
pub(crate) type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// The connectors by the CA text that they verify against. Building one reads all of the system's certificates.
static CONNECTORS: Mutex<BTreeMap<Option<String>, TlsConnector>> = Mutex::new(BTreeMap::new());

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
    let unreadable = |error| {
        Failure::new(
            ErrorClass::CertificateRefused.code(side),
            format!("the CA text: {error}"),
        )
    };
    let connector =
        connector((mode == TlsMode::Verify).then(|| ca_pem.trim().to_owned())).map_err(unreadable)?;
    connector
        .connect(host, tcp)
        .await
        .map_err(|error| failure(error.into(), side))
}

/// Without `ca_pem`, any certificate is accepted.
fn connector(ca_pem: Option<String>) -> Result<TlsConnector, native_tls::Error> {
    if let Some(known) = CONNECTORS.lock().get(&ca_pem) {
        return Ok(known.clone());
    }
    let mut builder = native_tls::TlsConnector::builder();
    builder.danger_accept_invalid_certs(ca_pem.is_none());
    if let Some(pem) = ca_pem.as_ref().filter(|pem| !pem.is_empty()) {
        builder.disable_built_in_roots(true);
        for certificate in native_tls::Certificate::stack_from_pem(pem.as_bytes())? {
            builder.add_root_certificate(certificate);
        }
    }
    let connector = TlsConnector::from(builder.build()?);
    CONNECTORS.lock().insert(ca_pem, connector.clone());
    Ok(connector)
}
